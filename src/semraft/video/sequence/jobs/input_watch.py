"""Tell the corrupt frames of an input from frames that were unreadable only for a while."""

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from semraft.data.frames import FramePair
from semraft.video.sequence.jobs.clips import Clip


class InputWatch:
    """Stops a job at a lost frame if its file has changed or gone, so that the job can resume from there."""

    def __init__(self, clip: Clip) -> None:
        self._clip = clip
        self._count = clip.frame_pairs.count
        self._states = {path: _read_state(path) for path in clip.files}

    def follow(self, pairs: Iterable[FramePair]) -> Iterator[FramePair]:
        """Yield the pairs of the input.

        Raises:
            OSError: A pair is missing, and its file is not what it was when the job started.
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
        of_images = (path for pair in frame_pairs.files[start:stop] for path in pair)
        for path in of_images if frame_pairs.video is None else self._clip.files:
            if _read_state(path) != self._states[path]:
                raise OSError(
                    f"{path} has changed or become unreadable during the job: once it is back, run the same "
                    "command to resume"
                )


def _read_state(path: Path) -> tuple[int, int] | None:
    """Return the size and the time of a file, or None if it cannot be opened."""
    try:
        with path.open("rb") as file:
            status = os.fstat(file.fileno())
    except OSError:
        return None
    return status.st_size, status.st_mtime_ns
