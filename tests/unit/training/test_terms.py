"""Loss terms in the loop: measured weights survive a resume, and backward flow is computed on demand."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import torch

from semraft.config.loss_warmup import MEASURED_STEPS
from semraft.distributed import TrainingStopped
from semraft.losses.objective import Objective, objective
from semraft.training import loop, step
from semraft.training.request import RunRequest
from tests.unit.training.tiny_run import config_of

pytestmark = pytest.mark.extended

STEPS = MEASURED_STEPS + 2


def lines(path: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in path.read_text("utf-8").splitlines()]


@pytest.mark.slow
@pytest.mark.usefixtures("as_command")
def test_a_share_is_measured_and_recorded(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    config = config_of("smoothness:share=0.3,ramp=2", steps=STEPS)
    whole = tmp_path / "whole"
    loop.train(RunRequest(config, whole))
    (found,) = lines(whole / "weights.jsonl")
    assert (found["step"], found["term"]) == (MEASURED_STEPS, "smoothness")
    assert f"loss term smoothness: weight {found['weight']:.4g}" in capsys.readouterr().err
    training = [line for line in lines(whole / "metrics.jsonl") if line["split"] == "train"]
    weights = [line["smoothness_loss_weight"] for line in training]
    full = pytest.approx(found["weight"])
    assert weights == [0] * MEASURED_STEPS + [pytest.approx(found["weight"] / 2), full]
    for line in training:
        total = line["flow_loss"] + line["smoothness_loss_weight"] * line["smoothness_loss"]
        assert line["total_loss"] == pytest.approx(total, rel=1e-5)


@pytest.mark.slow
def test_a_share_of_nothing_stops_the_run(tmp_path: Path) -> None:
    config = config_of("label-warp:share=0.3", steps=STEPS)
    untrusted = replace(config, loss=replace(config.loss, max_flow_px=1e-9))
    with pytest.raises(TrainingStopped, match="weighted by share"):
        loop.train(RunRequest(untrusted, tmp_path / "run"))


def test_backward_flow_is_computed_where_a_term_reads_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen: list[Any] = []

    def watched(*arguments: Any) -> Objective:
        seen.append(arguments[:2])
        return objective(*arguments)

    monkeypatch.setattr(step, "objective", watched)
    loop.train(RunRequest(config_of("label-warp:1,mask=forward-backward", steps=2), tmp_path / "with"))
    for prediction, batch in seen:
        assert prediction.backward_flow.shape == batch.flow.shape
        assert not prediction.backward_flow.requires_grad
        there, back = prediction.flow.detach(), prediction.backward_flow
        assert (there - back).abs().mean() > 0.05 * there.abs().mean()
    seen.clear()
    loop.train(RunRequest(config_of("label-warp:1", steps=2), tmp_path / "without"))
    assert [prediction.backward_flow for prediction, _ in seen] == [None] * 3  # The trial and two steps.


def test_a_term_that_needs_a_head_is_refused_before_the_first_step(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match=r"'segmentation'.*segmentation1.*segmentation2.*network"):
        loop.train(RunRequest(config_of("segmentation:1", steps=2), tmp_path / "run"))
    assert not (tmp_path / "run").exists()


def test_a_head_stands_still_until_its_term_weighs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The head still needs a zero gradient, because other processes would wait for it."""
    seen: list[list[torch.Tensor | None]] = []
    config = config_of("occlusion:share=0.3", steps=1)
    config = replace(config, model=replace(config.model, heads=("occlusion", "decoder")))
    clip = step.clip_gradients

    def watched(state: Any, clip_norm: float) -> torch.Tensor:
        heads = state.model.occlusion_head, state.model.decoder
        seen.extend([parameter.grad for parameter in head.parameters()] for head in heads)
        return clip(state, clip_norm)

    monkeypatch.setattr(step, "clip_gradients", watched)
    loop.train(RunRequest(config, tmp_path / "run"))
    assert all(gradient is not None and not gradient.any() for gradient in seen[0])
    assert all(gradient is None for gradient in seen[1])
