"""The choice between a device's correlation kernels and the plain PyTorch lookup.

Triton compiles its kernels on the user's machine. That needs a C compiler, Python's headers, libcuda and a
writable cache, and the result depends on the versions of Triton and the driver. The kernels are therefore
compared with the plain lookup before they are used on a device.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, get_args

import torch
from torch import Tensor

from semraft.config import KernelChoice
from semraft.ops.kernels.switch import choose_for_process, needs_plain
from semraft.system.notices import option, warn

TOLERANCE = 1e-4
"""Largest error of a kernel relative to the largest reference value. Rounding causes less than 1e-5."""
TRIAL_SHAPE = (2, 9, 11)
"""Batch size, height and width of the test features. The odd sizes leave the last block incomplete."""

type Reference = Callable[[list[Tensor], Tensor, int], Tensor]
"""The plain lookup, `semraft.models.correlation.lookup`."""

_passed: set[tuple[torch.device, int, int, int]] = set()
"""The configurations in which the kernels were verified. Triton compiles each configuration separately."""
_rejected: set[torch.device] = set()


@contextmanager
def use_kernels(choice: KernelChoice) -> Iterator[None]:
    """Select how all networks and losses compute inside a `with` block. Only the rounding differs.

    Args:
        choice: "auto" uses a device's kernels if they work. "plain" runs the layers' equations as they are
            written, with only PyTorch operations. A second derivative needs those operations, and
            traces, `torch.func` and modes such as `FlopCounterMode` always get them.

    Examples:
        >>> with use_kernels("plain"):
        ...     prefers_plain(torch.device("cpu"))
        True
    """
    if choice not in get_args(KernelChoice):
        raise ValueError(f"unknown kernels {choice!r}: expected {' or '.join(get_args(KernelChoice))}")
    with choose_for_process(choice):
        yield


def prefers_plain(device: torch.device) -> bool:
    """Check whether the plain lookup was selected or is needed, or the kernels have failed on this device."""
    return needs_plain() or device.type == "meta" or device in _rejected


def reject_kernels(device: torch.device, reason: str) -> None:
    """Use the plain lookup on a device for the rest of the process, and report the reason once."""
    if device not in _rejected:
        _rejected.add(device)
        warn(
            f"the Triton kernels cannot be used on {device} ({reason}): using the plain PyTorch lookup on "
            "the same device, which is slower and stores the correlation volume; "
            f"{option('kernels', 'plain')} selects it"
        )


def kernels_work(
    kernels: Any, reference: Reference, device: torch.device, levels: int, radius: int, channels: int
) -> bool:
    """Compare all four kernels with the plain lookup on first use, and reject them if any fails."""
    trial = (device, levels, radius, channels)
    if trial not in _passed and device not in _rejected:
        try:
            reason = _first_mismatch(kernels, reference, *trial)
        except Exception as error:  # Triton's build step and its compiler raise errors of many types.
            reason = describe_error(error)
        if reason:
            reject_kernels(device, reason)
        else:
            _passed.add(trial)
    return device not in _rejected


def describe_error(error: Exception) -> str:
    """Summarize an error in one line."""
    first = next(iter(str(error).strip().splitlines()), "").strip()
    return f"{type(error).__name__}: {first}" if first else type(error).__name__


def _first_mismatch(
    kernels: Any, reference: Reference, device: torch.device, levels: int, radius: int, channels: int
) -> str:
    """Run the kernels on random data, and describe the first result that differs from the reference."""
    with torch.inference_mode(False), torch.enable_grad(), torch.autocast("cpu", enabled=False):
        for name, outputs, targets in _results(kernels, reference, device, levels, radius, channels):
            for actual, expected in zip(outputs, targets, strict=True):
                difference = actual.cpu().double().view_as(expected) - expected
                error = float(difference.abs().max() / expected.abs().max())
                if not error <= TOLERANCE:
                    return f"{name} returns wrong values, with a relative error of {error:.2g}"
    return ""


def _results(
    kernels: Any, reference: Reference, device: torch.device, levels: int, radius: int, channels: int
) -> Iterator[tuple[str, Sequence[Tensor], Sequence[Tensor]]]:
    """Yield the name of each kernel, its results on the device, and the reference in float64 on the CPU."""
    generator = torch.Generator().manual_seed(0)

    def random(*shape: int) -> Tensor:
        return torch.randn(shape, generator=generator, dtype=torch.float32, device="cpu").double()

    def on_device(values: Tensor) -> Tensor:
        return values.detach().float().contiguous().to(device)

    batch, height, width = TRIAL_SHAPE
    features1 = random(batch, height * width, channels).requires_grad_()
    sizes = [(height >> level, width >> level) for level in range(levels)]
    features2 = [random(batch, *size, channels).requires_grad_() for size in sizes]
    volumes = [
        torch.einsum("bnc,bhwc->bnhw", features1, maps).flatten(0, 1) / channels**0.5 for maps in features2
    ]
    points = (4 + 4 * random(batch, height * width, 2)).float().double()  # Many windows cross the border.
    centers = points.view(batch, height, width, 2).permute(0, 3, 1, 2)
    samples = reference([volume[:, None] for volume in volumes], centers, radius).flatten(2).transpose(1, 2)
    gradient = random(*samples.shape)
    expected = torch.autograd.grad(samples, [*volumes, features1, *features2], gradient)
    samples = samples.detach().contiguous()

    points, gradient = on_device(points), on_device(gradient)
    stored = [on_device(volume) for volume in volumes]
    yield "look_up", [kernels.look_up(stored, points.flatten(0, 1), radius)], [samples]
    # The backward kernels add to their outputs. Starting from 1 detects a kernel that overwrites them.
    sums = [torch.ones_like(volume) for volume in stored]
    kernels.look_up_backward(gradient.flatten(0, 1), points.flatten(0, 1), radius, sums)
    yield "look_up_backward", [total - 1 for total in sums], expected[:levels]

    rows, maps = on_device(features1), [on_device(maps) for maps in features2]
    yield "correlate", [kernels.correlate(rows, maps, points, radius)], [samples]
    sums = [torch.ones_like(values) for values in (rows, *maps)]
    kernels.correlate_backward(gradient, rows, maps, points, radius, sums[0], sums[1:])
    yield "correlate_backward", [total - 1 for total in sums], expected[levels:]
