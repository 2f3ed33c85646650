"""The scripts of docs/clusters.md on a real SLURM, with another recipe and allocation."""

import re

import pytest
import torch

from tests.e2e.commands import lines, weights
from tests.e2e.study_file import mine
from tests.slurm.scripts import DOCUMENT, saved_step, write_scripts

pytestmark = pytest.mark.slow

TINY = (
    "world-base --optim.steps 12 --optim.batch 2 --data.workers 1 --data.world.size 64 72 "
    "--data.world.scenes 8 --data.crop 64 64 --data.validation-pairs 1 --validation-updates 1 "
    "--num-updates 1 --saved-pairs 0 --log-every 2 --checkpoint-every 1000 --device cpu --precision float32"
)
"""A run without periodic checkpoints, so that every checkpoint is the result of a termination."""
TWO_PROCESSES = ("--gpus-per-node=1",)
"""The script asks for two nodes."""


def reach_time_limit(slurm, job, folder):
    # Just inside the two minutes of `--signal`, so SLURM sends the warning at its next check.
    slurm.run("scontrol", "update", f"JobId={job}", "EndTime=now+140")


def preempt(slurm, job, folder):
    slurm.submit("--partition=urgent", "--nodes=2", "--exclusive", "--wrap=true", cwd=folder)


def cancel(slurm, job, folder):
    slurm.run("scancel", job)


def signal_batch_script(slurm, job, folder):
    slurm.run("scancel", "--batch", "--signal=TERM", job)


def warn_batch_script(slurm, job, folder):
    slurm.run("scancel", "--batch", "--signal=USR1", job)


@pytest.mark.parametrize(
    "terminations",
    [
        {3: ("normal", reach_time_limit), 6: ("normal", preempt), 9: ("grace", preempt)},
        {3: ("normal", warn_batch_script), 6: ("normal", cancel)},
    ],
    ids=["scheduler", "user"],
)
def test_a_run_survives_every_termination(terminations, slurm, tmp_path):
    folder, reference = tmp_path / "interrupted", tmp_path / "reference"
    for place in (folder, reference):
        place.mkdir()
        write_scripts(place, TINY)
    run = folder / "runs" / "a"
    pauses = " ".join(map(str, terminations))
    job = slurm.submit(*TWO_PROCESSES, f"--export=ALL,PAUSE_AT={pauses}", "job.sh", cwd=folder)
    for restarts, (step, (partition, terminate)) in enumerate(terminations.items()):
        if restarts:
            slurm.restart_now(job, partition)
        slurm.wait_for_file(job, run / f"paused-{step}")
        terminate(slurm, job, folder)
        state = slurm.wait_for_end(job, restarts)["JobState"]
        print(f"{terminate.__name__} in partition {partition}: saved step {saved_step(run)}, {state}")
        expected_state = "CANCELLED" if terminate is cancel else "PENDING"
        assert (saved_step(run), state) == (step + 1, expected_state), slurm.output(job)

    slurm.run("scancel", job, check=False)  # It has ended, or waits for its restart.
    for place in (folder, reference):
        job = slurm.submit(*TWO_PROCESSES, "job.sh", cwd=place)
        assert slurm.wait_for_end(job)["JobState"] == "COMPLETED", slurm.output(job)
    assert lines(run) == lines(reference / "runs" / "a")
    torch.testing.assert_close(weights(run), weights(reference / "runs" / "a"), rtol=0, atol=0)


@pytest.mark.parametrize("launched_by_srun", [False, True], ids=["local", "srun"])
def test_a_study_is_saved_requeued_and_finished(slurm, tmp_path, launched_by_srun):
    study = f"{mine(tmp_path, steps=8, seeds=1)} --out study --checkpoint-every 1000 --jobs 2"
    write_scripts(tmp_path, TINY, study)
    allocation = ()
    if launched_by_srun:  # Two steps with one GPU each share the node.
        line, launcher = re.search(r'(#SBATCH .*)\n.* (--launcher "srun .*")', DOCUMENT.read_text()).groups()
        for typed, tiny in (("--nodes=2", "--nodes=1"), ("per-node=3", "per-node=1"), ("task=24", "task=2")):
            launcher = launcher.replace(typed, tiny)
        write_scripts(tmp_path, TINY, f"{study} {launcher}")
        script = tmp_path / "study.sh"
        script.write_text(re.sub("#SBATCH .*", line, script.read_text(), count=1))
        allocation = ("--nodes=1",)
    runs = [tmp_path / "study" / "runs" / f"{name}-seed0" for name in ("base", "v1")]
    job = slurm.submit(*allocation, "--export=ALL,PAUSE_AT=2 5", "study.sh", cwd=tmp_path)

    for run in runs:
        slurm.wait_for_file(job, run / "paused-2")
    signal_batch_script(slurm, job, tmp_path)
    assert slurm.wait_for_end(job)["JobState"] == "PENDING", slurm.output(job)
    assert [saved_step(run) for run in runs] == [3, 3]

    slurm.restart_now(job)
    for run in runs:
        slurm.wait_for_file(job, run / "paused-5")
    slurm.run("scancel", job)
    assert slurm.wait_for_end(job, restarts=1)["JobState"] == "CANCELLED", slurm.output(job)
    assert [saved_step(run) for run in runs] == [6, 6]

    job = slurm.submit(*allocation, "study.sh", cwd=tmp_path)
    assert slurm.wait_for_end(job)["JobState"] == "COMPLETED", slurm.output(job)
    assert (tmp_path / "study" / "report.html").exists()


def test_only_a_job_step_of_several_tasks_is_rejected(slurm, tmp_path):
    """A batch script runs once, whatever its `--ntasks` is."""
    train = f"semraft train {TINY} --optim.steps 1 --output"
    job = slurm.submit("--ntasks=2", f"--wrap={train} once && srun {train} twice", cwd=tmp_path)
    assert slurm.wait_for_end(job)["ExitCode"] == "2:0", slurm.output(job)
    assert saved_step(tmp_path / "once") == 1
    assert not (tmp_path / "twice").exists()
