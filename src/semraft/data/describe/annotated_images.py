"""The images that annotation files name. Their paths may stem from another machine, and names may repeat."""

import os
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable
from pathlib import Path

from semraft.config.formats import IMAGES
from semraft.data.describe.kinds import PICTURES_OF
from semraft.data.describe.splits import split_of_file, split_of_folder
from semraft.data.file_names import words
from semraft.data.files.locate import fold_name
from semraft.data.frames.folders import LABEL_WORDS
from semraft.data.objects.detections import DetectionFile
from semraft.data.objects.masks.labelme import shows_other_image
from semraft.sample import spread

MAX_NEIGHBORS = 50
"""This many of Labelme's files in a folder show where their images are."""


class AnnotatedImages:
    """Finds the images of annotation files. A missing one is not replaced by its namesake in another scene.

    Args:
        files: The images and the annotation files, relative to `folder`.
        excluded: The files that the options leave out.

    Attributes:
        replaced: Describes each image that is taken for a copy of an excluded one.
    """

    def __init__(self, folder: Path, files: Collection[Path], excluded: Collection[Path]) -> None:
        self.replaced: list[str] = []
        self._folder = folder
        self._images = _ImageIndex(files)
        self._left_out = _ImageIndex(excluded)
        self._documents: dict[Path, list[Path]] = defaultdict(list)
        for path in files:
            if path.suffix.lower() == ".json":
                self._documents[path.parent].append(path)
        self._other_scenes: dict[tuple[Path, str], set[Path]] = {}
        self._has_own_labels: dict[tuple[Path, Path], bool] = {}

    def find_labeled(self, content: DetectionFile, file: Path) -> Path | None:
        """Return the image that a file of Labelme belongs to."""
        text = content.images[0]
        image = self._images.find_labeled(text, file)
        if image is None or image.parent == file.parent or image == self._images.find_stated(text, file):
            return image
        key = file.parent, _folder_of(text)
        if key not in self._other_scenes:
            neighbors = spread(self._documents[file.parent], MAX_NEIGHBORS)
            self._other_scenes[key] = self._images.find_other_scenes(
                self._images.find_labeled(f"{_folder_of(text)}/{neighbor.name}", neighbor)
                for neighbor in neighbors
            )
        if image.parent in self._other_scenes[key]:
            return None
        if content.embedded and image.with_suffix(".json") in self._documents.get(image.parent, ()):
            return None
        if original := self._left_out.find_labeled(text, file):
            return image if self._may_replace(original, image, text, file, file.parent) else None
        return (
            None if content.embedded and shows_other_image(content.embedded, self._folder / image) else image
        )

    def find_listed(self, content: DetectionFile, file: Path) -> dict[str, Path | None]:
        """Return the image of each name in a COCO file."""
        image_of = {text: self._images.find(text, file) for text in content.images}
        fits = {text: _shared_parts(text, image) for text, image in image_of.items()}
        best = {image_of[text]: fits[text] for text in sorted(fits, key=fits.__getitem__)}
        neighbors = defaultdict(list)
        for text, image in image_of.items():
            neighbors[_folder_of(text)].append(image)
        other_scenes = {
            name: self._images.find_other_scenes(images)
            for name, images in neighbors.items()
            if len({image.parent for image in images if image}) > 1
        }
        for text, image in image_of.items():
            if image is None:
                continue
            original = self._left_out.find(text, file)
            if (
                fits[text] < max(best[image], _shared_parts(text, original))
                or image.parent in other_scenes.get(_folder_of(text), ())
                or (original and not self._may_replace(original, image, text, file, file))
            ):
                image_of[text] = None
        return image_of

    def _may_replace(self, original: Path, image: Path, text: str, file: Path, source: Path) -> bool:
        """Return whether an image gets a file's shapes although an excluded image has the same name.

        It may be a resized copy, unless its folder has labels of its own.

        Args:
            source: The COCO file, or the folder of Labelme's files.
        """
        if image.parent == original.parent or image == self._images.find_stated(text, file):
            return True
        closeness = _closeness(image, file)
        if _closeness(original, file) <= closeness and not self._left_out.find_stated(text, file):
            return True
        key = image.parent, source
        if key not in self._has_own_labels:
            documents = [
                document for paths in self._documents.values() for document in spread(paths, MAX_NEIGHBORS)
            ]
            documents += [folder / file.name for folder in self._documents if source != file]
            self._has_own_labels[key] = any(_closeness(image, document) > closeness for document in documents)
        if not self._has_own_labels[key]:
            self.replaced.append(f"{image} for {original}")
        return not self._has_own_labels[key]


