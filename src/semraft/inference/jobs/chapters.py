"""Group the videos of a camera's memory card into recordings.

- Clips with a time in their name, such as `2024_0501_080000_0001F.MP4`, are joined if they have one camera
  and frame size, and one starts when the other ends.
- Consecutive segments of a route of openpilot, such as `ROUTE--3/fcamera.hevc`, are joined.
- GoPro's chapters of one recording, such as `GH020007.MP4`, are joined.
- Other videos of a folder are joined if their names differ only in numbers other than a date or a camera's.

The pause or overlap between two clips may be a tenth of the first clip's duration, but at least 2 s and at
most 6 s are allowed. Event clips and locked clips take their place in the trip, even if they have another
prefix or folder, such as `EV` or `RO`. Parking clips and copies of an event become separate drives.

Files that are passed in alphabetical order, as by a shell, are sorted by their times and numbers.
"""

import re
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from semraft.data.frames.sequences import mask_numbers
from semraft.inference.jobs.clip_names import DATE, WORD, ClipName, parse_clip_name
from semraft.inference.jobs.lengths import read_length

GOPRO = re.compile(r"G(?:OPR|[HXP]\d\d)(\d{4})")
"""GoPro's names, whose last number identifies the recording."""
SEGMENT_FOLDER = re.compile(r"(.*--[^/]+)(?:--|/)(\d+)")
"""openpilot's folders, which are named by a route and the number of a segment."""
MIN_SEAM_S = 2.0
MAX_SEAM_S = 6.0
SEAM_FRAC = 0.1
"""The pause or overlap after a clip may be this fraction of its duration, within the two limits above. Names
hold whole seconds, and cameras repeat or lose a few seconds when they start a file."""


class _TimedClip(NamedTuple):
    path: Path
    name: ClipName
    end_s: float


def group_chapters(
    videos: Sequence[Path], track: int | None = None, frames_per_s: float | None = None
) -> list[list[Path]]:
    """Return the files of each recording, in the order in which they were recorded.

    A camera's clips with times in their names are joined where one starts as the other ends. Other videos are
    joined by their numbers.

    Args:
        videos: The files, sorted by their names and numbers.
        frames_per_s: The frame rate, if it replaces the times in the files.
    """
    cameras: dict[object, list[_TimedClip]] = defaultdict(list)
    routes: dict[object, list[tuple[int, Path]]] = defaultdict(list)
    series: dict[object, list[Path]] = defaultdict(list)
    recordings = []
    for path in videos:
        segment = SEGMENT_FOLDER.fullmatch(path.absolute().parent.as_posix())
        if segment and path.stem.isalpha():
            routes[segment[1], path.name].append((int(segment[2]), path))
        elif (name := parse_clip_name(path)) is None:
            series[_series_key(path)].append(path)
        elif (length := read_length(path, track)) is None:
            recordings.append([path])  # Its job reports why it cannot be read.
        else:
            duration_s = length.frames / frames_per_s if frames_per_s else length.duration_s
            cameras[name.camera, length.size].append(_TimedClip(path, name, name.start_s + duration_s))
    recordings += series.values()
    for segments in routes.values():
        recordings += _join_segments(segments)
    for clips in cameras.values():
        recordings += _join_by_time(sorted(clips, key=lambda clip: clip.name.start_s))
    positions = {path: at for at, path in enumerate(videos)}
    return sorted(recordings, key=lambda paths: positions[paths[0]])


def find_same_camera(videos: Sequence[Path], track: int | None = None) -> list[Path]:
    """Return the first video, and the others whose names and frame size show that they have its camera.

    Only a dashcam's names with a time can show this, because any two cameras may number their files alike.
    """
    if not videos or (first := parse_clip_name(videos[0])) is None:
        return list(videos[:1])
    first_length = read_length(videos[0], track)
    names = {
        path: name
        for path in videos
        if (name := parse_clip_name(path)) and name.camera == first.camera
        if (length := read_length(path, track)) and first_length and length.size == first_length.size
    }
    # Clips that start together come from several cameras, so a number in their names tells those apart.
    starts_s = sorted(name.start_s for name in names.values())
    is_numbered = any(later - earlier < MIN_SEAM_S for earlier, later in pairwise(starts_s))
    return [path for path, name in names.items() if not is_numbered or name.numbers == first.numbers]


def _series_key(path: Path) -> object:
    """Return what the chapters of a recording share if their names hold no time."""
    gopro = GOPRO.fullmatch(path.stem)
    pattern = gopro[1] if gopro else mask_numbers(path.stem)
    # The only number of a name counts the chapters, even after the word `cam`.
    words = WORD.findall(path.stem.lower()) if pattern.count("#") > 1 else []
    return path.parent, pattern, *words, *DATE.findall(path.stem), path.suffix


def _join_segments(segments: list[tuple[int, Path]]) -> list[list[Path]]:
    """Join the numbered segments of a route, except across a missing segment."""
    recordings: list[list[Path]] = []
    expected = None
    for number, path in sorted(segments):
        if number != expected:
            recordings.append([])
        recordings[-1].append(path)
        expected = number + 1
    return recordings


def _join_by_time(clips: Sequence[_TimedClip]) -> list[list[Path]]:
    """Join the clips of one camera, which are sorted by their start.

    The best seams are closed first, so that the copy of an event does not displace the next regular clip.
    """
    following: dict[Path, Path] = {}
    continuations = set()
    for before, after in sorted(_find_seams(clips), key=lambda seam: _rank_seam(*seam)):
        if before.path not in following and after.path not in continuations:
            following[before.path] = after.path
            continuations.add(after.path)
    recordings: dict[object, list[Path]] = defaultdict(list)
    for clip in clips:
        if clip.path in continuations:
            continue
        paths = [clip.path]
        while paths[-1] in following:
            paths.append(following[paths[-1]])
        # Some cameras name all chapters by the start of the recording, and number them.
        key = clip.path if len(paths) > 1 else (clip.name.start_s, _series_key(clip.path))
        recordings[key] += paths
    return list(recordings.values())


def _find_seams(clips: Sequence[_TimedClip]) -> Iterator[tuple[_TimedClip, _TimedClip]]:
    """Yield each two clips of which the second starts about when the first ends."""
    starts_s = [clip.name.start_s for clip in clips]
    for before in clips:
        seam_s = min(max(SEAM_FRAC * (before.end_s - before.name.start_s), MIN_SEAM_S), MAX_SEAM_S)
        first = bisect_left(starts_s, before.end_s - seam_s)
        stop = bisect_right(starts_s, before.end_s + seam_s)
        for after in clips[first:stop]:
            if after.name.start_s > before.name.start_s and after.end_s > before.end_s:
                yield before, after


def _rank_seam(before: _TimedClip, after: _TimedClip) -> tuple[bool, float, bool]:
    """Prefer equal numbers, which may be a camera's, then the smallest pause, and then the same mode."""
    return (
        before.name.numbers != after.name.numbers,
        abs(after.name.start_s - before.end_s),
        _series_key(before.path) != _series_key(after.path),
    )
