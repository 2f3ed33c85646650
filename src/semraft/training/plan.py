"""The choices that a run makes once before its first step, from its device and that device's free memory."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import get_args

import torch

from semraft.config import RunConfig
from semraft.distributed import largest_over_processes, process_count
from semraft.models.correlation import choose, choose_kernels
from semraft.models.encoder import STRIDE
from semraft.models.fast.encoder import output_channels
from semraft.models.iterative import IterativeNetwork
from semraft.models.memory import RecomputeMode, choose_recompute
from semraft.models.network import FlowNetwork
from semraft.models.raft import RAFT
from semraft.models.sea_raft import SeaRAFT
from semraft.ops.kernels.backends import autocast
from semraft.runs.schema import StepPlan
from semraft.storage.own_code import find_edits
from semraft.system.notices import inform
from semraft.training.faults.fault_config import SOUND, fault_of
from semraft.training.micro_batches import pairs_at_once
from semraft.training.read_fields import has_custom_terms
from semraft.training.state import TrainingState

MIN_COMPILED_STEPS = 2000
"""The number of steps that repays the compilation."""


def plan_steps(state: TrainingState, config: RunConfig, device: torch.device, steps: int) -> StepPlan:
    """Fix how the next `steps` steps are computed, and return the choices. All processes must call this."""
    plan = StepPlan(after_step=state.step, form="eager")
    if isinstance(state.model, IterativeNetwork):
        plan["recompute"] = _fix_recompute(state.model, config, device)
        plan["lookup"], plan["kernels"] = _fix_lookup(state.model, config, device)
    is_worthwhile = device.type == "cuda" and steps >= MIN_COMPILED_STEPS and "recompute" in plan
    # The compiler selects its kernels by their times, and so may select others for a resumed run.
    is_automatic = is_worthwhile and config.kernels == "auto" and not config.deterministic
    if config.compile == "never" or (config.compile == "auto" and not is_automatic):
        return plan
    if process_count() > 1 or fault_of(config.altered) is not SOUND:
        inform("the step is not compiled in a run with several processes or an injected fault")
        return plan
    # A graph would freeze the Python values of a user's code, such as a counter or a random number.
    has_user_code = state.has_other_code or has_custom_terms(config) or find_edits()
    plan["form"] = "captured" if device.type == "cuda" and not has_user_code else "compiled"
    return plan


def _fix_recompute(model: IterativeNetwork, config: RunConfig, device: torch.device) -> RecomputeMode:
    images = torch.zeros((), device=device).expand(pairs_at_once(config.optim), 3, *config.data.crop)
    with autocast(device, config.precision):
        mode = choose_recompute(model.recompute, model.own_arch or model.arch, images, config.num_updates)
    # A process that alone recomputed an encoder would wait forever for the batch norm of the others.
    modes: tuple[RecomputeMode, ...] = get_args(RecomputeMode)
    rank = largest_over_processes(torch.tensor(float(modes.index(mode)), device=device))
    mode = modes[int(rank)]
    model.recompute = mode
    return mode


def _fix_lookup(model: IterativeNetwork, config: RunConfig, device: torch.device) -> tuple[str, str]:
    """Return the kind of lookup, and the library of its kernels."""
    # These sizes select only the trial of the kernels, which another network repeats with its own.
    channels, radius = None, 4
    if isinstance(model, RAFT | SeaRAFT):
        channels, radius = output_channels(model.feature_encoder), model.radius
    cells = [-(-side // STRIDE) for side in config.data.crop]
    is_trained = {"flow", "features"}.isdisjoint(config.model.freeze)
    zero = torch.zeros((), device=device, requires_grad=is_trained)
    features = zero.expand(pairs_at_once(config.optim), channels or 1, *cells)
    kernels = choose_kernels(features, model.levels, radius)
    if kernels is None:
        return "all-pairs", "plain"
    lookup = choose(model.correlation, features, config.num_updates)
    if device.type != "cpu":  # A CPU's choice depends only on the size of a pass.
        model.correlation = lookup
    return lookup, "numba" if device.type == "cpu" else "triton"


@contextmanager
def configured_lookup(model: FlowNetwork, config: RunConfig) -> Iterator[None]:
    """Let a validation choose its own lookup, because its frames are larger than a crop."""
    if not isinstance(model, IterativeNetwork):
        yield
        return
    planned = model.correlation
    model.correlation = config.model.correlation
    try:
        yield
    finally:
        model.correlation = planned
