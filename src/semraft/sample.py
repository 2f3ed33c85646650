"""The currency between rooms: what is read, what is trained on, what is predicted.

Conventions (docs/conventions.md says them in full): flow component 0 is u (right +), 1 is v (down +), in
pixels of that array, from frame 1 to frame 2, on frame 1's grid; `valid` is bool and always there; invalid
flow is stored as 0 and never read; labels are in the common taxonomy with 255 ignored; instance 0 is none.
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

from semraft.storage.records import DamagedFile as DamagedFile

Image = UInt8[np.ndarray, "H W 3"]
"""A frame, H W 3: RGB, uint8, 0 to 255."""
Flow = Float32[np.ndarray, "H W 2"]
"""Flow, H W 2: float32, in pixels, component 0 to the right, 1 down."""
Mask = Bool[np.ndarray, "H W"]
"""One bool for each pixel, H W."""
Labels = UInt8[np.ndarray, "H W"]
"""The class of each pixel, H W: uint8."""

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
"""Names of the tables by which label files are read (`data.taxonomy.LABEL_TABLES`)."""


class SourceClass(NamedTuple):
    """A class of a data set: its id, name and colour (RGB) there, and its common id."""

    id: int
    name: str
    color: tuple[int, int, int]
    common: int


class OwnTable(NamedTuple):
    """A label table that a file of the user's describes, for label files of ids or of colours."""

    path: str
    classes: tuple[SourceClass, ...]
    by_color: bool
    stuff: tuple[int, ...] = ()
    """Ids of classes whose pixels belong to no instance."""
    channel: str = ""
    """The color channel that holds the ids in RGB label files: `red`, `green` or `blue`."""


AnyTable = LabelTable | OwnTable
"""The label table of a data set: one of the public ones by name, or the user's own."""

IGNORE_LABEL = 255
"""The label that never counts, in arrays and tensors alike."""
MAX_FLOW_PX = 400.0
"""Ground truth at least so long is not trained on (RAFT's own limit)."""

Item = TypeVar("Item")


