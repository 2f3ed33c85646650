"""Memory for activations: how much a device has, and what is recomputed or not stored where it is short."""

from collections.abc import Callable
from contextlib import nullcontext
from typing import Any, Literal

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn.modules.batchnorm import _BatchNorm
from torch.utils.checkpoint import checkpoint

from semraft.config import Recompute
from semraft.kernels.conv2d import computed_in

RecomputeMode = Literal["nothing", "ends", "everything"]
"""Activations recomputed for the gradients instead of kept: `config.Recompute` without `auto`."""

KEPT_FRAC = 1 / 2
"""Part of the free memory for kept activations; losses and the backward pass need the rest."""
VOLUME_FRAC = 1 / 4
"""Part of the free memory for a stored correlation volume and its gradient."""
DETERMINISTIC_FRAC = 3 / 4
"""Fraction of the total memory that counts as free with deterministic algorithms, whatever is in use."""
KEPT_BYTES_PX: dict[RecomputeMode, dict[str, tuple[int, int]]] = {
    "nothing": {"large": (3450, 290), "small": (1490, 95), "tiny": (450, 95)},
    "ends": {"large": (90, 230), "small": (65, 95), "tiny": (55, 55)},
}
"""Bytes that a training step in float32 keeps for its gradients, for each pixel of a pair of frames: once,
and for each refinement. Without correlation volumes; in half precision about half as many."""


def free_bytes(device: torch.device) -> int | None:
    """Bytes for new tensors: free memory of the device and unused memory of torch's allocator.

    None for the CPU, and for a device without that information.
    """
    if device.type == "cpu":
        return None
    try:
        # Before torch 2.10, only the module of each device type has these functions.
        is_generic = hasattr(torch.accelerator, "get_memory_info")
        source: Any = torch.accelerator if is_generic else torch.get_device_module(device)
        free: int
        total: int
        free, total = source.get_memory_info(device) if is_generic else source.mem_get_info(device)
        if torch.are_deterministic_algorithms_enabled():  # A resumed run must make the same choices.
            return int(DETERMINISTIC_FRAC * total)
        unused: int = source.memory_reserved(device) - source.memory_allocated(device)
    except (RuntimeError, NotImplementedError, AttributeError):
        return None
    return free + unused


def choose_recompute(
    kind: Recompute, arch: str, images: Float[Tensor, "B 3 P Q"], num_updates: int
) -> RecomputeMode:
    """The kind itself, or the meaning of `auto` for a step on so many pairs of images.

    On the CPU, where memory limits the size of frames: both ends, 7 % of a step's time for a third of its
    memory (docs/performance.md). Elsewhere the least recomputation with kept activations of at most KEPT_FRAC
    of the free memory.
    """
    if kind != "auto" or not torch.is_grad_enabled():
        return "nothing" if kind == "auto" else kind
    if images.device.type == "cpu":
        return "ends"
    free, pixels = free_bytes(images.device), images[:, 0].numel()
    of_float32 = computed_in(images).itemsize / 4
    for again, of_arch in KEPT_BYTES_PX.items():
        ends, refinement = of_arch[arch]
        if free is None or of_float32 * pixels * (ends + num_updates * refinement) <= KEPT_FRAC * free:
            return again
    return "everything"


def volumes_fit(batch: int, cells: int, trains: bool, device: torch.device) -> bool:
    """Whether the correlation volumes of a batch take at most VOLUME_FRAC of a device's free memory.

    All levels, in float32; a step of training adds up a gradient as large.
    """
    volumes = 4 * batch * cells**2 * 4 / 3
    free = free_bytes(device)
    return free is None or (2 if trains else 1) * volumes <= VOLUME_FRAC * free


def maybe_checkpoint(model: nn.Module, again: bool, function: Callable[..., Any], *arguments: Any) -> Any:
    """function(*arguments) of a part of `model`; if `again`, only the arguments are kept for gradients."""
    if not again or not torch.is_grad_enabled():
        return function(*arguments)
    return checkpoint(
        function,
        *arguments,
        use_reentrant=False,
        preserve_rng_state=False,
        context_fn=lambda: (nullcontext(), FrozenRunningStats(model)),
    )


class FrozenRunningStats:
    """Context in which batch norm updates copies of its running statistics, not themselves a second time.

    Copies rather than no update: torch's norms keep the statistics for the gradient, and recomputation must
    make all kept tensors again. May be entered several times: measuring a term's share takes several backward
    passes through one graph.
    """

    def __init__(self, model: nn.Module) -> None:
        self.norms = [module for module in model.modules() if isinstance(module, _BatchNorm)]
        self.kept: list[tuple[nn.Module, str, Tensor]] = []

    def __enter__(self) -> None:
        self.kept = [(norm, name, value) for norm in self.norms for name, value in norm.named_buffers()]
        for norm, name, value in self.kept:
            setattr(norm, name, value.clone())

    def __exit__(self, *error: object) -> None:
        for norm, name, value in self.kept:
            setattr(norm, name, value)


# Names of release 0.1.0.
recomputed = maybe_checkpoint
Again = RecomputeMode
