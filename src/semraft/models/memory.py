"""Estimation of free device memory, and selection of the activations to recompute if it is insufficient."""

from collections.abc import Callable
from contextlib import nullcontext
from typing import Any, Literal

import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.utils.checkpoint import checkpoint

from semraft.config import Recompute
from semraft.config.architectures import architecture_of
from semraft.ops.kernels.conv2d import computed_in
from semraft.ops.kernels.plain_layers import has_global_hooks
from semraft.ops.kernels.switch import choose_for_thread, current_choice, ignoring_observers, is_transformed

RecomputeMode = Literal["nothing", "ends", "everything"]
"""The activations that are recomputed in the backward pass: `config.Recompute` without `auto`."""

KEPT_FRAC = 1 / 2
"""Fraction of the free memory for stored activations. The losses and the backward pass need the rest."""
VOLUME_FRAC = 1 / 4
"""Fraction of the free memory for a stored correlation volume and its gradient."""
DETERMINISTIC_FRAC = 3 / 4
"""Fraction of the total memory that is assumed to be free when deterministic algorithms are enabled."""


def free_bytes(device: torch.device) -> int | None:
    """Return the bytes available for new tensors, including memory that torch has cached but does not use.

    The result is None for the CPU and for devices that do not report their memory.
    """
    if device.type == "cpu":
        return None
    try:
        free, total = torch.accelerator.get_memory_info(device)
        if torch.are_deterministic_algorithms_enabled():  # A resumed run must make the same choices.
            return int(DETERMINISTIC_FRAC * total)
        unused: int = torch.accelerator.memory_reserved(device) - torch.accelerator.memory_allocated(device)
    except RuntimeError:
        return None
    return free + unused


def choose_recompute(
    kind: Recompute, arch: str, images: Float[Tensor, "B 3 P Q"], num_updates: int
) -> RecomputeMode:
    """Resolve `auto` for a training step on a batch of images. Other kinds are returned unchanged.

    On a CPU, `auto` recomputes the encoders and the upsampling, which takes 7 % more time and needs a third
    of the memory. On other devices it recomputes as little as possible while the stored activations fit
    into KEPT_FRAC of the free memory. It recomputes nothing in an architecture that is not built in.
    """
    if kind != "auto" or is_transformed() or not torch.is_grad_enabled():
        return "nothing" if kind == "auto" else kind
    if not (kept_bytes_px := architecture_of(arch).kept_bytes_px):
        return "nothing"
    if images.device.type == "cpu":
        return "ends"
    free, pixels = free_bytes(images.device), images[:, 0].numel()
    of_float32 = computed_in(images).itemsize / 4
    for again, (ends, refinement) in kept_bytes_px.items():
        if free is None or of_float32 * pixels * (ends + num_updates * refinement) <= KEPT_FRAC * free:
            return again
    return "everything"


def volumes_fit(batch: int, cells: int, trains: bool, device: torch.device) -> bool:
    """Check whether the correlation volumes of a batch fit into VOLUME_FRAC of a device's free memory.

    All levels are counted, in float32. Training also needs a gradient of the same size.
    """
    volumes = 4 * batch * cells**2 * 4 / 3
    free = free_bytes(device)
    return free is None or (2 if trains else 1) * volumes <= VOLUME_FRAC * free


def maybe_checkpoint(model: nn.Module, again: bool, function: Callable[..., Any], *arguments: Any) -> Any:
    """Call `function`, a part of `model`, with activation checkpointing if `again` is set.

    `torch.func` and traces do not support checkpointing, and a mode would see the operations twice, so they
    keep the activations.
    """
    if not again or not torch.is_grad_enabled() or is_transformed():
        return function(*arguments)
    choice = current_choice()
    is_hooked = has_global_hooks()

    def with_same_kernels(*inputs: Any) -> Any:
        # The backward pass may run after a block of `use_kernels`, or inside a FLOP counter.
        with choose_for_thread(choice), nullcontext() if is_hooked else ignoring_observers():
            return function(*inputs)

    return checkpoint(
        function if torch.compiler.is_compiling() else with_same_kernels,
        *arguments,
        use_reentrant=False,
        context_fn=lambda: (nullcontext(), FrozenRunningStats(model)),
    )


def _has_statistics(module: nn.Module) -> bool:
    """Return whether a module stores values that it may update in a pass, as batch and spectral norm do."""
    return any(
        value is not None and value.is_floating_point() and name not in module._non_persistent_buffers_set
        for name, value in module._buffers.items()
    )


class FrozenRunningStats:
    """A context in which batch norm updates copies of its running statistics instead of the originals.

    The update cannot simply be skipped, because torch saves the statistics for the backward pass and
    recomputation must reproduce all saved tensors. The context may be entered repeatedly, because measuring a
    term's gradient ratio takes several backward passes through one graph.
    """

    def __init__(self, model: nn.Module) -> None:
        self.norms = [module for module in model.modules() if _has_statistics(module)]
        self.kept: list[tuple[nn.Module, str, Tensor]] = []

    def __enter__(self) -> None:
        self.kept = [
            (norm, name, value) for norm in self.norms for name, value in norm.named_buffers(recurse=False)
        ]
        for norm, name, value in self.kept:
            setattr(norm, name, value.clone())

    def __exit__(self, *error: object) -> None:
        for norm, name, value in self.kept:
            setattr(norm, name, value)
