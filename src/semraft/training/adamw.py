"""torch's AdamW without the import of its compiler, and without a call of CUDA for weights on the CPU."""

from collections.abc import Sequence
from inspect import unwrap
from typing import Any

import torch
from jaxtyping import Bool
from torch import Tensor


class EagerAdamW(torch.optim.AdamW):
    """AdamW for a step that is never compiled. It keeps torch's updates and state.

    torch wraps these methods to hide them from `torch.compile`. The wrappers import `torch._dynamo`, which
    takes as long as importing torch, and which each run of a study would repeat.
    """

    found_inf: Tensor | None = None
    """The flag on which torch's fused kernel skips a step."""

    add_param_group = unwrap(torch.optim.AdamW.add_param_group)
    load_state_dict = unwrap(torch.optim.AdamW.load_state_dict)
    state_dict = unwrap(torch.optim.AdamW.state_dict)
    zero_grad = unwrap(torch.optim.AdamW.zero_grad)

    @torch.no_grad()
    def step(self, closure: Any = None) -> Any:
        for group in self.param_groups:
            for weight in group["params"]:
                if group["fused"] and weight.device.type == "cpu" and weight.grad is not None:
                    self._match_strides(weight, weight.grad)
        return unwrap(torch.optim.AdamW.step)(self, closure)

    def step_unless(self, is_skipped: Bool[Tensor, ""]) -> None:
        """Take a step unless a flag is set. The fused kernel reads it on the device."""
        if self.defaults["fused"]:
            self.found_inf = is_skipped.float()
            self.step()
        elif not is_skipped:  # Only a CPU has an unfused step.
            self.step()

    def _accelerator_graph_capture_health_check(self) -> None:
        """Skip torch's check, which would initialize CUDA beside a CPU. A fused step is always capturable."""

    def _match_strides(self, weight: Tensor, gradient: Tensor) -> None:
        """Give a weight's tensors one layout. The CPU's fused kernel assumes that without checking it."""
        weight.grad = with_strides_of(weight, gradient)
        if moments := self.state.get(weight):
            for name in ("exp_avg", "exp_avg_sq"):
                moments[name] = with_strides_of(weight, moments[name])


def can_fuse(weights: Sequence[Tensor]) -> bool:
    """Return whether one kernel can update these weights, which is seven times as fast even on a CPU."""
    is_on_gpu = any(weight.device.type != "cpu" for weight in weights)
    return is_on_gpu or all(weight.is_floating_point() and weight.is_contiguous() for weight in weights)


def with_strides_of(weight: Tensor, values: Tensor) -> Tensor:
    """Give a gradient or a moment the strides of its weight, which fused AdamW requires.

    `backward()` does this itself, but `torch.autograd.grad` returns the layout of the convolution.
    """
    return values if values.stride() == weight.stride() else torch.empty_like(weight).copy_(values)
