"""Pairing of frames by the numbers in their names and, if there is flow, by how well the flow fits them.

A flow file may belong to consecutive frames or to frames with the same number in two folders. It may belong
to either camera, point forward or backward, and use one of several encodings. The interpretation with the
lowest photometric error is chosen.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import reduce
from itertools import permutations
from operator import and_
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np

from semraft.data.describe.excluded_scenes import ExcludedScenes
from semraft.data.describe.kinds import Kind
from semraft.data.describe.other_scenes import role_words, within_scenes
from semraft.data.file_names import FrameNames, numbers, series_name, words
from semraft.data.files.flow_units import RELATIVE_ENCODINGS, FlowUnits, find_zeros
from semraft.data.files.formats import read_flow
from semraft.data.files.pictures import read_full_depth, scale_together
from semraft.data.frames import consecutive
from semraft.data.frames.sequences import in_order
from semraft.ops.bounds import in_frame
from semraft.ops.warp import match_positions
from semraft.sample import DamagedFile, Flow, Image, Mask, spread
from semraft.system.notices import join_some

TRIED = 4
"""Number of flow files, spread evenly, whose fit is measured."""
MAX_ERROR_RATIO = 0.9
"""Maximum ratio of the photometric error with the flow to the error with zero flow for a good fit."""
ALIKE_RATIO = 1.05
"""Two interpretations fit equally well if their errors differ by less than this factor."""
MAX_RESCALED_RATIO = 0.7
"""An encoding other than the format's usual one is chosen only if it reduces the error to this fraction."""
NEXT = "each frame with the next one"
_IN_ORDER = re.compile(
    r"first (source|src|prev|previous|first|before), then (target|tgt|dst|next|curr?|current|second|after)$"
)
"""Matches the pairings of `_across` whose names state the order of the frames."""


@dataclass(eq=False)
class Family:
    """Files of one kind whose names differ from the names of their frames by the same words."""

    kind: Kind
    files: dict[Path, list[Path]] = field(default_factory=dict)
    """The frames that each file may belong to."""
    words: frozenset[str] = frozenset()
    """The words that occur in the paths of the files but not in the paths of their frames."""

    @property
    def name(self) -> str:
        """The names of the first series in this group, or of their folders if there are many series."""
        series = sorted({series_name(path) for path in self.files})
        folders = sorted({name.rpartition("/")[0] or "." for name in series})
        if len(series) > 2 and len(folders) <= 3:
            return ", ".join(f"{folder}/" for folder in folders)
        return join_some(series, 2)

    def of_frame(self) -> dict[Path, Path]:
        """Return the file of each frame."""
        return {frame: path for path, frames in self.files.items() for frame in frames}


class Candidate(NamedTuple):
    """Two frames that may form a pair. `scene` names their sequence, and `how` describes the pairing."""

    image1: Path
    image2: Path
    scene: str
    how: str

    @property
    def is_still(self) -> bool:
        """Whether this is a single still image."""
        return self.image1 == self.image2


type Pairs = Sequence[tuple[Candidate, Path | None]]
"""Pairs of frames, each with its flow file."""


class Fit(NamedTuple):
    """An interpretation of a group of flow files, with its photometric error."""

    family: Family
    how: str
    camera: tuple[str, ...]
    """The words that distinguish the first frame's path from other frames with the same number."""
    error: float
    """Mean absolute difference between the frames along the flow, from 0 to 255."""
    zero_error: float
    """The same difference with zero flow."""
    valid_frac: float
    files: int
    units: FlowUnits = FlowUnits()


def frames_of(pairs: Iterable[Candidate]) -> set[Path]:
    """Return the frames of some pairs."""
    return {frame for pair in pairs for frame in (pair.image1, pair.image2)}


