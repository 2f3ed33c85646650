"""semraft computes what examples/train_v1.py computes, from VIPER's files to the weights and KITTI's scores.

The script shares no code with semraft. Its run in float64 is the reference, and the distance of its run in
float32 from that reference is the unit of every tolerance.
"""

import ast
import csv
import json
import os
import shutil
import sys
import warnings
from pathlib import Path
from unittest import mock

import numpy as np
import pytest
import torch
from PIL import Image
from torch.nn.utils import parameters_to_vector

import semraft
from semraft.cli.main import run
from semraft.config.recipes import RECIPES
from semraft.metrics import evaluate_flow
from semraft.training import step
from tests.example_script import reads_kitti, script, synthesize, write_labels
from tests.helpers import REAL_DATA, REAL_WEIGHTS, needs_real_data
from tests.parity.twins import make_pair

pytestmark = reads_kitti

CROP = (128, 136)
STEPS = 2
ROUNDINGS = 10
"""semraft adds in another order than torchvision, so its rounding error may be this many times as large."""


def test_the_script_is_short_and_imports_nothing_of_semraft():
    source = Path(script.__file__).read_text("utf-8")
    nodes = list(ast.walk(ast.parse(source)))
    modules = [node.module for node in nodes if isinstance(node, ast.ImportFrom)]
    modules += [alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names]
    packages = {module.partition(".")[0] for module in modules} - sys.stdlib_module_names
    assert packages == {"numpy", "PIL", "torch", "torchvision"}
    assert len(source.splitlines()) <= 350


def test_the_defaults_are_those_of_the_recipe():
    args = script.parse_args(["viper", "kitti", "--out", "new.pth"])
    recipe = RECIPES["viper-v1"].config
    assert args.steps == recipe.optim.steps
    assert args.batch_size == recipe.optim.batch
    assert args.crop == recipe.data.crop
    assert recipe.validate_every == script.VALIDATE_EVERY


@pytest.fixture(scope="module")
def viper(tmp_path_factory):
    """Synthetic pairs, with every class id, and with flow that is near the limit of 400 px or not finite."""
    root = synthesize(tmp_path_factory.mktemp("example") / "viper", "viper", 2 * STEPS, *CROP)
    rng = np.random.default_rng(0)
    for path in sorted(root.glob("train/cls/*/*.png")):
        with Image.open(path) as image:
            ids = np.array(image)
        left = rng.integers(3)
        ids[-24:, left : left + 128] = np.arange(32).repeat(4)
        write_labels(path, ids)
    for path in sorted(root.glob("train/flow/*/*.npz")):
        with np.load(path) as arrays:
            u, v = arrays["u"], arrays["v"]
        u[-32:-24, :48] = np.repeat([280, 290, -600, np.inf, 1, np.nan], 8)
        v[-32:-24, :48] = np.repeat([-280, 290, 1, 1, -np.inf, 1], 8)
        np.savez(path, u=u, v=v)
    return root


def read_pairs(root, with_labels=True):
    """Return the script's files of each pair, by semraft's id of the pair."""
    return {f"train/{files['flow'].stem}": files for files in script.find_pairs(root, with_labels)}


def assert_same_sample(theirs, ours):
    for name in ("image1", "image2", "flow"):
        np.testing.assert_array_equal(theirs[name].permute(1, 2, 0), getattr(ours, name), name)
    np.testing.assert_array_equal(theirs["valid"][0], ours.valid)

    # The programs number their classes differently, so the ids must match one to one.
    their_ids = torch.cat([theirs["labels1"], theirs["labels2"]]).numpy()
    our_ids = np.stack([ours.labels1, ours.labels2])
    matches = set(zip(their_ids.flat, our_ids.flat, strict=True))
    assert len(matches) == len(np.unique(their_ids)) == len(np.unique(our_ids)) == 13
    assert (script.UNLABELED, 255) in matches


def test_both_read_the_same_pairs(viper, tmp_path):
    root = shutil.copytree(viper, tmp_path / "viper")
    first, second, third, *_ = script.find_pairs(root, with_labels=True)
    first["image2"].unlink()
    second["flow"].write_bytes(b"")
    with Image.open(third["image1"]) as image:
        image.rotate(180).save(third["image1"].with_suffix(".png"))

    pairs = read_pairs(root)
    with warnings.catch_warnings(action="ignore", category=semraft.SemraftWarning):
        dataset = semraft.open_dataset("viper", root, "train")
    assert list(pairs) == [pair.id for pair in dataset.pairs]
    assert len(pairs) == 2 * STEPS - 2
    for sample in dataset:
        assert_same_sample(script.read_pair(pairs[sample.id]), sample)


