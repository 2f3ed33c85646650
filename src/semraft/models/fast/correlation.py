"""The correlation lookup with a device's kernels, and its gradient."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import cache, partial
from types import ModuleType
from typing import Any

import torch
from torch import Tensor

from semraft.ops.kernels.backends import products_in_tf32, without_autocast
from semraft.ops.kernels.conv2d import computed_in, in_fast_format
from semraft.ops.kernels.first_order import kernel_backward
from semraft.ops.kernels.regions import is_compiled
from semraft.system.notices import inform

type Tensors = tuple[Tensor, ...]


def kernel_lookup(
    kernels: ModuleType, features1: Tensor, pooled2: list[Tensor], radius: int, on_demand: bool
) -> Callable[[Tensor], Tensor]:
    """Create the lookup for the features of frame 1 and the pooled features of frame 2."""
    make_read = _products_on_demand if on_demand else _stored_volume
    read = make_read(kernels, features1, pooled2, radius)
    total = _TotalGradient(read.backward, [tensor.shape for tensor in read.tensors], read.sums)
    token = _share(total, *read.tensors)
    read.tensors = tuple(tensor.detach() for tensor in read.tensors)
    batch, _, height, width = features1.shape
    rows = (batch, height * width, 2) if on_demand else (batch * height * width, 2)

    def look_up(points: Tensor) -> Tensor:
        windows = _read_once(token, read, total, points.permute(0, 2, 3, 1).reshape(rows).contiguous())
        return in_fast_format(windows.view(batch, height, width, -1).permute(0, 3, 1, 2))

    return look_up


def with_gradient_of_points(
    fast: Callable[[Tensor], Tensor],
    build_volumes: Callable[[], list[Tensor]],
    plain: Callable[[list[Tensor], Tensor], Tensor],
) -> Callable[[Tensor], Tensor]:
    """Return a lookup that uses the plain one for points that need a gradient, which the kernels lack."""
    volumes: list[Tensor] = []

    def look_up(points: Tensor) -> Tensor:
        if not (points.requires_grad and torch.is_grad_enabled()):
            return fast(points)
        if not volumes:
            _report_plain_lookup()
            # All iterations share the volumes, so the checkpoint of one iteration must not drop their inputs.
            with torch.autograd.graph.saved_tensors_hooks(Tensor.detach, Tensor.detach):
                volumes.extend(build_volumes())
        return plain(volumes, points)

    return look_up


@cache
def _report_plain_lookup() -> None:
    inform("the lookup's points need a gradient, so the plain lookup runs, which stores the whole volume")


@dataclass
class Read:
    """A lookup in fixed tensors at varying points, whose calls accumulate into one shared gradient.

    Every iteration reads the correlation volume. If each read returned its own volume-sized gradient, that
    would cost more than the lookups. Instead, `_share` derives a dummy scalar from the tensors and every
    `_read_once` takes it as an input. Autograd then returns the summed gradient once, after the backward
    passes of all reads.
    """

    tensors: Tensors
    forward: Callable[[Tensors, Tensor], Tensor]
    backward: Callable[[Tensor, Tensors, Tensor, Tensors], None]
    """The backward function of a lookup, which accumulates the gradients in its last argument."""
    sums: Tensors = ()
    """The gradients to add to, if they do not start from zero."""
    is_linear: bool = False
    """Whether the gradient does not depend on the tensors, so that `backward` gets none."""


@dataclass
class _TotalGradient:
    """What the graph keeps of a `Read`. It lives as long as the loss, so it must not refer to the volume."""

    accumulate: Callable[[Tensor, Tensors, Tensor, Tensors], None]
    shapes: list[torch.Size]
    sums: Tensors
    """The gradients accumulated so far during the backward pass."""


class _Share(torch.autograd.Function):
    @staticmethod
    def forward(ctx: Any, total: _TotalGradient, *tensors: Tensor) -> Tensor:
        ctx.total = total
        return tensors[0].new_zeros(())

    @staticmethod
    @kernel_backward
    def backward(ctx: Any, _: Tensor) -> tuple[Tensor | None, ...]:
        sums, ctx.total.sums = ctx.total.sums, ()
        return None, *sums


class _ReadOnce(torch.autograd.Function):
    @staticmethod
    def forward(ctx: Any, token: Tensor, read: Read, total: _TotalGradient, points: Tensor) -> Tensor:
        ctx.save_for_backward(points, *(() if read.is_linear else read.tensors))
        ctx.total = total
        return read.forward(read.tensors, points)

    @staticmethod
    @kernel_backward
    def backward(ctx: Any, gradient: Tensor) -> tuple[Tensor | None, ...]:
        points, *tensors = ctx.saved_tensors
        total: _TotalGradient = ctx.total
        if not total.sums:
            total.sums = tuple(gradient.new_zeros(shape) for shape in total.shapes)
        total.accumulate(gradient.contiguous(), tuple(tensors), points, total.sums)
        return gradient.new_zeros(()), None, None, None


class _ProductInTF32(torch.autograd.Function):
    """A batch of matrix products on tensor cores. TF32 rounds no more coarsely than half precision."""

    @staticmethod
    def forward(ctx: Any, rows: Tensor, columns: Tensor) -> Tensor:
        ctx.save_for_backward(rows, columns)
        with products_in_tf32():
            return rows @ columns

    @staticmethod
    def backward(ctx: Any, gradient: Tensor) -> tuple[Tensor, Tensor]:
        rows, columns = ctx.saved_tensors
        with products_in_tf32():
            return gradient @ columns.mT, (gradient.mT @ rows).mT


_multiply_in_tf32: Callable[..., Tensor] = _ProductInTF32.apply
_share: Callable[..., Tensor] = _Share.apply
_read_once: Callable[..., Tensor] = _ReadOnce.apply


def _stored_volume(kernels: ModuleType, features1: Tensor, averaged2: list[Tensor], radius: int) -> Read:
    is_from_half = features1.is_cuda and computed_in(features1).itemsize == 2
    multiply = _multiply_in_tf32 if is_from_half and is_compiled() else torch.matmul
    with without_autocast(features1.device):
        rows = features1.permute(0, 2, 3, 1).flatten(1, 2) / features1.shape[1] ** 0.5
        volumes = [
            multiply(rows, features.flatten(2)).view(-1, *features.shape[2:]) for features in averaged2
        ]
    return Read(
        tensors=tuple(volumes),
        forward=lambda read, points: kernels.look_up(read, points, radius),
        backward=lambda slope, read, points, sums: kernels.look_up_backward(slope, points, radius, sums),
        is_linear=True,
    )


def _products_on_demand(kernels: ModuleType, features1: Tensor, averaged2: list[Tensor], radius: int) -> Read:
    rows = features1.permute(0, 2, 3, 1).flatten(1, 2).contiguous()
    correlate = kernels.correlate
    if features1.device.type == "cpu" and hasattr(kernels, "KeptWindows"):
        averaged2 = [features.expand(len(rows), -1, -1, -1) for features in averaged2]  # As `all_pairs` does.
        kept = kernels.KeptWindows(rows.shape[0] * rows.shape[1], len(averaged2), radius)
        correlate = partial(correlate, kept=kept)
    return Read(
        tensors=(rows, *(features.permute(0, 2, 3, 1).contiguous() for features in averaged2)),
        forward=lambda read, points: correlate(read[0], read[1:], points, radius),
        backward=lambda slope, read, points, sums: kernels.correlate_backward(
            slope, read[0], read[1:], points, radius, sums[0], sums[1:]
        ),
    )
