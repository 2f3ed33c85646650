"""An unwritable output is rejected before the work starts, and an interrupted one is removed."""

import errno
import signal
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from semraft.cli.main import main, run
from semraft.data.synthetic.world import export
from semraft.storage.output_file import OutputFile
from semraft.system.signals import TERMINATING_SIGNALS
from tests.e2e.small_study import write_inputs


def test_a_file_that_can_be_written_leaves_no_trace(tmp_path: Path) -> None:
    (tmp_path / "old.json").touch()
    for name in ("new.json", "old.json"):
        OutputFile(tmp_path / name, "scores").check()
    assert [path.name for path in tmp_path.iterdir()] == ["old.json"]


@pytest.mark.parametrize(
    ("name", "says"),
    [("gone/a.json", "gone does not exist"), ("file/a.json", "file is not a folder"), ("", "is a folder")],
)
def test_a_file_that_can_not_be_written_is_refused(tmp_path: Path, name: str, says: str) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(ValueError, match=says):
        OutputFile(tmp_path / name, "scores").check()


COMMANDS = [
    ("evaluate", "zero", "--dataset", "world", "--json", "OUT"),
    ("evaluate", "zero", "--dataset", "world", "--per-sample", "OUT"),
    ("diagnose", "nowhere", "--out", "OUT"),
    ("report", "nowhere", "--out", "OUT"),
]


