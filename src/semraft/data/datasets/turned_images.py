"""The rows of the dataset `files` to which the EXIF orientation applies, and the notices about them."""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from semraft.data.datasets.pairs import UNKNOWN
from semraft.data.files.masks import MaskGrid, grid_of_mask
from semraft.data.files.orientation import UPRIGHT
from semraft.data.files.pictures import read_grid
from semraft.sample import DamagedFile, Pair
from semraft.storage.table_rows import notify_once
from semraft.system.notices import join_some, warn

MAX_NAMED = 20
IN_DOUBT = (
    "the size does not show whether the labels were drawn on the upright or on the stored pixels; if the "
    "labeling tool ignored the tag, remove it from the images"
)
_first_in_doubt: dict[Path, Path] = {}
"""The photograph that the notice about each folder names."""


def is_read_upright(pair: Pair) -> bool:
    """Return whether the EXIF orientation applies to a row. Ground-truth flow refers to the stored pixels."""
    if "flow" in pair.files:
        return False
    image, grid = _labeled_grid(pair)
    if grid == "stored":
        notify_once(
            f"the EXIF orientation of some images in {image.parent} is not applied, because their labels fit "
            "only the stored pixels"
        )
    elif grid == "unknown":
        example = _first_in_doubt.setdefault(image.parent, image)
        notify_once(
            f"{example} is turned by its EXIF orientation, but {IN_DOUBT} (`semraft data check` lists them)"
        )
    return grid != "stored"


def describe_doubts(pairs: Iterable[Pair]) -> list[str]:
    """Return a warning that names the photographs whose labels may lie on their stored pixels, if any."""
    images = []
    for pair in pairs:
        with suppress(DamagedFile, OSError):  # Reading the sample reports it.
            if "flow" not in pair.files:
                image, grid = _labeled_grid(pair)
                images += [str(image)] if grid == "unknown" else []
    if not images:
        return []
    names = join_some(images, MAX_NAMED)
    return [f"{len(images)} images are turned by their EXIF orientation, but {IN_DOUBT}: {names}"]


def warn_of_stored_grid(pairs: Iterable[Pair]) -> None:
    """Warn if `semraft predict` turns a frame whose ground-truth flow refers to the stored pixels."""
    frames = (pair.files["image1"] for pair in pairs if {"image1", "flow"} <= pair.files.keys())
    if frame := next(filter(_is_turned, frames), None):
        warn(
            f"{frame} has an EXIF orientation, which `semraft predict` applies and the ground truth does "
            "not, so the flow of that command lies on another grid than the flow that is scored: to compare "
            "the two, remove the tag and predict again"
        )


def _is_turned(image: Path) -> bool:
    with suppress(DamagedFile, OSError):  # Reading the sample reports it.
        return read_grid(image).orientation != UPRIGHT
    return False


def _labeled_grid(pair: Pair) -> tuple[Path, MaskGrid]:
    """Return the first frame of a pair that has a mask, and the grid of that mask."""
    role = next((role for role in UNKNOWN if role in pair.files), None)
    if role is None:
        return pair.files["image1"], "upright"
    image = pair.files[f"image{role[-1]}"]
    return image, grid_of_mask(pair.files[role], image)
