"""Data types shared by datasets, models and losses: samples, batches and predictions.

Flow is in pixels, from frame 1 to frame 2, on the grid of frame 1. Component 0 points right and component 1
points down. `valid` is always present and bool. Invalid flow is stored as 0 and is never read. Labels use
semraft's common classes, with 255 for ignored pixels. Instance id 0 means no instance.
docs/reference/conventions.md has the details.
"""

import dataclasses
import errno
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal, NamedTuple, TypeVar

import numpy as np
import torch
from jaxtyping import Bool, Float, Float32, Int32, Int64, UInt8

from semraft.geometry.types import Scene
from semraft.storage.records import DamagedFile as DamagedFile

Image = UInt8[np.ndarray, "H W 3"]
"""An RGB image as a uint8 array (H, W, 3)."""
Flow = Float32[np.ndarray, "H W 2"]
"""A flow in pixels as a float32 array (H, W, 2). Component 0 points right and component 1 points down."""
Mask = Bool[np.ndarray, "H W"]
"""A bool array (H, W)."""
Labels = UInt8[np.ndarray, "H W"]
"""The class id of each pixel as a uint8 array (H, W)."""

LabelTable = Literal[
    "label-ids",
    "train-ids",
    "viper-ids",
    "virtual-kitti-colours",
    "carla-0.9.13",
    "carla-0.9.14",
    "synthia",
    "synthia-seqs",
    "bdd100k",
    "bdd100k-panoptic",
    "common-ids",
]
"""The names of the tables that map the values in label files to classes (see `LABEL_TABLES`)."""


class SourceClass(NamedTuple):
    """A class as a dataset defines it: its id, name and RGB color, and the common class that it maps to."""

    id: int
    name: str
    color: tuple[int, int, int]
    common: int


class OwnTable(NamedTuple):
    """A label table that the user describes in a file, for label images of ids or of colors."""

    path: str
    classes: tuple[SourceClass, ...]
    by_color: bool
    stuff: tuple[int, ...] = ()
    """The ids of the classes that have no instances."""
    channel: str = ""
    """The color channel that holds the ids in RGB label files: `red`, `green` or `blue`."""


AnyTable = LabelTable | OwnTable
"""The label table of a dataset: the name of a built-in table, or a table that the user defines."""

IGNORE_LABEL = 255
"""The label of pixels that losses and metrics ignore."""
MAX_FLOW_PX = 400.0
"""Ground-truth flow of at least this magnitude is excluded from training, as in RAFT."""

Item = TypeVar("Item")
Record = TypeVar("Record", bound=Any)


