"""The scripts of docs/clusters.md on two nodes that hold their own copies of the data, and may fail."""

import re

import pytest
import torch

from tests.e2e.commands import AS_ONE, DESCENT, apart, lines, semraft, weights
from tests.slurm.scripts import DOCUMENT, saved_step, write_scripts

pytestmark = pytest.mark.slow

OPTIONS = (
    "--optim.steps 12 --optim.batch 2 --model.arch tiny --data.crop 64 64 --data.workers 1 --num-updates 1 "
    "--data.validation viper --validation-updates 1 --saved-pairs 0 --log-every 1 --checkpoint-every 4 "
    f"--device cpu --precision float32 {' '.join(DESCENT)}"
)
STUDY = """
from semraft.config.recipes import RECIPES
from semraft.studies import Study

base = RECIPES["viper-baseline"].config
study = Study(name="shared", about="two seeds", variants={"base": base}, base="base", seeds=(0, 1))
"""


@pytest.fixture(scope="module")
def data(slurm, tmp_path_factory):
    folder = tmp_path_factory.mktemp("data") / "viper"
    options = "--layout viper --train 4 --val 1 --size 96 128"
    semraft("data", "synthesize", str(folder), *options.split())
    return folder


def train_undisturbed(data, run, *options):
    semraft(
        "train", "viper-baseline", *OPTIONS.split(), *options, "--data.root", str(data), "--out", str(run)
    )
    return run


def write_staging_scripts(folder, data):
    """Write the scripts with the page's lines for a local copy. Each job deletes the earlier copies."""
    options = f'{OPTIONS} --data.root "$data"'
    write_scripts(folder, f"viper-baseline {options}", f"shared.py {options} --out study --jobs 1")
    (folder / "shared.py").write_text(STUDY)
    (staging,) = re.findall(r"(?ms)^data=.*?(?=^```)", DOCUMENT.read_text())
    staging = staging.replace("/scratch/", "/run/scratch-").replace("-r /data", f"-r {data}")
    cleaning = "srun sh -c 'rm -rf /run/scratch-*'\n"
    for script in (folder / "job.sh", folder / "study.sh"):
        head, marker, body = script.read_text().partition("TERM@120\n")
        script.write_text(head + marker + cleaning + staging + body)


def wait_for_requeue(slurm, job, restarts):
    assert slurm.wait_for_end(job, restarts)["JobState"] == "PENDING", slurm.output(job)


@pytest.mark.parametrize("lost", ["second", "first"])
def test_a_run_survives_a_requeue_and_the_loss_of_a_node(lost, slurm, data, tmp_path):
    write_staging_scripts(tmp_path, data)
    run = tmp_path / "runs" / "a"
    job = slurm.submit("--gpus-per-node=1", "--export=ALL,PAUSE_AT=1 6", "job.sh", cwd=tmp_path)
    slurm.wait_for_file(job, run / "paused-1")
    assert slurm.job(job)["NumNodes"] == "2"
    slurm.run("scontrol", "requeue", job)
    wait_for_requeue(slurm, job, 0)
    assert saved_step(run) == 2

    slurm.restart_now(job)
    slurm.wait_for_file(job, run / "paused-6")
    slurm.nodes[lost].power_off()
    (run / "continue").touch()
    if lost == "second":  # The first node writes the run, and notices the silence before SLURM does.
        slurm.wait_until(lambda: "has lost another process" in slurm.output(job))
    slurm.notice_loss(lost)
    wait_for_requeue(slurm, job, 1)
    assert saved_step(run) == {"second": 6, "first": 4}[lost]

    slurm.boot(lost)
    slurm.restart_now(job)
    assert slurm.wait_for_end(job, 2)["JobState"] == "COMPLETED", slurm.output(job)
    expected = train_undisturbed(data, tmp_path / "undisturbed")
    assert [line["step"] for line in lines(run)] == [line["step"] for line in lines(expected)]
    print(f"distance from one process: {apart(expected, run):.1e}")
    assert apart(expected, run) < AS_ONE


def test_two_jobs_share_a_study_through_requeues_and_the_loss_of_a_node(slurm, data, tmp_path):
    write_staging_scripts(tmp_path, data)
    runs = [tmp_path / "study" / "runs" / f"base-seed{seed}" for seed in (0, 1)]
    allocation = "--gpus=1", "--export=ALL,PAUSE_AT=1 6"
    jobs = [slurm.submit(*allocation, f"--nodelist={node}", "study.sh", cwd=tmp_path) for node in slurm.nodes]
    for job, run in zip(jobs, runs, strict=True):
        slurm.wait_for_file(job, run / "paused-1")
    slurm.run("scancel", "--batch", "--signal=USR1", jobs[0])
    slurm.run("scontrol", "requeue", jobs[1])
    for job in jobs:
        wait_for_requeue(slurm, job, 0)
    assert [saved_step(run) for run in runs] == [2, 2]

    for job in jobs:
        slurm.restart_now(job)
    for job, run in zip(jobs, runs, strict=True):
        slurm.wait_for_file(job, run / "paused-6")
    slurm.nodes["second"].power_off()
    for run in runs:
        (run / "continue").touch()
    # The remaining job takes over the run of the lost node.
    assert slurm.wait_for_end(jobs[0], 1)["JobState"] == "COMPLETED", slurm.output(jobs[0])
    assert [saved_step(run) for run in runs] == [12, 12]

    slurm.notice_loss("second")
    wait_for_requeue(slurm, jobs[1], 1)
    slurm.boot("second")
    slurm.restart_now(jobs[1])
    assert slurm.wait_for_end(jobs[1], 2)["JobState"] == "COMPLETED", slurm.output(jobs[1])
    assert (tmp_path / "study" / "report.html").exists()
    for seed, run in enumerate(runs):
        expected = train_undisturbed(data, tmp_path / f"undisturbed-{seed}", "--seed", str(seed))
        torch.testing.assert_close(weights(run), weights(expected), rtol=0, atol=0)


def test_each_node_plans_with_the_memory_of_its_gpus(slurm, tmp_path):
    code = "from semraft.system.limits import usable_memory; print(usable_memory() / 2**20)"
    script = f"--wrap=python -c '{code}' && srun python -c '{code}'"
    allocation = "--nodes=2", "--ntasks-per-node=1", "--gpus-per-node=2", "--mem-per-gpu=500"
    job = slurm.submit(*allocation, script, cwd=tmp_path)
    assert slurm.wait_for_end(job)["JobState"] == "COMPLETED", slurm.output(job)
    assert slurm.output(job).split() == ["1000.0"] * 3
