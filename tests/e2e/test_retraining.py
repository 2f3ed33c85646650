"""After an edit of a loss, a study has no answer until the changed variants have trained again."""

import json
from pathlib import Path

import pytest

from semraft.cli.main import run
from tests.e2e.jobs import run_jobs_in_this_process
from tests.unit.results.analysis.page import Page

STUDY = """
import torch

import semraft
from semraft.config import changed, with_terms
from semraft.config.recipes import RECIPES
from semraft.studies import Study


def rough(inputs):
    return torch.stack([flow.diff(dim=-1).abs().mean() for flow in inputs.flows])


def small(inputs):
    return torch.stack([flow.exp().mean() for flow in inputs.flows])


TERMS = {"rough": semraft.Term(values=rough), "small": semraft.Term(values=small)}
data = {"world": {"size": (64, 96)}, "crop": (64, 96), "validation_pairs": 1, "workers": 0}
base = changed(RECIPES["world-base"].config, optim={"steps": 2, "batch": 1}, data=data, log_every=1)
base = changed(base, num_updates=1, validation_updates=1)
variants = {"base": with_terms(base, "small:1"), "own": with_terms(base, "rough:1")}
study = Study(name="own", about="A new loss", variants=variants, base="base", seeds=(0,))
"""
COMMAND = ["study", "run", "own.py", "--out", "study", "--jobs", "1"]


def read_summary():
    return json.loads(Path("study/summary.json").read_text("utf-8"))


def read_logs(folder):
    return {path.parent.name: path.read_bytes() for path in Path(folder).glob("runs/*/metrics.jsonl")}


@pytest.mark.slow
def test_an_edit_withdraws_the_answer_until_its_variant_has_trained_again(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    run_jobs_in_this_process(monkeypatch)
    Path("own.py").write_text(STUDY, "utf-8")
    assert run(COMMAND) == 0
    answer, logs = read_summary()["verdict"]["headline"], read_logs("study")
    Path("own.py").write_text(STUDY.replace(".abs()", ".square()"), "utf-8")
    capsys.readouterr()
    assert run(COMMAND) == 2
    printed = capsys.readouterr()
    assert all(word in printed.err for word in ('"own"', "own.py", "--retrain"))
    assert "Answer" not in printed.out
    assert read_summary()["verdict"]["headline"].startswith("There is no answer")
    assert "semraft study run own.py --out study" in Page(Path("study/report.html").read_text("utf-8")).text
    assert run(["report", "study", "--out", "scores.tex"]) == 2

    Path("own.py").write_text(STUDY.replace("variants = {", "variants = {} | {"), "utf-8")
    assert run(COMMAND) == 0
    assert read_summary()["verdict"]["headline"] == answer

    Path("own.py").write_text(STUDY.replace(".abs()", ".square()"), "utf-8")
    assert run([*COMMAND, "--retrain"]) == 0
    assert read_logs("study/earlier/1") == {"own-seed0": logs["own-seed0"]}
    assert {name for name, log in read_logs("study").items() if log != logs[name]} == {"own-seed0"}
    assert (read_summary()["outdated"], read_summary()["versions"]) == ("", [])
    assert run([*COMMAND, "--retrain"]) == 0
    assert not Path("study/earlier/2").exists()