def spread(items: Sequence[Item], most: int) -> list[Item]:
    """So many of the items, or all, evenly spread."""
    count = min(most, len(items))
    return [items[index * len(items) // count] for index in range(count)]


def required(field: Item | None) -> Item:
    """An optional field that was checked to be there, or that this data always has."""
    assert field is not None, "an optional field is missing; a loss term must list it in `needs` or `heads`"
    return field


class WrongSize(DamagedFile):
    """A file that is sound by itself, but whose height and width are not those of its pair."""


class Window(NamedTuple):
    """A part of a frame, in pixels of the frame."""

    top: int
    left: int
    height: int
    width: int

    def of(self, array: np.ndarray) -> np.ndarray:
        """The window's part of an array, not copied."""
        return array[self.top : self.top + self.height, self.left : self.left + self.width]


@dataclass(frozen=True, kw_only=True, slots=True)
class View:
    """A part of a frame, scaled and perhaps mirrored, in pixels of the frame but for `size` (`ops.views`).

    Without mirroring its pixel (i, j) is the frame's point (top + i / scale, left + j / scale).
    """

    size: tuple[int, int]
    """Its own height and width."""
    top_px: float
    left_px: float
    scale: float
    """Its pixels per pixel of the frame."""
    upside_down: bool = False
    left_to_right: bool = False


Choose = Callable[[tuple[int, int]], Window]
"""Height and width of a frame -> the window of it that is wanted."""


class FramePart(NamedTuple):
    """Part of every file of a pair that is to be read."""

    window: Window
    frame: tuple[int, int]
    """Height and width that every file of the pair must have."""
    measured: str
    """Name of the file with this size."""

    def within(self, path: Path, size: tuple[int, int]) -> Window:
        """The window, for a file of this height and width; as in `require_size`."""
        require_size(path, size, self.frame, self.measured)
        return self.window

    def of(self, path: Path, array: np.ndarray) -> np.ndarray:
        """The window of what a file holds, not copied; as in `require_size`."""
        return self.within(path, array.shape[:2]).of(array)


def require_size(path: Path, size: tuple[int, int], frame: tuple[int, int], measured: str) -> None:
    """Raises WrongSize for a file without a frame's height and width, which are those of `measured`."""
    (rows, columns), (height, width) = size, frame
    if (rows, columns) != (height, width):
        raise WrongSize(path, f"is {columns}x{rows} (width x height), but {measured} is {width}x{height}")


@dataclass(frozen=True, kw_only=True, slots=True)
class FlowSample:
    """One image pair and all that is known about it, as numpy arrays of one height and width.

    `occluded1` is True where the point seen in frame 1 is not visible in frame 2: covered, or out of frame
    (`occluded2`: the same from frame 2 to frame 1). `moving1` marks pixels of objects that move on their own.
    `valid_noc` is KITTI's: valid and with the match inside frame 2. `sparse` ground truth must never be
    interpolated. None: the data has none.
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
        """The window of every array, not copied; nothing is judged anew."""
        parts: dict[str, Any] = {
            field.name: window.of(array)
            for field in dataclasses.fields(self)
            if isinstance(array := getattr(self, field.name), np.ndarray)
        }
        return dataclasses.replace(self, **parts)


OPTIONAL_FIELDS = tuple(field.name for field in dataclasses.fields(FlowSample) if field.default is None)
"""The fields of a sample or batch that may be None; a dataset's `provides` is a subset of these."""


@dataclass(frozen=True, kw_only=True, slots=True)
class FlowBatch:
    """Samples stacked as tensors. Images are RGB, float 0..255. A field is None if any sample lacks it."""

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
        """`trusted_pixels` of the batch, computed once: losses, monitor and metrics share the mask."""
        if max_flow_px not in self._trusted:
            self._trusted[max_flow_px] = trusted_pixels(self.flow, self.valid, max_flow_px)
        return self._trusted[max_flow_px]

    def to(self, device: torch.device | str, non_blocking: bool = False) -> "FlowBatch":
        """Return the batch with all of its tensors on `device`."""
        return self._map(lambda tensor: tensor.to(device, non_blocking=non_blocking))

    def pin_memory(self) -> "FlowBatch":
        """Return the batch in page-locked memory. A DataLoader with `pin_memory=True` calls this method."""
        return self._map(torch.Tensor.pin_memory)

    def _map(self, function: Callable[[torch.Tensor], torch.Tensor]) -> "FlowBatch":
        tensors: dict[str, Any] = {
            field.name: function(tensor)
            for field in dataclasses.fields(self)
            if isinstance(tensor := getattr(self, field.name), torch.Tensor)
        }
        return dataclasses.replace(self, **tensors)


def trusted_pixels(
    flow_gt: Float[torch.Tensor, "B 2 H W"],
    valid: Bool[torch.Tensor, "B H W"],
    max_flow_px: float = MAX_FLOW_PX,
) -> Bool[torch.Tensor, "B H W"]:
    """The V of the definitions: valid in the file, finite, and shorter than `max_flow_px`."""
    # A comparison with NaN or infinity is False, so this is also the test for finite.
    return valid & (flow_gt.square().sum(dim=1) < max_flow_px**2)


@dataclass(kw_only=True, slots=True)
class Prediction:
    """Output of a network for a pair. `flows` holds one full-resolution flow per refinement asked for.

    `features1`, `features2` are the 1/8 features that the correlation volume compares (unpadded size rounded
    up to a multiple of 8), for the `matching` term. `occlusion` (logits, positive is occluded) and
    `segmentation1`, `segmentation2` (class logits) are None where the network has no such head.
    None unless a loss term asks for it: `backward_flow`, the last flow from frame 2 to frame 1, in pixels of
    frame 2; `still`, the output for a frame and itself; `viewed`, the output for a view.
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
        """The same without the graph behind it, and without `still` and `viewed`."""
        own: dict[str, Any] = {
            field.name: made.detach()
            for field in dataclasses.fields(self)
            if isinstance(made := getattr(self, field.name), torch.Tensor)
        }
        flows = [flow.detach() for flow in self.flows]
        return dataclasses.replace(self, **own, flows=flows, still=None, viewed=None)

    @property
    def flow(self) -> Float[torch.Tensor, "B 2 H W"]:
        """The last refinement's flow, in pixels."""
        return self.flows[-1]


class Viewed(NamedTuple):
    """A view of a pair, and the flow that the network gives it after each refinement, in its own pixels."""

    view: View
    flows: list[Float[torch.Tensor, "B 2 h w"]]


@dataclass(frozen=True, kw_only=True, slots=True)
class Estimate:
    """Output of a network for one pair as arrays: a `Prediction` decided. None: it has no such head."""

    flows: Sequence[Flow]
    """After each refinement asked for, the last one being the prediction."""
    errors_px: Sequence[float] | None = None
    """Sums of the endpoint error over valid pixels after each refinement but the last, where they were taken
    on the device; `flows` is the last one alone then."""
    backward_flow: Flow | None = None
    """From frame 2 to frame 1, where it was asked for."""
    occluded1: Mask | None = None
    labels1: Labels | None = None
    labels2: Labels | None = None


class Problem(NamedTuple):
    """Reason why a pair can't be used: the pair, the file, and what is wrong with the file.

    A misfit is truth that is not that of the pair's frames; copied are the frames of another pair.
    """

    pair_id: str
    path: Path
    kind: Literal["missing", "empty", "damaged", "size", "misfit", "copied"]
    detail: str


@dataclass(frozen=True, kw_only=True, slots=True)
class Pair:
    """One pair before anything is opened: its id, its scene, its files by role (`image1`, `flow`, ...).

    `id` is unique within (dataset, split) and stable across machines; `scene` groups pairs that are not
    independent of each other (a sequence), which is what a bootstrap resamples.
    """

    id: str
    scene: str
    files: dict[str, Path]
    indexed_sizes: dict[Path, int] = dataclasses.field(default_factory=dict, compare=False, repr=False)
    """File sizes in bytes that the dataset's index found. They save a second `stat` call per file."""

    def sizes(self) -> dict[str, int]:
        """Return the size in bytes of the file of each role."""
        known = self.indexed_sizes
        return {role: known.get(path) or path.stat().st_size for role, path in self.files.items()}


@contextmanager
def unreadable_is_damaged(pair: Pair) -> Iterator[None]:
    """Turns the system's refusal to read a file of a pair into a damaged file, which may be skipped.

    Deleted, no permission, a disk or network that fails. Not a lack of the process's own: it has no memory or
    too many open files. Where the system does not name the file, it is the pair's first one.
    """
    try:
        yield
    except OSError as error:
        if error.errno in (None, errno.ENOMEM, errno.EMFILE, errno.ENFILE):
            raise
        path = error.filename or next(iter(pair.files.values()), pair.id)
        raise DamagedFile(path, f"can't be read: {error.strerror}") from error


class Origin(NamedTuple):
    """Identity of the files of a pair."""

    sizes: dict[str, int]
    """Role -> bytes of its file."""
    image1_sha256: str


@dataclass(frozen=True, kw_only=True, slots=True)
class FlowDataset:
    """The usable pairs of one split, how to read one, and what could not be used."""

    name: str
    split: str
    pairs: tuple[Pair, ...]
    read: Callable[[Pair], FlowSample]
    """Raises DamagedFile for a file that does not hold what it should."""
    provides: frozenset[str] = frozenset()
    """The optional fields (OPTIONAL_FIELDS) that every one of its samples has."""
    sparse: bool = False
    problems: tuple[Problem, ...] = ()
    read_window: Callable[[Pair, Choose], tuple[FlowSample, tuple[int, int]]] | None = None
    """Implementation of `read_part` that does not read the whole pair, where there is one."""
    hide: Callable[[FlowSample], FlowSample] | None = None
    """Takes out of an augmented sample what the training is not to see; None: it sees all."""
    origin: Callable[[Pair], Origin] | None = None
    """Original files of a pair of a copied data set; None: these are the originals."""
    label_table: AnyTable | None = None
    """The table by which its label files are read; None: it has none."""
    reading: str = ""
    """Classes and encodings that a user's tables give its files: with others it is another data set."""

    def __len__(self) -> int:
        return len(self.pairs)

    def __getitem__(self, index: int) -> FlowSample:
        with unreadable_is_damaged(self.pairs[index]):
            return self.read(self.pairs[index])

    def read_part(self, pair: Pair, choose: Choose) -> tuple[FlowSample, tuple[int, int]]:
        """The window that `choose` takes of a pair, as in `read`; and height and width of the whole frame.

        Labels and values outside the window are not judged.

        Raises:
            DamagedFile: As `read`, of what is read.
        """
        with unreadable_is_damaged(pair):
            if self.read_window is not None:
                return self.read_window(pair, choose)
            sample = self.read(pair)
        height, width = sample.valid.shape
        return sample.part(choose((height, width))), (height, width)
