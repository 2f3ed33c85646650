"""The experiment of benchmarks/results/divergence.md: its gradient, its settings and its resumption."""

from dataclasses import replace

import pytest
import torch
from benchmarks.results.mask_head import training
from benchmarks.results.mask_head.crops import Crop
from benchmarks.results.mask_head.gradient import Objective, compute_loss, set_gradient
from benchmarks.results.mask_head.runs import QUICK, RUNS
from torch.nn import functional as F

import semraft
from semraft.models.update import MaskHead
from semraft.sample import IGNORE_LABEL

pytestmark = pytest.mark.extended

OBJECTIVES = {training.PRETRAINING, *(run.objective for run in RUNS.values())}


def make_crop(generator, roughness_px=5.0):
    cells = 100 + roughness_px * torch.randn(1, 2, 7, 10, generator=generator)
    labels = torch.randint(2, (2, 1, 8, 10), generator=generator, dtype=torch.uint8)
    labels[:, :, 3, 4] = IGNORE_LABEL
    labels1, labels2 = F.interpolate(labels, (56, 80))
    return Crop(
        hidden=torch.randn(1, 32, 7, 10, generator=generator),
        cells=cells,
        truth=F.interpolate(cells, scale_factor=8) + torch.randn(1, 2, 56, 80, generator=generator),
        valid=F.pad(torch.rand(1, 40, 64, generator=generator) > 0.1, (8,) * 4),
        labels1=labels1,
        labels2=labels2,
    )


def both_gradients(batch, objective):
    torch.manual_seed(0)
    head = MaskHead(32, 32)
    loss = sum(compute_loss(head, crop, objective) for crop in batch) / len(batch)
    expected = torch.autograd.grad(loss, list(head.parameters()))
    set_gradient(head, batch, objective)
    return [parameter.grad for parameter in head.parameters()], expected


@pytest.mark.parametrize("objective", sorted(OBJECTIVES), ids=str)
def test_the_kernels_give_the_gradient_of_the_loss(objective, generator):
    """A difference near zero may get the other sign, which changes one of about 10,000 equal parts."""
    batch = [make_crop(generator) for _ in range(2)]
    for found, expected in zip(*both_gradients(batch, objective), strict=True):
        assert (found - expected).norm() < 0.03 * expected.norm()


def test_the_kernels_push_the_logits_up_only_in_float16(generator):
    batch = [make_crop(generator, roughness_px=0.02) for _ in range(2)]
    found, expected = (gradients[-1].sum().item() for gradients in both_gradients(batch, Objective()))
    assert found == pytest.approx(expected, rel=0.05)
    exact, _ = both_gradients(batch, Objective(is_half=False))
    assert exact[-1].sum().abs() < -found / 100


def test_a_run_resumes_exactly_with_any_number_of_threads(tmp_path, monkeypatch, generator):
    crops = [make_crop(generator) for _ in range(10)]
    monkeypatch.setattr(training, "load_crops", lambda *_: crops)
    monkeypatch.setattr(training, "PRETRAINING_STEPS", 2)
    run = replace(QUICK, steps=4, score_every=2)
    whole = training.train("whole", run, tmp_path, "")
    half = training.train("resumed", replace(run, steps=2), tmp_path, "")
    resumed = training.train("resumed", run, tmp_path, "", threads=2)
    assert [row["step"] for row in resumed] == [0, 2, 4]
    assert resumed[-1]["epe"] == whole[-1]["epe"] != half[-1]["epe"]
    heads = [torch.load(tmp_path / "runs" / name / "head-4.pt") for name in ("whole", "resumed")]
    torch.testing.assert_close(*heads, rtol=0, atol=0)


def test_a_published_run_starts_from_the_head_of_its_weights(tmp_path, monkeypatch, generator):
    model = semraft.raft_tiny()
    torch.save(model.state_dict(), tmp_path / "weights.pt")
    hidden = torch.randn(1, model.mask_head.layers[0].in_channels, 7, 10, generator=generator)
    crops = [make_crop(generator)._replace(hidden=hidden)] * 10
    monkeypatch.setattr(training, "load_crops", lambda *_: crops)
    run = replace(RUNS["published"], steps=1, score_every=1)
    training.train("published", run, tmp_path, str(tmp_path / "weights.pt"))
    first, last = (torch.load(tmp_path / f"runs/published/head-{step}.pt") for step in (0, 1))
    torch.testing.assert_close(first, model.mask_head.state_dict(), rtol=0, atol=0)
    assert not any(torch.equal(first[name], last[name]) for name in first)


def test_a_quick_run_can_reach_the_summed_rate_of_the_original_schedule():
    quick, original = (sum(map(run.rate_at, range(run.steps))) for run in (QUICK, RUNS["original"]))
    assert original <= quick < 1.01 * original
