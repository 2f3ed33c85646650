"""Everything in tests/golden/interface_COMMIT.json is still offered. `freeze.py` wrote these files."""

import functools
import inspect
import json
import shlex
from importlib import import_module
from importlib.util import find_spec
from inspect import Parameter

import pytest
import tyro

from semraft.cli import main
from semraft.cli.options import run_config
from semraft.cli.study_commands import RunOptions
from semraft.config import DECODERS, RunConfig
from semraft.config.term import ONLY_LABEL_TERMS
from semraft.losses.auxiliary_term import check_options
from semraft.losses.terms import TERMS
from tests.releases import write_interface
from tests.releases.freeze import interface_file
from tests.releases.history import RELEASES

FROZEN = {commit: json.loads(interface_file(commit).read_text()) for commit in RELEASES}
POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


def parse_signature(text):
    return inspect.signature(eval(f"lambda {text[1:-1]}: None"))


def incompatibilities(old, new):
    """Return why a call that fits the signature `old` may not fit `new`, or may mean something else."""
    found, matched = [], set()
    positional = [parameter for parameter in new.parameters.values() if parameter.kind in POSITIONAL]
    for position, was in enumerate(old.parameters.values()):
        if was.kind in VARIADIC:
            now = next(
                (parameter for parameter in new.parameters.values() if parameter.kind is was.kind), None
            )
        elif was.kind in POSITIONAL:
            now = positional[position] if position < len(positional) else None
        else:
            now = new.parameters.get(was.name)
        by_name = was.kind in (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)
        if now is None or (by_name and (now.name != was.name or now.kind is Parameter.POSITIONAL_ONLY)):
            found.append(f"{was.name} was removed, renamed or moved")
            continue
        matched.add(now.name)
        if was.default is not was.empty and now.default is now.empty:
            found.append(f"{was.name} lost its default")
    required = (p.name for p in new.parameters.values() if p.default is p.empty and p.kind not in VARIADIC)
    return found + [f"{name} is new and required" for name in required if name not in matched]


@pytest.mark.parametrize(
    ("new", "fits"),
    [
        ("(x, /, b, c=..., e=..., *, f=..., d=...)", True),
        ("(a, b=..., c=..., d=...)", True),
        ("(a, /, b, e=..., c=..., *, d=...)", False),
        ("(a, /, renamed, c=..., *, d=...)", False),
        ("(a, /, b, *, c=..., d=...)", False),
        ("(a, b, /, c=..., *, d=...)", False),
        ("(a, /, b, c, *, d=...)", False),
        ("(a, /, b, c=..., *, d=..., e)", False),
        ("(a, /, b, c=...)", False),
    ],
)
def test_which_signatures_are_compatible(new, fits):
    old = parse_signature("(a, /, b, c=..., *, d=...)")
    assert (incompatibilities(old, parse_signature(new)) == []) == fits


def breaks_of(entry, signature):
    """Return what is wrong today with `module:name` or `module:Class.member`."""
    path, _, names = entry.partition(":")
    name, _, member = names.partition(".")
    try:
        value = getattr(import_module(path), name or "__name__", Parameter.empty)
    except ModuleNotFoundError:
        return ["is in a module that is gone"]
    if value is Parameter.empty or (
        member and member not in {*dir(value), *write_interface.members_of(value)}
    ):
        return ["is gone"]
    if not signature:
        return []
    now = write_interface.signature_of(getattr(value, member) if member else value)
    return incompatibilities(parse_signature(signature), now) if now else ["is not callable"]


@pytest.mark.parametrize("commit", RELEASES[1:])
def test_python_names_and_signatures(commit):
    entries = FROZEN[commit]["python"].items()
    available = [(name, text) for name, text in entries if "_triton:" not in name or find_spec("triton")]
    assert [f"{name}: {reason}" for name, text in available for reason in breaks_of(name, text)] == []


