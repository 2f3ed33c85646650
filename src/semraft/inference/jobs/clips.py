"""The inputs of a job: two images, a folder of frames, or each of several videos."""

import re
from bisect import bisect_right
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from fractions import Fraction
from functools import cached_property
from itertools import accumulate, chain, islice, pairwise
from pathlib import Path

import numpy as np

from semraft.config.formats import FORMATS, IMAGE_FORMATS
from semraft.data.frames import VIDEOS, WHOLE, Cut, FramePair, FramePairs, files_below
from semraft.data.frames.image_files import common_folder
from semraft.data.frames.reading import (
    are_listed_frames,
    is_video,
    name_selected,
    open_pairs,
    pairs_at,
    sample_images,
)
from semraft.data.frames.scene_change import is_scene_change
from semraft.data.frames.sequences import in_order
from semraft.data.frames.times import describe_unusual_rate
from semraft.data.objects.files.matching import InputFrames
from semraft.inference.estimator.camera.repeats import find_repeats
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.chapters import group_chapters
from semraft.inference.jobs.clip_names import parse_clip_name
from semraft.inference.writers.flow_picture import choose_scale
from semraft.inference.writers.overlay import is_overlay
from semraft.models.inputs import MIN_SIZE_PX
from semraft.ops.classical_flow import opencv_flow
from semraft.sample.geometry.sizes import reduced_size, shrink
from semraft.storage.digests import digest
from semraft.storage.hashes import hash_file, join_hashes
from semraft.storage.identity import Inputs
from semraft.storage.paths import absolute_path, below_common_folder, user_path
from semraft.system.notices import inform, option, warn

SCALE_PAIRS = 7
"""The overlay's scale is chosen from this many pairs, which are spread over the input."""
SCALE_RUN = 3
"""This many consecutive pairs are read for each, because a raised frame rate repeats most frames."""
SCALE_PIXELS = 130_000
"""These pairs are reduced to this size."""
STILL_WORDS = re.compile(
    r"thumb|preview|poster|(?<![a-z])(thm|thmbnl|cover|photo|snap|snapshot)s?(?![a-z])", re.IGNORECASE
)
"""Words in the path of an image beside videos that mark a thumbnail or a photo."""
GENERIC_FOLDER = re.compile(
    r"(data|frames?|images?|imgs?|pictures?|rgb|colou?r|png|jpe?g|left|right|cam|camera)[-_]?\d{0,2}",
    re.IGNORECASE,
)
"""The name of a folder of frames that does not tell its drive from others."""