@pytest.mark.slow
@needs_real_data
def test_both_read_the_real_names_and_classes_of_viper(tmp_path):
    """The real data has VIPER's lists and its table of classes, but none of its frames."""
    with (REAL_DATA / "viper/classes.csv").open(encoding="utf-8") as file:
        table = list(csv.DictReader(file))
    first_frames = (REAL_DATA / "viper/lists/train_every10.txt").read_text("utf-8").split()
    complete = set((REAL_DATA / "viper/lists/train_pairs_seen.txt").read_text("utf-8").split())
    ids = np.array([[int(row["id"]) for row in table]] * 8)
    palette = bytes(int(row[color]) for row in table for color in ("red", "green", "blue"))

    for name in first_frames:
        sequence, stem = name.split("/")
        sources = {"flow": tmp_path / f"{sequence}.npz", "img": tmp_path / f"{sequence}.jpg"}
        sources["cls"] = tmp_path / f"{sequence}.png"
        if not sources["flow"].exists():  # File systems limit the number of links to one file.
            np.savez(sources["flow"], u=ids.astype(np.float16), v=-ids.astype(np.float16) / 3)
            Image.fromarray(ids.astype(np.uint8)).convert("RGB").save(sources["img"])
            write_labels(sources["cls"], ids, palette)
        for kind, source in sources.items():
            folder = tmp_path / "train" / kind / sequence
            folder.mkdir(parents=True, exist_ok=True)
            os.link(source, folder / (stem + source.suffix))
            if kind != "flow" and stem in complete:
                os.link(source, folder / f"{stem[:-1]}1{source.suffix}")

    pairs = read_pairs(tmp_path)
    dataset = semraft.open_dataset("viper", tmp_path, "train")
    assert list(pairs) == [pair.id for pair in dataset.pairs] == sorted(f"train/{stem}" for stem in complete)
    assert_same_sample(script.read_pair(pairs[dataset[0].id]), dataset[0])


def load_in_float64(weights):
    """torchvision creates its first coordinates in float32, which holds these whole numbers exactly."""
    model = script.load_model(weights).double()
    look_up = model.corr_block.index_pyramid
    model.corr_block.index_pyramid = lambda centroids_coords: look_up(centroids_coords.double())
    model.update_block.register_forward_pre_hook(lambda _, inputs: tuple(value.double() for value in inputs))
    return model


def run_validation(model, kitti):
    """Return the script's scores, and the network's flow for each pair without the padding."""
    flows = []
    with model.register_forward_hook(lambda module, images, output: flows.append(output[-1][0].numpy())):
        scores = script.validate(model.eval(), kitti)
    for index, (*_, valid) in enumerate(kitti):
        height, width = valid.shape
        left = (flows[index].shape[2] - width) // 2
        flows[index] = flows[index][:, :height, left : left + width]
    return scores, flows


def assert_same_scores(metrics, exact_model, rounded_model, kitti):
    """An EPE moves at most as far as the flow, and only pixels that near to Fl's threshold can cross it."""
    scores, exact_flows = run_validation(exact_model, kitti)
    _, rounded_flows = run_validation(rounded_model, kitti)
    mean_shifts, can_cross = [], []
    for exact, rounded, (*_, truth, valid) in zip(exact_flows, rounded_flows, kitti, strict=True):
        shift = ROUNDINGS * np.linalg.norm(rounded - exact, axis=0)[valid]
        threshold = np.maximum(3, 0.05 * np.linalg.norm(truth, axis=0))
        margin = np.abs(np.linalg.norm(exact - truth, axis=0) - threshold)[valid]
        mean_shifts.append(shift.mean())
        can_cross.append(margin <= shift.max())
    assert scores["kitti-f1"] > 0
    assert metrics["epe_image_mean"] == pytest.approx(scores["kitti-epe"], abs=np.mean(mean_shifts))
    crossing_pct = 100 * np.concatenate(can_cross).mean()
    assert metrics["fl"] == pytest.approx(scores["kitti-f1"], rel=1e-6, abs=crossing_pct)


