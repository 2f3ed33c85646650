"""The labels that were found in a folder, as masks or as annotations."""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from pathlib import Path

from semraft.data.labels.label_images import ClassGuess
from semraft.sample import Labels
from semraft.system.progress_bar import ProgressBar

type Conversion = Callable[[], Labels]
"""A function that computes the class ids of one image."""
MIN_FILES_FOR_BAR = 20
TWO_LABELS = "images with two label files"


@dataclass(kw_only=True)
class LabelSet:
    """The labels of a folder's images. Paths are relative to the folder."""

    name: str
    files: dict[Path, Path]
    """The mask or the annotation file of each image."""
    classes: ClassGuess
    used: set[Path]
    """All files that the labels account for, including lists of names and files that the notes mention."""
    rival: str = ""
    """The name of other files that could be the labels as well."""
    is_export: bool = False
    """Whether a labeling tool's files name the classes."""
    conversions: dict[Path, Conversion] = field(default_factory=dict)
    """The labels of each image, if one table cannot read the files as they are."""
    splits: dict[Path, str] = field(default_factory=dict)
    """The split of each image whose annotation file is named after one."""
    notes: list[str] = field(default_factory=list)
    """What was left out or assumed."""


def note_on(subject: str, examples: Collection[object]) -> list[str]:
    """Return a note with the number of cases and the first of them, or nothing if there is none."""
    return [f"{subject}: {len(examples)}, such as {next(iter(examples))}"] if examples else []


def describe_second(image: Path, chosen: Path, other: Path) -> str:
    """Describe an image that has two label files."""
    return f"{image}, which gets {chosen} and not {other} (choose with --labels)"


def with_progress[Item](files: Collection[Item], task: str) -> Iterable[Item]:
    """Show a progress bar while iterating over many files."""
    yield from ProgressBar(files, task, unit="file", disable=len(files) < MIN_FILES_FOR_BAR)
