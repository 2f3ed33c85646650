"""Steps with compiled regions, whose results are printed as JSON: python -m tests.compiled_steps NAME

They run in a process of their own, because the compiler cannot trace the tests' checks of shapes.
"""

import json
import sys
from functools import partial
from unittest.mock import patch

import numpy as np
import torch
from torch._dynamo.backends.debugging import aot_eager

from semraft.config import ModelConfig, RunConfig, changed, with_terms
from semraft.losses.terms import TERMS
from semraft.ops.kernels import regions
from semraft.ops.kernels.conv2d import in_parts
from semraft.training import fast_step
from semraft.training.faults.half_softmax import upsample_with_half_softmax
from semraft.training.plan import plan_steps
from semraft.training.state import initial_state
from semraft.training.step import training_step
from tests.helpers import collate, make_sample

CPU = torch.device("cpu")
CONFIG = changed(
    RunConfig(model=ModelConfig(arch="tiny"), num_updates=3, precision="float32", compile="always"),
    data={"crop": (64, 72)},
    optim={"steps": 100, "batch": 2, "learning_rate": 1e-3},
)
BATCHES = [
    collate([make_sample(np.random.default_rng([step, n]), 64, 72) for n in range(2)]) for step in range(2)
]


def start(config):
    state = initial_state(config, CPU)
    return state, fast_step.FastStep(form=plan_steps(state, config, CPU, 100)["form"], loss=config.loss)


def trace_whole_graphs(backend):
    """Let a graph break raise an error, and give each graph to a backend that needs no C++ compiler."""
    options = {"dynamic": False, "fullgraph": True, "recompile_limit": regions.MAX_VARIANTS}
    return patch.object(
        fast_step, "compile_regions", partial(torch.compile, regions._call, backend=backend, **options)
    )


def compare(config, steps):
    """Return the form of the step, and the relative errors of its last loss and of its first gradient."""
    (fast, form), (eager, _) = start(config), start(config)
    for step in range(steps):
        found = training_step(fast, BATCHES[step], config, fast_step=form).losses.total
        expected = training_step(eager, BATCHES[step], config).losses.total
        if step == 0:
            gradient, reference = (
                torch.cat([weight.grad.flatten() for weight in state.trained]) for state in (fast, eager)
            )
    errors = abs(found / expected - 1), (gradient - reference).norm() / reference.norm()
    return {"form": form.form, "loss": float(errors[0]), "gradient": float(errors[1])}


def new_scalars():
    graphs = []

    def count(graph, inputs):
        graphs.append(graph)
        return aot_eager(graph, inputs)

    config = with_terms(CONFIG, "semantic-v1:0.5,ramp=10")
    with trace_whole_graphs(count):
        state, form = start(config)
        training_step(state, BATCHES[0], config, fast_step=form)
    compiled = len(graphs)
    before = state.trained[0].detach().clone()
    other = changed(with_terms(CONFIG, "semantic-v1:7"), optim={"learning_rate": 1e-30})
    logged = training_step(state, BATCHES[1], other, fast_step=form).row.logged
    flow_loss, term = (
        float(logged[name] @ 0.8 ** torch.arange(2.0, -1, -1)) for name in ("flow_loss", "semantic_loss")
    )
    return {
        "form": form.form,
        "graphs": [compiled, len(graphs)],
        "weight": (float(logged["total_loss"]) - flow_loss) / term,
        "moved": float((state.trained[0].detach() - before).abs().max()),
    }


def all_terms():
    config = changed(CONFIG, model={"heads": ("occlusion", "segmentation")}, num_updates=2)
    with trace_whole_graphs("eager"):
        return compare(with_terms(config, *(f"{name}:0.2" for name in TERMS)), steps=2)


def network(arch, precision):
    config = changed(CONFIG, model={"arch": arch}, precision=precision, num_updates=2)
    with trace_whole_graphs("eager"):
        return compare(config, steps=1)


def inductor():
    return compare(with_terms(CONFIG, "semantic-v1:0.5"), steps=2)


def inductor_with_surgery():
    compiled_call = regions.compile_regions()

    def call(function, *arguments, **options):
        is_small = getattr(function, "__name__", "") in ("sequence_values", "upsample")
        return (compiled_call if is_small else regions._call)(function, *arguments, **options)

    config = changed(with_terms(CONFIG, "semantic-v1:0.5"), num_updates=1, loss={"combine": "project"})
    with patch.object(fast_step, "compile_regions", lambda: call):
        return compare(config, steps=2)


def roundings():
    """Compare two functions whose results consist of rounding errors with their compiled forms."""
    cells, mask = torch.full((1, 2, 4, 5), 100.0), torch.randn(1, 576, 4, 5)
    flow = 200 + torch.rand(1, 2, 4, 5)
    with regions.compiling_regions(regions.compile_regions()):
        errors = [
            float((upsample(cells, mask)[..., 8:-8, 8:-8] - 100).abs().mean())
            for upsample in (upsample_with_half_softmax, regions.region(upsample_with_half_softmax))
        ]
        with torch.autocast("cpu", torch.bfloat16):
            parts = regions.region(in_parts)(flow).float()
    return {"softmax": errors, "parts": float((parts[:, :2] + parts[:, 2:4] - flow).abs().max())}


if __name__ == "__main__":
    torch.manual_seed(0)
    print(json.dumps(globals()[sys.argv[1]](*sys.argv[2:])))
