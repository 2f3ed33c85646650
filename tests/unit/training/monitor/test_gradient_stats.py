"""Gradient statistics against a direct computation on a small network."""

from dataclasses import replace
from pathlib import Path
from typing import cast
from unittest.mock import Mock

import pytest
import torch

from semraft.config import LossConfig, ModelConfig, RunConfig, WorldConfig, changed, parse_term
from semraft.config.recipes import RECIPES
from semraft.data import open_dataset
from semraft.losses.gradient_surgery import combine
from semraft.losses.objective import Objective, objective
from semraft.losses.reduction import refinement_sum
from semraft.losses.shares import FLOW, gradients_of, loss_of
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
    return prediction, objective(prediction, batch, LOSS)


def separated(
    losses: Objective, model: RAFT, config: LossConfig = LOSS, weights: dict[str, float] = WEIGHTS
) -> dict[str, float]:
    """Return the gradient statistics of some losses."""
    parameters = list(model.parameters())
    terms = {
        name: gradients_of(weight * loss_of(name, losses, config), parameters)
        for name, weight in weights.items()
    }
    flow = gradients_of(loss_of(FLOW, losses, config), parameters)
    kept_frac = combine(flow, terms, config)[1] if config.has_surgery else {}
    names = [name for name, _ in model.named_parameters()]
    values = gradient_stats.gradient_statistics({FLOW: flow, **terms}, kept_frac, names)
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


def test_a_term_that_is_held_has_the_share_it_is_let(model: RAFT, batch: FlowBatch) -> None:
    _, losses = losses_of(model, batch)
    free, held = (separated(losses, model, replace(LOSS, share_cap=cap)) for cap in (0.0, 0.01))
    for name in WEIGHTS:
        assert free[f"share_pct_{name}"] > 1
        assert held[f"share_pct_{name}"] == pytest.approx(100 * 0.01 / 1.02, rel=1e-4)
        asked = f"gradient_norm_{name}"
        assert held[asked] == pytest.approx(free[asked], rel=1e-4)


@pytest.mark.slow
@pytest.mark.usefixtures("scaled")
def test_the_probe_has_the_weighted_terms_and_changes_no_state(batch: FlowBatch) -> None:
    loss = LossConfig(terms=(parse_term("semantic-v1:0"), parse_term("signed-distance:3,where=things")))
    config = RunConfig(model=ModelConfig(arch="large"), loss=loss, num_updates=1, precision="float32")
    config = changed(config, optim={"clip_norm": 0.0})
    probed, plain = initial_state(config, CPU), initial_state(config, CPU)
    gradients = training_step(probed, batch, config, separate_terms=True).gradients
    training_step(plain, batch, config)
    assert list(gradients) == [FLOW, "signed-distance"]
    torch.testing.assert_close(probed.model.state_dict(), plain.model.state_dict(), rtol=0, atol=0)
    of_flow, of_term = (torch.cat([part.flatten() for part in of_loss]) for of_loss in gradients.values())
    total = torch.cat([parameter.grad.flatten() for parameter in plain.trained])
    assert (of_flow + of_term - total).norm() < 1e-4 * total.norm()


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
    return Monitor(run=run, config=config, state=state, tracker=Mock(spec=directory.Tracker))


def test_the_size_of_an_update(model: RAFT) -> None:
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


def test_a_compiled_run_has_a_longer_interval() -> None:
    config = RunConfig(loss=LOSS)
    steps = [
        step for step in range(1, 1201) if gradient_stats.separates_terms(config, step, is_compiled=True)
    ]
    assert steps == [600, 1200]
