"""`--altered half-softmax` rounds the upsampling's weights as the original study's code did."""

import json
import shlex

import pytest
import torch
from torch.nn import functional as F

from semraft.cli.main import run
from semraft.losses import semantic_smoothness_v1
from semraft.models.update import upsample_convex
from semraft.studies.built_in.original import VIPER
from semraft.training.faults.half_softmax import upsample_with_half_softmax

SHORT = shlex.split(
    "--optim.steps 2 --optim.batch 2 --num-updates 2 --validation-updates 1 --data.validation-pairs 1 "
    "--data.world.size 64 96 --data.crop 64 72 --data.workers 0 --device cpu --precision float32"
)


def with_float16_tensors(cells, mask):
    """Upsample with torch's own softmax of a float16 tensor."""
    batch, channels, height, width = cells.shape
    weights = mask.half().view(batch, 1, 9, 64, -1).softmax(dim=2)
    neighbors = F.unfold(cells, 3, padding=1).view(batch, channels, 9, 1, -1)
    return F.pixel_shuffle((weights * neighbors).sum(dim=2).view(batch, -1, height, width), 8)


def mask_gradient(upsample, cells, mask, scale=1.0):
    """Return the gradient of V1 inside the outermost cells, which is computed with a loss scale."""
    mask = mask.clone().requires_grad_()
    flow = upsample(cells, mask)[..., 8:-8, 8:-8]
    labels = torch.zeros_like(flow[:, 0], dtype=torch.int64)
    (scale * semantic_smoothness_v1(flow, labels, labels, labels == 0)).backward()
    return mask.grad / scale


@pytest.fixture
def cells(generator):
    return 100 + 0.02 * torch.randn(2, 2, 9, 12, generator=generator)


@pytest.fixture
def mask(generator):
    return torch.randn(2, 576, 9, 12, generator=generator)


def test_the_flow_has_the_noise_of_float16_weights(cells, mask):
    """A few weights may round differently, because exponentials differ in their last bit."""
    flow = upsample_with_half_softmax(cells, mask)
    noise_px = (flow - upsample_convex(cells, mask))[..., 8:-8, 8:-8].abs().mean()
    assert 1e-3 < noise_px < 100 * torch.finfo(torch.float16).eps
    assert (flow - with_float16_tensors(cells, mask)).abs().mean() < noise_px / 20


def test_v1_pushes_all_logits_up_as_with_float16_tensors(cells, mask):
    expected = mask_gradient(with_float16_tensors, cells, mask, scale=1024.0).sum().item()
    assert expected < 0
    found = mask_gradient(upsample_with_half_softmax, cells, mask).sum().item()
    assert found == pytest.approx(expected, rel=0.1)
    assert mask_gradient(upsample_convex, cells, mask).sum().abs() < abs(expected) / 100


@pytest.mark.parametrize("scale", [2.0**-30, 2.0**30])
def test_the_gradient_neither_vanishes_nor_overflows_at_any_loss_scale(cells, mask, scale):
    gradients = (mask_gradient(upsample_with_half_softmax, cells, mask, own) for own in (1.0, scale))
    assert torch.equal(*gradients)


@pytest.mark.slow
def test_an_altered_run_differs_and_records_the_logits_of_the_last_iteration(tmp_path):
    variants = {
        "sound": ["--model.recompute", "nothing"],
        "recomputed": ["--model.recompute", "everything", "--optim.micro-batch", "1"],
        "half": ["--altered", "half-softmax", "--model.recompute", "ends"],
    }
    first = {}
    for name, options in variants.items():
        assert run(["train", "world-semantic-v1", *SHORT, *options, "--out", str(tmp_path / name)]) == 0
        first[name] = json.loads((tmp_path / name / "pulse.jsonl").read_text("utf-8").splitlines()[0])
    assert first["half"]["flow_loss"] != first["sound"]["flow_loss"]
    assert first["half"]["flow_loss"] == pytest.approx(first["sound"]["flow_loss"], rel=1e-3)
    assert 1 / 9 < first["sound"]["upsampling_top_weight"] < 0.2
    for name in ("upsampling_top_logit", "upsampling_mean_logit", "upsampling_top_weight"):
        assert first["recomputed"][name] == pytest.approx(first["sound"][name], abs=1e-5)


@pytest.mark.parametrize("network", [["--model.arch", "small"], ["--weights", "small"]])
@pytest.mark.parametrize("alteration", ["half-softmax", "unscaled-mask"])
def test_a_network_without_convex_upsampling_is_refused(tmp_path, capsys, network, alteration):
    options = [*SHORT, *network, "--altered", alteration, "--out", str(tmp_path / "run")]
    assert run(["train", "world-base", *options]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert f"--altered {alteration}" in line
    assert "convex upsampling" in line
    assert not (tmp_path / "run").exists()


def test_the_viper_study_offers_it_without_changing_its_other_variants():
    altered = {name for name, config in VIPER.variants.items() if "half-softmax" in config.altered}
    assert altered == {"base-half-softmax", "v1-half-softmax", "as-committed-base", "as-committed"}
    assert altered <= set(VIPER.optional)
    assert VIPER.variants["v1-half-softmax"].loss == VIPER.variants["v1"].loss