class Clip:
    """One input and its pairs.

    Args:
        inputs: Two or more images, a folder of frames, or a video or its chapters.
        options: The options that select the frames.
        name: For a video, the start of the names of its files. Default: the video's name.
        quiet: Do not report the track and the times.

    Raises:
        ValueError: The input cannot be read, or does not have the selected frames.
    """

    def __init__(
        self, inputs: Sequence[Path], options: JobOptions, name: str = "", quiet: bool = False
    ) -> None:
        self.inputs = inputs
        self.cut = options.cut
        self._stated_rate = options.frames_per_s
        self.frame_pairs = frame_pairs = open_pairs(
            inputs, options.cut, options.track, options.frames_per_s, options.chapters
        )
        path = common_folder(inputs) if are_listed_frames(inputs) else absolute_path(inputs[0])
        video = frame_pairs.video
        self.name = name or (path.name if path.is_dir() else path.stem)
        self.title = _title_folder(path) if path.is_dir() and not name else self.name
        """The name that the page shows."""
        self.files = list(frame_pairs.names) if video is None else list(inputs)
        rate = frame_pairs.timing.frames_per_s
        self.frames_per_s = rate / self.cut.every if rate else None
        """The usual rate of the selected frames, if it is known."""
        self._pairs = {file: index for index, (file, _) in enumerate(frame_pairs.files)}
        self._names = {frame_pairs.names[file] for file in self._pairs}
        ends = pairwise(accumulate(frame_pairs.lengths or [frame_pairs.count], initial=0))
        self.sequences = [range(start, stop) for start, stop in ends]
        if video is None and options.track is not None:
            raise ValueError(f"{option('track')} applies only to a video")
        if video is not None:
            video.name = self.name
            if video.tracks > 1 and options.track is None and not quiet:
                inform(
                    f"{video.path} has {video.tracks} video tracks, and track {video.track} is used: "
                    f"{option('track')} selects another, counted from 0"
                )
        if not quiet:
            self._report_timing(any(FORMATS[name].is_table for name in options.formats))

    @cached_property
    def _hashes(self) -> dict[Path, bytes]:
        if sum(path.stat().st_size for path in self.files if path.exists()) > 10**9:
            inform(f"reading {self.name} once, to recognize it when the job is resumed")
        return {path: hash_file(path) for path in self.files}

    @cached_property
    def content(self) -> str:
        """A hash of the contents of the input's files."""
        return join_hashes(self._hashes[path] for path in self.files)

    @cached_property
    def digests(self) -> Inputs:
        """What identifies the input in the record of its results. Each track of a video is another input."""
        place = digest([path.resolve() for path in self.inputs])
        video = self.frame_pairs.video
        track = [str(video.track).encode()] if video and video.track else []
        return {place: list(dict.fromkeys(join_hashes([self._hashes[path], *track]) for path in self.files))}

    def digest_sources(self, pair: FramePair) -> list[str]:
        """Hash the files that a pair comes from."""
        if self.frame_pairs.video is not None:
            return list(chain(*self.digests.values()))
        return [join_hashes([self._hashes[path]]) for path in self.frame_pairs.files[self.index_of(pair)]]

    @cached_property
    def whole_folder(self) -> FramePairs:
        """The pairs of a folder without the limits of the selected range."""
        if self.cut.first == 0 and self.cut.last is None:
            return self.frame_pairs
        whole = open_pairs(self.inputs, frames_per_s=self._stated_rate)
        if self.cut.every == 1:
            return whole
        # Every Nth frame is counted from the range's start, so the whole must start in step with it.
        preceding = {second: first for first, second in whole.files}
        frames = [self.frame_pairs.files[0][0]]
        while frames[-1] in preceding:
            frames.append(preceding[frames[-1]])
        start = whole.frame_numbers[frames[:: self.cut.every][-1]]
        return open_pairs(self.inputs, Cut(start, None, self.cut.every), frames_per_s=self._stated_rate)

    def _report_timing(self, writes_seconds: bool) -> None:
        rate, source = self.frame_pairs.timing
        path = self.inputs[0]
        has_untimed_files = any(file not in self.frame_pairs.times_s for file in self._pairs)
        if rate and (notice := describe_unusual_rate(rate)):
            self.frame_pairs.notices.append(f"{path}: {notice}")
        elif rate and self.frame_pairs.count > 1:
            inform(f"times of {self.name}: from {source}, usually {rate:.5g} frames/s")
        if (has_untimed_files and writes_seconds) or (self.frame_pairs.video and not rate):
            self.frame_pairs.notices.append(
                f"{path}: the frame rate is unknown, so seconds and speeds are left empty: "
                f"state it with {option('frames_per_s')}"
            )

    def index_of(self, pair: FramePair) -> int:
        """Return the position of a pair among the selected pairs."""
        if isinstance(pair.source, Path):
            return self._pairs[pair.source]
        return (pair.source - self.cut.first) // self.cut.every

    def sequence_of(self, pair: FramePair) -> range:
        """Return the indices of the pairs that come from the same camera as this pair."""
        after = bisect_right(self.sequences, self.index_of(pair), key=lambda sequence: sequence.start)
        return self.sequences[max(after - 1, 0)]

    def position(self, pair: FramePair) -> tuple[int, float | None]:
        """Return the number of a pair's first frame in the input, and its time in seconds if it is known."""
        number = self.frame_pairs.frame_numbers[pair.source] if isinstance(pair.source, Path) else pair.source
        return number, pair.time_s

    def has_pair(self, name: str) -> bool:
        """Return whether a pair of this input has this name, also outside the selected frames."""
        if self.frame_pairs.video is None:
            return name in self._names
        return re.fullmatch(rf"{re.escape(self.name)}_\d{{6,}}", name) is not None

    def is_result(self, file: str) -> bool:
        """Return whether a file is named like a result of this input, in any format."""
        return any(
            name == self.name if kind.is_table else self.has_pair(name)
            for kind in FORMATS.values()
            for ending in kind.endings
            if (name := file.removesuffix(ending)) != file
        )

    def name_results(self, formats: Sequence[str]) -> Iterator[str]:
        """Yield the names of the files that the selected pairs get in these formats."""
        frame_pairs = self.frame_pairs
        pairs = sorted(self._names)
        frames = sorted({frame_pairs.names[file] for pair in frame_pairs.files for file in pair})
        if frame_pairs.video is not None:
            frames = list(name_selected(self.name, self.cut, frame_pairs.count + 1))
            pairs = frames[:-1]
        for kind in (name for name in formats if name != "colmap"):  # Its endings vary.
            names = [self.name] if FORMATS[kind].is_table else frames if kind in IMAGE_FORMATS else pairs
            yield from (f"{name}{FORMATS[kind].ending}" for name in names)

    def frames(self, size: tuple[int, ...]) -> InputFrames:
        """Describe the frames, which have this height and width, to a source of objects."""
        if (video := self.frame_pairs.video) is None:
            return InputFrames.of_images(self.files, size, self._pairs)
        used = range(self.cut.first, video.frames, self.cut.every)[: self.frame_pairs.count]
        return InputFrames.of_video(video.path, video.frames, size, used)

    def pixel_aspect(self, size: tuple[int, ...]) -> Fraction:
        """Return the width of a pixel divided by its height, in frames of this height and width."""
        if (video := self.frame_pairs.video) is None:
            return Fraction(1)
        return video.pixel_aspect if size == video.size else 1 / video.pixel_aspect  # They may be rotated.

    @cached_property
    def color_scale_px(self) -> float:
        """The flow that has the full color, which is chosen from the classical flow of some pairs.

        They are spread over the whole input, so that all its ranges get the same colors.
        """
        cut = Cut(0, None, self.cut.every)
        if (video := self.frame_pairs.video) is None:
            whole = self.whole_folder
        else:
            frames = len(range(0, video.frames, cut.every))
            whole = replace(self.frame_pairs, frames=frames, count=frames - 1)
        starts = np.linspace(0, whole.count - 1, SCALE_PAIRS).astype(int)
        places = np.unique(np.minimum(starts[:, None] + np.arange(SCALE_RUN), whole.count - 1)).tolist()
        pairs, zooms = [], []
        for image1, image2 in sample_images(whole, cut, places):
            if min(image1.shape[:2]) >= MIN_SIZE_PX:
                small = reduced_size(image1.shape, SCALE_PIXELS)
                pairs.append((shrink(image1, small), shrink(image2, small)))
                zooms.append(np.float32(image1.shape[1] / small[1]))
        fresh = np.flatnonzero(~find_repeats(pairs))
        chosen = (
            at for at in fresh[:: 1 + len(fresh) // (SCALE_PAIRS + 1)] if not is_scene_change(*pairs[at])
        )
        return choose_scale(zooms[at] * opencv_flow(*pairs[at]) for at in chosen)


def _title_folder(folder: Path) -> str:
    """Return a folder's name with as many parents as identify it, such as `drive_0013/image_02/data`."""
    top = folder
    # The name of the home folder is the user's.
    while GENERIC_FOLDER.fullmatch(top.name) and top.parent.name and top.parent != user_path("~"):
        top = top.parent
    return folder.relative_to(top.parent).as_posix()


def videos_below(folder: Path) -> list[Path]:
    """Return the videos in a folder and its subfolders, without the overlays that semraft wrote."""
    below = (folder / path for path in files_below(folder) if path.suffix.lower() in VIDEOS)
    return [path for path in below if not is_overlay(path)]


def find_videos(inputs: Sequence[Path]) -> dict[Path, str]:
    """Return the name of each video if the inputs are several videos or a folder of them, and else nothing.

    A video is named by its path below the common folder, with its extension only where that is needed.
    Videos that are passed one by one keep only their last folder, if that tells them apart.
    """
    if len(inputs) == 1 and inputs[0].is_dir():
        videos = videos_below(inputs[0])
        if videos and _has_frames(inputs[0], len(videos)):
            warn(f"{inputs[0]} holds frames, so its videos are not used: pass {videos[0]} to predict a video")
            return {}
    elif len(inputs) > 1 and all(map(is_video, inputs)):
        videos = list(inputs)
    else:
        return {}
    places = {absolute_path(path): path for path in videos}
    folders = [absolute_path(inputs[0])] if len(inputs) == 1 else [path.parent for path in places]
    names = below_common_folder(list(places), folders)
    if len(inputs) > 1 and len(set(short := [Path(*name.parts[-2:]) for name in names])) == len(names):
        names = short
    stems = {path: name.with_suffix("").as_posix() for path, name in zip(places.values(), names, strict=True)}
    counts = Counter(stems.values())
    return {path: stem if counts[stem] == 1 else f"{stem}_{path.suffix[1:]}" for path, stem in stems.items()}


def find_recordings(
    inputs: Sequence[Path], chapters: bool, track: int | None = None, frames_per_s: float | None = None
) -> dict[tuple[Path, ...], str]:
    """Return the files and the name of each recording among the videos of `find_videos`.

    With `chapters`, the named videos are one recording, and `group_chapters` groups the videos of a folder.
    """
    videos = find_videos(inputs)
    if not (chapters and videos):
        return {(path,): name for path, name in videos.items()}
    if len(inputs) > 1:
        groups = [_order_named(list(videos), track, frames_per_s)]
    else:
        groups = group_chapters(sorted(videos, key=in_order), track, frames_per_s)
        if len(groups) == len(videos):
            warn(
                f"{option('chapters')} joined nothing in {inputs[0]}, because no video continues another by "
                "the time or the number in its name: to join videos anyway, pass their files in order"
            )
        else:
            drives = "one drive" if len(groups) == 1 else f"{len(groups)} drives"
            inform(f"joined the {len(videos)} videos of {inputs[0]} into {drives}")
    return {tuple(paths): videos[paths[0]] for paths in groups}


def _order_named(videos: list[Path], track: int | None, frames_per_s: float | None) -> list[Path]:
    """Order the chapters that the user has named, and warn if their times show several recordings."""
    starts_s = {path: name.start_s for path in videos if (name := parse_clip_name(path))}
    has_times = len(starts_s) == len(videos)
    # A shell sorts `10` before `2`, and `EVT` before `REC`. Any other order is the user's.
    if videos == sorted(videos):
        videos = sorted(videos, key=lambda path: (starts_s[path] if has_times else 0, in_order(path)))
    if has_times and len(groups := group_chapters(videos, track, frames_per_s)) > 1:
        warn(
            f"the named videos are joined into one drive, although {groups[1][0]} seems to start another "
            "trip or camera: pass their folder to separate them"
        )
    return videos


def _has_frames(folder: Path, videos: int) -> bool:
    """Return whether a folder with videos has consecutive frames, as opposed to thumbnails and photos."""
    try:
        frame_pairs = open_pairs([folder])
    except ValueError:
        return False
    numbered = {
        index: files
        for index, files in enumerate(frame_pairs.files)
        if all(
            re.search(r"\d", file.stem) and not STILL_WORDS.search(frame_pairs.names[file]) for file in files
        )
    }
    if len(set(chain(*numbered.values()))) <= videos:  # Each video may have a thumbnail with any name.
        return False
    pairs = (pair for index in numbered for pair in pairs_at(frame_pairs, WHOLE, index))
    return any(not is_scene_change(pair.image1, pair.image2) for pair in islice(pairs, 5))