def spread(items: Sequence[Item], most: int) -> list[Item]:
    """Select up to `most` evenly spaced items."""
    count = min(most, len(items))
    return [items[index * len(items) // count] for index in range(count)]


def required(field: Item | None) -> Item:
    """Return an optional field that is known to be present, without None in its type."""
    assert field is not None, "an optional field is missing; a loss term must list it in `needs` or `heads`"
    return field


def _map_fields(record: Record, kind: type, function: Callable[[Any], Any], **changes: Any) -> Record:
    """Copy a dataclass, with `function` applied to each field of the type `kind`."""
    values = {field.name: getattr(record, field.name) for field in dataclasses.fields(record)}
    mapped = {name: function(value) for name, value in values.items() if isinstance(value, kind)}
    return dataclasses.replace(record, **mapped, **changes)


class WrongSize(DamagedFile):
    """A file that is valid by itself, but whose height and width differ from the rest of its pair."""


class Window(NamedTuple):
    """A rectangle within a frame, in pixels."""

    top: int
    left: int
    height: int
    width: int

    def of(self, array: np.ndarray) -> np.ndarray:
        """Return a view of the part of an array that lies inside the window."""
        return array[self.top : self.top + self.height, self.left : self.left + self.width]


@dataclass(frozen=True, kw_only=True, slots=True)
class View:
    """A scaled and optionally flipped crop of a frame (`ops.crops`). Offsets are in pixels of the frame.

    Without flipping, pixel (i, j) of the view is the point (top + i / scale, left + j / scale) of the frame.
    """

    size: tuple[int, int]
    """The height and width of the view, in pixels of the view."""
    top_px: float
    left_px: float
    scale: float
    """The number of view pixels per frame pixel."""
    upside_down: bool = False
    left_to_right: bool = False


Choose = Callable[[tuple[int, int]], Window]
"""A function from the height and width of a frame to the window that is to be read."""


class FramePart(NamedTuple):
    """The window that is to be read from every file of a pair."""

    window: Window
    frame: tuple[int, int]
    """The height and width that every file of the pair must have."""
    measured: str
    """The name of the file that `frame` was read from, for error messages."""

    def within(self, path: Path, size: tuple[int, int]) -> Window:
        """Return the window, after checking the size of a file with `require_size`."""
        require_size(path, size, self.frame, self.measured)
        return self.window

    def of(self, path: Path, array: np.ndarray) -> np.ndarray:
        """Return a view of the window in a file's array, after checking its size with `require_size`."""
        return self.within(path, array.shape[:2]).of(array)


def require_size(path: Path, size: tuple[int, int], frame: tuple[int, int], measured: str) -> None:
    """Raise WrongSize if a file's size differs from `frame`, which is the size of the file `measured`."""
    (rows, columns), (height, width) = size, frame
    if (rows, columns) != (height, width):
        raise WrongSize(path, f"is {columns}x{rows} (width x height), but {measured} is {width}x{height}")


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

    def part(self, window: Window) -> "FlowSample":
        """Crop every array to a window without copying. The occlusion masks are not updated."""
        return _map_fields(self, np.ndarray, window.of)


OPTIONAL_FIELDS = tuple(field.name for field in dataclasses.fields(FlowSample) if field.default is None)
"""The fields of a sample or batch that may be None. A dataset's `provides` is a subset of them."""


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
    _trusted: dict[float, Bool[torch.Tensor, "B H W"]] = dataclasses.field(
        default_factory=dict, init=False, repr=False, compare=False
    )

    def trusted(self, max_flow_px: float = MAX_FLOW_PX) -> Bool[torch.Tensor, "B H W"]:
        """Return the batch's `trusted_pixels`. The mask is cached, because losses and monitoring share it."""
        if max_flow_px not in self._trusted:
            self._trusted[max_flow_px] = trusted_pixels(self.flow, self.valid, max_flow_px)
        return self._trusted[max_flow_px]

    def part(self, pairs: slice) -> "FlowBatch":
        """Return some of the batch's pairs, without copying."""
        return _map_fields(self, torch.Tensor, lambda tensor: tensor[pairs], ids=self.ids[pairs])

    def to(self, device: torch.device | str, non_blocking: bool = False) -> "FlowBatch":
        """Return the batch with all of its tensors on `device`."""
        return _map_fields(self, torch.Tensor, lambda tensor: tensor.to(device, non_blocking=non_blocking))

    def pin_memory(self) -> "FlowBatch":
        """Return the batch in page-locked memory. A DataLoader with `pin_memory=True` calls this method."""
        return _map_fields(self, torch.Tensor, torch.Tensor.pin_memory)


def trusted_pixels(
    flow_gt: Float[torch.Tensor, "B 2 H W"],
    valid: Bool[torch.Tensor, "B H W"],
    max_flow_px: float = MAX_FLOW_PX,
) -> Bool[torch.Tensor, "B H W"]:
    """Return the mask of the pixels whose ground truth is valid, finite and shorter than `max_flow_px`."""
    # The comparison is false for NaN and infinity, so it also checks that the flow is finite.
    return valid & (flow_gt.square().sum(dim=1) < max_flow_px**2)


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
    """

    flows: list[Float[torch.Tensor, "B 2 H W"]]
    features1: Float[torch.Tensor, "B C h w"] | None = None
    features2: Float[torch.Tensor, "B C h w"] | None = None
    occlusion: Float[torch.Tensor, "B H W"] | None = None
    segmentation1: Float[torch.Tensor, "B K H W"] | None = None
    segmentation2: Float[torch.Tensor, "B K H W"] | None = None
    backward_flow: Float[torch.Tensor, "B 2 H W"] | None = None
    still: "Prediction | None" = None
    viewed: "Viewed | None" = None

    def detached(self) -> "Prediction":
        """Return a copy that is detached from the autograd graph, without `still` and `viewed`."""
        flows = [flow.detach() for flow in self.flows]
        return _map_fields(self, torch.Tensor, torch.Tensor.detach, flows=flows, still=None, viewed=None)

    @property
    def flow(self) -> Float[torch.Tensor, "B 2 H W"]:
        """The flow of the last iteration, in pixels."""
        return self.flows[-1]


def join_predictions(parts: Sequence[Prediction]) -> Prediction:
    """Concatenate the predictions for consecutive parts of a batch."""
    first = parts[0]
    if len(parts) == 1:
        return first
    joined = Prediction(flows=_join_flows([part.flows for part in parts]))
    for field in dataclasses.fields(first):
        if isinstance(getattr(first, field.name), torch.Tensor):
            setattr(joined, field.name, torch.cat([getattr(part, field.name) for part in parts]))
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


class Problem(NamedTuple):
    """The reason why a pair cannot be used: the pair, the file, and what is wrong with the file.

    The kind `misfit` means that the ground truth does not match the frames. The kind `copied` means that the
    frames duplicate another pair.
    """

    pair_id: str
    path: Path
    kind: Literal["missing", "empty", "damaged", "size", "misfit", "copied"]
    detail: str


@dataclass(frozen=True, kw_only=True, slots=True)
class Pair:
    """An entry of a dataset's index: the id, the scene, and the files by role (`image1`, `flow`, ...).

    `id` must be unique within the split and the same on every machine. `scene` groups pairs that are not
    independent, such as the pairs of one video. Confidence intervals and `--data.split` treat a scene as one
    unit.
    """

    id: str
    scene: str
    files: dict[str, Path]
    indexed_sizes: dict[Path, int] = dataclasses.field(default_factory=dict, compare=False, repr=False)
    """The file sizes in bytes, cached during indexing to avoid a second `stat` call per file."""

    def sizes(self) -> dict[str, int]:
        """Return the size in bytes of the file of each role."""
        known = self.indexed_sizes
        return {role: known.get(path) or path.stat().st_size for role, path in self.files.items()}


@contextmanager
def unreadable_is_damaged(pair: Pair) -> Iterator[None]:
    """Convert an OSError from reading a pair to DamagedFile, so that the pair can be skipped.

    This covers deleted files, missing permissions and failing disks or networks. Errors of the process itself
    (out of memory, too many open files) are not converted. If the error names no file, the first file of the
    pair is reported.
    """
    try:
        yield
    except OSError as error:
        if error.errno in (None, errno.ENOMEM, errno.EMFILE, errno.ENFILE):
            raise
        path = error.filename or next(iter(pair.files.values()), pair.id)
        raise DamagedFile(path, f"can't be read: {error.strerror}") from error


class Origin(NamedTuple):
    """The information that identifies the original files of a pair."""

    sizes: dict[str, int]
    """The size in bytes of the file of each role."""
    image1_sha256: str


@dataclass(frozen=True, kw_only=True, slots=True)
class FlowDataset:
    """One split of a dataset: its usable pairs, the function that reads a pair, and the unusable pairs."""

    name: str
    split: str
    pairs: tuple[Pair, ...]
    read: Callable[[Pair], FlowSample]
    """The function that reads a pair. It raises DamagedFile for a corrupt file."""
    provides: frozenset[str] = frozenset()
    """The optional fields of `FlowSample` that every sample has, such as "labels1"."""
    sparse: bool = False
    problems: tuple[Problem, ...] = ()
    read_window: Callable[[Pair, Choose], tuple[FlowSample, tuple[int, int]]] | None = None
    """An optional implementation of `read_part` that avoids reading the whole pair."""
    hide: Callable[[FlowSample], FlowSample] | None = None
    """An optional function that removes withheld ground truth from an augmented sample."""
    origin: Callable[[Pair], Origin] | None = None
    """For a packed dataset, the function that identifies a pair's original files."""
    label_table: AnyTable | None = None
    """The table that maps the values in the label files to classes, or None if there are no label files."""
    reading: str = ""
    """The classes and encodings that the user's tables specify, as text for the dataset's fingerprint."""

    def __len__(self) -> int:
        return len(self.pairs)

    def __getitem__(self, index: int) -> FlowSample:
        with unreadable_is_damaged(self.pairs[index]):
            return self.read(self.pairs[index])

    def read_part(self, pair: Pair, choose: Choose) -> tuple[FlowSample, tuple[int, int]]:
        """Read the window of a pair that `choose` selects. Also return the height and width of the frame.

        Labels and values outside the window may not be validated.

        Raises:
            DamagedFile: The part that was read is corrupt.
        """
        with unreadable_is_damaged(pair):
            if self.read_window is not None:
                return self.read_window(pair, choose)
            sample = self.read(pair)
        height, width = sample.valid.shape
        return sample.part(choose((height, width))), (height, width)
