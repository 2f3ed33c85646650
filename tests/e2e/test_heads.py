"""Networks with segmentation and occlusion heads are trained, evaluated and used from the command line."""

import json
from pathlib import Path

import numpy as np
import pytest

from semraft.config import load_config
from semraft.data.files.pictures import write_image
from semraft.models.weights import build_model
from tests.e2e.commands import AS_ONE, DESCENT, SMALL, apart, lines, on_two_processes, semraft, weights

pytestmark = pytest.mark.extended

TERMS = (
    "segmentation:1",
    "temporal-consistency:0.5,along=truth",
    "occlusion:1,mask=flow,balanced=true",
    "label-warp:0.5,mask=predicted",
)
SCORES = {
    "miou_pct",
    "iou_pct_road",
    "temporal_consistency_pct",
    "occlusion_f1_pct",
    "occlusion_f1_pct_out_of_frame",
    "occlusion_f1_pct_covered",
}


@pytest.fixture(scope="module")
def run(tmp_path_factory: pytest.TempPathFactory) -> Path:
    run = tmp_path_factory.mktemp("runs") / "heads"
    options = (
        "--model.heads",
        "warp-occlusion",
        "segmentation",
        "--loss.terms",
        *TERMS,
        "--optim.steps",
        "4",
    )
    semraft("train", "world-base", *SMALL, *options, "--output", str(run))
    return run


@pytest.mark.slow
def test_heads_are_trained_and_scored(run: Path, tmp_path: Path) -> None:
    *_, last = [line for line in lines(run) if line["split"] == "train"]
    scalars = {"segmentation_loss", "temporal_consistency_loss", "occlusion_loss", "label_warp_loss"}
    assert scalars <= last.keys()
    config = load_config(run / "config.json")
    trained = weights(run)
    for name, initial in build_model(config.model, config.seed).named_parameters():
        if name.startswith(("decoder.", "occlusion_head.")):
            assert not initial.equal(trained[name]), name
    *_, scored = [line for line in lines(run) if line["split"] == "world-val"]
    assert scored.keys() >= SCORES
    checkpoint = str(run / "checkpoints" / "last.pt")
    world = ("--dataset", "world", "--size", "64", "96", "--pairs", "8")
    printed = semraft("evaluate", checkpoint, *world, "--json", str(tmp_path / "scores.json")).stdout
    assert all(f"{name} " in printed.partition("heads of ")[2] for name in SCORES - {"iou_pct_road"})
    assert json.loads((tmp_path / "scores.json").read_text("utf-8"))["metrics"].keys() >= SCORES


@pytest.mark.slow
def test_two_processes_train_heads_as_one(tmp_path: Path) -> None:
    """At first neither head receives a gradient, which can make DistributedDataParallel wait forever."""
    options = [*SMALL, *DESCENT, "--optim.steps", "10", "--seed", "5", "--validate-every", "10"]
    options += ["--model.heads", "occlusion", "decoder", "--model.conditioning", "decoder"]
    options += ["--loss.terms", "occlusion:share=0.3", "temporal-consistency:0.1,gradient=flow"]
    runs = tmp_path / "one", tmp_path / "two"
    semraft("train", "world-base", *options, "--output", str(runs[0]))
    on_two_processes("train", "world-base", *options, "--output", str(runs[1]))
    shares = [json.loads((run / "weights.jsonl").read_text("utf-8")) for run in runs]
    assert shares[1]["weight"] == pytest.approx(shares[0]["weight"], rel=AS_ONE)
    for part in ("", "occlusion_head."):
        assert apart(*runs, part) < AS_ONE
    for run in runs:
        assert json.loads((run / "verdict.json").read_text("utf-8"))["causes"] == []


def test_a_network_conditioned_on_labels(tmp_path: Path) -> None:
    run, options = tmp_path / "run", ("--model.conditioning", "truth", "--optim.steps", "4")
    semraft("train", "world-base", *SMALL, *options, "--output", str(run))
    *_, validated = [line for line in lines(run) if line["split"] == "world-val"]
    checkpoint, scores = str(run / "checkpoints" / "last.pt"), tmp_path / "scores.json"
    assert weights(run)["label_conditioning.layers.truth.weight"].any()
    world = ("--dataset", "world", "--size", "64", "96", "--pairs", "3")
    semraft("evaluate", checkpoint, *world, "--json", str(scores))
    assert json.loads(scores.read_text("utf-8"))["metrics"]["epe"] == pytest.approx(
        validated["epe"], rel=1e-6
    )
    for path in (tmp_path / "a.png", tmp_path / "b.png"):
        write_image(path, np.zeros((64, 72, 3), dtype=np.uint8))
    images = str(tmp_path / "a.png"), str(tmp_path / "b.png")
    refused = semraft("predict", checkpoint, *images, "--out", str(tmp_path / "flow"), check=False)
    assert (refused.returncode, refused.stderr.count("Traceback")) == (2, 0)
    assert "conditioned on ground-truth labels" in refused.stderr
    assert not (tmp_path / "flow").exists()


@pytest.mark.slow
def test_two_processes_train_only_the_decoder_as_one(tmp_path: Path) -> None:
    """Each process has a batch of one pair. Muon amplifies rounding, so the losses are compared."""
    options = [*SMALL, "--data.train", "world", "--data.validation", "world", "--optim.steps", "4"]
    runs = tmp_path / "one", tmp_path / "two"
    semraft("train", "camvid", *options, "--out", str(runs[0]))
    on_two_processes("train", "camvid", *options, "--out", str(runs[1]))
    one, two = ([line["total_loss"] for line in lines(run) if line["split"] == "train"] for run in runs)
    assert len(one) == 2
    assert two == pytest.approx(one, rel=AS_ONE)


def test_the_decoder_supplies_the_objects_of_an_evaluation(run: Path, tmp_path: Path) -> None:
    world = ("--dataset", "world", "--size", "64", "96", "--pairs", "1", "--finish", "rigid")
    semraft("evaluate", str(run), *world, "--objects", "decoder", "--json", str(tmp_path / "scores.json"))
    assert "decoder" in json.loads((tmp_path / "scores.json").read_text("utf-8"))["objects"]
