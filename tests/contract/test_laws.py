"""The laws that every command and its Python function obey. A new command needs an entry in entries.py."""

import builtins
import itertools
import os
import re
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from unittest import mock

import psutil
import pytest

from semraft.cli import stop
from semraft.cli.main import COMMANDS
from semraft.storage.checksums import is_text
from semraft.storage.output_folder import EARLIER, RECORD
from tests.contract import workspace
from tests.contract.calls import Call, as_tuple
from tests.contract.entries import ENTRIES
from tests.contract.home import open_home
from tests.contract.workspace import snapshot
from tests.unit.storage.edited_source import edit_source

pytestmark = pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")

LINES = [Call(command) for command in COMMANDS if command in ENTRIES]
FUNCTIONS = [Call(call.command, in_python=True) for call in LINES if call.entry.function]
CALLS = LINES + FUNCTIONS
SYNCS_BEFORE_JOBS = 4
TIERS = {"demo": pytest.mark.slow, "adapt()": pytest.mark.slow}
"""These calls are long, and CI checks the commands `study run` and `adapt`, which share their code."""
TWINS = ("evaluate()", "predict()")
"""Their commands call these functions, so CI checks only the laws that concern their own arguments."""


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    with open_home(tmp_path_factory.mktemp("contract")) as home:
        yield home


@pytest.fixture
def expected(call, home):
    """Return the result of the test's command in a fresh folder, and provide such a folder."""
    reference = home.reference(call.command)
    home.restore()
    return reference.result


def holds_for(calls, slow=()):
    tiers = TIERS | dict.fromkeys(slow, pytest.mark.slow)
    cases = [
        pytest.param(call, id=str(call), marks=tiers.get(str(call), pytest.mark.extended)) for call in calls
    ]
    return pytest.mark.parametrize("call", cases)


def test_every_command_has_an_entry():
    assert ENTRIES.keys() == COMMANDS.keys()
    assert {name for name, entry in ENTRIES.items() if entry.results and not entry.other} == {"demo"}
    # Their options only add to a result, or correct a guess about the input.
    without_option = {"demo", "diagnose", "data describe"}
    assert {name for name, entry in ENTRIES.items() if entry.results and not entry.option} == without_option


@holds_for(CALLS)
def test_a_refused_request_leaves_the_disk_unchanged(call, expected):
    before = snapshot()
    for mistake in call.entry.mistakes:
        assert call.send(mistake).code in (1, 2), mistake
        assert snapshot().items() ^ before.items() == set(), mistake
    assert call.send() == expected


@holds_for(call for call in LINES if call.entry.files or call.entry.folder)
def test_no_output_has_the_suffix_of_another_format(call, home):
    home.restore()
    before = snapshot()
    for name in filter(None, [*call.entry.files, call.entry.folder]):
        assert call.send({name: Path("out.xlsx")}).code == 2, name
    assert snapshot() == before


def inputs_of(entry):
    values = (item for value in entry.request.values() for item in as_tuple(value))
    return [value for value in values if isinstance(value, Path) and value.exists()]


@holds_for(call for call in CALLS if call.entry.files)
def test_no_output_file_replaces_an_input_or_a_record(call, home):
    home.restore()
    before = snapshot()
    protected = {*workspace.files_below(*inputs_of(call.entry)), *workspace.records()}
    for name, path in itertools.product(call.entry.files, sorted(protected)):
        is_users = path.parts[0] == "yard" and "dataset" not in call.entry.request  # It may be overwritten.
        assert call.send({name: path} | ({} if is_users else {"overwrite": True})).code == 2, (name, path)
    assert snapshot() == before


@holds_for(
    (call for call in CALLS if call.entry.folder and (call.entry.function_writes or not call.in_python)),
    slow=TWINS,
)
def test_no_output_folder_replaces_an_input_or_a_record(call, home):
    home.restore()
    before = snapshot()
    folders = {*workspace.OWNED_FOLDERS, *inputs_of(call.entry)}
    if call.command == "study run":  # This would continue the study.
        folders.remove(Path("st"))
    for folder in sorted(folders):
        call.send({call.entry.folder: folder})
        after = snapshot()
        assert {path for path, _ in before.items() - after.items()} <= {folder / RECORD}, folder
        if after != before:
            home.restore()


WRITERS = [call for call in CALLS if call.entry.other and (call.entry.function_writes or not call.in_python)]


@holds_for(call for call in WRITERS if str(call) != "train")  # A second run in one folder is a mistake.
def test_a_repetition_needs_no_option_even_in_a_copy_with_other_line_endings(call, home, expected):
    home.restore(call.command)
    for path in (*Path().glob("*.*"), *Path("new/out").glob("*_*.csv")):
        if is_text(path) and not (home.copies / "inputs" / path).exists() and call.command != "train":
            path.write_text(path.read_text("utf-8"), "utf-8-sig", newline="\r\n")
    assert call.send() == expected
    assert not list(Path().rglob(EARLIER))


@holds_for(
    (call for call in WRITERS if call.command not in ("train", "adapt", "study run", "submit")), slow=TWINS
)
def test_an_edited_output_stays_until_it_is_overwritten(call, home, expected, capfd):
    """The other commands never write a finished file again."""
    for pattern in call.entry.edited or call.entry.results:
        home.restore(call.command)
        path = min(Path().glob(pattern))
        edited = path.read_bytes() + b" \n# My note\n"
        path.write_bytes(edited)
        capfd.readouterr()
        code = call.send({"restart": True} if call.command == "predict" else {}, reads_results=False).code
        assert path.read_bytes() == edited
        assert code == (0 if call.command == "label" else 2)  # It labels the other frames.
        assert re.search("changed.*overwrite", capfd.readouterr().err)
        assert call.send({"overwrite": True}) == expected
        assert path.read_bytes() != edited