@pytest.mark.parametrize("command", COMMANDS, ids=" ".join)
def test_commands_refuse_their_output_first(
    command: Sequence[str], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    out = str(tmp_path / "gone" / "out")
    assert run([out if word == "OUT" else word for word in command]) == 2
    assert f"{tmp_path / 'gone'} does not exist" in capsys.readouterr().err


@pytest.fixture
def unhandled() -> Iterator[None]:
    """Make the terminating signals fail the test instead of ending its process."""

    def fail(*arguments: Any) -> None:
        raise AssertionError("it would have ended at once")

    fail.__module__ = "semraft.test"  # A command would leave the handler of another package in place.
    before = {number: signal.signal(number, fail) for number in TERMINATING_SIGNALS}
    yield
    for number, handler in before.items():
        signal.signal(number, handler)


@pytest.mark.usefixtures("unhandled")
@pytest.mark.parametrize("sent", TERMINATING_SIGNALS, ids=lambda sent: sent.name)
def test_a_terminated_command_removes_its_partial_output(
    sent: signal.Signals, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    scene: Callable[..., Any] = export.scene

    def interrupted(seed: int, number: int, *arguments: Any) -> Any:
        if number == 1:
            try:
                signal.raise_signal(sent)
            finally:  # A repeated signal must not interrupt what the first one has started.
                signal.raise_signal(sent)
                (tmp_path / "saved").touch()
        return scene(seed, number, *arguments)

    monkeypatch.setattr(export, "scene", interrupted)
    command = [
        "data",
        "synthesize",
        str(tmp_path / "data"),
        "--layout",
        "kitti",
        "--train",
        "2",
        "--size",
        "64",
        "72",
    ]
    monkeypatch.setattr(sys, "argv", ["semraft", *command])
    with pytest.raises(SystemExit) as ended:
        main()
    assert ended.value.code == 1
    assert capsys.readouterr().err.endswith("semraft: stopped\n")
    assert list(tmp_path.iterdir()) == [tmp_path / "saved"]


@pytest.mark.parametrize(
    ("command", "flag"),
    [
        ("data describe .", "--out"),
        ("report run", "--out"),
        ("diagnose run --out page.html", "--out"),
        ("evaluate zero --dataset world --json scores.json", "--json"),
        ("evaluate zero --dataset world --per-sample rows.csv", "--per-sample"),
        ("train world-base --optim.steps 1", "--output"),
    ],
)
def test_a_read_only_folder_leads_to_the_option(command, flag, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    refusal = PermissionError(errno.EACCES, "Permission denied")  # Permissions would not stop root.
    monkeypatch.setattr("semraft.storage.output_places.TemporaryFile", Mock(side_effect=refusal))
    assert run(command.split()) == 2
    assert capsys.readouterr().err.endswith(f"{flag}\n")


def test_a_checkpoint_of_a_run_is_never_an_output(tmp_path: Path) -> None:
    (tmp_path / "checkpoints").mkdir()
    for name in ("config.json", "metrics.jsonl", "checkpoints/best.pt"):
        (tmp_path / name).touch()
    with pytest.raises(ValueError, match=r"best\.pt is a checkpoint"):
        OutputFile(tmp_path / "checkpoints" / "best.pt", "weights").check()


@pytest.mark.extended
@pytest.mark.parametrize(
    ("option", "name"),
    [
        ("--per-sample", "pairs.csv"),
        *(("--json", name) for name in ("config.json", "summary.json", "yard/scores.txt")),
    ],
)
def test_earlier_scores_are_replaced_whatever_their_name(option, name, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    write_inputs()
    for methods, code in ((["zero"], 0), (["zero", "constant"], 0), (["constant"], 2)):
        assert run(["evaluate", *methods, "--dataset", "files", "--root", "yard", option, name]) == code
    assert "constant" in Path(name).read_text("utf-8")
    assert capsys.readouterr().out.endswith(f": {name}\n")


@pytest.mark.skipif(not Path("/dev/fd").exists(), reason="needs Linux's /dev/fd")
def test_a_stream_that_is_redirected_to_a_file_is_written_in_place(tmp_path):
    command = "evaluate zero --dataset world --size 64 64 --pairs 1 --json"
    with open(tmp_path / "log", "wb") as log:
        assert run([*command.split(), f"/dev/fd/{log.fileno()}"]) == 0
    assert '"pairs": 1' in (tmp_path / "log").read_text("utf-8")


@pytest.mark.parametrize("content", [b"PK\3\4\0\0", b"My notes.\n", b'{"my": "data"}\n', b"split,id\n"])
@pytest.mark.parametrize(
    "command",
    [
        *COMMANDS,
        ("convert", "small", "OUT"),
        ("export", "small", "OUT"),
        ("predict", ".", "--overlay", "OUT"),
        ("calibrate", ".", "--out", "OUT"),
        ("submit", "kitti", ".", "--out", "OUT"),
    ],
    ids=" ".join,
)
def test_no_command_replaces_a_file_of_the_user(command, content, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    name = {"predict": "a.avi", "calibrate": "a.yaml", "submit": "a.zip", "export": "a.pt2"}.get(
        command[0], "a"
    )
    Path(name).write_bytes(content)
    assert run([name if word == "OUT" else word for word in command]) == 2
    assert f"{name} may be your own file" in capsys.readouterr().err
    assert Path(name).read_bytes() == content


@pytest.mark.parametrize("name", ["flow.mp4", "flow.FLO"])
def test_no_output_folder_is_named_like_a_file(name, tmp_path, capsys):
    assert run(["predict", str(tmp_path), "--out", str(tmp_path / name)]) == 2
    assert "--overlay" in capsys.readouterr().err
    assert not any(tmp_path.iterdir())


def write_files(folder, contents):
    for name, text in contents.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, "utf-8")


@pytest.mark.parametrize(
    ("record", "protected", "own"),
    [
        (
            {"environment.json": '{"semraft": "0.10.0", "torch": "2"}'},
            ["config.json", "per_sample.csv", "checkpoints/last.pt", "checkpoints/step-000100.pt"],
            ["checkpoints/export/last.pt", "checkpoints/last.json", "checkpoints/mine.pt", "mine.flag"],
        ),
        (
            {"study.json": '{"variants": [], "protocol": {}}'},
            ["summary.json", "jobs/base-seed0.json"],
            ["jobs/scores.json", "targets/request.json", "timestamps.txt", "known_answers.json"],
        ),
    ],
)
def test_only_the_records_in_a_folder_of_semraft_are_protected(record, protected, own, tmp_path):
    write_files(tmp_path, dict.fromkeys([*record, *protected, *own], ""))
    for name in (*record, *protected):
        OutputFile(tmp_path / name, "scores").check()
    write_files(tmp_path, record)
    for name in own:
        OutputFile(tmp_path / name, "scores").check()
    for name in (*record, *protected):
        with pytest.raises(ValueError, match=r"is a .* of a .*, which even overwrite=True keeps"):
            OutputFile(tmp_path / name, "scores", overwrite=True).check()


LISTED = """
import semraft

def index(root, split):
    return semraft.open_dataset("files", root, (root / "split.txt").read_text("utf-8"))

DATASETS = dict(listed=index)
"""


@pytest.mark.extended
def test_in_the_folders_of_the_inputs_only_the_files_that_are_read_are_protected(
    tmp_path, monkeypatch, capsys
):
    monkeypatch.chdir(tmp_path)
    write_inputs()
    read = {"yard/split.txt": "val", "boxes/classes.txt": "car", "listed.py": LISTED}
    read |= {f"boxes/{number}a.txt": "0 0.5 0.5 0.3 0.3" for number in (4, 5)}
    write_files(tmp_path, read | {"yard/scores.json": "", "yard/scores.csv": ""})
    command = "evaluate zero --dataset listed --root yard --plugin listed.py"
    for name in read:
        assert run(f"{command} --objects boxes --json {name} --overwrite".split()) == 2
        assert "which even --overwrite keeps" in capsys.readouterr().err
    assert run(f"{command} --json yard/scores.json --per-sample yard/scores.csv".split()) == 0
