"""Find the frames in a folder, as opposed to ground truth, label images and the outputs of semraft."""

import os
import re
from collections import defaultdict
from collections.abc import Sequence
from functools import cache
from itertools import combinations
from pathlib import Path

import numpy as np

from semraft.config.formats import FORMATS, IMAGES
from semraft.data.files.pictures import read_full_depth
from semraft.data.frames.sequences import mask_numbers, stems_without_hashes
from semraft.data.frames.video import VIDEOS
from semraft.sample import DamagedFile
from semraft.storage.output_folder import written_before

OUTPUT_ENDINGS = tuple(end[:-4] for kind in FORMATS.values() for end in kind.endings if end.endswith(".png"))
"""Suffixes that `semraft predict` appends to the name of a pair for the images that it writes."""
TRUTH_FOLDERS = {
    *("flow_occ", "flow_noc", "disp_occ", "disp_noc", "disp_occ_0", "disp_noc_0", "disp_occ_1", "disp_noc_1"),
    *("obj_map", "semantic", "semantic_rgb", "instance", "cls", "inst", "occlusions", "invalid", "flow_viz"),
    *("forwardFlow", "backwardFlow", "depth", "classSegmentation", "instanceSegmentation"),
    *("flow_occlusions", "flow_unc", "maps", "gtFine", "gtCoarse", "classes", "instances"),
}
"""Subfolders in which public datasets and `semraft label` store ground truth. They never hold frames."""
LABEL_WORDS = re.compile(
    r"label|mask|class|instance|semantic|panoptic|segmentation|gtfine|gtcoarse|annotation"
    r"|(?<![a-z])(segs?|semseg|gt|inst|occ)(?![a-z])",
    re.IGNORECASE,
)
"""Words in the name of a file or its folder that suggest a label image."""
MEASUREMENT_WORDS = re.compile(r"flow|depth|disp(?!lay)", re.IGNORECASE)
"""Words in the name of a file or its folder that suggest a measurement rather than a frame."""
MIN_FLAT_FRAC = 0.8
"""In a label image, at least this fraction of the pixels equals its right neighbor."""
MAX_LABEL_VALUES = 1024
"""A label image has at most this many colors."""


def find_frames(folder: Path) -> tuple[list[Path], list[Path]]:
    """Return the sorted frames of a folder, and its images that hold labels, masks, flow or depth.

    Subfolders are searched if the folder itself has fewer than two images.
    Hidden files, `TRUTH_FOLDERS`, thumbnails and the outputs of `semraft predict` are ignored. A series
    counts as labels if it looks like labels, and either its name suggests labels or another series looks like
    camera images. Rendered frames with flat colors are therefore frames if the folder has nothing else.
    """

    def series_among(files: Sequence[Path]) -> list[list[Path]]:
        outputs, videos = find_outputs(files), {path.stem for path in files if path.suffix.lower() in VIDEOS}
        series: dict[tuple[Path, str, str], list[Path]] = defaultdict(list)
        images = [path for path in files if _is_image(path) and path not in outputs]
        for path, stem in stems_without_hashes(images).items():
            series[path.parent, mask_numbers(stem), path.suffix.lower()].append(path)
        return [paths for paths in series.values() if not _are_thumbnails(paths, videos)]

    series = series_among(sorted(folder.iterdir()))
    if sum(map(len, series)) < 2:
        below = [folder / path for path in files_below(folder) if not TRUTH_FOLDERS & set(path.parts)]
        series = series_among(below)
    suspects = [paths for paths in series if _look_like_labels(paths, _is_named(paths[0], LABEL_WORDS))]
    if len(suspects) == len(series):
        named = (paths for paths in suspects if _is_named(paths[0], LABEL_WORDS) or _is_measurement(paths[0]))
        suspects = [paths for paths in named if _look_like_labels(paths, may_be_blank=False)]
    labels = {path for paths in suspects for path in paths}
    return sorted({path for paths in series for path in paths} - labels), sorted(labels)


