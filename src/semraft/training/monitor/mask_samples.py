"""Samples of the logits of convex upsampling, which the monitor takes from each training step."""

from typing import Any

import torch
from torch import Tensor, nn
from torch.utils.hooks import RemovableHandle

from semraft.models.update import MaskHead
from semraft.ops.upsampling_stats import sample_logits, upsampling_statistics

STRIDE = 4
"""The distance between the sampled locations of a mask."""


class MaskSamples:
    """Keeps a part of the mask of each forward pass's last iteration, if the model has a `MaskHead`.

    The forward hooks stay attached to the model until `close` is called.
    """

    def __init__(self, model: nn.Module) -> None:
        self._latest: Tensor | None = None
        self._samples: list[Tensor] = []
        self._hooks: list[RemovableHandle] = []
        if isinstance(head := getattr(model, "mask_head", None), MaskHead):
            self._hooks = [head.register_forward_hook(self._hold), model.register_forward_hook(self._sample)]

    def take(self) -> dict[str, Tensor]:
        """Return the statistics of the passes since the last call, on the model's device."""
        samples = self._samples
        self._samples = []
        self._latest = None
        return upsampling_statistics(torch.cat(samples, dim=1)) if samples else {}

    def close(self) -> None:
        """Remove the forward hooks."""
        for hook in self._hooks:
            hook.remove()

    def _hold(self, head: nn.Module, inputs: Any, mask: Tensor) -> None:
        self._latest = mask.detach() if head.training else None

    def _sample(self, model: nn.Module, inputs: Any, prediction: Any) -> None:
        """Sample at the end of a pass, because the backward pass may recompute the earlier iterations."""
        if self._latest is not None:
            self._samples.append(sample_logits(self._latest, STRIDE))
        self._latest = None