def command_lines(flags):
    """Yield command lines that, together, give every flag each of its values."""
    if "--model.freeze" in flags and len(flags) > 1:  # It contradicts a value of --model.batch-norm.
        flags = dict(flags)
        yield from command_lines({"--model.freeze": flags.pop("--model.freeze")})
    if "--model.heads" in flags:  # The last value of --model.conditioning needs a decoder.
        flags = flags | {"--model.heads": sorted(flags["--model.heads"], key=lambda head: head in DECODERS)}
    switches = [flag for flag, values in flags.items() if values == [""]]
    negated = [flag for flag in switches if flag.removeprefix("--").rpartition(".")[2].startswith("no-")]
    for turn in range(max(2, *map(len, flags.values()), 0)):
        words = [flag for flag in switches if (flag in negated) == bool(turn % 2)]
        for flag, values in flags.items():
            if flag not in switches:
                value = shlex.split(values[min(turn, len(values) - 1)])
                words = [*words, flag, *value] if flag.startswith("--") else [*words, *value]
        yield words


def distinct_commands():
    """Yield each release's commands, unless a later release has frozen the same flags and values."""
    for place, commit in enumerate(RELEASES):
        for command, flags in FROZEN[commit]["commands"].items():
            later = [FROZEN[other]["commands"][command] for other in RELEASES[place + 1 :]]
            if not any(flags.items() <= others.items() for others in later):
                yield commit, command


@pytest.mark.parametrize(("commit", "command"), list(distinct_commands()))
def test_flags_and_their_values_are_parsed(commit, command, monkeypatch):
    parsed = []
    record = functools.wraps(main.COMMANDS[command])(lambda *arguments, **options: parsed.append(options))
    monkeypatch.setitem(main.COMMANDS, command, record)
    lines = list(command_lines(FROZEN[commit]["commands"][command]))
    for words in lines:
        if command == "train":
            parsed.append(run_config(RunConfig(), words, command))
        elif command == "study run":
            parsed.append(tyro.cli(RunOptions, args=words))
        else:
            assert main.run([*command.split(), *words]) == 0
    assert len(parsed) == len(lines)


@pytest.mark.parametrize("commit", FROZEN)
def test_options_of_loss_terms(commit):
    texts = [
        f"{term}:1,{option}={value}"
        for term, options in FROZEN[commit]["term_options"].items()
        for option, values in options.items()
        for value in values
        if not (term in ONLY_LABEL_TERMS and (option, value) == ("labels", "none"))  # No release accepted it.
    ]
    for term in run_config(RunConfig(), ["--loss.terms", *texts], "train").loss.terms:
        if term.mask not in TERMS[term.name].refused_masks:
            check_options(TERMS[term.name], term)


@pytest.mark.parametrize("commit", FROZEN)
def test_recipes_studies_losses_and_datasets(commit):
    listed, frozen = write_interface.listed_names(), FROZEN[commit]["listed"]
    assert [name for command in frozen for name in frozen[command] if name not in listed[command]] == []


def lost_keys(old, new, path=""):
    """Yield the paths of keys that only the old tree has. An empty list or a null has no keys to compare."""
    for key, inner in old.items():
        if key not in new:
            yield f"{path}{key}"
        elif new[key]:
            yield from lost_keys(inner, new[key], f"{path}{key} > ")


def lost_in(section, now):
    return [key for frozen in FROZEN.values() for key in lost_keys(frozen.get(section, {}), now)]


def test_keys_of_json_output_and_of_files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert lost_in("json_keys", write_interface.json_keys()) == []


def test_names_of_predicted_files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert lost_in("predicted_files", write_interface.predicted_files()) == []


def test_new_columns_are_at_the_end_of_the_tables(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    now = write_interface.table_columns()
    for commit in RELEASES[3:]:
        frozen = FROZEN[commit]["table_columns"]
        assert {file: now[file][: len(columns)] for file, columns in frozen.items()} == frozen


@pytest.mark.slow
def test_keys_of_the_profile():
    assert lost_in("profile_keys", write_interface.profile_keys()) == []
