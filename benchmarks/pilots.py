"""Pilots of pre-training: the first stage on small frames, with one choice changed at a time.

    python -m benchmarks.pilots [--variants recipe laplace] [--seeds 0 1 2] [--steps 700]

Prints a row a run: the endpoint error in pixels on held-out scenes, of the last weights and of their moving
average. A seed gives all variants the same initial weights. Results are in docs/experiments.md.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Literal, get_args

import torch
import tyro
from jaxtyping import Float
from torch import Tensor, nn

from semraft import runtime
from semraft.config import LossConfig, RunConfig, changed
from semraft.config.recipes import RECIPES
from semraft.data.loader import training_batches
from semraft.evaluation.evaluate import evaluate
from semraft.evaluation.validate import network_predictor
from semraft.losses.objective import Objective, objective, supervised_pixels
from semraft.losses.reduction import masked_mean, refinement_sum
from semraft.models.update import upsample_bilinear
from semraft.sample import FlowBatch, Prediction
from semraft.training.run_data import training_data, validation_data
from semraft.training.state import TrainingState, initial_state
from semraft.training.step import LossFunction, training_step

Variant = Literal["recipe", "laplace", "encoder-first", "unit-features", "larger-frames"]
ENCODER_FIRST_FRAC = 0.2
"""Part of the steps in which `encoder-first` has the matching term alone."""


def mixture_of_laplace(
    error: Float[Tensor, "B 2 H W"], parameters: Float[Tensor, "B 2 H W"]
) -> Float[Tensor, "B H W"]:
    """Negative log likelihood of a flow's error in pixels, less 2 log 2 (SEA-RAFT, Wang et al., ECCV 2024).

    One Laplace distribution has the scale 1. `parameters` are the logit of its weight, and the log scale of
    the other, which is held to 0..10. At log scale 0 this is the L1 distance of the sequence loss.
    """
    logit, log_scale = parameters[:, :1], parameters[:, 1:].clamp(0, 10)
    narrow = nn.functional.logsigmoid(logit) - error.abs()
    wide = nn.functional.logsigmoid(-logit) - error.abs() * torch.exp(-log_scale) - log_scale
    return -torch.logaddexp(narrow, wide).sum(dim=1)


def matching_alone(
    prediction: Prediction, batch: FlowBatch, config: LossConfig, weights: Mapping[str, float]
) -> Objective:
    """The objective without the sequence loss."""
    losses = objective(prediction, batch, config, weights)
    return replace(losses, total=weights["matching"] * losses.values["matching_loss"].sum())


def laplace_objective(state: TrainingState) -> LossFunction:
    """The objective with `mixture_of_laplace`. Its head is trained beside the network, not a part of it."""
    head = nn.Conv2d(state.model.update_block.channels[0], 2, 3, padding=1, bias=False)
    nn.init.zeros_(head.weight)
    state.optimizer.add_param_group({"params": [head.weight]})
    hidden: list[Tensor] = []
    state.model.update_block.register_forward_hook(
        lambda block, _, result: hidden.append(result[0]) if block.training else None
    )

    def loss(
        prediction: Prediction, batch: FlowBatch, config: LossConfig, weights: Mapping[str, float]
    ) -> Objective:
        losses, mask = matching_alone(prediction, batch, config, weights), supervised_pixels(batch, config)
        values = [  # Plus 1: the log scale starts inside its range, where it has a gradient.
            masked_mean(mixture_of_laplace(flow - batch.flow, upsample_bilinear(head(one) + 1)), mask)
            for flow, one in zip(prediction.flows, hidden, strict=True)
        ]
        hidden.clear()
        return replace(losses, total=losses.total + refinement_sum(torch.stack(values), config.gamma))

    return loss


def trained(variant: Variant, config: RunConfig) -> TrainingState:
    """The state after a pilot's last step. `larger-frames` has as many pixels a step, in one pair."""
    size, pairs = ((128, 192), 1) if variant == "larger-frames" else ((64, 96), 4)
    config = changed(config, data={"crop": size, "shapes": {"size": size}}, optim={"batch": pairs})
    state = initial_state(config, torch.device("cpu"))
    assert state.average is not None
    state.model.unit_features = state.average.unit_features = variant == "unit-features"
    loss = laplace_objective(state) if variant == "laplace" else objective
    for loaded in training_batches(*training_data(config.data), config.data, config.seed, config.optim):
        is_early = variant == "encoder-first" and state.step < ENCODER_FIRST_FRAC * config.optim.steps
        training_step(state, loaded.batch, config, loss_function=matching_alone if is_early else loss)
    return state


def main(
    variants: tuple[Variant, ...] = get_args(Variant),
    seeds: tuple[int, ...] = (0, 1, 2),
    steps: int = 700,
    scenes: int = 200,
) -> None:
    runtime.keep_freed_memory()
    config = changed(
        RECIPES["pretrain-1"].config,
        data={"workers": 0, "validation_pairs": scenes},
        optim={"steps": steps},
        num_updates=3,
        precision="float32",
    )
    ((dataset, indices),) = validation_data(config.data)[0].values()
    print("| variant | seed | last weights | their average |\n| --- | --- | --- | --- |")
    for seed in seeds:
        for variant in variants:
            state = trained(variant, replace(config, seed=seed))
            assert state.average is not None
            last, average = (
                evaluate(network_predictor(model, config.num_updates, "float32"), dataset, indices).metrics
                for model in (state.model, state.average)
            )
            print(f"| {variant} | {seed} | {last['epe']:.3f} | {average['epe']:.3f} |", flush=True)


if __name__ == "__main__":
    tyro.cli(main, description=__doc__)
