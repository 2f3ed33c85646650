"""What a user sees of a training run: its validation scores, its verdict, and the next command."""

import contextlib
import io
import json
import re
import shutil
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch

import semraft
from semraft.cli import main
from semraft.config import WorldConfig, load_config
from semraft.data import open_dataset
from semraft.distributed import OutOfTime
from semraft.runs.checkpoints import is_same_file
from semraft.runs.pair_scores import read_pair_scores, scored_steps
from semraft.runs.scores import best_score, read_scores
from semraft.system.quoting import split_command
from semraft.training.loop import train
from semraft.training.request import RunRequest
from semraft.training.state import link_checkpoint

pytestmark = pytest.mark.extended

SMALL = [
    *("--data.crop", "64", "64", "--optim.batch", "1", "--num-updates", "2", "--validation-updates", "2"),
    *("--data.workers", "0", "--device", "cpu", "--precision", "float32", "--saved-pairs", "0"),
]
LABELS = ["--data.label-table", "label-ids"]
WORLD = [*SMALL, "--data.world.size", "64", "96", "--data.world.scenes", "4", "--data.validation-pairs", "2"]


def run_command(*words, code=0):
    """Run a command in this process, and return its standard output and standard error."""
    out, err = io.StringIO(), io.StringIO()
    with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
        assert main.run([str(word) for word in words]) == code, err.getvalue()
    return out.getvalue(), err.getvalue()


def next_command(out):
    (line,) = re.findall(r"(?m)^next: (.*)$", out)
    return split_command(line)[1:]


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    run = tmp_path_factory.mktemp("scores") / "my run"
    options = ["--optim.steps", 4, "--validate-every", 2, "--output", run]
    return run, *run_command("train", "world-base", *WORLD, *options)


def test_every_validation_is_printed(trained):
    run, out, err = trained
    metrics = [json.loads(line) for line in (run / "metrics.jsonl").read_text("utf-8").splitlines()]
    first, last = (line for line in metrics if line["split"] == "world-val")
    printed = re.findall(
        r"(?m)^step (\d+): world-val EPE ([\d.]+) px.*Fl ([\d.]+)%, zero flow ([\d.]+) px", out
    )
    assert printed == [
        (str(line["step"]), f"{line['epe']:.2f}", f"{line['fl']:.1f}", f"{line['zero_flow_epe']:.2f}")
        for line in (first, last)
    ]
    assert f"{last['epe'] / first['epe'] - 1:+.1%} since step 2" in out
    assert f"best: step {min(first, last, key=lambda line: line['epe'])['step']}:" in out
    assert str(run / "checkpoints" / "last.pt") in out
    assert "train EPE=" in err


def test_an_evaluation_repeats_the_last_validation(trained):
    run, out, _ = trained
    assert next_command(out)[:4] == ["predict", "FRAMES", "--weights", str(run)]
    arguments = ["--dataset", "world", "--split", "val", "--pairs", 2, "--size", 64, 96]
    evaluated = json.loads(run_command("evaluate", "zero", run, *arguments, "--json", "-")[0])
    (last,) = read_scores(run)[4]
    assert evaluated[str(run)]["metrics"]["epe"] == pytest.approx(last.error, rel=1e-4)
    assert evaluated["zero"]["metrics"]["epe"] == pytest.approx(last.zero_flow_error)


def test_load_takes_a_run_folder_but_not_a_folder_of_runs(trained):
    run, *_ = trained
    expected = semraft.load(run / "checkpoints" / "last.pt").state_dict()
    torch.testing.assert_close(semraft.load(run).state_dict(), expected, rtol=0, atol=0)
    with pytest.raises(ValueError, match=re.escape(str(run))):
        semraft.load(run.parent)


