"""Gradient statistics against a direct computation on a small network."""

from dataclasses import replace
from pathlib import Path
from typing import cast
from unittest.mock import Mock

import pytest
import torch

from semraft.config import LossConfig, ModelConfig, RunConfig, WorldConfig, parse_term
from semraft.config.recipes import RECIPES
from semraft.data import open_dataset
from semraft.losses.gradient_surgery import StepGradients, combine, flow_gradient, term_gradients
from semraft.losses.objective import Objective, objective
from semraft.losses.reduction import refinement_sum
from semraft.losses.shares import Gradients, gradients_of
from semraft.models.raft import RAFT
from semraft.models.weights import build_model
from semraft.runs import directory
from semraft.sample import FlowBatch, Prediction
from semraft.training.monitor import gradient_stats
from semraft.training.monitor.monitor import Monitor
from semraft.training.state import TrainingState, initial_state
from semraft.training.step import training_step
from tests.helpers import collate

pytestmark = pytest.mark.extended

LOSS = LossConfig(terms=(parse_term("semantic-v1:0.5"), parse_term("signed-distance:3,where=things")))
CPU = torch.device("cpu")
LOSSES = {
    (repr(recipe.config.loss), repr(recipe.config.model)): name
    for name, recipe in RECIPES.items()
    if name.startswith("world-")
}
"""One world-* recipe for each loss and each network."""
WEIGHTS = {"semantic-v1": 0.5, "signed-distance": 3.0}


@pytest.fixture(scope="module")
def batch() -> FlowBatch:
    world = open_dataset("world", None, "train", WorldConfig(size=(64, 104), scenes=2))
    loaded = collate([world[0], world[1]])
    return replace(loaded, image1=loaded.image1.float(), image2=loaded.image2.float())


@pytest.fixture(scope="module")
def model() -> RAFT:
    return build_model(ModelConfig(arch="tiny"), 3)


def losses_of(model: RAFT, batch: FlowBatch) -> tuple[Prediction, Objective]:
    prediction = model(batch.image1, batch.image2, 3)
    return prediction, objective(prediction, batch, LOSS, WEIGHTS)


def separated(
    losses: Objective, model: RAFT, config: LossConfig = LOSS, weights: dict[str, float] = WEIGHTS
) -> dict[str, float]:
    """Return the gradient statistics of a step with a loss scale of 1024."""
    parameters = list(model.parameters())

    def scale(loss: torch.Tensor) -> torch.Tensor:
        return 1024 * loss

    kept_frac: dict[str, torch.Tensor] = {}
    terms = term_gradients(losses, weights, parameters, config, scale)
    if not config.has_surgery:
        flow = flow_gradient(gradients_of(scale(losses.total), parameters), terms)
    else:
        flow = gradients_of(scale(refinement_sum(losses.values["flow_loss"], config.gamma)), parameters)
        _, kept_frac = combine(flow, terms, config)
    one = torch.ones(())
    found = StepGradients(flow=flow, terms=terms, kept_frac=kept_frac, loss_scale=scale(one), norm=one)
    values = gradient_stats.gradient_statistics(found, [name for name, _ in model.named_parameters()])
    return {name: float(value) for name, value in values.items()}


def test_gradients_by_loss_and_module(model: RAFT, batch: FlowBatch) -> None:
    _, losses = losses_of(model, batch)
    values = separated(losses, model)
    named = dict(model.named_parameters())
    flat: dict[str, dict[str, torch.Tensor]] = {}
    for name, scalar, weight in (
        ("flow", "flow_loss", 1.0),
        ("semantic-v1", "semantic_loss", 0.5),
        ("signed-distance", "signed_distance_loss", 3.0),
    ):
        loss = weight * refinement_sum(losses.values[scalar], LOSS.gamma)
        found = torch.autograd.grad(loss, list(named.values()), retain_graph=True, allow_unused=True)
        flat[name] = {key: g for key, g in zip(named, found, strict=True) if g is not None}
    norms = {name: torch.cat([g.flatten() for g in found.values()]).norm() for name, found in flat.items()}
    for name, norm in norms.items():
        assert values[f"gradient_norm_{name}"] == pytest.approx(float(norm), rel=1e-4)
    share = 100 * norms["signed-distance"] / torch.stack(list(norms.values())).sum()
    assert values["share_pct_signed-distance"] == pytest.approx(float(share), rel=1e-4)
    for prefix, module in gradient_stats.MODULES.items():
        if prefix in ("initial_state", "flow_head"):  # Only SEA-RAFT has them.
            continue
        both = [key for key in flat["flow"] if key.startswith(prefix) and key in flat["semantic-v1"]]
        one, two = (
            torch.cat([flat[name][key].flatten() for key in both]) for name in ("flow", "semantic-v1")
        )
        cosine = torch.nn.functional.cosine_similarity(one.double(), two.double(), dim=0)
        assert values[f"cosine_semantic-v1_{module}"] == pytest.approx(float(cosine), abs=1e-4)


def test_a_batch_without_flow_truth_has_no_flow_gradient(model: RAFT, batch: FlowBatch) -> None:
    blind = replace(batch, valid=torch.zeros_like(batch.valid))
    prediction = model(batch.image1, batch.image2, 2)
    config = LossConfig(terms=(parse_term("matching:0.5"), parse_term("signed-distance:3,where=things")))
    losses = objective(prediction, blind, config)
    values = separated(losses, model, config, {"matching": 0.5, "signed-distance": 3.0})
    acting = [name for name in ("matching", "signed-distance") if values[f"gradient_norm_{name}"] > 0]
    assert acting
    assert values["gradient_norm_flow"] == 0
    assert sum(values[f"share_pct_{name}"] for name in acting) == pytest.approx(100)
    assert all(values[f"cosine_{name}_update"] == 0 for name in acting)


