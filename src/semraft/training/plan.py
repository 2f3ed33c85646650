"""The choices that a run makes once before its first step: the form of its step, and its use of memory."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import cast, get_args

import torch

from semraft.config import CorrelationKind, RunConfig
from semraft.distributed import largest_over_processes, process_count
from semraft.models.correlation import choose, choose_kernels
from semraft.models.encoder import STRIDE
from semraft.models.fast.encoder import output_channels
from semraft.models.freezing import is_frozen
from semraft.models.iterative import IterativeNetwork
from semraft.models.memory import RecomputeMode, choose_recompute
from semraft.models.network import FlowNetwork
from semraft.models.raft import RAFT
from semraft.models.sea_raft import SeaRAFT
from semraft.models.trained_code import layers_of
from semraft.ops.kernels.backends import autocast
from semraft.runs.schema import StepForm, StepPlan
from semraft.storage.code_scope import STEP
from semraft.storage.own_code import find_edits
from semraft.system.notices import inform, join_some, option, warn
from semraft.training.faults.fault_config import NO_FAULT, fault_of
from semraft.training.micro_batches import pairs_at_once
from semraft.training.read_fields import has_custom_terms
from semraft.training.state import TrainingState

MIN_COMPILED_STEPS = 2000
"""The number of steps that repays the compilation."""


def plan_steps(state: TrainingState, config: RunConfig, device: torch.device, steps: int) -> StepPlan:
    """Decide how the next `steps` steps are computed. All processes must call this."""
    plan = StepPlan(after_step=state.step, form="eager")
    if isinstance(state.model, IterativeNetwork):
        plan["recompute"] = _fix_recompute(state.model, config, device)
        plan["lookup"], plan["kernels"] = _fix_lookup(state.model, config, device)
    if config.compile == "never" or (config.compile == "auto" and device.type != "cuda") or not steps:
        return plan
    if obstacle := _find_obstacle_to_compiling(state, config, steps):
        inform(f"the training step is not compiled, because {obstacle}")
        return plan
    plan["form"] = "captured" if device.type == "cuda" else "compiled"
    if plan["form"] == "captured" and (code := _find_user_code(state, config)):
        plan["form"], _ = fall_back("captured", f"a graph would freeze the Python values of {code}")
    return plan


def fall_back(form: StepForm, reason: str) -> tuple[StepForm, str]:
    """Give up a form of the step with a warning, and return the next slower form and that warning."""
    if form == "captured":
        message = f"the training step is not captured as a CUDA graph, because {reason}"
    else:
        message = f"the run continues with the eager step instead of the compiled one, because {reason}"
    warn(message)
    return "compiled" if form == "captured" else "eager", message


def _find_obstacle_to_compiling(state: TrainingState, config: RunConfig, steps: int) -> str:
    if process_count() > 1:
        return "the run has several processes"
    if fault_of(config.altered) is not NO_FAULT:
        return "the run has an injected fault"
    if config.compile == "always":
        return ""
    remedy = f"({option('compile', 'always')} compiles it anyway)"
    if steps < MIN_COMPILED_STEPS:
        return f"{steps} steps would not repay that {remedy}"
    if not isinstance(state.model, IterativeNetwork):
        return f"only the losses of this network could be {remedy}"
    # The compiler selects its kernels by their times, and so may select others for a resumed run.
    if config.deterministic or config.kernels != "auto":
        return f"the run asks for deterministic or plain kernels {remedy}"
    return ""


def _find_user_code(state: TrainingState, config: RunConfig) -> str:
    """Name a user's code that runs in the step. It may have a counter or draw a random number."""
    if state.has_other_code or has_custom_terms(config):
        return "your network or loss"
    scope = STEP.using({*layers_of(state.model), *(chosen.name for chosen in config.loss.terms)})
    files = sorted({key.partition(":")[0] for key in scope.select(find_edits())})
    return f"your edit of {join_some(files, 3)}" if files else ""


def _fix_recompute(model: IterativeNetwork, config: RunConfig, device: torch.device) -> RecomputeMode:
    images = torch.zeros((), device=device).expand(pairs_at_once(config.optim), 3, *config.data.crop)
    with autocast(device, config.precision):
        mode = choose_recompute(model.recompute, model.own_arch or model.arch, images, config.num_updates)
    # A process that alone recomputed an encoder would wait forever for the batch norm of the others.
    modes: tuple[RecomputeMode, ...] = get_args(RecomputeMode)
    rank = largest_over_processes(torch.tensor(float(modes.index(mode)), device=device))
    return modes[int(rank)]


def _fix_lookup(model: IterativeNetwork, config: RunConfig, device: torch.device) -> tuple[str, str]:
    """Return the kind of lookup, and the library of its kernels."""
    # These sizes select only the trial of the kernels, which another network repeats with its own.
    channels, radius = None, 4
    if isinstance(model, RAFT | SeaRAFT):
        channels, radius = output_channels(model.feature_encoder), model.radius
    cells = [-(-side // STRIDE) for side in config.data.crop]
    is_trained = not (config.model.has_frozen_flow or is_frozen(getattr(model, "feature_encoder", model)))
    zero = torch.zeros((), device=device, requires_grad=is_trained)
    features = zero.expand(pairs_at_once(config.optim), channels or 1, *cells)
    kernels = choose_kernels(features, model.levels, radius)
    if kernels is None:
        return "all-pairs", "plain"
    lookup = choose(model.correlation, features, config.num_updates)
    return lookup, "numba" if device.type == "cpu" else "triton"


@contextmanager
def following_plan(model: FlowNetwork, plan: StepPlan | None) -> Iterator[None]:
    """Let the passes of a `with` block use a plan's choices. A validation's larger frames need others."""
    if plan is None or not isinstance(model, IterativeNetwork):
        yield
        return
    configured = model.recompute, model.correlation
    model.recompute = cast(RecomputeMode, plan["recompute"])
    if plan["kernels"] == "triton":  # A CPU's choice depends only on the size of a pass.
        model.correlation = cast(CorrelationKind, plan["lookup"])
    try:
        yield
    finally:
        model.recompute, model.correlation = configured
