"""Conditioning of RAFT's context features on the semantic classes of both frames.

This follows SemARFlow (Yuan et al., "SemARFlow: Injecting Semantics into Unsupervised Optical Flow Estimation
for Autonomous Driving", ICCV 2023), with one difference: the classes are added to the context encoder's
output at 1/8 resolution, not to its input. Pretrained weights can therefore be conditioned later, and
initially give the same flow.
"""

from collections.abc import Iterable

import torch
from jaxtyping import Float, Int64
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.config import Conditioning
from semraft.models.encoder import STRIDE
from semraft.ops.class_lists import has_other_ids
from semraft.ops.classes import CLASSES
from semraft.ops.constants import constant
from semraft.ops.kernels.conv2d import Convolution
from semraft.ops.kernels.switch import is_tracing
from semraft.sample import ClassList

PREFIX = "label_conditioning."
"""The prefix of the conditioning layer's tensors in a state dict."""


class LabelConditioning(nn.Module):
    """Maps the classes of both frames to a term that is added to the context features.

    The weights are initialized to zero. The layer is named after the source of the classes, `truth` or
    `decoder`, so that a state dict records that source.
    """

    def __init__(self, conditioning: Conditioning, out_channels: int) -> None:
        super().__init__()
        with torch.random.fork_rng(devices=[]):  # Keep the global random state unchanged.
            layer = Convolution(2 * len(CLASSES), out_channels, 3)
        for parameter in layer.parameters():
            nn.init.zeros_(parameter)
        self.conditioning = conditioning
        self.layers = nn.ModuleDict({conditioning: layer})

    def forward(
        self, classes1: Float[Tensor, "B K h w"], classes2: Float[Tensor, "B K h w"]
    ) -> Float[Tensor, "B C h w"]:
        added: Tensor = self.layers[self.conditioning](torch.cat([classes1, classes2], dim=1))
        return added


def conditioning_of(names: Iterable[str]) -> Conditioning:
    """Determine the source of a network's classes from the names of its tensors."""
    kinds = {name.removeprefix(f"{PREFIX}layers.").split(".")[0] for name in names if name.startswith(PREFIX)}
    if not kinds:
        return "none"
    return "truth" if "truth" in kinds else "decoder"


def classes_of_labels(labels: Int64[Tensor, "B H W"]) -> Float[Tensor, "B K h w"]:
    """Compute the fraction of each class in every 8x8 block. Ignored pixels count for no class."""
    return torch.cat([_cells((labels == entry.id)[:, None].float()) for entry in CLASSES], dim=1)


def classes_of_logits(logits: Float[Tensor, "B N H W"], classes: ClassList = ()) -> Float[Tensor, "B K h w"]:
    """Compute the mean probability of each common class in every 8x8 block, without gradients."""
    cells = _cells(logits.detach().float().softmax(dim=1))
    if not has_other_ids(classes):
        return cells
    members = tuple(tuple(entry.common == common.id for entry in classes) for common in CLASSES)
    return F.conv2d(cells, constant(members, cells.device).to(cells.dtype)[..., None, None])


def _cells(pixels: Float[Tensor, "B C H W"]) -> Float[Tensor, "B C h w"]:
    return F.avg_pool2d(pad_to_multiple(pixels, STRIDE), STRIDE)


def pad_to_multiple(images: Float[Tensor, "B C H W"], multiple: int) -> Float[Tensor, "B C P Q"]:
    """Repeat the last row and column until the height and width are multiples of `multiple`.

    Only the right and bottom sides are padded. Pixel (y, x) keeps its position, feature-map location (i, j)
    covers pixels 8i..8i+7 and 8j..8j+7, and `padded[..., :H, :W]` is the input. The original RAFT code splits
    the padding between both sides, which shifts the feature grid and can change the flow by whole pixels.
    `inference.estimate` pads in that way, to reproduce published scores.
    """
    height, width = images.shape[-2:]
    below, right = -height % multiple, -width % multiple
    return F.pad(images, (0, right, 0, below), mode="replicate") if is_tracing() or below or right else images