@holds_for(WRITERS, slow=(*TWINS, "export"))
def test_the_result_of_another_input_stays_until_it_is_overwritten(call, home, expected, capfd):
    home.restore(call.command)
    workspace.write_other_inputs()
    before = snapshot()
    capfd.readouterr()
    assert call.send(call.entry.other).code == 2
    assert ("overwrite=True" if call.in_python else "--overwrite") in capfd.readouterr().err
    assert snapshot() == before
    replaced = call.send(call.entry.other | {"overwrite": True})
    home.restore()
    workspace.write_other_inputs()
    fresh = call.send(call.entry.other)
    assert fresh.code in call.entry.exit_codes
    assert replaced == fresh


@holds_for(WRITERS, slow=(*TWINS, "export"))
def test_no_result_is_lost_if_a_part_of_its_identity_changes(call, home, expected, monkeypatch, capfd):
    """Other code, weights or data need no option, unless a result is continued. Another request does."""

    def edit_code():
        edit_source(patch)

    def count_results():
        paths = (path for pattern in call.entry.results for path in Path().glob(pattern))
        return [workspace.digest(path.read_bytes()) for path in paths]

    for change in (edit_code, *call.entry.changes, *filter(None, [call.entry.option])):
        home.restore(call.command)
        results = count_results()
        is_request = isinstance(change, dict)
        with monkeypatch.context() as patch:
            if not is_request:
                change()
            before = snapshot()
            capfd.readouterr()
            code = call.send(change if is_request else {}, reads_results=False).code
        if is_request:
            assert (code, snapshot()) == (2, before)
            assert "overwrite" in capfd.readouterr().err
        elif call.command not in ("train", "adapt", "study run", "submit", "data pack"):
            is_trained = change is edit_code and call.command in ("convert", "report")  # They read a run.
            assert code in call.entry.exit_codes or is_trained, change
        is_empty = results == [workspace.digest(b"")]
        assert is_empty or set(results) <= set(snapshot().values()), change


@holds_for((call for call in WRITERS if call.entry.folder), slow=TWINS)
def test_a_refused_replacement_leaves_the_earlier_output_in_place(call, home, expected):
    home.restore(call.command)
    workspace.write_other_inputs()
    before = snapshot()
    for mistake in call.entry.mistakes:
        assert call.send(call.entry.other | mistake | {"overwrite": True}).code in (1, 2), mistake
        assert snapshot().items() ^ before.items() == set(), mistake


@holds_for((call for call in CALLS if call.entry.changes), slow=(*TWINS, "export"))
def test_a_changed_input_gives_a_refusal_or_a_fresh_result(call, home, expected):
    for change in call.entry.changes:
        home.restore(call.command)
        change()
        repeated = call.send()
        if repeated.code not in call.entry.exit_codes:
            assert repeated.outcome == expected.outcome, change.__name__
            continue
        home.restore()
        change()
        assert repeated == call.send(), change.__name__


@pytest.mark.parametrize("spelling", ["home", pytest.param("detour", marks=pytest.mark.slow)])
@holds_for(CALLS)
def test_equivalent_spellings_have_the_same_outcome(call, spelling, expected):
    workspace.save_as_spreadsheet()
    assert call.send(spelling=spelling) == expected
    assert not Path("~").exists()


@holds_for(FUNCTIONS)
def test_a_function_works_in_any_thread(call, expected):
    with ThreadPoolExecutor(1) as thread:
        assert thread.submit(call.send).result() == expected


class CtrlC:
    """Sends the signal from a finalizer. Python discards an exception there, as in a compiler's callback."""

    def __del__(self):
        signal.raise_signal(signal.SIGINT)


@contextmanager
def interrupting(syncs):
    """Press Ctrl-C halfway through a command's writes, or at the first line of a command without any."""
    owner, name = (os, "fsync") if syncs else (builtins, "print")
    function = getattr(owner, name)
    numbers = itertools.count()
    pressed = threading.Event()

    def interrupt(*arguments, **options):
        is_due = next(numbers) >= syncs // 4 * 2  # A write syncs its file and then its folder.
        # A worker's signal would reach the main thread at a line that depends on the timing.
        if is_due and threading.current_thread() is threading.main_thread() and not pressed.is_set():
            pressed.set()
            CtrlC()
        return function(*arguments, **options)

    handler = signal.signal(signal.SIGINT, stop)
    try:
        with mock.patch.object(owner, name, interrupt):
            yield
    finally:
        signal.signal(signal.SIGINT, handler)


@holds_for(LINES)
def test_an_interrupted_command_leaves_no_process_lock_or_traceback(call, home, expected, capfd):
    process = psutil.Process()
    children = set(process.children(recursive=True))
    capfd.readouterr()
    with interrupting(SYNCS_BEFORE_JOBS if call.entry.runs_jobs else home.reference(call.command).syncs):
        assert call.send().code == 1
    errors = capfd.readouterr().err
    assert "stopped" in errors
    assert "Traceback" not in errors
    assert set(process.children(recursive=True)) <= children
    # A lock is an open file.
    assert [file.path for file in process.open_files() if home.path in Path(file.path).parents] == []
    assert call.send(request=call.entry.resumption) == expected
