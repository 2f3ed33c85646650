"""Labels that are stored as polygons or run lengths, in the JSON files of COCO and Labelme."""

import re
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import NamedTuple

import numpy as np

from semraft.data.describe.annotated_images import AnnotatedImages
from semraft.data.describe.class_rows import number_classes
from semraft.data.describe.label_set import TWO_LABELS, LabelSet, describe_second, note_on, with_progress
from semraft.data.describe.splits import split_of_file, split_of_folder
from semraft.data.describe.unread_formats import describe_unread
from semraft.data.files.orientation import upright_size
from semraft.data.files.pictures import read_grid
from semraft.data.labels.label_sizes import has_same_aspect
from semraft.data.objects.boxes.json_files import read_json_file
from semraft.data.objects.detections import Detection, DetectionFile, exact_region
from semraft.data.objects.masks.labelme import draw_shapes
from semraft.sample import IGNORE_LABEL, DamagedFile, Labels
from semraft.sample.classes import MAX_CLASSES
from semraft.system.notices import join_some

_OUTLINE_KEYS = re.compile(rb'"(segmentation|shapes)"\s*:')


class ImageEntry(NamedTuple):
    """What one file states about one image."""

    file: Path
    shapes: list[Detection]
    is_labelme: bool

    @property
    def split(self) -> str:
        """The split that a COCO file is named after. Labelme's files are named after their images."""
        return "" if self.is_labelme else split_of_file(self.file)


@dataclass
class Annotations:
    """The content of a folder's JSON files. Paths are relative to the folder."""

    entries: dict[Path, list[ImageEntry]] = field(default_factory=lambda: defaultdict(list))
    """The entries of each image."""
    classes: dict[Path, tuple[str, ...]] = field(default_factory=dict)
    """The categories of each file."""
    unmatched: list[str] = field(default_factory=list)
    """The images that a file names, and that are missing or ambiguous."""
    unfinished: list[str] = field(default_factory=list)
    """Labelme's shapes that have too few points."""
    unusable: dict[Path, str] = field(default_factory=dict)
    """The reason why each of the remaining annotation files gives no labels."""
    corrupt: list[Path] = field(default_factory=list)
    """The unusable files that cannot be parsed."""
    replaced: list[str] = field(default_factory=list)
    """The images that are taken for copies of excluded ones."""


def read_annotations(
    folder: Path, files: Sequence[Path], excluded: Collection[Path], is_stated: bool
) -> Annotations:
    """Parse each JSON file among `files` once, and find its images among the others.

    Files of other formats are skipped, unless `is_stated` declares them as labels.

    Args:
        excluded: The files that the options leave out.
    """
    annotations = Annotations()
    documents = [path for path in files if path.suffix.lower() == ".json"]
    if not documents:
        return annotations
    images = AnnotatedImages(folder, files, excluded)
    for path in with_progress(documents, "reading annotations"):
        try:
            content = read_json_file(folder / path, as_drawn=True)
        except DamagedFile as error:
            if describe_unread([folder / path]):
                continue  # It is reported with the other files of its series.
            if is_stated or _OUTLINE_KEYS.search((folder / path).read_bytes()):
                annotations.unusable[path] = (
                    f"cannot be read ({error.reason}): export it again, or pass --ignore"
                )
                annotations.corrupt.append(path)
        except OSError as error:
            annotations.unusable[path] = f"cannot be read: {error.strerror}"
        else:
            if content.format == "labelme":
                image = images.find_labeled(content, path)
                _add_file(annotations, path, content, {content.images[0]: image})
            elif content.images:
                _add_file(annotations, path, content, images.find_listed(content, path))
            elif is_stated and not describe_unread([folder / path]):
                annotations.unusable[path] = "names no image files: expected COCO's list `images`"
    annotations.replaced = images.replaced
    _drop_files_without_shapes(annotations)
    return annotations


def annotated_labels(folder: Path, annotations: Annotations, frames: set[Path]) -> LabelSet | None:
    """Return the labels that the annotations give to `frames`, or None if there are none.

    Raises:
        ValueError: If a file is corrupt, no image fits its annotations, or there are too many classes.
    """
    ranked = {
        image: sorted(entries, key=partial(_rank, image), reverse=True)
        for image, entries in annotations.entries.items()
        if image in frames
    }
    if not ranked:
        return None
    if annotations.corrupt:
        raise ValueError(f"{folder / annotations.corrupt[0]} {annotations.unusable[annotations.corrupt[0]]}")
    chosen = {image: entries[0] for image, entries in ranked.items()}
    sizes, notes = _mask_sizes(folder, chosen)
    if not sizes:
        raise ValueError(f"{folder}: {notes[0]}: use the images that were annotated")
    chosen = {image: chosen[image] for image in sizes}
    files = sorted({entry.file for entry in chosen.values()})
    name = join_some(files, 3)
    shapes = [(image, shape) for image, entry in chosen.items() for shape in entry.shapes]
    boxes = [f"a {shape.name!r} in {image}" for image, shape in shapes if shape.outline is None]
    drawn = {shape.name for _, shape in shapes if shape.outline is not None}
    listed = dict.fromkeys(category for file in files for category in annotations.classes[file])
    names = [category for category in listed if category in drawn or len(listed) < MAX_CLASSES]
    why = "named in the annotations; pixels outside all shapes are background"
    classes, ids = number_classes([*names, *sorted(drawn), *(["void"] if boxes else [])], name, why)
    if not any(ids[category] not in (0, IGNORE_LABEL) for category in drawn):
        raise ValueError(f"{folder}: the shapes in {name} mark only background and void: label another class")
    seconds = [
        describe_second(image, first.file, others[0].file)
        for image, (first, *others) in ranked.items()
        if others
    ]
    notes += note_on(TWO_LABELS, seconds)
    notes += note_on("annotated images that are missing or ambiguous", annotations.unmatched)
    notes += note_on("images that get the shapes of an excluded image of the same name", annotations.replaced)
    notes += note_on("shapes with too few points, which are left out", annotations.unfinished)
    notes += note_on("boxes without an outline, whose pixels are ignored", boxes)
    notes += note_on(
        "classes without an outline",
        [
            repr(category)
            for category in listed
            if category not in drawn and ids.get(category) not in (0, IGNORE_LABEL)
        ],
    )
    empty = [image for image, entry in chosen.items() if not entry.shapes]
    notes += note_on("images without annotations, which are all background", empty)
    return LabelSet(
        name=name,
        files={image: entry.file for image, entry in chosen.items()},
        classes=classes,
        used={entry.file for entries in ranked.values() for entry in entries},
        is_export=True,
        conversions={image: partial(_draw, entry, sizes[image], ids) for image, entry in chosen.items()},
        splits={image: entry.split for image, entry in chosen.items() if entry.split},
        notes=notes,
    )


