"""What the runs that a study has begun fix for its other runs, and what they leave open."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

import semraft
from semraft.cli.main import run
from semraft.config import changed, to_json
from semraft.results.analysis.study_file import planned_runs, read_study
from semraft.runs.directory import clear_records
from semraft.runs.lock import lock_run
from semraft.runs.study_layout import START
from semraft.studies import runner
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.job import run_job
from semraft.studies.study import override
from semraft.system.locks import take_inheritable
from tests.unit.studies.fake_study import BASE, FAKE, STUDY, prints

FOLDER = Path("st")


@pytest.fixture(autouse=True)
def no_training(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(runner, "report", lambda *_: "")
    monkeypatch.setattr("semraft.studies.data_checks.check_data", lambda *_: {"changes": []})
    monkeypatch.setattr("semraft.studies.data_checks.require_roots", lambda *_: None)
    monkeypatch.setattr("semraft.studies.network_checks.check_networks", lambda *_: None)


def begin(study, has_checkpoint=True):
    """Write the first run of a study as a CPU without bfloat16 begins it."""
    job, *_ = runner.prepare(study, FOLDER)
    job.last_checkpoint.parent.mkdir(parents=True)
    config = replace(study.job_config(job.variant, job.seed), precision="float32")
    (job.run / "config.json").write_text(to_json(config), "utf-8")
    record = {"data": {"train": [], "validation": {}}, "fingerprints": prints(job.seed)}
    (job.run / "environment.json").write_text(json.dumps(record), "utf-8")
    if has_checkpoint:
        job.last_checkpoint.touch()
    return job


def with_all(**fields):
    return override(STUDY, lambda config: changed(config, **fields))


@pytest.fixture
def plan(monkeypatch):
    """Return a function that runs a study's command, and returns the jobs that it would train."""

    def jobs_for(study, *options, code=0):
        jobs = []
        monkeypatch.setitem(STUDIES, study.name, study)
        monkeypatch.setattr(runner, "run_jobs", lambda found, *_: jobs.extend(found) or {})
        assert run(["study", "run", study.name, "--out", str(FOLDER), *options]) == code
        return [job for job in jobs if job.steps]

    return jobs_for


@pytest.mark.extended
@pytest.mark.parametrize("precision", ["auto", "bfloat16"])
def test_a_run_without_results_fixes_the_precision_only_while_it_trains(precision):
    first = begin(STUDY, has_checkpoint=False)
    with take_inheritable(first.lock):
        assert {job.precision for job in runner.prepare(STUDY, FOLDER)} == {"float32"}
        with pytest.raises(ValueError, match="precision"):
            runner.prepare(with_all(precision="bfloat16"), FOLDER)
    assert {job.precision for job in runner.prepare(with_all(precision=precision), FOLDER)} == {""}
    assert not (first.run / "config.json").exists()


def test_a_run_that_is_trained_outside_its_study_keeps_its_records():
    job = begin(STUDY, has_checkpoint=False)
    with lock_run(job.run), pytest.raises(ValueError, match="being trained"):
        run_job(job, environment={}, directory=Path(), launcher=FAKE)
    assert (job.run / "environment.json").exists()


@pytest.mark.extended
def test_a_start_gets_only_the_requested_seeds(plan):
    start = replace(STUDY, variants={"first": BASE}, base="first")
    study = replace(STUDY, variants={"base": changed(BASE, model={"weights": START})}, start=start)
    assert [job.name for job in plan(study, "--seeds", "0")] == ["first-seed0", "base-seed0"]
    (FOLDER / "runs/base-seed0/checkpoints").mkdir(parents=True)
    (FOLDER / "runs/base-seed0/checkpoints/last.pt").touch()
    jobs = plan(study, "--seeds", "5")
    assert [job.name for job in jobs] == ["first-seed5", "base-seed5"]
    assert jobs[1].start == jobs[0].last_checkpoint


def test_a_run_is_reported_although_another_command_has_stored_its_own_selection(monkeypatch):
    def train_beside_another_command(jobs, *_):
        runner.prepare(replace(STUDY, seeds=(1,)), FOLDER, ["other"])
        jobs[0].last_checkpoint.parent.mkdir(parents=True)
        jobs[0].last_checkpoint.touch()
        return {}

    monkeypatch.setattr(runner, "run_jobs", train_beside_another_command)
    runner.run_study(replace(STUDY, seeds=(0,)), FOLDER, runner.Execution(only=["base"]))
    stored = read_study(FOLDER)
    assert planned_runs(stored) == [("base", 0), ("other", 1)]


@pytest.mark.extended
def test_new_runs_do_not_start_from_weights_that_have_changed(plan, capsys):
    study = with_all(model={"weights": "mine.pt"})
    Path("mine.pt").write_bytes(b"wrong")
    runner.prepare(study, FOLDER)
    Path("mine.pt").write_bytes(b"first")
    begin(study)
    Path("mine.pt").write_bytes(b"other")
    assert len(plan(study, "--only", "base", "--seeds", "0")) == 1
    assert not plan(study, code=2)
    assert capsys.readouterr().err.count("mine.pt has changed") == 2
    Path("mine.pt").write_bytes(b"first")
    assert len(plan(study)) == 4


def test_the_path_of_the_weights_may_be_spelled_in_another_way(plan, tmp_path):
    Path("mine.pt").touch()
    begin(with_all(model={"weights": "mine.pt"}))
    assert len(plan(with_all(model={"weights": str(tmp_path / "mine.pt")}))) == 4
    assert read_study(FOLDER)["protocol"]["model.weights"] == "mine.pt"


@pytest.mark.parametrize("release", ["0.8.0", "0.9.0"])
def test_a_run_that_starts_again_keeps_the_recorded_release_of_its_study(release, monkeypatch):
    monkeypatch.setattr(semraft, "__version__", release)
    job = begin(with_all(precision="float32"), has_checkpoint=False)
    monkeypatch.setattr(semraft, "__version__", "0.10.0")
    runner.prepare(with_all(precision="float32"), FOLDER)
    clear_records(job.run)
    assert read_study(FOLDER)["release"] == release
