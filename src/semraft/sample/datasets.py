"""A dataset: the files of its pairs, its label table, and the ways in which reading a pair can fail."""

import dataclasses
import errno
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal, NamedTuple

import numpy as np
from torch.utils.data import ConcatDataset, Dataset

from semraft.sample.classes import ClassList
from semraft.sample.origin import Origin
from semraft.sample.samples import FlowSample, Window
from semraft.storage.pickles import accepts_old_pickles
from semraft.storage.records import DamagedFile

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
    "camvid",
]
"""The names of the tables that map the values in label files to classes (see `LABEL_TABLES`)."""


class SourceClass(NamedTuple):
    """A class as a dataset defines it: its id, name and RGB color, and the common class that it maps to."""

    id: int
    name: str
    color: tuple[int, int, int]
    common: int | None
    """It is 255 for void pixels, and None for a class without a common class, such as the background."""


class OwnTable(NamedTuple):
    """A label table that the user describes in a file, for label images of ids or of colors."""

    path: str
    classes: tuple[SourceClass, ...]
    by_color: bool
    stuff: tuple[int, ...] = ()
    """The ids of the classes that have no instances."""
    channel: str = ""
    """The color channel that holds the ids in RGB label files: `red`, `green` or `blue`."""


type AnyTable = LabelTable | OwnTable
"""The label table of a dataset: the name of a built-in table, or a table that the user defines."""


class WrongSize(DamagedFile):
    """A file that is valid by itself, but whose height and width differ from the rest of its pair."""


type Choose = Callable[[tuple[int, int]], Window]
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


class Problem(NamedTuple):
    """The reason why a pair cannot be used: the pair, the file, and what is wrong with the file.

    The kind `misfit` means that the ground truth does not match the frames. The kind `copied` means that the
    frames duplicate another pair.
    """

    pair_id: str
    path: Path
    kind: Literal["missing", "empty", "damaged", "size", "misfit", "copied"]
    detail: str


@accepts_old_pickles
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
    still: bool | None = None
    """Whether the entry is a still image. By default, a few samples decide this for a plugin's dataset."""
    _unread: frozenset[str] = dataclasses.field(default=frozenset(), compare=False, repr=False)
    """The optional fields that a built-in reader need not decode (see `data.chosen_fields`)."""

    @property
    def is_still(self) -> bool:
        """The value of `still`, or else whether the only files are frame 1, its labels and its instances."""
        if self.still is not None:
            return self.still
        return self.files.keys() - {"labels1", "instances1"} == {"image1"}

    def sizes(self) -> dict[str, int]:
        """Return the size in bytes of the file of each role."""
        known = self.indexed_sizes
        return {role: known.get(path) or path.stat().st_size for role, path in self.files.items()}


def files_to_read(pair: Pair) -> dict[str, Path]:
    """Return the files of a pair by role, without those of the fields that are not needed."""
    return {role: path for role, path in pair.files.items() if role not in pair._unread}


def frame_files(pair: Pair) -> list[Path]:
    """Return the files of a pair's two frames, of a still image's one frame, or none if it has no files."""
    return [pair.files[role] for role in ("image1", "image2") if role in pair.files]


def files_of(dataset: FlowDataset) -> list[Path]:
    """Return the files of a dataset's pairs, and those that make a pair unusable."""
    usable = [path for pair in dataset.pairs for path in pair.files.values()]
    return [*usable, *(problem.path for problem in dataset.problems)]


def is_still(sample: FlowSample) -> bool:
    """Return whether a sample, as its dataset returns it, is a still image rather than two frames."""
    return sample.image2 is sample.image1 and not sample.valid.any()


def count_text(samples: int, stills: int) -> str:
    """Format a number of samples of which some are still images, such as `100 pairs and 1 still image`."""
    parts = [f"{samples - stills} pairs"] if samples > stills or not stills else []
    if stills:
        parts.append(f"{stills} still image{'s' if stills > 1 else ''}")
    return " and ".join(parts)


@contextmanager
def unreadable_is_damaged(pair: Pair) -> Iterator[None]:
    """Convert an OSError from reading a pair to DamagedFile, so that the pair can be skipped.

    This covers deleted files, missing permissions, failing disks or networks, and the errors of decoders such
    as Pillow. Errors of the process itself (out of memory, too many open files) are not converted. If the
    error names no file, the pair is reported with its first file.
    """
    try:
        yield
    except OSError as error:
        if error.errno in (errno.ENOMEM, errno.EMFILE, errno.ENFILE):
            raise
        reason = f"can't be read: {error.strerror or error}"
        named = error.filename or next(
            (path for path in pair.files.values() if str(path) in str(error)), None
        )
        if not named and len(pair.files) > 1:
            reason = f"this or another file of pair {pair.id} {reason}"
        raise DamagedFile(named or next(iter(pair.files.values()), pair.id), reason) from error


@accepts_old_pickles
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
    stills: bool = False
    """Whether all samples are still images: `image2` is `image1`, no flow is valid, and only frame 1 has
    labels. In a dataset that also has pairs, `Pair.is_still` identifies the still images."""
    classes: ClassList = ()
    """The native classes, which `class_ids1` and `class_ids2` of a sample refer to. It is empty if the labels
    have only the common classes."""
    target_classes: ClassList = ()
    """The classes that the training loader converts the labels to, if a run has its own list."""
    earlier_readings: Callable[[], Iterable[str]] = tuple
    """A function that lists what `reading` may have been before the user added rows to the class table."""
    mirrored_ids: tuple[int, ...] | None = ()
    """The id that the training loader gives each of `classes` in a mirrored crop. It is empty if the ids stay
    as they are, and None if the crops must not be mirrored."""
    _listed: tuple[Pair, ...] = dataclasses.field(default=(), compare=False, repr=False)
    """If some pairs lack a file, all pairs with the files that they should have (see `data.incomplete`)."""
    _unstated_zeros: frozenset[str] = dataclasses.field(default=frozenset(), compare=False, repr=False)
    """The ids of a user's pairs whose table does not state what a flow of zero means."""

    def __len__(self) -> int:
        return len(self.pairs)

    def __getitem__(self, index: int) -> FlowSample:
        with unreadable_is_damaged(self.pairs[index]):
            return self._with_class_names(self.read(self.pairs[index]))

    def _with_class_names[Item](self, sample: Item) -> Item:
        if not self.classes or not isinstance(sample, FlowSample):  # A user's reader may return any type.
            return sample
        return dataclasses.replace(sample, _class_names="\n".join(entry.name for entry in self.classes))

    def __add__(self, other: FlowDataset | Dataset[FlowSample]) -> ConcatDataset[FlowSample]:
        """Concatenate two datasets for a DataLoader, as PyTorch's datasets do."""
        parts: list[Any] = [self, other]
        return ConcatDataset(parts)

    def roles_of(self, pair: Pair) -> set[str]:
        """Return the roles of a pair's files, or of its original files if the dataset is packed."""
        return set(self.origin(pair).sizes if self.origin else pair.files)

    def read_part(self, pair: Pair, choose: Choose) -> tuple[FlowSample, tuple[int, int]]:
        """Read the window of a pair that `choose` selects. Also return the height and width of the frame.

        Labels and values outside the window may not be validated.

        Raises:
            DamagedFile: The part that was read is corrupt.
        """
        with unreadable_is_damaged(pair):
            if self.read_window is not None:
                part, frame = self.read_window(pair, choose)
                return self._with_class_names(part), frame
            sample = self._with_class_names(self.read(pair))
        height, width = sample.valid.shape
        return sample.part(choose((height, width))), (height, width)