def _add_file(
    annotations: Annotations, path: Path, content: DetectionFile, images: Mapping[str, Path | None]
) -> None:
    """Add the entries of a file, given the image that each of its names refers to."""
    is_labelme = content.format == "labelme"
    shapes = [shape for frame_shapes in content.frames.values() for shape in frame_shapes]
    if is_labelme:
        annotations.unfinished += [f"{shape.name!r} in {path}" for shape in shapes if shape.outline is None]
        shapes = [shape for shape in shapes if shape.outline is not None]
    elif all(shape.outline is None for shape in shapes):
        remedy = "export the labels for segmentation, with polygons or masks"
        annotations.unusable[path] = f"holds only boxes: {remedy}" if shapes else "holds no annotations"
        return
    missing = []
    for text, image in images.items():
        if image is None:
            missing.append(f"{text} of {path}")
            continue
        image_shapes = shapes if is_labelme else [shape for shape in content.frames[text] if shape.has_area]
        annotations.entries[image].append(ImageEntry(path, image_shapes, is_labelme))
    annotations.classes[path] = content.classes
    annotations.unmatched += missing
    if len(missing) == len(content.images):
        remedy = "export the labels with their images, or select these with --frames"
        annotations.unusable[path] = f"names images that are missing or ambiguous, such as {text}: {remedy}"


def _drop_files_without_shapes(annotations: Annotations) -> None:
    """Mark all files as unusable if none of them has a shape, as when Labelme only sets flags."""
    entries = [entry for image_entries in annotations.entries.values() for entry in image_entries]
    if not any(entry.shapes for entry in entries):
        reason = "has no shapes, and neither has any other file: draw polygons around the objects"
        annotations.unusable |= dict.fromkeys(sorted(entry.file for entry in entries), reason)
        annotations.entries.clear()


def _rank(image: Path, entry: ImageEntry) -> tuple[bool, bool, int, bool]:
    """Rank the entries of one image. COCO's file of keypoints, for example, has only the people."""
    splits = {entry.split, split_of_folder(image.parent)} - {""}
    is_beside = entry.file == image.with_suffix(".json")
    return is_beside, len(splits) < 2, len(entry.shapes), bool(entry.split)


def _mask_sizes(
    folder: Path, entries: Mapping[Path, ImageEntry]
) -> tuple[dict[Path, tuple[int, int]], list[str]]:
    """Return the size in which the annotations of each usable image are drawn, and notes on the others."""
    sizes = {}
    unfit = []
    scaled: list[str] = []
    for image, entry in with_progress(entries.items(), "reading image sizes"):
        try:
            stored, orientation = read_grid(folder / image)
        except (DamagedFile, OSError) as error:
            unfit.append(str(error))
            continue
        canvases = {shape.canvas for shape in entry.shapes if shape.canvas}
        grids = upright_size(stored, orientation), stored
        if size := next(
            (grid for grid in grids if all(has_same_aspect(canvas, grid) for canvas in canvases)), None
        ):
            sizes[image] = size
        if canvas := next(iter(canvases - {size}), None):
            mismatch = (
                f"{image}, which is {stored[1]}x{stored[0]}, but {canvas[1]}x{canvas[0]} in {entry.file}"
            )
            (scaled if size else unfit).append(mismatch)
    notes = note_on("images that are left out, because they are corrupt or have another shape", unfit)
    return sizes, notes + note_on("images whose annotations are scaled to their size", scaled)


def _draw(entry: ImageEntry, size: tuple[int, int], ids: Mapping[str, int]) -> Labels:
    """Draw an image's shapes. Later ones lie on top in Labelme, and smaller ones in COCO."""
    if entry.is_labelme:
        return draw_shapes(entry.shapes, size, ids)
    regions = [(shape, *exact_region(shape, size)) for shape in entry.shapes]
    regions.sort(key=lambda region: (region[0].outline is not None, -np.count_nonzero(region[2])))
    labels = np.zeros(size, np.uint8)
    for shape, window, mask in regions:
        labels[window][mask] = IGNORE_LABEL if shape.outline is None else ids[shape.name]
    return labels
