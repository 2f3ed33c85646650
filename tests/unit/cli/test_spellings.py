"""`--out` and `--weights` mean the same as each command's other spelling."""

import inspect
import re
import shlex
from functools import wraps
from pathlib import Path

import pytest

from semraft.cli import main
from semraft.config import to_json
from semraft.config.recipes import RECIPES


@pytest.fixture
def parse(monkeypatch, tmp_path):
    """Return a function that gives the values that a command line would be run with."""
    calls = []

    def recorder(function):
        bind = inspect.signature(function).bind
        return wraps(function)(lambda *values, **named: calls.append(bind(*values, **named).arguments))

    def parse(line):
        assert main.run(shlex.split(line)) == 0
        return calls.pop()

    monkeypatch.chdir(tmp_path)
    for name in main.COMMANDS.keys() - {"train", "study run"}:
        monkeypatch.setitem(main.COMMANDS, name, recorder(main.COMMANDS[name]))
    monkeypatch.setattr(
        "semraft.training.loop.train", lambda request: calls.append((request.config, request.run))
    )
    monkeypatch.setattr(
        "semraft.studies.runner.run_study", lambda study, out, *_: calls.append((study.variants, out))
    )
    return parse


@pytest.mark.parametrize(
    ("command", "given", "meant"),
    [
        ("train world-base", "--out=a=b --weights w.pt", "--output a=b --model.weights w.pt"),
        ("study run smoke", "--output a --weights w.pt", "--out a --model.weights w.pt"),
        ("predict v.mp4", "--output a --model.weights w.pt", "--out a --weights w.pt"),
        ("report runs", "--output a.html", "--out a.html"),
        ("evaluate", "a --dataset world --weights b c --weights=d", "a b c d --dataset world"),
        ("export", "--out a.onnx --num-updates 2 w.pt", "w.pt a.onnx --num-updates 2"),
        ("export", "--weights w.pt a.onnx", "w.pt a.onnx"),
        ("convert", "--out b.pt --weights a.pt", "a.pt b.pt"),
        ("convert", "b.pt --weights a.pt", "a.pt b.pt"),
        ("data synthesize", "--layout kitti --out a", "a --layout kitti"),
    ],
)
def test_both_spellings_give_the_same_call(parse, command, given, meant):
    assert parse(f"{command} {given}") == parse(f"{command} {meant}")


@pytest.mark.parametrize(
    "options", ["--weights a.pt --weights b.pt", "a.pt b.pt --weights", "--weights --out b"]
)
def test_repeated_or_missing_weights_are_rejected(options, capsys):
    assert main.run(["convert", *options.split()]) == 2
    assert "--weights" in capsys.readouterr().err


@pytest.mark.parametrize("option", ["--resume", "--from"])
def test_a_checkpoint_in_place_of_a_run_gets_two_commands_that_work(parse, option, capsys, monkeypatch):
    monkeypatch.setattr("semraft.models.weights.resolve_arch", lambda model: model)
    checkpoint = Path("my run/checkpoints/step-000002.pt")
    checkpoint.parent.mkdir(parents=True)
    checkpoint.touch()
    Path("my run/config.json").write_text(to_json(RECIPES["world-base"].config))
    assert main.run(["train", option, str(checkpoint)]) == 2
    resume, start = re.findall("`semraft (.*?)`", capsys.readouterr().err)
    assert parse(resume)[1] == Path("my run")
    assert parse(start)[0].model.weights == str(checkpoint)
