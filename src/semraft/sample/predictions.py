"""The output of a network, as tensors for a batch and as arrays for one pair."""

import dataclasses
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple, NoReturn

import numpy as np
import torch
from jaxtyping import Float, Float32

from semraft.sample.classes import ClassList
from semraft.sample.geometry.types import Scene
from semraft.sample.samples import Flow, Labels, Mask, map_fields, required
from semraft.storage.pickles import accepts_old_pickles


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class View:
    """A scaled and optionally flipped crop of a frame (`ops.crops`). Offsets are in pixels of the frame.

    Without flipping, pixel (i, j) of the view is the point (top + i / scale, left + j / scale) of the frame.
    In a training step, the numbers and the flips are scalar tensors on the device.
    """

    size: tuple[int, int]
    """The height and width of the view, in pixels of the view."""
    top_px: float | torch.Tensor
    left_px: float | torch.Tensor
    scale: float | torch.Tensor
    """The number of view pixels per frame pixel."""
    upside_down: bool | torch.Tensor = False
    left_to_right: bool | torch.Tensor = False


@accepts_old_pickles
@dataclass(kw_only=True, slots=True)
class Prediction:
    """The output of a network for a batch of image pairs. All fields except `flows` are optional.

    Attributes:
        flows: One full-resolution flow per returned iteration, in pixels.
        features1: The features of frame 1 that the correlation compares, at 1/8 of the size (rounded up). The
            `matching` term reads them.
        features2: The features of frame 2.
        occlusion: The logits of an occlusion head. Positive means occluded.
        segmentation1: The class logits of a segmentation head for frame 1.
        segmentation2: The class logits for frame 2.
        backward_flow: The final flow from frame 2 to frame 1. Training adds it if a loss term needs it.
        still: The output for frame 1 paired with itself. Training adds it if a loss term needs it.
        viewed: The output for a transformed crop. Training adds it if a loss term needs it.
        classes: The class of each channel of the segmentations. Empty means the common classes.
        mixtures: For each flow, the two logits and two log scales that `losses.laplace_mixture` reads.
        uncertainty: The expected absolute error of each component of the last flow, in pixels. SEA-RAFT's
            is at least 1 px.
        largest_correlations: The largest magnitude in each lookup. RAFT and SEA-RAFT add it in a run.
        mask_logits: The nine logits of some pixels in their last convex upsampling, also only in a run.
    """

    flows: list[Float[torch.Tensor, "B 2 H W"]]
    features1: Float[torch.Tensor, "B C h w"] | None = None
    features2: Float[torch.Tensor, "B C h w"] | None = None
    occlusion: Float[torch.Tensor, "B H W"] | None = None
    segmentation1: Float[torch.Tensor, "B K H W"] | None = None
    segmentation2: Float[torch.Tensor, "B K H W"] | None = None
    backward_flow: Float[torch.Tensor, "B 2 H W"] | None = None
    still: Prediction | None = None
    viewed: Viewed | None = None
    classes: ClassList = ()
    mixtures: list[Float[torch.Tensor, "B 4 H W"]] | None = None
    uncertainty: Float[torch.Tensor, "B H W"] | None = None
    largest_correlations: Float[torch.Tensor, " T"] | None = None
    mask_logits: Float[torch.Tensor, "N 9"] | None = None

    def __getitem__(self, index: object) -> NoReturn:
        """Explain the result to a program that expects the list or the tuple of RAFT's own code."""
        raise TypeError(
            "the network returns a Prediction: read model(image1, image2, num_updates=N).flow for the final "
            "flow, or .flows for the flow of each iteration"
        )

    def detached(self) -> Prediction:
        """Return a copy that is detached from the autograd graph, without `still` and `viewed`."""
        flows = [flow.detach() for flow in self.flows]
        mixtures = self.mixtures and [mixture.detach() for mixture in self.mixtures]
        return map_fields(
            self, torch.Tensor, torch.Tensor.detach, flows=flows, mixtures=mixtures, still=None, viewed=None
        )

    @property
    def flow(self) -> Float[torch.Tensor, "B 2 H W"]:
        """The flow of the last iteration, in pixels."""
        return self.flows[-1]


def join_predictions(parts: Sequence[Prediction]) -> Prediction:
    """Concatenate the predictions for consecutive parts of a batch."""
    first = parts[0]
    if len(parts) == 1:
        return first
    joined = Prediction(flows=_join_flows([part.flows for part in parts]), classes=first.classes)
    for field in dataclasses.fields(first):
        if isinstance(getattr(first, field.name), torch.Tensor):
            setattr(joined, field.name, torch.cat([getattr(part, field.name) for part in parts]))
    if first.mixtures is not None:
        joined.mixtures = _join_flows([required(part.mixtures) for part in parts])
    if first.still is not None:
        joined.still = join_predictions([required(part.still) for part in parts])
    if first.viewed is not None:
        joined.viewed = Viewed(
            first.viewed.view, _join_flows([required(part.viewed).flows for part in parts])
        )
    return joined


def _join_flows(parts: Sequence[list[torch.Tensor]]) -> list[torch.Tensor]:
    return [torch.cat(of_iteration) for of_iteration in zip(*parts, strict=True)]


class Viewed(NamedTuple):
    """A view of a pair and the network's flow for it at each iteration, in pixels of the view."""

    view: View
    flows: list[Float[torch.Tensor, "B 2 h w"]]


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class Estimate:
    """A prediction for one pair as NumPy arrays, with class ids and a binary mask in place of logits.

    The output of a head is None if the network does not have that head.
    """

    flows: Sequence[Flow]
    """The flow of each requested iteration. The last one is the prediction."""
    errors_px: Sequence[float] | None = None
    """The endpoint error summed over the valid pixels for each iteration except the last, if it was computed
    on the device. `flows` then holds only the last flow."""
    backward_flow: Flow | None = None
    """The flow from frame 2 to frame 1, if it was requested."""
    occluded1: Mask | None = None
    labels1: Labels | None = None
    labels2: Labels | None = None
    moving1: Mask | None = None
    """The independently moving pixels of frame 1. It is None unless the geometry refined the flow."""
    scene: Scene | None = None
    """The result of the post-processing "rigid", whose flow is the last of `flows`."""
    classes: ClassList = ()
    """The classes that the ids in `labels1` and `labels2` refer to. Empty means the common classes."""
    uncertainty: Float32[np.ndarray, "_ _"] | None = None
    """The expected absolute error of each component of the network's own last flow, before any
    post-processing, in pixels. Only a network with the loss `laplace-mixture` predicts it."""
    probabilities1: Float32[np.ndarray, "H W K"] | None = None
    """The probability of each class in frame 1, if it was requested."""
    probabilities2: Float32[np.ndarray, "H W K"] | None = None