class _ImageIndex:
    """Finds images by the ends of their paths."""

    def __init__(self, files: Collection[Path]) -> None:
        images = [path for path in files if path.suffix.lower() in IMAGES]
        self.paths = {str(image): image for image in images}
        self.by_ending: dict[tuple[str, ...], list[Path]] = defaultdict(list)
        self.stems: dict[Path, set[str]] = defaultdict(set)
        for image in images:
            self.stems[image.parent].add(image.stem)
            for ending in _endings(image.as_posix()):
                self.by_ending[ending].append(image)

    def find_stated(self, text: str, file: Path) -> Path | None:
        """Return the image at the path `text`, which is relative to `file`."""
        return self.paths.get(os.path.normpath(file.parent / text.replace("\\", "/")))

    def find_labeled(self, text: str, file: Path) -> Path | None:
        """Return the image that is named like a file of Labelme, or else the image that the file names."""
        # Users rename an image together with Labelme's file, which then holds the old name.
        named = self.find(file.as_posix(), file)
        stated = self.find_stated(text, file)
        if named and stated and named.stem == stated.stem and named.suffix != stated.suffix:
            return stated  # The other one is usually a mask that was drawn from the file.
        return named or self.find(text, file)

    def find(self, text: str, file: Path) -> Path | None:
        """Return the image whose path ends most like `text` and lies closest to `file`, if it is unique."""
        if stated := self.find_stated(text, file):
            return stated
        candidates = next(filter(None, map(self.by_ending.get, _endings(text))), [])
        if len(candidates) < 2:
            return candidates[0] if candidates else None
        scores = {image: (*_closeness(image, file), text.endswith(image.name)) for image in candidates}
        second, first = sorted(scores, key=scores.__getitem__)[-2:]
        return first if scores[first] > scores[second] else None

    def find_other_scenes(self, images: Iterable[Path | None]) -> set[Path]:
        """Return the folders that were passed over for many of the found images, whose names they repeat.

        A single copy in another folder does not make that folder another scene.
        """
        matches = [image for image in images if image]
        counts = Counter(image.parent for image in matches)
        chosen = {(image.parent, image.stem) for image in matches}
        repeats = Counter(
            folder
            for image in matches
            for folder in {other.parent for other in self.by_ending[_endings(image.name)[-1]]}
            if (folder, image.stem) not in chosen
        )
        return {
            folder
            for folder, count in repeats.items()
            if 2 * count >= min(len(matches) - counts[folder], len(self.stems[folder]))
        }


def _closeness(image: Path, file: Path) -> tuple[bool, int, bool, int]:
    """Rank how well the place of an image fits an annotation file."""
    return (
        not (LABEL_WORDS.search(image.parent.name) or PICTURES_OF.search(image.parent.name)),
        len(set(image.parents) & set(file.parents)),
        split_of_folder(image.parent) == split_of_file(file),
        (words(image) & words(file)).total(),
    )


def _folder_of(text: str) -> str:
    return fold_name(text).rpartition("/")[0]


def _shared_parts(text: str, image: Path | None) -> int:
    """Count the last components that a name shares with the path of an image."""
    shared = set(_endings(text)) & set(_endings(image.as_posix())) if image else set()
    return max(map(len, shared), default=0)


def _endings(text: str) -> list[tuple[str, ...]]:
    """Return the last components of a path, the longest first, and then the same without the suffix."""
    paths = (
        tuple(spelling.split("/")) for spelling in (fold_name(text), os.path.splitext(fold_name(text))[0])
    )
    return [parts[start:] for parts in paths for start in range(len(parts))]
