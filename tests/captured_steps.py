"""Captured steps on the simulated device, for programs that `tests.stand_in` runs."""

import warnings
from unittest.mock import patch

import numpy as np
import torch

from semraft.config import ModelConfig, RunConfig, changed, with_terms
from semraft.ops.kernels import regions
from semraft.sample.samples import map_fields
from semraft.training import fast_step
from semraft.training.plan import plan_steps
from semraft.training.state import initial_state
from semraft.training.step import training_step
from tests.helpers import collate, make_sample
from tests.stand_in import NAME, Graph

DEVICE = torch.device(NAME, 0)
CONFIG = changed(
    RunConfig(model=ModelConfig(arch="tiny"), num_updates=1, precision="float32"),
    data={"crop": (64, 72)},
    optim={"steps": 100, "batch": 1, "learning_rate": 1e-3, "ema": 0.9},
)
TERM = "semantic-v1:0.5,ramp=3,schedule=flow-loss"


def train(form, term=TERM, call=regions._call, steps=3):
    """Take some steps on different batches. Return the form, its warnings, and the weights and average."""
    config = with_terms(CONFIG, term)
    state = initial_state(config, DEVICE)
    state.plan = plan_steps(state, config, DEVICE, steps)
    step = fast_step.FastStep(form=form, loss=config.loss)
    with patch.object(fast_step, "compile_regions", lambda: call), warnings.catch_warnings(action="ignore"):
        for seed in range(steps):
            batch = collate([make_sample(np.random.default_rng(seed), 64, 72)])
            batch = map_fields(batch, torch.Tensor, lambda tensor: tensor.to(DEVICE))
            training_step(state, batch, config, fast_step=step)
    learned = [*state.model.parameters(), *state.average.parameters(), state.term_weights.flow_level]
    return (
        step.form,
        " ".join(step.failures),
        torch.cat([tensor.detach().flatten() for tensor in learned]).cpu(),
    )


def replays():
    (form, failures, captured), (*_, compiled) = train("captured"), train("compiled")
    return form, failures, torch.equal(captured, compiled)


def waiting():
    def call(function, *arguments, **options):
        result = function(*arguments, **options)
        if getattr(function, "__name__", "") == "sequence_values":
            result.sum().item()
        return result

    return train("captured", call=call, steps=1)[:2]


def broken_replay(kind):
    """Let a replay miss its batch, its update or the update of the average."""
    replay = Graph.replay
    skipped = {"update": "aten._fused_adamw_", "average": "aten._foreach_sub.List"}

    def without_calls(graph):
        graph.calls = [entry for entry in graph.calls if not str(entry[0]).startswith(skipped[kind])]
        replay(graph)

    if kind == "batch":
        with patch("semraft.training.capture.tensors_of", lambda batch: {}):
            return train("captured", steps=1)[:2]
    with patch.object(Graph, "replay", without_calls):
        return train("captured", steps=1)[:2]


def without_memory_beside_the_graph():
    """Let the first eager pass after a capture lack memory."""
    run_trial, trials = fast_step.run_trial, []

    def fail_once(*arguments):
        trials.append(arguments)
        if len(trials) == 2:
            raise torch.OutOfMemoryError("out of memory")
        return run_trial(*arguments)

    with patch.object(fast_step, "run_trial", fail_once):
        return train("captured", steps=1)[:2]