def families_of(
    kinds: dict[Path, Kind], frames: Sequence[Path], excluded: Sequence[Path] = ()
) -> tuple[list[Family], list[Path]]:
    """Group ground-truth files by kind and naming scheme. Also return the files that match no frame."""
    names, families, orphans = FrameNames(frames), dict[object, Family](), []
    scenes = ExcludedScenes(kinds, frames, excluded)
    matches = {path: [frame for frame in names.of(path) if not scenes.claims(path, frame)] for path in kinds}
    for path, owners in within_scenes(matches, kinds, frames).items():
        if not owners:
            orphans.append(path)
            continue
        kind = kinds[path]
        role = role_words(path, owners[0])
        key = kind.stated or (kind.name, kind.encoding, path.suffix.lower(), role)
        families.setdefault(key, Family(kind, words=role)).files[path] = owners
    return list(families.values()), orphans


def pair_up(
    folder: Path, frames: Sequence[Path], flows: Sequence[Family], units: FlowUnits | None = None
) -> tuple[list[tuple[Candidate, Path | None]], Fit | None]:
    """Find the frame pairs that the flow explains best, and return them with their flow files and the fit.

    If no flow has the size of the frames, the pairs are frames with names such as source and target, or else
    consecutive frames, of the left camera if there are two. `units` is the stated encoding of the flow.

    Raises:
        ValueError: If `units` fits none of the flow files.
    """
    following = [
        Candidate(frame1, frame2, sequence[0][0].with_suffix("").as_posix(), NEXT)
        for sequence in consecutive(frames)
        for frame1, frame2 in sequence
    ]
    by_first: dict[Path, list[Candidate]] = defaultdict(list)
    for candidate in (*following, *(_across(frames) if flows else ())):
        by_first[candidate.image1].append(candidate)
    if units and not any(_units_to_try(folder, family, units) for family in flows):
        reason = units.mismatch(str(next(iter(flows[0].files)))) if flows else "no flow was found"
        raise ValueError(f"--encoding and --flow-scale do not apply: {reason}")
    fits = [fit for family in flows for fit in _fits(folder, family, by_first, units)]
    if not fits:
        if named := [candidate for candidate in _across(frames) if _IN_ORDER.search(candidate.how)]:
            return [(pair, None) for pair in sorted(named, key=lambda pair: in_order(pair.image1))], None
        names = {frame.as_posix().lower() for frame in frames}
        eyes = {name for name in names if "right" in name and name.replace("right", "left") in names}
        return [(pair, None) for pair in following if pair.image1.as_posix().lower() not in eyes], None
    best = _best([fit for fit in fits if units or fit.units.encoding == fit.family.kind.encoding])
    rescaled = _best(fits)
    if rescaled.error < min(MAX_RESCALED_RATIO * best.error, MAX_ERROR_RATIO * rescaled.zero_error):
        best = rescaled
    pairs = [
        (candidate, path)
        for path, owners in best.family.files.items()
        for owner in owners
        if len(owners) == 1 or _camera(owner, owners) == best.camera
        for candidate in by_first[owner]
        if candidate.how == best.how
    ]
    return sorted(pairs, key=lambda pair: in_order(pair[0].image1)), best


def _across(frames: Sequence[Path]) -> Iterator[Candidate]:
    """Yield frames with the same number from two series whose names differ in one word, in both orders."""
    groups: dict[tuple[str, ...], dict[tuple[int, ...], Path]] = defaultdict(dict)
    for frame in frames:
        name = f"{frame.parent.as_posix()}/{series_name(Path(frame.name))}".lower()
        groups[tuple(re.findall(r"\d+|#|[^\W\d_]+", name))][numbers(frame.stem)] = frame
    alike: dict[tuple[int, tuple[str, ...]], list[tuple[str, ...]]] = defaultdict(list)
    for group in groups:
        for place in range(len(group)):
            alike[place, (*group[:place], *group[place + 1 :])].append(group)
    for (place, _), couple in alike.items():
        if len(couple) == 2:
            for first, second in permutations(couple):
                for number in groups[first].keys() & groups[second].keys():
                    frame = groups[first][number]
                    how = f"frames with the same number, first {first[place]}, then {second[place]}"
                    yield Candidate(frame, groups[second][number], frame.with_suffix("").as_posix(), how)