def test_both_let_long_flow_have_a_larger_error():
    """The synthetic frames move too little for the 5 % in the definition of Fl."""
    generator = torch.Generator().manual_seed(0)
    truth = 80 * torch.randn(1, 2, 16, 24, generator=generator)
    flow = truth + 4 * torch.randn(truth.shape, generator=generator)
    valid = torch.rand(1, 16, 24, generator=generator) > 0.2
    image = torch.zeros(3, 16, 24)
    with mock.patch.object(script, "predict", return_value=[flow]):
        scores = script.validate(None, [(image, image, truth[0].numpy(), valid[0].numpy())])
    assert scores["kitti-f1"] == pytest.approx(evaluate_flow(flow, truth, valid)["fl"])


def train_semraft(recipe, viper, kitti, weights, out):
    """Train without augmentation, and return the ids in each batch."""
    with mock.patch.object(step, "run_step", wraps=step.run_step) as run_step:
        semraft.train(
            recipe,
            out,
            data={
                "root": f"viper={viper},kitti={kitti}",
                "crop": CROP,
                "augment": {"enabled": False},
                "validation": ["kitti"],
                "workers": 0,
            },
            model={"weights": str(weights)},
            optim={"steps": STEPS, "batch": 2},
            precision="float32",
            device="cpu",
            validate_start=False,
            saved_pairs=0,
        )
    return [call.args[1].ids for call in run_step.call_args_list]


def train_script(args, model, batches):
    with mock.patch.object(script, "validate", return_value={}):  # `assert_same_scores` validates.
        script.train(args, model, batches, kitti=[], writer=mock.Mock())
    return model


def as_vector(model):
    return parameters_to_vector(value.double() for value in model.state_dict().values() if value.ndim)


@pytest.mark.parametrize(
    ("arch", "recipe"),
    [
        pytest.param("small", "viper-v1", marks=pytest.mark.extended),
        pytest.param("small", "viper-baseline", marks=pytest.mark.slow),
        # Only RAFT large has batch norm and the convex upsampling.
        pytest.param("large", "viper-v1", marks=pytest.mark.slow),
    ],
)
def test_both_train_the_same_weights_and_score_them_alike(arch, recipe, viper, tmp_path):
    kitti = synthesize(tmp_path / "kitti", "kitti", 2, 130, 141)  # Both sides need padding.
    initial, trained = tmp_path / "initial.pth", tmp_path / "trained.pth"
    if arch == "small":
        assert run(["convert", "small", str(initial), "--layout", "torchvision"]) == 0
    else:
        torch.save(make_pair(arch, flow_scale=1)[0].state_dict(), initial)

    batch_ids = train_semraft(recipe, viper, kitti, initial, tmp_path / "run")
    assert run(["convert", str(tmp_path / "run"), str(trained), "--layout", "torchvision"]) == 0

    with_v1 = recipe == "viper-v1"
    options = [viper, kitti, "--out", tmp_path / "script.pth", "--weights", initial, "--steps", STEPS]
    args = script.parse_args([*map(str, options), "--device", "cpu", *([] if with_v1 else ["--no-v1"])])
    pairs = read_pairs(viper, with_v1)
    batches = [script.default_collate([script.read_pair(pairs[name]) for name in ids]) for ids in batch_ids]
    exact = train_script(args, load_in_float64(initial), batches)
    rounded = train_script(args, script.load_model(initial), batches)

    def distance(model):
        return (as_vector(model) - as_vector(exact)).abs().mean().item()

    tolerance = ROUNDINGS * distance(rounded)
    assert distance(script.load_model(trained)) < tolerance
    assert tolerance < 0.01 * distance(script.load_model(initial))  # Otherwise, a fault could hide in it.

    *_, last = map(json.loads, (tmp_path / "run/metrics.jsonl").read_text("utf-8").splitlines())
    assert_same_scores(last, exact, rounded, script.read_kitti(kitti))


@pytest.mark.slow
@needs_real_data
def test_both_score_a_real_pair_of_kitti_alike(tmp_path):
    weights, kitti = tmp_path / "raft-small.pth", REAL_DATA / "kitti2015"
    assert run(["convert", str(REAL_WEIGHTS / weights.name), str(weights), "--layout", "torchvision"]) == 0
    metrics = semraft.evaluate(weights, "kitti", root=kitti, device="cpu").metrics
    exact, rounded = load_in_float64(weights), script.load_model(weights)
    assert_same_scores(metrics, exact, rounded, script.read_kitti(kitti))
