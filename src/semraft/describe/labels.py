"""Choice between the masks and the annotations of a folder, and the notes on how its photographs are read."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from semraft.data.datasets.turned_images import IN_DOUBT
from semraft.data.files.masks import MaskGrid, grid_of_mask
from semraft.data.files.orientation import UPRIGHT, upright_size
from semraft.data.files.pictures import Grid, read_grid
from semraft.describe.annotations import Annotations, annotated_labels
from semraft.describe.label_set import LabelSet, note_on, with_progress
from semraft.describe.masks import name_classes
from semraft.describe.stated import Stated
from semraft.labels.name_lists import find_lists
from semraft.sample import DamagedFile


def choose_labels(
    folder: Path,
    masks: LabelSet | None,
    annotations: Annotations,
    files: Sequence[Path],
    splits: Mapping[Path, str],
    stated: Stated,
) -> LabelSet | None:
    """Return the masks with their classes, or the annotations if they label more images or alone have names.

    Args:
        files: The files of the folder that are not ignored.
        splits: The stated split of each frame that needs labels.
    """
    annotated = len(annotations.entries.keys() & splits.keys())
    if masks and masks.files:
        has_names = masks.classes.sure != "guess" or bool(find_lists(masks.files.values(), files))
        if stated.label_table or stated.label_channel or (len(masks.files), has_names) > (annotated, False):
            name_classes(folder, masks, files, splits, stated)
            return masks
    if annotated and (stated.label_table or stated.label_channel):
        raise ValueError("--label-table and --label-channel apply only to masks: omit them for annotations")
    return annotated_labels(folder, annotations, set(splits))


def orientation_notes(folder: Path, labels: LabelSet, images: Iterable[Path]) -> list[str]:
    """Report how the labeled images that have an EXIF orientation are read."""
    images_by_grid: dict[MaskGrid, list[Path]] = defaultdict(list)
    photographs = [image for image in images if image in labels.files]
    for image in with_progress(photographs, "reading orientations"):
        with suppress(DamagedFile, OSError):
            if (grid := read_grid(folder / image)).orientation != UPRIGHT:
                images_by_grid[_grid_of_labels(folder, labels, image, grid)].append(image)
    turned = "images that are turned upright by their EXIF orientation"
    stored = "images whose EXIF orientation is not applied, because their labels fit only the stored pixels"
    return [
        *note_on(turned, images_by_grid["upright"]),
        *(f"{note}: {IN_DOUBT}" for note in note_on(f"{turned} in doubt", images_by_grid["unknown"])),
        *note_on(stored, images_by_grid["stored"]),
    ]


def _grid_of_labels(folder: Path, labels: LabelSet, image: Path, grid: Grid) -> MaskGrid:
    if image not in labels.conversions:
        return grid_of_mask(folder / labels.files[image], folder / image)
    if labels.conversions[image]().shape != upright_size(*grid):
        return "stored"
    return "unknown" if grid.size == upright_size(*grid) else "upright"
