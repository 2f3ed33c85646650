"""The errors of a mask head. They are always measured with a softmax in float32."""

import numpy as np
import torch
from benchmarks.results.mask_head.crops import Crop
from torch import Tensor

from semraft.models.update import MaskHead, upsample_convex
from semraft.ops.upsampling_stats import sample_logits, upsampling_statistics


@torch.no_grad()
def score(head: MaskHead, crops: list[Crop], factor: float) -> dict[str, float]:
    """Return the EPE, the fraction of pixels within 1 px, and the statistics of the mask."""
    errors_px = []
    logits = []
    for crop in crops:
        mask = factor * head.layers(crop.hidden)
        errors_px.append(_endpoint_error(crop, mask).numpy()[crop.valid.numpy()])
        logits.append(sample_logits(mask, stride=4))
    pooled_px = np.concatenate(errors_px)
    scores = {"epe": pooled_px.mean(), "1px": (pooled_px < 1).mean()}
    scores |= upsampling_statistics(torch.cat(logits, dim=1))
    return {name: round(value.item(), 4) for name, value in scores.items()}


def _endpoint_error(crop: Crop, mask: Tensor) -> Tensor:
    return torch.hypot(*(upsample_convex(crop.cells, mask) - crop.truth).unbind(1))
