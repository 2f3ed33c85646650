"""Random access to the consecutive frames of one camera."""

from collections.abc import Iterator
from dataclasses import replace
from itertools import accumulate, islice, pairwise
from pathlib import Path
from typing import NamedTuple

import numpy as np

from semraft.data.frames import Cut, FramePair, FramePairs
from semraft.data.frames.reading import pairs_at
from semraft.data.frames.video import frame_times
from semraft.inference.estimator.camera.repeats import ASSUMED_STEP_S
from semraft.inference.jobs.clips import Clip
from semraft.sample import Image


class Footage(NamedTuple):
    """A video, or one sequence of a folder."""

    frame_pairs: FramePairs
    cut: Cut
    available: range
    """The indices of the pairs that can be read."""
    chosen: range
    """The indices of the pairs that the user has selected."""
    step_s: float
    """The usual duration of a pair."""

    @classmethod
    def of(cls, clip: Clip, sequence: range, beyond_cut: bool) -> Footage:
        """Open a sequence of a clip. With `beyond_cut`, the frames around it are available too."""
        step_s = 1 / clip.frames_per_s if clip.frames_per_s else ASSUMED_STEP_S
        selected = cls(clip.frame_pairs, clip.cut, sequence, sequence, step_s)
        if not beyond_cut or not sequence:
            return selected
        if clip.frame_pairs.video is None:
            return selected._within(clip.whole_folder)
        before, first = divmod(clip.cut.first, clip.cut.every)
        frames = len(range(first, clip.frame_pairs.video.frames, clip.cut.every))
        chosen = range(before + sequence.start, before + sequence.stop)
        whole = Cut(first, None, clip.cut.every)
        return cls(replace(clip.frame_pairs, frames=frames), whole, range(frames - 1), chosen, step_s)

    def _within(self, folder: FramePairs) -> Footage:
        """Find the selected pairs among all pairs of their folder."""
        first = self.frame_pairs.files[self.chosen.start]
        if folder is self.frame_pairs or first not in folder.files:
            return self
        start = folder.files.index(first)
        sequences = (range(*ends) for ends in pairwise(accumulate(folder.lengths, initial=0)))
        available = next(sequence for sequence in sequences if start in sequence)
        return self._replace(
            frame_pairs=folder, available=available, chosen=range(start, start + len(self.chosen))
        )

    def widened(self, count: int) -> Footage:
        """Choose at least this many pairs, by adding the following pairs and then the preceding ones."""
        stop = min(max(self.chosen.stop, self.chosen.start + count), self.available.stop)
        start = max(min(self.chosen.start, stop - count), self.available.start)
        return self._replace(chosen=range(start, stop))

    def frame_of(self, index: int) -> int | Path:
        """Return the number or the file of a pair's first frame."""
        if self.frame_pairs.video is None:
            return self.frame_pairs.files[index][0]
        return self.cut.first + index * self.cut.every

    def read_consecutive(self, start: int, count: int) -> Iterator[FramePair]:
        """Read at most `count` pairs from an index on, up to the next gap."""
        name = None
        for pair in self.read_pairs(start, count):
            if name not in (None, pair.name):
                return
            name = pair.name2
            yield pair

    def read_earlier(self, stop: int, count: int) -> Iterator[FramePair]:
        """Read at most `count` pairs before an index."""
        if (start := max(stop - count, self.available.start)) < stop:
            yield from self.read_pairs(start, stop - start)

    def list_times(self) -> np.ndarray | None:
        """Return the start of each available pair and the end of the last, or None if they are not known."""
        start, stop = self.available.start, self.available.stop
        if self.frame_pairs.video is not None:
            times_s = frame_times(self.frame_pairs.video)
            return None if times_s is None else times_s[self.cut.first :: self.cut.every][start : stop + 1]
        pairs = self.frame_pairs.files[start:stop]
        files = [*(first for first, _ in pairs), pairs[-1][1]]
        known = self.frame_pairs.times_s
        return np.array([known[file] for file in files]) if files[0] in known else None

    def read_pairs(self, start: int, count: int) -> Iterator[FramePair]:
        """Read at most `count` pairs from an index on, up to a change of the frame size."""
        count = min(count, self.available.stop - start)
        return _while_same_size(pairs_at(self.frame_pairs, self.cut, start, count))

    def read_frames(self, start: int, count: int, stride: int) -> Iterator[Image]:
        """Read every Nth frame from the pair `start` on, for at most `count` steps."""
        count = min(count, (self.available.stop - start) // stride)
        if count < 1:
            return
        if self.frame_pairs.video is None:
            frames = _frames_of(self.read_pairs(start, count * stride))
            yield from islice(frames, 0, None, stride)
        else:
            cut = Cut(self.cut.first + start * self.cut.every, None, stride * self.cut.every)
            yield from _frames_of(_while_same_size(pairs_at(self.frame_pairs, cut, 0, count)))


def _while_same_size(pairs: Iterator[FramePair]) -> Iterator[FramePair]:
    shape = None
    for pair in pairs:
        if shape not in (None, pair.image1.shape):
            return
        shape = pair.image1.shape
        yield pair


def _frames_of(pairs: Iterator[FramePair]) -> Iterator[Image]:
    for number, pair in enumerate(pairs):
        if number == 0:
            yield pair.image1
        yield pair.image2
