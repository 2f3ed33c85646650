"""A study's jobs run, fail, are killed and resume. fake_training.py replaces the training."""

import json
import os
import shlex
import signal
import subprocess
import sys
import threading
from collections import Counter
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from semraft.cli import main, stop
from semraft.config import changed, with_terms
from semraft.runs.directory import INTERRUPTED
from semraft.runs.study_layout import START
from semraft.studies import hardware, runner
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.job import Job, is_done, is_running, last_step, run_job
from semraft.studies.lock import lock_study
from semraft.studies.preflight import StudyStopped
from semraft.studies.status import states
from semraft.studies.stored_study import load_stored_study, started_variants
from semraft.studies.study import Study, override
from tests.patience import PATIENCE_S
from tests.unit.studies.fake_study import FAKE, STUDY, engine, wait_for


def lines(job: Job) -> list[dict[str, float]]:
    return [json.loads(line) for line in (job.run / "metrics.jsonl").read_text("utf-8").splitlines()]


@pytest.mark.extended
def test_what_is_missing_is_run_and_what_is_done_is_not(tmp_path: Path) -> None:
    jobs = runner.prepare(STUDY, tmp_path)
    assert [job.name for job in jobs] == ["base-seed0", "other-seed0", "base-seed1", "other-seed1"]
    assert runner.run_jobs(jobs, "base", engine()) == {}
    before = [lines(job) for job in jobs]
    assert [[line["step"] for line in found] for found in before] == [[1, 2, 3, 4, 5, 6]] * 4
    more = runner.prepare(replace(STUDY, seeds=(0, 1, 2)), tmp_path)
    assert runner.run_jobs(more, "base", engine()) == {}
    assert [lines(job) for job in jobs] == before
    assert all(is_done(job) for job in more)
    assert {row["state"] for row in states(tmp_path).values()} == {"done"}


def test_an_extended_run_is_called_so(tmp_path: Path) -> None:
    job, *_ = runner.prepare(STUDY, tmp_path)
    job.run.mkdir(parents=True)
    (job.run / "metrics.jsonl").write_text('{"step": 9, "split": "train"}\n')
    assert states(tmp_path)[job.name]["state"] == "extended"


def test_a_job_of_an_earlier_release_is_judged_by_its_log(tmp_path: Path) -> None:
    job, *_ = runner.prepare(STUDY, tmp_path)
    failure = "\n$ python -m semraft train\nsemraft train: loss not finite at step 2\n"
    job.log.write_text(failure)
    row = states(tmp_path)[job.name]
    assert (row["state"], row["said"]) == ("failed", "semraft train: loss not finite at step 2")
    job.log.write_text(f"{failure}\n$ python -m semraft train --resume it\n 20%|## ")
    assert states(tmp_path)[job.name]["state"] == "unfinished"


@pytest.mark.extended
def test_cells_share_the_machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    jobs = runner.prepare(STUDY, tmp_path)
    runner.run_jobs(jobs, "base", engine(2, ["4", "7"]))
    saw = [json.loads((job.run / "saw.json").read_text("utf-8")) for job in jobs]
    assert Counter(record["CUDA_VISIBLE_DEVICES"] for record in saw) in (
        Counter({"4": 2, "7": 2}),
        Counter({"4": 1, "7": 3}),
        Counter({"4": 3, "7": 1}),
    )
    assert {record["OMP_NUM_THREADS"] for record in saw} == {"3"}


def test_jobs_share_the_cores(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hardware, "usable_memory", lambda: 1e12)
    monkeypatch.setattr(hardware, "usable_cores", lambda: 8)
    monkeypatch.delenv("OMP_NUM_THREADS", raising=False)
    for gpus, jobs, cores in ((["0", "1"], 2, "4"), ([], 4, "2")):
        monkeypatch.setattr(hardware, "visible_gpus", lambda gpus=gpus: gpus)
        made = runner.engine(STUDY, jobs=None, ray="", launcher=())
        assert isinstance(made, partial)
        assert made.args == (jobs, gpus, {"OMP_NUM_THREADS": cores, "SEMRAFT_CORES": cores}, ())
    for none in (0, -1):
        with pytest.raises(ValueError, match=f"^jobs is {none}: expected 1 or more"):
            runner.engine(STUDY, jobs=none, ray="", launcher=())


@pytest.mark.parametrize(("asked", "threads"), [("1", "1"), ("16", "4"), ("0", "4"), ("2,1", "4")])
def test_a_limit_of_threads_is_kept(monkeypatch: pytest.MonkeyPatch, asked: str, threads: str) -> None:
    monkeypatch.setattr(hardware, "usable_cores", lambda: 8)
    monkeypatch.setenv("OMP_NUM_THREADS", asked)
    made = runner.engine(STUDY, jobs=2, ray="", launcher=())
    assert isinstance(made, partial)
    assert made.args[2]["OMP_NUM_THREADS"] == threads


