"""The arrays of an image pair, as one sample of a dataset and as a batch of tensors."""

import dataclasses
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import numpy as np
import torch
from jaxtyping import Bool, Float, Float32, Int32, Int64, UInt8

from semraft.sample.classes import ClassList
from semraft.storage.pickles import accepts_old_pickles

type Image = UInt8[np.ndarray, "H W 3"]
"""An RGB image as a uint8 array (H, W, 3)."""
Flow = Float32[np.ndarray, "H W 2"]
"""A flow in pixels as a float32 array (H, W, 2). Component 0 points right and component 1 points down."""
type Mask = Bool[np.ndarray, "H W"]
"""A bool array (H, W)."""
type Labels = UInt8[np.ndarray, "H W"]
"""The class id of each pixel as a uint8 array (H, W)."""

IGNORE_LABEL = 255
"""The label of pixels that losses and metrics ignore."""
MAX_FLOW_PX = 400.0
"""Ground-truth flow of at least this magnitude is excluded from training, as in RAFT."""


def spread[Item](items: Sequence[Item], most: int) -> list[Item]:
    """Select up to `most` evenly spaced items."""
    count = min(most, len(items))
    return [items[index * len(items) // count] for index in range(count)]


def required[Item](field: Item | None) -> Item:
    """Return an optional field that is known to be present, without None in its type."""
    assert field is not None, "an optional field is missing; a loss term must list it in `needs` or `heads`"
    return field


def map_fields[Record: Any](
    record: Record, kind: type, function: Callable[[Any], Any], **changes: Any
) -> Record:
    """Copy a dataclass, with `function` applied to each field of the type `kind`."""
    values = {field.name: getattr(record, field.name) for field in dataclasses.fields(record)}
    mapped = {name: function(value) for name, value in values.items() if isinstance(value, kind)}
    return dataclasses.replace(record, **mapped, **changes)


def join_class_names(names: str | Sequence[str] | np.ndarray) -> str:
    """Return the names of classes as one string. A stored sample may hold them as a tuple or an array."""
    return names if isinstance(names, str) else "\n".join(np.ravel(names))


class Window(NamedTuple):
    """A rectangle within a frame, in pixels."""

    top: int
    left: int
    height: int
    width: int

    def of(self, array: np.ndarray) -> np.ndarray:
        """Return a view of the part of an array that lies inside the window."""
        return array[self.top : self.top + self.height, self.left : self.left + self.width]


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class FlowSample:
    """An image pair and its annotations, as NumPy arrays of one height and width.

    An optional field is None if the dataset does not have it.

    Attributes:
        sparse: Whether the ground truth is sparse, as from lidar. Sparse flow is never interpolated.
        valid_noc: KITTI's mask of the valid pixels whose match lies inside frame 2.
        occluded1: The pixels of frame 1 that are covered or outside the image in frame 2.
        occluded2: The pixels of frame 2 that are not visible in frame 1.
        moving1: The pixels of frame 1 that belong to independently moving objects.
        occluded_by_flow: Like `occluded1`, but derived from the flow by the training loader for `mask=flow`.
        class_ids1: The labels of frame 1 as positions in `FlowDataset.classes`, with 255 for void pixels.
        class_ids2: The same for frame 2.
    """

    id: str
    scene: str
    dataset: str
    image1: Image
    image2: Image
    flow: Flow
    valid: Mask
    sparse: bool = False
    valid_noc: Mask | None = None
    backward_flow: Flow | None = None
    backward_valid: Mask | None = None
    labels1: Labels | None = None
    labels2: Labels | None = None
    instances1: Int32[np.ndarray, "H W"] | None = None
    instances2: Int32[np.ndarray, "H W"] | None = None
    occluded1: Mask | None = None
    occluded2: Mask | None = None
    moving1: Mask | None = None
    occluded_by_flow: Mask | None = None
    class_ids1: Labels | None = None
    class_ids2: Labels | None = None
    _class_names: str | Sequence[str] | np.ndarray = dataclasses.field(default="", compare=False, repr=False)
    """The names of the class ids, one per line, which a dataset adds so that `collate` can compare them.

    It is stored as a single string, which `np.savez` and PyTorch's default collation both accept.
    """

    def __post_init__(self) -> None:
        object.__setattr__(self, "_class_names", join_class_names(self._class_names))

    def part(self, window: Window) -> FlowSample:
        """Crop every array to a window without copying. The occlusion masks are not updated."""
        return map_fields(self, np.ndarray, window.of)

    def without_class_ids(self) -> FlowSample:
        """Return the sample with only the common classes."""
        return dataclasses.replace(self, class_ids1=None, class_ids2=None)


DERIVED_FIELDS = ("occluded_by_flow",)
"""The masks that the training loader computes on request. No dataset reads or stores them."""
CLASS_FIELDS = {"labels1": "class_ids1", "labels2": "class_ids2"}
"""For each field of common labels, the field that holds the same labels as ids of a list of classes."""
OPTIONAL_FIELDS = tuple(
    field.name
    for field in dataclasses.fields(FlowSample)
    if field.default is None and field.name not in (*DERIVED_FIELDS, *CLASS_FIELDS.values())
)
"""The annotations that a dataset may lack. Its `provides` lists the ones that it has."""


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class FlowBatch:
    """Samples stacked as tensors. Images are float RGB in 0..255. A field is None if any sample lacks it."""

    ids: tuple[str, ...]
    image1: Float[torch.Tensor, "B 3 H W"]
    image2: Float[torch.Tensor, "B 3 H W"]
    flow: Float[torch.Tensor, "B 2 H W"]
    valid: Bool[torch.Tensor, "B H W"]
    valid_noc: Bool[torch.Tensor, "B H W"] | None = None
    backward_flow: Float[torch.Tensor, "B 2 H W"] | None = None
    backward_valid: Bool[torch.Tensor, "B H W"] | None = None
    labels1: Int64[torch.Tensor, "B H W"] | None = None
    labels2: Int64[torch.Tensor, "B H W"] | None = None
    instances1: Int64[torch.Tensor, "B H W"] | None = None
    instances2: Int64[torch.Tensor, "B H W"] | None = None
    occluded1: Bool[torch.Tensor, "B H W"] | None = None
    occluded2: Bool[torch.Tensor, "B H W"] | None = None
    moving1: Bool[torch.Tensor, "B H W"] | None = None
    occluded_by_flow: Bool[torch.Tensor, "B H W"] | None = None
    _trusted: dict[float, Bool[torch.Tensor, "B H W"]] = dataclasses.field(
        default_factory=dict, init=False, repr=False, compare=False
    )
    class_ids1: Int64[torch.Tensor, "B H W"] | None = None
    """The labels of frame 1 as ids of `classes`, or of the dataset's classes in a batch from `collate`."""
    class_ids2: Int64[torch.Tensor, "B H W"] | None = None
    classes: ClassList = ()
    """The classes that `class_ids1` and `class_ids2` refer to in a run, unless these are the common ones."""

    def trusted(self, max_flow_px: float = MAX_FLOW_PX) -> Bool[torch.Tensor, "B H W"]:
        """Return the batch's `trusted_pixels`. The mask is cached, because losses and monitoring share it."""
        if max_flow_px not in self._trusted:
            self._trusted[max_flow_px] = trusted_pixels(self.flow, self.valid, max_flow_px)
        return self._trusted[max_flow_px]

    def part(self, pairs: slice) -> FlowBatch:
        """Return some of the batch's pairs, without copying."""
        return map_fields(self, torch.Tensor, lambda tensor: tensor[pairs], ids=self.ids[pairs])

    def to(self, device: torch.device | str, non_blocking: bool = False) -> FlowBatch:
        """Return the batch with all of its tensors on `device`."""
        return map_fields(self, torch.Tensor, lambda tensor: tensor.to(device, non_blocking=non_blocking))

    def pin_memory(self) -> FlowBatch:
        """Return the batch in page-locked memory. A DataLoader with `pin_memory=True` calls this method."""
        return map_fields(self, torch.Tensor, torch.Tensor.pin_memory)


def trusted_pixels(
    flow_gt: Float[torch.Tensor, "B 2 H W"],
    valid: Bool[torch.Tensor, "B H W"],
    max_flow_px: float = MAX_FLOW_PX,
) -> Bool[torch.Tensor, "B H W"]:
    """Return the mask of the pixels whose ground truth is valid, finite and shorter than `max_flow_px`."""
    # The comparison is false for NaN and infinity, so it also checks that the flow is finite.
    return valid & (flow_gt.square().sum(dim=1) < max_flow_px**2)
