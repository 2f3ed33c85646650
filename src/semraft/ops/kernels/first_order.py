"""An error for the second derivative of a function whose backward pass autograd cannot follow.

torch's `once_differentiable` attaches its error to detached copies. `torch.autograd.grad` never visits them,
and so returns a second derivative that lacks the function's part.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import wraps
from typing import Any, NoReturn

import torch
from torch import Tensor
from torch.utils.checkpoint import CheckpointError

type Backward = Callable[..., tuple[Tensor | None, ...]]

_USE_PLAIN = 'run the forward pass inside `with semraft.models.kernel_choice.use_kernels("plain")`'


class _Barrier(torch.autograd.Function):
    """Links a gradient to the tensors that it depends on, and raises an error if that link is followed."""

    @staticmethod
    def forward(ctx: Any, message: str, gradient: Tensor, *sources: Tensor | None) -> Tensor:
        ctx.message = message
        return gradient.clone()

    @staticmethod
    def backward(ctx: Any, _: Tensor) -> NoReturn:
        raise RuntimeError(ctx.message)


_add_barrier: Callable[..., Tensor] = _Barrier.apply


def first_order(message: str) -> Callable[[Backward], Backward]:
    """Decorate a `backward`, so that differentiating its results raises a RuntimeError with this message."""

    def decorate(backward: Backward) -> Backward:
        @wraps(backward)
        def guarded(ctx: Any, *gradients: Tensor) -> tuple[Tensor | None, ...]:
            if not torch.is_grad_enabled():
                return backward(ctx, *gradients)
            with torch.no_grad():
                input_gradients = backward(ctx, *gradients)
            sources = list(gradients)
            with suppress(CheckpointError):  # A recomputed tensor can be read only once.
                sources += ctx.saved_tensors
            return tuple(
                None if gradient is None else _add_barrier(message, gradient, *sources)
                for gradient in input_gradients
            )

        return guarded

    return decorate


def kernel_backward(backward: Backward) -> Backward:
    """Decorate a `backward` that runs a kernel, so that it names the switch for what a kernel cannot do."""

    @first_order(f"semraft's kernels have no second derivative: {_USE_PLAIN}")
    @wraps(backward)
    def guarded(ctx: Any, *gradients: Tensor) -> tuple[Tensor | None, ...]:
        if not all(map(torch._C._has_storage, gradients)):
            raise RuntimeError(f"semraft's kernels cannot read batched gradients: {_USE_PLAIN}")
        return backward(ctx, *gradients)

    return guarded
