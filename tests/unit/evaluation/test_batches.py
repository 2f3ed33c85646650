"""Small pairs are predicted in batches, and get the scores that they get alone."""

from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from torch import nn

from semraft.config import ModelConfig
from semraft.evaluation import validate
from semraft.evaluation.batches import split_into_batches
from semraft.evaluation.evaluate import evaluate
from semraft.models.running.network import run_batch
from semraft.models.weights import build_model
from semraft.sample import DamagedFile
from tests.helpers import make_sample
from tests.unit.evaluation.samples import make_dataset


@pytest.fixture
def batch_sizes(monkeypatch):
    sizes = []

    def record(model, pairs, *arguments, **options):
        sizes.append(len(pairs))
        return run_batch(model, pairs, *arguments, **options)

    monkeypatch.setattr(validate, "run_batch", record)
    return sizes


@pytest.mark.parametrize(
    ("config", "start"),
    [
        (ModelConfig(arch="tiny"), "coarse"),
        (ModelConfig(arch="tiny", heads=("decoder", "occlusion")), "zero"),
        (ModelConfig(arch="tiny", conditioning="truth"), "zero"),
        pytest.param(
            ModelConfig(arch="large", heads=("segmentation", "warp-occlusion")),
            "zero",
            marks=pytest.mark.slow,
        ),
        pytest.param(ModelConfig(arch="sea-raft-s"), "zero", marks=pytest.mark.slow),
    ],
)
def test_pairs_of_mixed_sizes_around_a_corrupt_one_score_as_they_do_alone(rng, batch_sizes, config, start):
    sizes = [(67, 75), (128, 136), (67, 75), (67, 75), (128, 136), (67, 75)]
    samples = [make_sample(rng, *size) for size in sizes]
    samples[2] = DamagedFile(Path("flow.png"), "truncated")
    dataset = make_dataset(samples)
    model = build_model(config, seed=0)
    if model.label_conditioning is not None:
        for weight in model.label_conditioning.parameters():
            nn.init.normal_(weight)
    predict = validate.network_predictor(model, 2, start=start)
    together = evaluate(predict, dataset, damaged="skip")
    assert batch_sizes == [3, 2]
    alone = evaluate(replace(predict, max_pixels=0), dataset, damaged="skip")
    assert batch_sizes[2:] == [1] * 5
    assert together.skipped == alone.skipped
    for row, expected in zip(together.per_sample, alone.per_sample, strict=True):
        for name in ("epe", "epe_iter_000"):
            assert row[name] == pytest.approx(expected[name], abs=1e-4)
        # Rounding may move a pixel across a threshold, or change its class.
        assert row == pytest.approx(expected, abs=1, nan_ok=True)


def test_a_batch_has_a_limited_number_of_pixels(rng):
    samples = [make_sample(rng, 10, width) for width in (10, 10, 10, 10, 40, 10, 25, 10)]
    widths = [[sample.valid.shape[1] for sample in batch] for batch in split_into_batches(samples, 300)]
    assert widths == [[10, 10, 10], [10], [40], [10], [25], [10]]


class OwnLayer(nn.Identity):
    pass


@pytest.mark.parametrize(
    "edit",
    [
        lambda model: model.feature_encoder.register_forward_hook(lambda *_: None),
        lambda model: model.add_module("own", OwnLayer()),
        lambda model: model.add_module("norm", nn.BatchNorm2d(1, track_running_stats=False)),
        lambda model: setattr(model, "features", lambda image: model.feature_encoder(image)),
    ],
    ids=["hook", "layer", "batch statistics", "method"],
)
def test_a_users_network_gets_one_pair_per_call(rng: np.random.Generator, batch_sizes, edit):
    model = build_model(ModelConfig(arch="tiny"), seed=0)
    edit(model)
    evaluate(validate.network_predictor(model, 1), make_dataset([make_sample(rng, 64, 72)] * 2))
    assert batch_sizes == [1, 1]