def _camera(frame: Path, frames: Sequence[Path]) -> tuple[str, ...]:
    """Return the words and numbers that distinguish a frame's path from other frames with the same number."""
    shared = reduce(and_, map(words, frames))
    return tuple(sorted((words(frame) - shared).elements()))


def read_pair(folder: Path, pair: Candidate, upright: bool = False) -> list[Image]:
    """Read the frames of a pair with 8 bits per channel."""
    return scale_together([read_full_depth(folder / name, upright) for name in (pair.image1, pair.image2)])


def _best(fits: Sequence[Fit]) -> Fit:
    """Return the fit with the lowest error. On a tie, prefer dense flow and consecutive frames."""
    most = max(fit.files for fit in fits)
    enough = [fit for fit in fits if 2 * fit.files >= most]
    least = min(fit.error for fit in enough)
    alike = [fit for fit in enough if fit.error <= ALIKE_RATIO * least]
    return max(alike, key=lambda fit: (fit.valid_frac, fit.how == NEXT, -len(fit.camera)))


def _units_to_try(folder: Path, family: Family, stated: FlowUnits | None) -> list[FlowUnits]:
    """Return the flow units that the user specified, or else the candidate units for the file format."""
    kind, first = family.kind, next(iter(family.files))
    if stated is not None:
        units = stated._replace(encoding=stated.encoding or kind.encoding)
        return [] if units.mismatch(first.name) else [units]
    if kind.encoding:
        return [FlowUnits(kind.encoding), *([FlowUnits("dsec")] if kind.encoding == "kitti" else [])]
    with suppress(DamagedFile, OSError):
        if np.abs(read_flow(folder / first)[0]).max() <= 2:  # No relative encoding has larger values.
            return [FlowUnits(), *map(FlowUnits, RELATIVE_ENCODINGS)]
    return [FlowUnits()]


def _fits(
    folder: Path, family: Family, by_first: dict[Path, list[Candidate]], stated: FlowUnits | None
) -> Iterator[Fit]:
    usable = [(path, owners) for path, owners in family.files.items() if any(by_first[p] for p in owners)]
    tried_units = _units_to_try(folder, family, stated)
    measured: dict[tuple[str, tuple[str, ...], FlowUnits], list[tuple[float, ...]]] = defaultdict(list)
    for path, owners in spread(usable, TRIED):
        with suppress(DamagedFile, OSError):
            flows = {
                units: units.read(folder / path, use_mask=not family.kind.holds_occlusion)
                for units in tried_units
            }
            for candidate in (candidate for owner in owners for candidate in by_first[owner]):
                image1, image2 = read_pair(folder, candidate)
                for units, (flow, valid) in flows.items():
                    if image1.shape[:2] == image2.shape[:2] == valid.shape and valid.any():
                        key = candidate.how, _camera(candidate.image1, owners), units
                        measured[key].append((*_errors(image1, image2, flow, valid), float(valid.mean())))
    for (how, camera, units), measurements in measured.items():
        error, zero_error, valid_frac = np.mean(measurements, axis=0).tolist()
        yield Fit(family, how, camera, error, zero_error, valid_frac, len(measurements), units)


def _errors(
    image1: Image,
    image2: Image,
    flow: Flow,
    valid: Mask,
) -> tuple[float, float]:
    """Return the photometric error with the flow and with zero flow. Flow out of the image counts as zero."""
    # Zeros may stand for unknown flow, and many of them would make all interpretations look alike.
    if (moving := valid & ~find_zeros(flow, valid.shape)).any():
        valid = moving
    x, y = match_positions(flow)
    fetched = np.where(in_frame(x, y)[..., None], cv2.remap(image2, x, y, cv2.INTER_LINEAR), image2)
    error, zero_error = (float(cv2.absdiff(image1, other)[valid].mean()) for other in (fetched, image2))
    return error, zero_error