@pytest.mark.slow
def test_a_ruined_run_is_not_healthy(tmp_path):
    options = ["--optim.steps", 12, "--optim.learning-rate", 3, "--output", tmp_path / "run"]
    out, _ = run_command("train", "world-base", *WORLD, *options)
    found = json.loads(run_command(*next_command(out), "--json")[0])
    assert found["state"] == "worse"
    assert (found["symptoms"][0]["name"], found["causes"]) == ("oversized-updates", [])
    assert "--experiments" in found["command"]


def test_a_fault_after_the_last_step_is_reported(tmp_path):
    options = [*WORLD, "--optim.steps", 2]
    _, err = run_command("train", "fault-no-clipping", *options, "--output", tmp_path / "late")
    assert re.search(r"no-clipping.*step 101.*--altered", err)


@pytest.fixture(scope="module")
def frames(tmp_path_factory):
    """Three scenes with two frames and two label images each, and without ground-truth flow."""
    root = tmp_path_factory.mktemp("frames")
    world = open_dataset("world", None, "train", WorldConfig(size=(64, 96), scenes=3))
    for number in range(3):
        sample = world[number]
        for frame, (image, labels) in enumerate(
            [(sample.image1, sample.labels1), (sample.image2, sample.labels2)]
        ):
            for kind, array in (("frames", image), ("labels", np.where(labels < 5, 7, 26).astype(np.uint8))):
                path = Path(root, kind, f"scene{number}", f"{frame:03d}.png")
                path.parent.mkdir(parents=True, exist_ok=True)
                cv2.imwrite(str(path), array)
    run_command("data", "describe", root)
    return root


@pytest.mark.parametrize(
    "recipe", [pytest.param("files-frames", marks=pytest.mark.slow), "files-unsupervised"]
)
def test_frames_without_ground_truth_train(frames, tmp_path, recipe):
    run = tmp_path / "run"
    options = ["--data.root", frames, *LABELS, "--optim.steps", 6, "--validate-every", 3, "--output", run]
    out, err = run_command("train", recipe, *SMALL, *options)
    assert "nan" not in out + err
    assert len(re.findall(r"(?m)^step \d: files-val photometric error", out)) == 3
    best = run / "checkpoints" / f"step-{best_score(read_scores(run).values()).step:06d}.pt"
    assert is_same_file(best, run / "checkpoints" / "best.pt")
    assert json.loads(run_command("diagnose", run, "--json")[0])["state"] == "healthy"
    before, after = (semraft.load(weights).state_dict() for weights in ("small", run))
    assert any(not torch.equal(before[name], after[name]) for name in before)
    run_command("predict", run, frames / "frames" / "scene0", "--out", tmp_path / "flow", "--formats", "flo")
    assert list((tmp_path / "flow").glob("*.flo"))


@pytest.mark.parametrize("recipe", ["files-base", pytest.param("files-semantic", marks=pytest.mark.slow)])
def test_supervised_recipes_name_the_unsupervised_ones(frames, tmp_path, recipe):
    options = ["--data.root", frames, *LABELS, "--model.arch", "tiny", "--optim.steps", 9]
    _, err = run_command("train", recipe, *SMALL, *options, "--output", tmp_path / "run", code=1)
    assert {"files-frames", "files-unsupervised"} <= set(err.splitlines()[-1].split())


def test_every_validation_keeps_the_scores_of_its_pairs(trained):
    run, _, _ = trained
    assert scored_steps(run) == [2, 4]
    for step, (score,) in read_scores(run).items():
        rows = read_pair_scores(run, step).rows().values()
        pooled = np.average([row["epe"] for row in rows], weights=[row["valid"] for row in rows])
        assert pooled == pytest.approx(score.error)


def test_returning_to_an_earlier_checkpoint_drops_the_later_scores(trained, tmp_path):
    run = shutil.copytree(trained[0], tmp_path / "run")
    link_checkpoint(run / "checkpoints" / "step-000002.pt", "last.pt")
    with pytest.raises(OutOfTime):
        train(RunRequest(load_config(run / "config.json"), run, resume=True, max_minutes=0.0))
    assert scored_steps(run) == [2]
