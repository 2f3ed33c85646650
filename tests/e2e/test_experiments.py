"""`semraft diagnose --experiments` repeats real failures, and finds their causes."""

import json
from concurrent.futures import Future
from contextlib import nullcontext

import pytest

from semraft.cli import main
from semraft.config import changed, load_config
from semraft.storage.identity import accepting_edits
from semraft.studies import Study
from semraft.studies import experiments as repetitions
from semraft.studies.folder import store_study
from semraft.studies.job import training_command
from tests.e2e.commands import lines
from tests.unit.storage.edited_source import edit_source

pytestmark = pytest.mark.extended

TRAIN = (
    "train world-base --weights small --data.crop 64 64 --data.world.size 80 128 --data.world.scenes 8 "
    "--data.validation-pairs 4 --data.workers 0 --optim.batch 1 --optim.learning-rate 1e-4 --num-updates 2 "
    "--validation-updates 2 --precision float32 --device cpu --saved-pairs 0 --log-every 4"
)
LATE = (
    "--optim.steps 18 --validate-every 6 --altered learning-rate@7 "
    "--optim.warm-up-frac 0.2 --loss.terms semantic-v1:0.1,modulation=uncertainty"
)


@pytest.fixture(autouse=True)
def submitted(monkeypatch):
    """Train the jobs in this process, and return the list that collects them."""
    jobs = []

    def submit(job):
        jobs.append(job)
        future = Future()
        future.set_result(main.run(training_command(job)[3:]))
        return future

    monkeypatch.setattr("semraft.training.fixed_pairs.PAIRS", 3)
    monkeypatch.setattr(repetitions, "engine", lambda *_, **__: lambda: nullcontext(submit))
    return jobs


def train(run, options):
    main.run([*TRAIN.split(), *options.split(), "--out", str(run)])
    return run


def diagnosis_of(run, capsys):
    capsys.readouterr()
    assert main.run(["diagnose", str(run), "--json"]) == 0
    return json.loads(capsys.readouterr().out)


def files_of(run):
    paths = (
        path for path in run.rglob("*") if path.is_file() and "experiments" not in path.relative_to(run).parts
    )
    return {path: path.read_bytes() for path in paths if not path.name.startswith(("diagnosis", "."))}


@pytest.mark.slow
def test_a_late_fault_is_repeated_exactly_and_only_from_its_start(tmp_path, capsys, submitted):
    run = train(tmp_path / "run", LATE)
    before = files_of(run)
    capsys.readouterr()
    assert main.run(["diagnose", str(run), "--experiments"]) == 0
    assert capsys.readouterr().err.startswith(f"{run}: repeating steps 7 to 18 in 7 runs takes 84 steps")
    assert files_of(run) == before

    def errors(folder):
        return {line["step"]: line["epe"] for line in lines(folder) if line["split"] == "world-val"}

    by_name = {job.variant: job.run for job in submitted}
    assert errors(by_name["unchanged"]) == {step: errors(run)[step] for step in (6, 12, 18)}
    assert len({errors(folder)[18] for folder in by_name.values()}) == len(by_name)
    first = diagnosis_of(run, capsys)["experiments"][0]
    assert (first["cures"], "rate" in first["change"]) == (True, True)

    count = len(submitted)
    assert main.run(["diagnose", str(run), "--experiments"]) == 0
    assert len(submitted) == count


@pytest.mark.slow
def test_an_early_failure_of_a_long_plan_resumes_after_an_interruption(
    tmp_path, capsys, monkeypatch, submitted
):
    run = train(tmp_path / "run", "--optim.steps 100000 --validate-every 4 --altered half-overflow@3")
    with monkeypatch.context() as patch:
        command = training_command

        def interrupt(job):
            if len(submitted) == 3:
                raise KeyboardInterrupt
            return command(job)

        patch.setitem(globals(), "training_command", interrupt)
        assert main.run(["diagnose", str(run), "--experiments"]) == 1
    unfinished = diagnosis_of(run, capsys)
    assert (len(unfinished["experiments"]), unfinished["repeated_steps"]) == (2, [1, 4])
    assert unfinished["command"]

    assert main.run(["diagnose", str(run), "--experiments"]) == 0
    assert [job.variant for job in submitted].count("unchanged") == 1
    cures = [entry["change"] for entry in diagnosis_of(run, capsys)["experiments"] if entry["cures"]]
    assert cures == ["without --altered half-overflow@3"]


