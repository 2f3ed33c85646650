"""Tell the corrupt frames of an input from frames that were unreadable only for a while."""

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from semraft.data.frames import FramePair
from semraft.data.frames.reading import pairs_at
from semraft.inference.jobs.clips import Clip


class InputWatch:
    """Stops a job at a lost frame that is not simply corrupt, so that the job can resume from there."""

    def __init__(self, clip: Clip) -> None:
        self._clip = clip
        self._count = clip.frame_pairs.count
        self._states = {path: _read_state(path) for path in clip.files}

    def follow(self, pairs: Iterable[FramePair]) -> Iterator[FramePair]:
        """Yield the pairs of the input.

        Raises:
            OSError: A pair is missing, but its file has changed since the start, or can be read again.
        """
        expected = 0
        for pair in pairs:
            index = self._clip.index_of(pair)
            self._require_unchanged(expected, index)
            expected = index + 1
            yield pair
        self._require_unchanged(expected, self._count)

    def _require_unchanged(self, start: int, stop: int) -> None:
        frame_pairs = self._clip.frame_pairs
        if start >= stop:
            return
        files = self._clip.files
        is_back = False
        if frame_pairs.video is None:  # After a seek, a corrupt video may decode differently.
            files = [path for pair in frame_pairs.files[start:stop] for path in pair]
            is_back = any(pairs_at(frame_pairs, self._clip.cut, start, stop - start))
        if is_back or any(_read_state(path) != self._states[path] for path in files):
            raise OSError(
                f"{self._clip.inputs[0]} has changed or was unreadable during the job: once it is back, run "
                "the same command to resume"
            )


def _read_state(path: Path) -> tuple[int, int] | None:
    """Return the size and the time of a file, or None if it cannot be opened."""
    try:
        with path.open("rb") as file:
            status = os.fstat(file.fileno())
    except OSError:
        return None
    return status.st_size, status.st_mtime_ns
