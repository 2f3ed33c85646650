"""Options that select a study's variants, or that change when it resumes."""

import json
from dataclasses import replace

import pytest

from semraft.cli.main import run
from semraft.config import changed
from semraft.studies import runner
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.job import training_command
from semraft.studies.study import override
from tests.unit.results.analysis.fake_runs import make_study
from tests.unit.results.summaries import summarize_study
from tests.unit.studies.fake_study import STUDY, engine


@pytest.mark.extended
@pytest.mark.parametrize("batch_norm", ["freeze", "train"])
def test_a_study_resumes_with_micro_batches_unless_it_trains_batch_norm(tmp_path, monkeypatch, batch_norm):
    study = override(STUDY, lambda config: changed(config, model={"batch_norm": batch_norm}))
    monkeypatch.setenv("FAKE", json.dumps({"fails": "base-seed0"}))
    assert runner.run_jobs(runner.prepare(study, tmp_path)[:1], "base", engine())
    smaller = override(study, lambda config: changed(config, optim={"micro_batch": 1}))
    if batch_norm == "train":
        with pytest.raises(ValueError, match="micro_batch"):
            runner.prepare(smaller, tmp_path)
        return
    job, *_ = runner.prepare(smaller, tmp_path)
    assert training_command(job)[4:] == ["--resume", str(job.run), "--optim.micro-batch", "1"]


def test_a_study_resumes_with_its_data_in_another_folder(tmp_path):
    moved = override(STUDY, lambda config: changed(config, data={"root": "D:/moved"}))
    job, *_ = runner.prepare(moved, tmp_path)
    job.last_checkpoint.parent.mkdir(parents=True)
    job.last_checkpoint.touch()
    assert training_command(job)[4:] == ["--resume", str(job.run), "--data.root", "D:/moved"]


def test_seeds_with_different_micro_batches_are_one_variant(tmp_path):
    study = make_study(tmp_path, {"base": (0, 0), "other": (0.1, 0.2)})
    for number, path in enumerate(study.glob("runs/*/config.json")):
        config = json.loads(path.read_text("utf-8"))
        config["model"]["batch_norm"] = "freeze"
        config["optim"]["micro_batch"] = number
        path.write_text(json.dumps(config))
    described = json.loads((study / "study.json").read_text("utf-8"))
    (study / "study.json").write_text(json.dumps(described | {"protocol": {"optim.micro_batch": 1}}))
    _, summary = summarize_study(study)
    assert summary["variants"] == {"base": [0, 1], "other": [0, 1]}
    assert "micro_batch" not in summary["verdict"]["headline"]


@pytest.mark.parametrize(("only", "skipped"), [([], ["other"]), (["--only", "*"], [])])
def test_an_optional_variant_runs_only_if_it_is_selected(tmp_path, monkeypatch, only, skipped):
    monkeypatch.setitem(STUDIES, STUDY.name, replace(STUDY, optional=("other",)))
    monkeypatch.setattr(runner, "run_jobs", lambda *_: {})
    assert run(["study", "run", STUDY.name, "--out", str(tmp_path), *only]) == 0
    assert json.loads((tmp_path / "study.json").read_text("utf-8"))["skipped"] == skipped
