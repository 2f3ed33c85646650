"""Profiling of a training step by part, for `semraft train RECIPE --profile`. No run is written.

The step marks its parts with `record_function` ranges, and torch's profiler measures a few steps. The
backward pass of an operation is attributed to the range of its forward pass, which has the same sequence
number.
"""

import os
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from statistics import median

import torch
from torch.autograd.profiler_util import FunctionEvent
from torch.profiler import ProfilerActivity, record_function

from semraft import runtime
from semraft.config import RunConfig
from semraft.data.loader import training_batches
from semraft.models.kernel_choice import use_kernels
from semraft.training import run_data
from semraft.training.checks.decoder_classes import settle_classes
from semraft.training.checks.plugin_checks import try_plugin_parts
from semraft.training.decoded_fields import for_training
from semraft.training.state import initial_state, resolve_config
from semraft.training.step import training_step

WARM_UP_STEPS = 2
"""Steps that are not measured, because they compile kernels and reserve memory."""
STEPS = 5

BASE = ("network forward", "flow loss", "network backward", "optimiser")
"""The parts of a step without auxiliary loss terms."""
READ = ("backward flow", "auxiliary passes", "heads")
"""The extra passes and heads that loss terms read. Their times include the backward pass."""
APART = "terms apart"
"""The backward passes that compute each term's gradient separately (`--loss.combine`, `--loss.share-cap`)."""
BACKWARD_OP = "autograd::engine::evaluate_function"

type Seconds = dict[str, float]
"""Maps a part of a step, or the name of a loss term, to its time in seconds."""


def format_parts(parts: Seconds, clock: str) -> list[str]:
    """Format one line per part of a step, followed by the relative cost of the terms.

    Args:
        clock: The kind of time that was measured: wall time on the CPU, or kernel time on the device.
    """
    step_s = sum(parts.values())
    base_s = sum(parts[part] for part in BASE)
    terms_s = sum(seconds for part, seconds in parts.items() if part not in (*BASE, *READ))
    width = max(map(len, parts))
    rows = [
        f"{part:{width}}  {1000 * seconds:10.1f} ms  {100 * seconds / step_s:5.1f} %"
        for part, seconds in (*parts.items(), ("step", step_s))
    ]
    head = f"{clock} per step (median of {STEPS} steps, after {WARM_UP_STEPS} warm-up steps)"
    base = (
        f"The step without auxiliary terms takes {1000 * base_s:.1f} ms. The terms add "
        f"{100 * terms_s / base_s:.1f} %, or {100 * (step_s / base_s - 1):.1f} % with the heads and "
        "extra network passes that they need."
    )
    return [head, *rows, base]


def profile(config: RunConfig) -> list[str]:
    """Profile STEPS training steps of a configuration, after WARM_UP_STEPS, and return the lines to print.

    Raises:
        ValueError: The configuration does not match the data.
        DamagedFile: A training pair is corrupt and `data.damaged` is "refuse".
    """
    with use_kernels(config.kernels), runtime.deterministic_algorithms(config.deterministic):
        return _profile(config)


def _profile(config: RunConfig) -> list[str]:
    device = runtime.choose_device(config.device)
    runtime.keep_freed_memory()
    optim = replace(config.optim, steps=WARM_UP_STEPS + STEPS, restarts=())
    # A term with a share has no weight in these first steps, so its backward pass would not be measured.
    terms = tuple(replace(term, share=None, measure_after=0, measure_again=0) for term in config.loss.terms)
    config = replace(config, loss=replace(config.loss, terms=terms))
    config = replace(resolve_config(config, device), optim=optim, start_step=0)
    training, weights = run_data.checked_training_data(config)
    state = initial_state(config, device)
    training = settle_classes(state, config, training, resume=False, reports=False)
    state.model.train()
    on_cpu = device.type == "cpu"
    if on_cpu:  # The profiler logs every start and stop. On a GPU, its log also explains missing kernels.
        os.environ.setdefault("KINETO_LOG_LEVEL", "6")
    activities = [ProfilerActivity.CPU] if on_cpu else [ProfilerActivity.CPU, ProfilerActivity.CUDA]
    # A worker would load these few batches ahead, and hide their cost.
    data = replace(config.data, workers=0)
    decoded = for_training(training, config)
    names = {*BASE, *READ, APART, *(chosen.name for chosen in config.loss.terms)}
    steps: list[Seconds] = []
    loading_s = []
    batches = training_batches(decoded, weights, data, config.seed, optim, device=device)
    with closing(batches), heads_named(state.model):
        for _ in range(optim.steps):
            started_s = time.monotonic()
            batch = next(batches).batch
            loading_s.append(time.monotonic() - started_s)
            if not steps:
                try_plugin_parts(state, batch, config)
            with torch.profiler.profile(activities=activities) as profiler:
                training_step(state, batch, config)
                runtime.synchronize(device)
            steps.append(parts_of(profiler.events(), names, on_cpu))
    counted = steps[WARM_UP_STEPS:]
    parts = {part: median(seconds[part] for seconds in counted) for part in counted[0]}
    data_s = median(loading_s[WARM_UP_STEPS:])
    workers = runtime.loader_workers(config.data.workers, device)
    return [
        *format_parts(parts, "wall time on the CPU" if on_cpu else f"time on {device}"),
        f"One process loads a batch in {1000 * data_s:.1f} ms. Loader workers: {workers}.",
    ]


def parts_of(events: list[FunctionEvent], names: set[str], on_cpu: bool = True) -> Seconds:
    """Sum the time of each named range, excluding nested ranges and including the backward of its operations.

    The backward pass of the network itself, and of operations outside all ranges, counts as "network
    backward".
    """
    ranges: dict[int, str] = {}
    for event in events:
        if event.sequence_nr >= 0 and not event.name.startswith(BACKWARD_OP):
            ranges.setdefault(event.sequence_nr, _range(event, names))
    seconds = dict.fromkeys((*BASE, *sorted(names - {*BASE})), 0.0)
    for event in events:
        inside = _range(event.cpu_parent, names)
        own_s = (event.cpu_time_total if on_cpu else event.device_time_total) / 1e6
        if event.name in names:
            seconds[event.name] += own_s
            if inside:
                seconds[inside] -= own_s
        elif event.name.startswith(BACKWARD_OP) and inside == "network backward":
            part = ranges.get(event.sequence_nr, "")
            if part not in ("", "network forward", inside):
                seconds[part] += own_s
                seconds[inside] -= own_s
    return {name: value for name, value in seconds.items() if value or name in BASE}


def _range(event: FunctionEvent | None, names: set[str]) -> str:
    """Return the name of the innermost named range that contains an event, or "" if there is none."""
    while event is not None and event.name not in names:
        event = event.cpu_parent
    return "" if event is None else event.name


@contextmanager
def heads_named(model: torch.nn.Module) -> Iterator[None]:
    """Record the forward pass of each head as a profiler range inside a `with` block."""
    heads = [head for name, head in model.named_children() if name in ("occlusion_head", "decoder")]
    for head in heads:
        vars(head)["forward"] = record_function("heads")(head.forward)
    try:
        yield
    finally:
        for head in heads:
            del vars(head)["forward"]
