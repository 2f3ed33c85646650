"""The samples and the first steps of training. `make golden` rewrites their golden files."""

import subprocess
import sys
from dataclasses import replace
from itertools import islice

import numpy as np
import pytest
import torch

from semraft.config import ModelConfig, OptimConfig
from semraft.config.recipes import RECIPES
from semraft.data.loader import training_batches
from semraft.losses.objective import objective
from semraft.models.weights import build_model
from semraft.sample import FlowDataset, FlowSample, Pair
from semraft.training.optim import make_optimizer
from semraft.training.run_data import training_data
from tests.golden.files import golden_value
from tests.patience import PATIENCE_S


def test_the_samples_of_training(request: pytest.FixtureRequest) -> None:
    """The tolerances allow one gray level, because OpenCV and NumPy round differently on each processor."""
    config = RECIPES["world-semantic-v1"].config
    world = replace(config.data.world, size=(80, 120), scenes=6)
    data = replace(config.data, crop=(64, 96), world=world, workers=0)
    batches = training_batches(*training_data(data), data, 7, OptimConfig(steps=4, batch=2))
    samples = [
        {
            "id": identity,
            "image1": quarters(batch.image1[i]),
            "image2": quarters(batch.image2[i]),
            "flow_px": quarters(batch.flow[i]),
            "valid_pct": quarters(100 * batch.valid[i, None].float()),
            "labels": {
                str(label): int((batch.labels1[i] == label).sum()) for label in batch.labels1[i].unique()
            },
        }
        for batch, _ in batches
        for i, identity in enumerate(batch.ids)
    ]
    golden = golden_value("samples.json", samples, request)
    assert [sample["id"] for sample in golden] == [sample["id"] for sample in samples]
    pixels_at_borders = 20  # Of 6144.
    for expected, found in zip(golden, samples, strict=True):
        for image in ("image1", "image2"):
            assert found[image] == pytest.approx(expected[image], abs=1), found["id"]
        assert found["flow_px"] == pytest.approx(expected["flow_px"], abs=0.1), found["id"]
        assert found["valid_pct"] == pytest.approx(expected["valid_pct"], abs=1), found["id"]
        assert found["labels"] == pytest.approx(expected["labels"], abs=pixels_at_borders), found["id"]


def quarters(picture: torch.Tensor) -> list[float]:
    """The mean of each channel of a picture `C H W` over each quarter of it."""
    means = torch.nn.functional.adaptive_avg_pool2d(picture.double(), 2)
    return [round(mean, 2) for mean in means.flatten().tolist()]


@pytest.mark.extended
def test_the_first_steps_of_training(request: pytest.FixtureRequest) -> None:
    """In float64, processors differ by 1e-16 per step, and 12 steps amplify that less than 1e5 times.

    Float32 is compared only at the first step, where the rounding error of the largest convolution (a sum of
    9 x 160 products) is at most 9e-5.
    """
    curve = first_steps(torch.float64, 12)
    golden = golden_value("loss_curve_cpu.json", curve, request)
    assert len(golden) == len(curve)
    for step, (expected, found) in enumerate(zip(golden, curve, strict=True)):
        assert found.keys() == expected.keys()
        for name, values in expected.items():
            assert found[name] == pytest.approx(values, rel=1e-9), (step, name)
    (first,) = first_steps(torch.float32, 1)
    for name, values in golden[0].items():
        assert first[name] == pytest.approx(values, rel=1e-4), name


def first_steps(dtype: torch.dtype, steps: int) -> list[dict[str, list[float]]]:
    """The losses after each refinement and the gradient's length, step by step."""
    config = RECIPES["world-semantic-v1"].config
    augment = replace(config.data.augment, enabled=False)
    data = replace(config.data, crop=(64, 96), augment=augment, workers=0)
    optim = OptimConfig(steps=12, batch=2, learning_rate=1e-3)
    pairs = tuple(Pair(id=f"pair-{number}", scene="exact", files={}) for number in range(6))
    dataset = FlowDataset(
        name="exact",
        split="train",
        pairs=pairs,
        read=exact_sample,
        provides=frozenset({"labels1", "labels2"}),
    )
    usual = torch.get_default_dtype()
    torch.set_default_dtype(torch.float64)  # Float32's normal numbers are others with other vectors.
    try:
        model = build_model(ModelConfig(arch="tiny"), seed=1).to(dtype).train()
    finally:
        torch.set_default_dtype(usual)
    optimizer = make_optimizer(model, optim)
    curve = []
    batches = training_batches([dataset], [1.0], data, 7, optim)
    for step, (batch, _) in enumerate(islice(batches, steps)):
        images = (image.to(dtype) for image in (batch.image1, batch.image2))
        for group in optimizer.param_groups:
            group["lr"] = optim.rate_at(step)
        losses = objective(model(*images, 3), batch, config.loss)
        optimizer.zero_grad()
        losses.total.backward()
        norm = torch.nn.utils.clip_grad_norm_(model.parameters(), 1.0)
        optimizer.step()
        curve.append(
            {name: values.tolist() for name, values in losses.values.items()} | {"gradient": [norm.item()]}
        )
    return curve


def exact_sample(pair: Pair) -> FlowSample:
    """A box that moves across a background that moves, by whole pixels: integers, the same everywhere."""
    rng = np.random.default_rng(int(pair.id.removeprefix("pair-")))
    background, box = (
        np.kron(rng.integers(0, 256, (24, 32, 3), np.uint8), np.ones((4, 4, 1), np.uint8)) for _ in range(2)
    )
    height, width, margin = 80, 112, 8
    rows, columns = np.mgrid[:height, :width]
    images, labels = [], []
    motions = rng.integers(-4, 5, (2, 2))
    top, left = rng.integers(10, 40, 2)
    for time in (0, 1):
        (x, y), (box_x, box_y) = margin - time * motions[0], margin - time * motions[1]
        inside_rows = (rows + box_y - margin >= top) & (rows + box_y - margin < top + 30)
        inside = inside_rows & (columns + box_x - margin >= left) & (columns + box_x - margin < left + 50)
        images.append(
            np.where(inside[..., None], box[rows + box_y, columns + box_x], background[rows + y, columns + x])
        )
        labels.append(np.where(inside, 13, 0).astype(np.uint8))
    return FlowSample(
        id=pair.id,
        scene=pair.scene,
        dataset="exact",
        image1=images[0],
        image2=images[1],
        flow=np.where((labels[0] == 13)[..., None], motions[1], motions[0]).astype(np.float32),
        valid=rng.integers(0, 10, (height, width)) > 0,
        labels1=labels[0],
        labels2=labels[1],
    )


@pytest.mark.extended
def test_help_is_quick() -> None:
    code = "import sys; import semraft.cli.main as cli; cli.run(['--help']); print(*sys.modules)"
    done = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True, timeout=PATIENCE_S
    )
    imported = set(done.stdout.splitlines()[-1].split())
    assert "semraft.cli.main" in imported
    assert not imported & {"torch", "numpy", "numba", "cv2", "scipy"}
