"""The errors of a mask head. They are always measured with a softmax in float32."""

import numpy as np
import torch
from benchmarks.results.mask_head.crops import CROPS_PER_SCENE, Crop
from torch import Tensor

from semraft.evaluation.strata import BOUNDARY_PX
from semraft.models.update import MaskHead, upsample_convex
from semraft.ops.distance import boundary_distance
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


@torch.no_grad()
def score_scenes(head: MaskHead, crops: list[Crop], factor: float) -> dict[str, list[tuple[float, int]]]:
    """Return each scene's summed error and number of pixels, on all pixels and near the class boundaries."""
    sums = {"all pixels": [], "class boundaries": []}
    for first in range(0, len(crops), CROPS_PER_SCENE):
        scene = Crop(*map(torch.cat, zip(*crops[first : first + CROPS_PER_SCENE], strict=True)))
        error_px = _endpoint_error(scene, factor * head.layers(scene.hidden))
        is_near = boundary_distance(scene.labels1.long(), BOUNDARY_PX + 1) <= BOUNDARY_PX
        for found, scored in zip(sums.values(), (scene.valid, scene.valid & is_near), strict=True):
            found.append((round(error_px[scored].sum().item(), 1), int(scored.sum())))
    return sums


def _endpoint_error(crop: Crop, mask: Tensor) -> Tensor:
    return torch.hypot(*(upsample_convex(crop.cells, mask) - crop.truth).unbind(1))
