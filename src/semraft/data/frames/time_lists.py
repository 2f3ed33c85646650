"""The reader of text files that list the time of each frame."""

import re
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

import numpy as np
from jaxtyping import Float64

from semraft.storage.table_rows import ListEntry, read_list, without_placeholder

TIME_LISTS = ("timestamps.txt", "times.txt")
"""Files with the time of frame n in line n, beside the folder of the frames, as in KITTI raw and odometry."""
_TIME = re.compile(r"\W*(\d|inf$)|#\S+[!?]$", re.IGNORECASE)
"""Matches a time, also a broken one or a spreadsheet's error. As a title, it would shift all later times."""


def read_times(
    path: Path, numbers: Sequence[int], first: int, last: int
) -> tuple[Float64[np.ndarray, " N"], float]:
    """Return the seconds of some frames from the first of them, and that frame's time on the list's clock.

    Args:
        path: A file with a number of seconds or a date in each line, optionally below a title.
        numbers: The numbers of the frames, in order.
        first: The lowest number in the frames' folder. The list starts with this frame if it has just enough
            times, since FFmpeg counts from 1. Otherwise it starts with frame 0.
        last: The highest number in that folder.

    Raises:
        ValueError: The time of a frame is missing, invalid or out of order. The message names its line.
    """
    entries = _without_title(read_list(path))
    filled = [entry for entry in entries if entry.text]
    # Unless the other lines suffice, a blank one keeps the place of a frame without a time, as in KITTI.
    entries = filled if len(filled) == last - first + 1 else entries
    start = first if len(entries) == last - first + 1 else 0
    if max(numbers) - start >= len(entries):
        raise ValueError(
            f"{path}: has {len(filled)} times for the frames {first} to {last}: write a line for each number"
        )
    entries = [entries[number - start] for number in numbers]
    _reject_counter(path, filled)
    has_dates = ":" in entries[0].text
    times = np.array([_parse_time(path, entry, has_dates) for entry in entries])
    seconds = (times - times[0]) / (10**9 if has_dates else 1)
    for (earlier, later), step_s in zip(pairwise(entries), np.diff(seconds), strict=True):
        if step_s <= 0:
            raise ValueError(
                f"{path} line {later.line}: {later.text!r} is not later than {earlier.text!r}: correct it"
            )
    return seconds, times[0].item() / (10**9 if has_dates else 1)


def _without_title(entries: Sequence[ListEntry]) -> Sequence[ListEntry]:
    """Leave out the words above the first time, and the blank lines below them."""
    for start, entry in enumerate(entries):
        if _TIME.match(entry.text) or (entry.text and not without_placeholder(entry.text)):
            return entries[start:] if any(above.text for above in entries[:start]) else entries
    return []


def _reject_counter(path: Path, entries: Sequence[ListEntry]) -> None:
    """Raise a ValueError if lines such as `2,67` count up before a comma, which may separate two columns."""
    counts = [int(parts[1]) for entry in entries if (parts := re.fullmatch(r"(\d{1,9}),\d+", entry.text))]
    if len(counts) == len(entries) and (np.diff(counts) == 1).all():
        raise ValueError(
            f"{path} line {entries[-1].line}: {entries[-1].text!r} may be a frame's number and its time: "
            "write only the seconds, with a decimal point"
        )


def _parse_time(path: Path, entry: ListEntry, is_date: bool) -> float:
    """Return seconds, or the nanoseconds of a date as an exact integer."""
    text = entry.text.replace(",", ".").replace("\u2212", "-")
    try:
        time = np.datetime64(text, "ns") if is_date else np.float64(text)
    except ValueError:
        time = np.float64("nan")
    if not np.isfinite(time):
        raise ValueError(
            f"{path} line {entry.line}: expected only seconds such as 0.1, or a date such as "
            f"2011-09-26 13:02:25.1, got {entry.text[:60]!r}"
        )
    return int(time.astype(np.int64)) if is_date else float(time)