def test_a_study_examines_one_failed_seed_of_each_variant(tmp_path, submitted):
    options = "--optim.steps 4 --validate-every 4 --loss.terms --num-updates 1 --validation-updates 1"
    options += " --data.validation-pairs 1"
    for seed in (0, 1):
        sound = train(tmp_path / "runs" / f"base-seed{seed}", f"{options} --seed {seed}")
        failed = train(
            tmp_path / "runs" / f"bad-seed{seed}", f"{options} --seed {seed} --altered half-overflow@2"
        )
    variants = {"base": load_config(sound / "config.json"), "bad": load_config(failed / "config.json")}
    variants = {name: changed(config, output="") for name, config in variants.items()}
    study = Study(
        name="mine", about="", variants=variants, base="base", seeds=(0, 1), may_differ=("altered",)
    )
    store_study(tmp_path, study, variants)
    assert main.run(["diagnose", str(tmp_path), "--experiments"]) == 0
    assert {job.study.parent.parent.name for job in submitted} == {"bad-seed0"}


def test_a_repetition_that_cannot_be_trained_leaves_the_experiments_unfinished(tmp_path, capsys, monkeypatch):
    run = train(tmp_path / "run", "--optim.steps 4 --validate-every 4 --altered half-overflow@2")

    def run_out_of_memory(*_, **__):
        raise MemoryError

    monkeypatch.setattr("semraft.training.loop.train", run_out_of_memory)
    assert main.run(["diagnose", str(run), "--experiments"]) == 1
    assert "unchanged-seed0 could not be trained" in capsys.readouterr().err
    assert diagnosis_of(run, capsys)["command"]


@pytest.mark.parametrize("options", ["--jobs 2", "--experiments --jobs 0"])
def test_a_wrong_option_is_one_line(tmp_path, capsys, options):
    run = train(tmp_path / "run", "--optim.steps 1")
    capsys.readouterr()
    assert main.run(["diagnose", str(run), *options.split()]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert "--jobs" in line


@pytest.mark.slow
def test_a_strong_weight_decay_is_not_blamed_on_the_rate(tmp_path, capsys):
    options = "--optim.steps 8 --validate-every 8 --validate-start --optim.weight-decay 1500"
    run = train(tmp_path / "run", options)
    assert main.run(["diagnose", str(run), "--experiments"]) == 0
    assert diagnosis_of(run, capsys)["cause"]["name"] == "the weight decay"


def test_a_run_is_not_repeated_with_an_edited_loss(tmp_path, capsys, monkeypatch, submitted):
    run = train(tmp_path / "run", "--optim.steps 4 --validate-every 4 --altered half-overflow@2")
    edit_source(monkeypatch, "losses/objective.py")
    capsys.readouterr()
    assert (main.run(["diagnose", str(run), "--experiments"]), submitted) == (2, [])
    assert "losses/objective.py" in capsys.readouterr().err
    (diagnosis,) = repetitions.choose_runs([run])
    with accepting_edits():
        job = repetitions.FailedRun(diagnosis, {}).make_job(repetitions.UNCHANGED)
    assert main.run(training_command(job)[3:]) in (0, 1)
    monkeypatch.undo()
    repetitions.FailedRun(diagnosis, {}).forget_other_code()
    assert not job.run.exists()


def test_a_repetition_gets_the_rate_of_a_later_extension(tmp_path):
    def repeated_schedule():
        (diagnosis,) = repetitions.choose_runs([run])
        return load_config(repetitions.FailedRun(diagnosis, {}).make_job(repetitions.UNCHANGED).config).optim

    run = train(
        tmp_path / "run", "--optim.steps 4 --validate-every 4 --validate-start --optim.weight-decay 3e3"
    )
    assert repeated_schedule().restarts == ()
    main.run(["train", "--resume", str(run), "--extend", "4", "--peak", "1e-7"])
    assert repeated_schedule().restarts == ((4, 1e-7),)
