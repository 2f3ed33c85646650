"""Measurement of the convex upsampling of any checkpoint."""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
import torch
from torch import Tensor

from semraft.config import WorldConfig
from semraft.data.synthetic.world import world_dataset
from semraft.models.kernel_choice import use_kernels
from semraft.models.network import FlowNetwork
from semraft.models.update import MaskHead
from semraft.ops.upsampling_stats import RAFT_FACTOR, sample_logits, upsampling_statistics
from semraft.results.diagnosis.upsampling import MEAN_LOGIT, TOP_LOGIT, TOP_WEIGHT
from semraft.sample import Image

SYNTHETIC_SIZE = (192, 384)
SYNTHETIC_PAIRS = 3
MAX_SIZE = (384, 640)
"""Larger frames are cropped, because the correlation volume grows with the square of their area."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Upsampling:
    """The means over all pixels of the figures that a run records of its upsampling."""

    top_logit: float
    mean_logit: float
    top_weight: float
    unscaled_top_weight: float
    """The top weight in code that lacks RAFT's factor 0.25, which a file of weights does not record."""


def synthetic_pairs() -> list[tuple[Image, Image]]:
    """Render a few pairs of the procedural world."""
    world = world_dataset.index(WorldConfig(size=SYNTHETIC_SIZE), "val")
    return [(pair.image1, pair.image2) for pair in map(world.__getitem__, range(SYNTHETIC_PAIRS))]


@torch.no_grad()
def measure_upsampling(model: FlowNetwork, pairs: Sequence[tuple[Image, Image]]) -> Upsampling | None:
    """Measure the mask of a network's last iteration in float32, or return None if it has no `MaskHead`.

    Raises:
        ValueError: The logits are not finite, or the network cannot run on these images.
    """
    head = getattr(model, "mask_head", None)
    if not isinstance(head, MaskHead):
        return None
    samples: list[Tensor] = []
    hook = head.register_forward_hook(lambda _, inputs, mask: samples.append(sample_logits(mask)))
    # Compiling the kernels would take longer than these few passes.
    with hook, use_kernels("plain"):
        for pair in pairs:
            image1, image2 = map(_crop_center, pair)
            model.eval()(image1, image2, keep="last")
    logits = torch.cat(samples, dim=1)
    if not logits.isfinite().all():
        raise ValueError("the logits of its upsampling are not finite: use an earlier checkpoint")
    statistics = {name: value.item() for name, value in upsampling_statistics(logits).items()}
    return Upsampling(
        top_logit=statistics[TOP_LOGIT],
        mean_logit=statistics[MEAN_LOGIT],
        top_weight=statistics[TOP_WEIGHT],
        unscaled_top_weight=upsampling_statistics(logits / RAFT_FACTOR)[TOP_WEIGHT].item(),
    )


def _crop_center(image: Image) -> Tensor:
    """Return at most MAX_SIZE pixels from the center of an image, as a batch."""
    height, width = MAX_SIZE
    top = max(0, (image.shape[0] - height) // 2)
    left = max(0, (image.shape[1] - width) // 2)
    return torch.tensor(np.moveaxis(image[top : top + height, left : left + width], -1, 0)[None]).float()
