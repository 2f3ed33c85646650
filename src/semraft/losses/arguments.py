"""Conversion and validation of the arguments of the public loss functions.

The losses use the same parameter names for the same kinds of tensors, so one decorator serves all of them.
The checks read only shapes and data types, and therefore never wait for a GPU.
"""

import functools
import inspect
import typing
from collections.abc import Callable, Sequence
from typing import Literal

import torch
from torch import Tensor

from semraft.sample import Prediction

_SHAPES = {
    **dict.fromkeys(("flow", "flows", "flow_gt", "transformed_flow"), "B 2 H W"),
    "mixtures": "B 4 H W",
    **dict.fromkeys(("image1", "image2"), "B 3 H W"),
    **dict.fromkeys(("valid", "mask", "occluded"), "B H W"),
    **dict.fromkeys(("labels1", "labels2", "segments1"), "B H W"),
    **dict.fromkeys(("logits", "occlusion"), "B H W"),
    **dict.fromkeys(("logits1", "logits2"), "B K H W"),
    **dict.fromkeys(("features1", "features2"), "B C h w"),
}
"""The axes of each tensor parameter. Axes with the same letter must have the same size."""


def checked_loss[**P, R](loss: Callable[P, R]) -> Callable[P, R]:
    """Make a loss accept the usual forms of its tensors, and raise a ValueError for anything else.

    `flows` may be one flow, a sequence or stack of flows, or a `Prediction`. Masks may be bool or numeric,
    where values of at least 0.5 are true, as in RAFT. Labels may have any integer type, and images may be
    uint8. Masks and labels may have a channel axis of size 1. Options annotated with `Literal` are checked
    against their values.
    """
    signature = inspect.signature(loss)
    choices = {
        name: typing.get_args(parameter.annotation)
        for name, parameter in signature.parameters.items()
        if typing.get_origin(parameter.annotation) is Literal
    }

    @functools.wraps(loss)
    def checked(*arguments: P.args, **options: P.kwargs) -> R:
        bound = signature.bind(*arguments, **options)
        sizes = _Sizes()
        for name, value in bound.arguments.items():
            if value is None and signature.parameters[name].default is None:
                continue
            if name in ("flows", "mixtures"):
                bound.arguments[name] = _to_iterations(name, value, sizes)
            elif name in _SHAPES:
                bound.arguments[name] = _to_tensor(name, value, sizes)
            elif name in choices and value not in choices[name]:
                raise ValueError(f"{name} is {value!r}: expected one of {', '.join(map(str, choices[name]))}")
            elif isinstance(value, Tensor) and value.ndim and name != "classes":
                raise ValueError(f"{name}: expected a number, got a tensor of shape {tuple(value.shape)}")
        return loss(*bound.args, **bound.kwargs)

    return checked


class _Sizes:
    """The sizes of the axes and the device that the arguments of one call have established so far."""

    def __init__(self) -> None:
        self.axes = {"2": 2, "3": 3, "4": 4}
        self.first: tuple[str, torch.device] | None = None

    def require(self, name: str, tensor: Tensor, axes: list[str]) -> None:
        """Raise a ValueError if a tensor does not have these axes or is on another device."""
        is_first = self.first is None
        first, device = self.first = self.first or (name, tensor.device)
        expected = [self.axes.get(axis, axis) for axis in axes]
        sizes = zip(axes, tensor.shape, strict=False)
        if tensor.ndim != len(axes) or any(self.axes.setdefault(axis, size) != size for axis, size in sizes):
            source = f"{name}[0]" if name == first else first
            known = "" if is_first else f" = ({', '.join(map(str, expected))}) to match {source}"
            raise ValueError(f"{name}: expected shape ({', '.join(axes)}){known}, got {tuple(tensor.shape)}")
        if tensor.device != device:
            raise ValueError(f"{name} is on {tensor.device}, but {first} is on {device}")


def _to_iterations(name: str, values: object, sizes: _Sizes) -> Tensor | list[Tensor]:
    axes = _SHAPES[name].split()
    if isinstance(values, Prediction):
        values = getattr(values, name)
    if isinstance(values, Tensor) and values.ndim == 5 and len(values):
        sizes.require(name, values, ["T", *axes])
        _require_float(name, values)
        return values
    if not isinstance(values, list | tuple):
        values = [values]
    if not values:
        raise ValueError(f"{name} is empty: expected at least one tensor of shape ({', '.join(axes)})")
    _require_one_size(name, values)
    return [_to_tensor(name, value, sizes) for value in values]


def _require_one_size(name: str, values: Sequence[object]) -> None:
    """Raise a ValueError for a pyramid, as coarse-to-fine networks return it."""
    tensors = [value for value in values if isinstance(value, Tensor) and value.ndim == 4]
    sizes = list(dict.fromkeys(tuple(tensor.shape[2:]) for tensor in tensors))
    if len(sizes) > 1:
        raise ValueError(
            f"{name} has the sizes {' and '.join(map(str, sizes))}: resize each to the size of the ground "
            "truth and the images, and scale the flow vectors by the same factor"
        )


def _to_tensor(name: str, value: object, sizes: _Sizes) -> Tensor:
    axes = _SHAPES[name].split()
    if not isinstance(value, Tensor):
        raise ValueError(
            f"{name}: expected a tensor of shape ({', '.join(axes)}), got {type(value).__name__}"
        )
    tensor = value[:, 0] if len(axes) == 3 and value.ndim == 4 and value.shape[1] == 1 else value
    sizes.require(name, tensor, axes)
    if name in ("valid", "mask", "occluded"):
        return tensor if tensor.dtype == torch.bool else tensor >= 0.5
    if name.startswith(("labels", "segments")):
        if tensor.is_floating_point() or tensor.dtype == torch.bool:
            raise ValueError(f"{name}: expected integer ids, got {tensor.dtype}")
        return tensor.long()
    if name.startswith("image") and tensor.dtype == torch.uint8:
        return tensor.float()
    _require_float(name, tensor)
    return tensor


def _require_float(name: str, tensor: Tensor) -> None:
    if not tensor.is_floating_point():
        raise ValueError(f"{name}: expected a floating-point tensor, got {tensor.dtype}")