def length(gradients: Gradients) -> float:
    (gradient,) = gradients
    assert gradient is not None
    return float(gradient.norm())


def test_rounding_noise_is_not_a_flow_gradient() -> None:
    """The flow gradient is the total minus the terms' gradients, which leaves rounding noise here."""
    generator = torch.Generator().manual_seed(0)
    terms = {name: [torch.randn(1000, generator=generator)] for name in ("one", "other")}
    total = terms["other"][0] * (1 + 1e-6) + terms["one"][0]
    assert (total - terms["one"][0] - terms["other"][0]).norm() > 0
    assert length(flow_gradient([total], terms)) == 0
    louder = total + 1e-3 * torch.randn(1000, generator=generator)
    assert length(flow_gradient([louder], terms)) > 0


def test_a_term_that_is_held_has_the_share_it_is_let(model: RAFT, batch: FlowBatch) -> None:
    _, losses = losses_of(model, batch)
    free, held = (separated(losses, model, replace(LOSS, share_cap=cap)) for cap in (0.0, 0.01))
    for name in WEIGHTS:
        assert free[f"share_pct_{name}"] > 1
        assert held[f"share_pct_{name}"] == pytest.approx(100 * 0.01 / 1.02, rel=1e-4)
        asked = f"gradient_norm_{name}"
        assert held[asked] == pytest.approx(free[asked], rel=1e-4)


def test_a_term_without_weight_has_no_gradient(model: RAFT, batch: FlowBatch) -> None:
    prediction = model(batch.image1, batch.image2, 2)
    weights = WEIGHTS | {"semantic-v1": 0.0}
    values = separated(objective(prediction, batch, LOSS, weights), model, LOSS, weights)
    assert "gradient_norm_signed-distance" in values
    assert not any("semantic-v1" in name for name in values)


@pytest.fixture(scope="module")
def one_pair() -> FlowBatch:
    return collate([open_dataset("world", None, "train", WorldConfig(size=(64, 72), scenes=1))[0]])


@pytest.mark.parametrize("name", LOSSES.values())
def test_every_recipe_has_gradient_statistics(name: str, one_pair: FlowBatch, tmp_path: Path) -> None:
    recipe = RECIPES[name].config
    config = replace(recipe, data=replace(recipe.data, crop=(64, 72)), num_updates=2, precision="float32")
    state = initial_state(config, CPU)
    state.model.train()
    monitor = monitor_of(state, replace(config, health_every=1), tmp_path)
    separates = gradient_stats.separates_terms(monitor.config, 1)
    monitor.observe(training_step(state, one_pair, config, separates), one_pair)
    assert monitor.tracker is not None
    (_, values), _ = cast(Mock, monitor.tracker).log_health.call_args
    floors = {key.removeprefix("floor_").split("_")[0] for key in values if key.startswith("floor_")}
    of_flow = {chosen.name for chosen in config.loss.terms if chosen.where != "unsupervised"} - {
        "matching",
        "segmentation",
        "occlusion",
        "zero-forcing",
        "transform-consistency",
    }
    assert floors == of_flow
    acting = {chosen.name for chosen in config.loss.terms if chosen.share is None and not chosen.ramp}
    assert {f"gradient_norm_{name}" for name in ("flow", *acting)} <= values.keys()
    assert state.step == 1


def monitor_of(state: TrainingState, config: RunConfig, run: Path) -> Monitor:
    return Monitor(
        run=run,
        config=config,
        model=state.model,
        optimizer=state.optimizer,
        scaler=state.scaler,
        statistics=state.statistics,
        tracker=Mock(spec=directory.Tracker),
    )


def test_activations_and_updates(model: RAFT, batch: FlowBatch) -> None:
    model.train()
    ranges = gradient_stats.ActivationRanges(model)
    model(batch.image1, batch.image2, 2)
    found = {name: float(value) for name, value in ranges.take().items()}
    ranges.close()
    assert ranges.take() == {}
    # With normalized features, correlations and their interpolations are at most sqrt(C).
    assert 0 < found["correlation_abs_max"] <= 8.001
    before = gradient_stats.shared_weights(model)
    with torch.no_grad():
        for parameter in model.update_block.parameters():
            parameter *= 1.01
    values = gradient_stats.update_sizes(before, model)
    assert float(values["moved_update"]) == pytest.approx(0.01, rel=1e-3)
    assert values["moved_encoder"] == 0


def test_when_there_are_statistics() -> None:
    assert [step for step in range(1, 200) if gradient_stats.has_statistics(RunConfig(), step)] == [
        1,
        60,
        120,
        180,
    ]
    for config, every in ((RunConfig(loss=LOSS), 120), (RunConfig(loss=LOSS, health_every=7), 7)):
        separated = [step for step in range(1, 2 * every + 1) if gradient_stats.separates_terms(config, step)]
        assert separated == [every, 2 * every]


def test_a_statistic_that_was_not_measured_is_left_out() -> None:
    numbers = {"known": torch.tensor(2.0), "unknown": torch.tensor(torch.nan)}
    assert gradient_stats.read_statistics(numbers) == {"known": 2.0}