def test_a_gpu_that_is_hidden_is_none(monkeypatch: pytest.MonkeyPatch) -> None:
    for chosen, names in (("-1", []), ("", []), ("2, 0", ["2", "0"])):
        monkeypatch.setenv("CUDA_VISIBLE_DEVICES", chosen)
        assert hardware.visible_gpus() == names


@pytest.mark.slow
def test_a_failed_job_is_reported_and_does_not_stop_the_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FAKE", '{"fails": "base-seed1"}')
    jobs = runner.prepare(STUDY, tmp_path)
    failed = runner.run_jobs(jobs, "base", engine(1))
    assert failed == {"base-seed1": "semraft train: loss not finite at step 2"}
    assert [is_done(job) for job in jobs] == [True, True, False, True]
    row = states(tmp_path)["base-seed1"]
    assert (row["state"], row["step"], row["steps"]) == ("failed", 1, 6)
    monkeypatch.delenv("FAKE")
    assert runner.run_jobs(jobs, "base", engine(1)) == {}
    assert [line["step"] for line in lines(jobs[2])] == [1, 2, 3, 4, 5, 6]


@pytest.mark.extended
def test_a_study_of_one_seed_twice_stops_after_the_first_steps(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FAKE", '{"duplicate_seeds": true, "step_s": 60}')
    jobs = runner.prepare(STUDY, tmp_path)
    with pytest.raises(StudyStopped, match="seeds 0 and 1"):
        runner.run_jobs(jobs, "base", engine(4))
    assert not any(is_running(job) for job in jobs)
    assert not any(lines(job) for job in jobs if (job.run / "metrics.jsonl").exists())


def run_until_stopped(folder: str) -> None:
    """Run the study, which gets SIGTERM once its folder has a file `stop`."""

    def watch() -> None:
        wait_for(Path(folder, "stop").exists)
        signal.raise_signal(signal.SIGTERM)

    signal.signal(signal.SIGTERM, stop)  # As `semraft study run` does.
    threading.Thread(target=watch, daemon=True).start()
    runner.run_jobs(runner.prepare(STUDY, Path(folder)), "base", engine())


def start_study(folder: Path, wrong: str) -> subprocess.Popen[bytes]:
    """Start the study in a separate process, so that it can be killed."""
    code = f"import sys; from {__name__} import run_until_stopped; run_until_stopped(sys.argv[1])"
    command = [sys.executable, "-c", code, str(folder)]
    root = Path(__file__).parents[3]
    return subprocess.Popen(command, cwd=root, env={**os.environ, "FAKE": wrong}, stderr=subprocess.DEVNULL)


@pytest.mark.extended
@pytest.mark.parametrize("ending", ["killed", "stopped"])
def test_a_stopped_study_leaves_no_training_behind_and_goes_on(ending: str, tmp_path: Path) -> None:
    (saved := tmp_path / "saved").mkdir()
    study = start_study(tmp_path, json.dumps({"wait_for": str(tmp_path / "never"), "saves_to": str(saved)}))
    jobs = runner.jobs_of(STUDY, tmp_path)
    wait_for(lambda: all(last_step(job) == 2 for job in jobs[:2]))
    if ending == "killed":
        study.kill()
    else:
        (tmp_path / "stop").touch()
    study.wait(PATIENCE_S)
    wait_for(lambda: not any(is_running(job) for job in jobs))
    assert {path.name for path in saved.iterdir()} == {job.name for job in jobs[:2]}
    stopped = [lines(job) for job in jobs[:2]]
    assert states(tmp_path)["base-seed0"]["state"] == "unfinished"
    assert runner.run_jobs(runner.prepare(STUDY, tmp_path), "base", engine()) == {}
    assert all(is_done(job) for job in jobs)
    for job, found in zip(jobs, stopped, strict=False):
        assert lines(job)[: len(found)] == found
        # At most one step is repeated, if the run was killed between logging it and saving it.
        assert 6 <= len(lines(job)) <= 7


@pytest.mark.extended
def test_a_training_that_outlives_its_study_is_waited_for(tmp_path: Path) -> None:
    go = tmp_path / "go"
    study = start_study(tmp_path, json.dumps({"wait_for": str(go), "step_s": 0.15, "stubborn": True}))
    jobs = runner.jobs_of(STUDY, tmp_path)
    wait_for(lambda: all(last_step(job) == 2 for job in jobs[:2]))
    study.kill()
    study.wait()
    assert all(is_running(job) for job in jobs[:2])
    assert states(tmp_path)["base-seed0"]["state"] == "running"
    go.touch()
    assert runner.run_jobs(runner.prepare(STUDY, tmp_path), "base", engine()) == {}
    for job in jobs[:2]:
        assert [line["step"] for line in lines(job)] == [1, 2, 3, 4, 5, 6]
        assert len({line["pid"] for line in lines(job)}) == 1


@pytest.mark.extended
def test_a_second_process_is_refused_the_study(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("SLURM_JOB_ID", raising=False)
    monkeypatch.setenv("FAKE", json.dumps({"wait_for": str(tmp_path / "go")}))
    monkeypatch.setattr(runner, "report", lambda *_: "")
    command = ["study", "run", "smoke", "--out", str(tmp_path), "--launcher", shlex.join(FAKE)]
    command += ["--optim.steps", "3"]
    first = subprocess.Popen([sys.executable, "-m", "semraft", *command], stderr=subprocess.DEVNULL)
    try:
        wait_for(lambda: any(tmp_path.glob("runs/*/metrics.jsonl")))
        assert main.run(command) == 2
        assert f"{tmp_path} is being run by process" in capsys.readouterr().err
        with lock_study(tmp_path, ["another variant"]):
            pass
    finally:
        first.kill()
        first.wait()
    (tmp_path / "go").touch()
    assert main.run(command) == 0


@pytest.mark.extended
@pytest.mark.parametrize(("option", "says"), [("--launcher=srun -n1", "SLURM"), ("--ray=auto", "Ray")])
def test_clusters_need_linux(
    option: str,
    says: str,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("semraft.system.IS_LINUX", False)
    assert main.run(["study", "run", "smoke", "--out", str(tmp_path), option]) == 2
    assert f"{says} needs Linux: omit {option.partition('=')[0]}" in capsys.readouterr().err


def test_a_run_killed_before_its_first_checkpoint_starts_again(tmp_path: Path) -> None:
    job = runner.prepare(STUDY, tmp_path)[0]
    job.run.mkdir(parents=True)
    (job.run / "config.json").write_text("{}")
    (job.run / "metrics.jsonl").write_text('{"step": 1, "split": "train", "epe": 9}\n')
    (job.run / "notes.txt").touch()
    assert run_job(job, environment={}, directory=tmp_path, launcher=FAKE) == 0
    assert (job.run / "notes.txt").exists()
    assert [line["step"] for line in lines(job)] == [1, 2, 3, 4, 5, 6]


@pytest.mark.extended
@pytest.mark.extended
@pytest.mark.parametrize("is_interrupted", [False, True])
def test_the_state_of_a_job_does_not_depend_on_its_words(tmp_path, monkeypatch, is_interrupted):
    job = runner.prepare(STUDY, tmp_path)[0]
    job.run.mkdir(parents=True)
    written = INTERRUPTED if is_interrupted else "other"
    code = f"open({written!r}, 'w').close(); exit('semraft train: a.flo is corrupt: stopped after step 3')"
    monkeypatch.setattr("semraft.studies.job.training_command", lambda _: [sys.executable, "-c", code])
    assert run_job(job, environment={}, directory=job.run) == 1
    assert states(tmp_path)[job.name]["state"] == ("unfinished" if is_interrupted else "failed")


def test_a_cell_is_not_one_of_the_tasks_of_its_allocation(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In a SLURM job of four tasks, a run would otherwise wait forever for three other processes."""
    job = runner.prepare(STUDY, tmp_path)[0]
    monkeypatch.setenv("SLURM_NTASKS", "4")
    monkeypatch.setenv("RANK", "0")
    show = "import os; print(*map('='.join, os.environ.items()), sep='\\n')"
    monkeypatch.setattr("semraft.studies.job.training_command", lambda _: [sys.executable, "-c", show])
    assert run_job(job, environment={"FOR": "it"}, directory=tmp_path) == 1
    said = job.log.read_text("utf-8")
    assert "FOR=it" in said
    assert "SLURM_NTASKS=4" not in said
    assert "\nRANK=" not in said


def test_copied_runs_count_as_done_but_half_linked_runs_do_not(tmp_path: Path) -> None:
    job = Job(study=tmp_path, variant="base", seed=0, steps=6)
    folder = job.last_checkpoint.parent
    folder.mkdir(parents=True)
    assert not is_done(job)
    (folder / "step-000006.pt").write_bytes(b"six")
    (folder / "last.pt").write_bytes(b"fiv")
    assert not is_done(job)
    (folder / "last.pt").write_bytes(b"six")
    assert is_done(job)


@pytest.mark.parametrize("protocol", [{}, {"optim.steps": "6"}])
def test_a_study_without_a_number_of_steps_is_damaged(
    protocol: dict[str, str], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "study.json").write_text(json.dumps(STUDY.to_json() | {"protocol": protocol}))
    assert main.run(["study", "status", str(tmp_path)]) == 1
    assert str(tmp_path / "study.json") in capsys.readouterr().err


def test_the_last_step_of_a_file_that_is_being_written(tmp_path: Path) -> None:
    job = Job(study=tmp_path, variant="base", seed=0, steps=6)
    assert last_step(job) == 0
    job.run.mkdir(parents=True)
    rows = [
        {"step": 5, "split": "train", "epe": 2.5},
        {"step": 5, "split": "world-val", "epe": 1.5, "long": "x" * 70000},
    ]
    text = "".join(json.dumps(row) + "\n" for row in rows)
    (job.run / "metrics.jsonl").write_text(json.dumps(rows[0]) + "\n" + text[: len(text) // 3])
    assert last_step(job) == 5


@pytest.mark.extended
def test_some_variants_alone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys) -> None:
    monkeypatch.setattr(runner, "report", lambda *arguments: "")
    arguments = ["--out", str(tmp_path), "--launcher", shlex.join(FAKE), "--jobs", "2", "--optim.steps", "3"]
    assert main.run(["study", "run", "smoke", "--only", "semantic-*", *arguments]) == 0
    assert sorted(run.name for run in (tmp_path / "runs").iterdir()) == [
        "semantic-v1-seed0",
        "semantic-v1-seed1",
    ]
    assert [row["state"] for row in states(tmp_path).values()] == ["done", "done"]
    assert "semantic-v1-seed1: done" in capsys.readouterr().out
    assert main.run(["study", "run", "smoke", "--only", "base,v2", *arguments]) == 2
    runner.prepare(load_stored_study(tmp_path), tmp_path, ["base"])
    assert [row["state"] for row in states(tmp_path).values()] == ["missing", "done"] * 2


@pytest.mark.extended
def test_an_earlier_version_of_a_built_in_study_is_continued(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(runner, "report", lambda *arguments: "")
    first, *_ = runner.prepare(replace(STUDY, name="smoke", seeds=(0,)), tmp_path, ["other"])
    assert runner.run_jobs([first], "base", engine()) == {}
    assert main.run(["study", "run", "smoke", "--out", str(tmp_path), "--launcher", shlex.join(FAKE)]) == 0
    assert "earlier version" in capsys.readouterr().err
    assert {name: row["step"] for name, row in states(tmp_path).items()} == {
        "base-seed0": 6,
        "other-seed0": 6,
    }


@pytest.mark.slow
def test_a_variant_that_a_built_in_study_has_gained_runs_only_on_request(tmp_path, monkeypatch):
    def started_after(variants, *options):
        configs = {name: with_terms(STUDY.variants["base"], f"census:{len(name)}") for name in variants}
        study = replace(STUDY, variants=configs, seeds=(0,), optional=("optional",))
        monkeypatch.setitem(STUDIES, study.name, study)
        command = ["study", "run", study.name, "--out", str(tmp_path), "--launcher", shlex.join(FAKE)]
        assert main.run([*command, *options]) == 0
        return started_variants(tmp_path)

    monkeypatch.setattr(runner, "report", lambda *arguments: "")
    earlier = ["base", "v1", "optional"]
    assert started_after(earlier, "--only", "base") == {"base"}
    for _ in range(2):
        assert started_after([*earlier, "control"]) == {"base", "v1"}
    assert started_after([*earlier, "control"], "--only", "control") == {"base", "v1", "control"}


@pytest.mark.extended
@pytest.mark.parametrize(("only", "said"), [("*", "--data.root kitti=FOLDER"), ("v2", "--only v2")])
def test_a_wrong_call_is_refused_before_the_start_trains(
    only: str, said: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    arguments = ["--out", str(tmp_path), "--launcher", shlex.join(FAKE), "--optim.steps", "3"]
    assert main.run(["study", "run", "real", "--only", only, *arguments]) == 2
    assert said in capsys.readouterr().err
    assert not any(tmp_path.iterdir())


@pytest.mark.extended
def test_runs_start_from_the_run_of_their_seed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "report", lambda *arguments: "")
    mine = tmp_path / "mine.py"
    mine.write_text("""
from dataclasses import replace
from semraft.config import LossConfig, ModelConfig, OptimConfig, RunConfig
from semraft.studies import Study
base = RunConfig(optim=OptimConfig(steps=6))
later = replace(base, model=ModelConfig(weights="start"), optim=OptimConfig(steps=4))
study = Study(
    name="tried", about="", variants={"base": later, "other": replace(later, loss=LossConfig(gamma=0.9))},
    base="base", seeds=(0, 1),
    start=Study(name="before", about="", variants={"only": base}, base="only", seeds=(0, 1)),
)
""")
    arguments = ["study", "run", str(mine), "--launcher", shlex.join(FAKE), "--jobs", "2", "--out"]
    assert main.run([*arguments, str(tmp_path / "out")]) == 0
    for seed in (0, 1):
        weights = {
            json.loads((tmp_path / "out" / "runs" / f"{name}-seed{seed}" / "config.json").read_text("utf-8"))[
                "model"
            ]["weights"]
            for name in ("base", "other")
        }
        begun = tmp_path / "out" / "start" / "runs" / f"only-seed{seed}" / "checkpoints" / "last.pt"
        assert weights == {str(begun)}
        assert begun.read_text("utf-8") == "6"
    scored = sorted(path.name for path in (tmp_path / "out" / "initial" / "runs").iterdir())
    assert scored == ["base-seed0", "base-seed1"]
    (tmp_path / "out").rename(tmp_path / "moved")
    assert main.run([*arguments, str(tmp_path / "moved")]) == 0
    assert not (tmp_path / "out").exists()


def test_nothing_is_compared_with_a_base_that_is_not_there(tmp_path: Path) -> None:
    runner.prepare(STUDY, tmp_path)
    assert "no report yet" in runner.report(tmp_path, STUDY)


def test_a_single_finished_variant_is_reported_without_the_base(tmp_path, monkeypatch):
    variant = next(name for name in STUDY.variants if name != STUDY.base)
    monkeypatch.setattr(runner, "is_done", lambda job: job.variant == variant)
    monkeypatch.setattr(runner, "write_report", lambda *_, **__: "its scores")
    assert runner.report(tmp_path, STUDY).startswith("its scores")


@pytest.mark.extended
def test_a_base_of_an_earlier_command_counts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "write_report", lambda folders, page, details: "the page")
    own = [job for job in runner.prepare(STUDY, tmp_path) if job.variant == "base"]
    assert runner.run_jobs(own, "base", engine()) == {}
    assert runner.report(tmp_path, STUDY).startswith("the page\nsummary: ")


def test_runs_begin_at_the_start_of_their_seed_or_at_the_only_one(tmp_path: Path) -> None:
    for name, starts in (("viper-then-virtual-kitti", [0, 42, 1234]), ("real", [100] * 5)):
        found = {job.seed: job.start for job in runner.jobs_of(STUDIES[name], tmp_path)}
        assert list(found.values()) == [
            tmp_path / f"start/runs/{STUDIES[name].start.base}-seed{seed}/checkpoints/last.pt"
            for seed in starts
        ]


def study_with_two_starts() -> Study:
    base = STUDY.variants["base"]
    continued = changed(base, model={"weights": START})
    first = Study(name="first", about="", variants={"first": base}, base="first", seeds=(1,))
    second = replace(first, name="second", variants={"second": continued}, base="second", start=first)
    variants = {**STUDY.variants, "heads": continued}
    return replace(
        STUDY, name="staged", variants=variants, may_differ=("loss", "model.weights"), start=second
    )


def test_only_the_variants_that_ask_for_it_continue_from_the_start(tmp_path: Path) -> None:
    study = override(study_with_two_starts(), lambda config: changed(config, model={"weights": "mine.pt"}))
    assert {job.variant for job in runner.jobs_of(study, tmp_path) if job.start} == {"heads"}
    first_stage = study.start.start.variants["first"]
    assert study.variants["other"].model.weights == first_stage.model.weights == "mine.pt"


@pytest.mark.extended
def test_a_start_that_no_selected_variant_uses_is_not_trained(tmp_path, monkeypatch):
    variants = set()

    def record(jobs, *_):
        variants.update(job.variant for job in jobs)
        return {}

    monkeypatch.setattr(runner, "run_jobs", record)
    monkeypatch.setitem(STUDIES, "staged", study_with_two_starts())
    options = ["--only", "base,other", "--out", str(tmp_path)]
    options += ["--launcher", shlex.join(FAKE)]  # Its runs may see data that this process does not.
    assert main.run(["study", "run", "staged", *options]) == 0
    assert variants == {"base", "other"}
    assert main.run(["study", "status", str(tmp_path)]) == 0
    assert load_stored_study(tmp_path).start.base == "second"