def files_below(folder: Path) -> list[Path]:
    """Return the sorted relative paths of all files in a folder and its subfolders, except hidden ones.

    Pipes and devices are left out. Symbolic links to folders are followed, and each folder is visited once.
    """
    files, visited = [], set()
    for place, folders, names in os.walk(folder, followlinks=True):
        if (real := os.path.realpath(place)) in visited:
            folders.clear()
            continue
        visited.add(real)
        folders[:] = sorted(name for name in folders if not name.startswith("."))
        files += [Path(place, name).relative_to(folder) for name in names if _is_file(Path(place, name))]
    return sorted(files)


def find_outputs(files: Sequence[Path]) -> set[Path]:
    """Return the images among some files that `semraft predict` wrote.

    The record of their output folder lists them, or they are named after a frame, a video or a .flo file.
    """
    patterns = {mask_numbers(path.stem) for path in files if path.suffix.lower() in IMAGES}
    patterns |= {f"{mask_numbers(path.stem)}_#" for path in files if path.suffix.lower() in VIDEOS}

    @cache
    def recorded(folder: Path) -> set[Path]:
        return {folder / name for name in written_before(folder)}

    def is_output(path: Path, source: str) -> bool:
        if mask_numbers(source) in patterns or path.with_name(f"{source}.flo").exists():
            return True
        return any(path.absolute() in recorded(folder) for folder in path.absolute().parents)

    return {
        path
        for path in files
        for ending in OUTPUT_ENDINGS
        if path.stem.endswith(ending) and _is_image(path) and is_output(path, path.stem.removesuffix(ending))
    }


def _is_file(path: Path) -> bool:
    """Return whether a path is a visible file. A broken link counts, so that it is reported as lost."""
    return not path.name.startswith(".") and (path.is_file() or not path.exists())


def _is_image(path: Path) -> bool:
    return path.suffix.lower() in IMAGES and _is_file(path)


def _are_thumbnails(paths: Sequence[Path], videos: set[str]) -> bool:
    """Return whether most images of a series hold the name of another video each, as `clip7_thumb` does."""
    named: set[str] = set()
    for stem in (path.stem for path in paths if len(paths) < 2 * len(videos)):
        edges = [0, *(word.end() for word in re.finditer(r"\d+|[a-zA-Z]+|.", stem))]
        named |= videos & {stem[start:end] for start, end in combinations(edges, 2)}
    return len(paths) < 2 * len(named)


def _is_named(path: Path, words: re.Pattern[str]) -> bool:
    """Return whether the name of a file or of its folder contains one of the words."""
    return words.search(f"{path.absolute().parent.name}/{path.stem}") is not None


def _is_measurement(path: Path) -> bool:
    """Return whether a file is named and encoded like 16-bit flow, depth or disparity."""
    if not _is_named(path, MEASUREMENT_WORDS):
        return False
    try:
        pixels = read_full_depth(path)
    except DamagedFile, OSError:
        return False
    is_gray, has_flags = (pixels[..., :1] == pixels).all(), np.isin(pixels[..., 2], (0, 1, 65535)).all()
    return pixels.dtype == np.uint16 and bool(is_gray or has_flags)


def _look_like_labels(paths: Sequence[Path], may_be_blank: bool) -> bool:
    """Return whether the first, middle and last file of a series look like labels or measurements."""
    if paths[0].suffix.lower() != ".png" and not _is_named(paths[0], LABEL_WORDS):
        return False
    if _is_measurement(paths[0]):
        return True
    has_regions = False
    for path in dict.fromkeys((paths[0], paths[len(paths) // 2], paths[-1])):
        try:
            pixels = read_full_depth(path)
        except DamagedFile, OSError:
            continue  # The file is reported when it is read as a frame.
        values = pixels.astype(np.int64) @ np.array([1 << 32, 1 << 16, 1])
        if np.mean(values[:, 1:] == values[:, :-1]) < MIN_FLAT_FRAC:
            return False
        count = len(np.unique(values))
        if count > MAX_LABEL_VALUES:
            return False
        has_regions |= count > 1 or may_be_blank
    return has_regions
