"""The numbers that labels give to the frames of a sequence, whose names may count differently."""

import os
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from itertools import pairwise
from math import gcd
from pathlib import Path
from typing import NamedTuple

from semraft.system.notices import option, warn

USUAL_STEPS = range(2, 11)
MIN_UNLABELED = 3
"""Fewer frames after the last label suggest no step."""
DIGITS = re.compile(r"(\d+)")
_STARTS_WITH_NUMBER = re.compile(r"(?<![^/])[-_. ]*\d[^/]*$")


class Match(NamedTuple):
    """The labels of each labeled frame, and a description of how they were matched."""

    labels: dict[int | Path, list[str]]
    how: str
    skipped: frozenset[int | Path] = frozenset()
    """The frames between those that labels with a step were made for."""
    fits_input: bool = True
    """Whether a label is known to fit some frame, which need not be a used one."""


class FrameSequence(NamedTuple):
    """The frames of a video, or the images whose names differ only in one number."""

    folders: list[str]
    """The folders of the frames, and for a video its name."""
    prefix: str
    """The text before the number in a frame's name."""
    frames: dict[int, int | Path]
    digits: set[str]
    """The frame numbers as they are written in the names of images."""


def match_numbers(
    sequence: FrameSequence,
    names: list[str],
    are_rows: bool,
    first: int | None,
    start: int | None,
    step: int | None,
) -> Match | None:
    """Match labels to one sequence by their numbers. Return None if they are not numbered like a sequence.

    `are_rows` and `first` describe the labels as in `LabelNames`.
    """
    for folder in reversed(sequence.folders):
        names = [name for name in names if f"/{folder}/" in f"/{name}"] or names
    prefix = sequence.prefix.rstrip("_- .")
    prefix_pattern = re.compile(
        rf"(?<![^/]){re.escape(prefix)}(?![^\W_]{'' if prefix[-1:].isdigit() else '(?<![0-9])'})(?=[^/]*$)"
    )
    remainders = {
        name: prefix_pattern.sub("", name) for name in names if prefix and prefix_pattern.search(name)
    }
    remainders = {name: rest for name, rest in remainders.items() if DIGITS.search(os.path.basename(rest))}
    pieces = {
        name: DIGITS.split(rest)
        for name, rest in (remainders or dict(zip(names, names, strict=True))).items()
    }
    lengths = Counter(len(parts) for parts in pieces.values() if len(parts) > 1)
    if not lengths or (
        not remainders and DIGITS.search(prefix) and sequence.digits and len(sequence.frames) <= 2
    ):
        return None
    length = min(lengths) if remainders else lengths.most_common(1)[0][0]
    pieces = {name: parts for name, parts in pieces.items() if len(parts) == length}
    if remainders:  # Beside `city_7`, the label `city_night_7` belongs to another sequence.
        pieces = {
            name: pieces[name] for name in pieces if _STARTS_WITH_NUMBER.search(remainders[name])
        } or pieces
    column = length - 2
    if not are_rows:
        columns = list(zip(*pieces.values(), strict=True))
        column = max(range(column, 0, -2), key=lambda index: _rate_column(columns[index], sequence))
    # Labels of other sequences have other words before the frame number, or for tables anything else.
    series = {"".join(parts[: column : 1 if are_rows else 2]): name for name, parts in pieces.items()}
    if len(series) > 1:
        name1, name2, *_ = series.values()
        raise ValueError(
            f"holds labels of several sequences, such as {name1} and {name2}: pass the folder or file of "
            f"one, or name it like the input ({sequence.folders[-1]})"
        )
    by_number = defaultdict(list)
    for name, parts in pieces.items():
        by_number[int(parts[column])].append(name)
    if remainders and not sequence.digits and length == 3:
        # semraft names frame 0 NAME_000000, and Ultralytics names it NAME_1.
        widths = {len(parts[column]) for parts in pieces.values() if parts[column][0] == "0"}
        first = {(): 1, (6,): 0}.get(tuple(widths)) if first is None else first
    return _place_numbers(sequence, by_number, are_rows, first, start, step)


def _place_numbers(
    sequence: FrameSequence,
    by_number: dict[int, list[str]],
    are_rows: bool,
    first: int | None,
    start: int | None,
    step: int | None,
) -> Match:
    """Give each frame the labels with its number."""
    frames = sorted(sequence.frames)
    labeled = set(by_number)
    is_ultralytics = first == 1 and not are_rows
    if step is None or step == 1:
        has_gaps = frames[-1] - frames[0] >= len(frames)
        is_stepped = step == 1 and are_rows and has_gaps and max(labeled) <= len(frames)
    else:
        is_stepped = counts_steps(labeled, step, len(frames), is_ultralytics)
    if step and is_stepped:
        # Ultralytics keeps the last frame of each group, and other tools the first.
        frames = frames[(step - 1) * (is_ultralytics and start is None) :: step] or frames[:1]
        if start is None:
            require_within_input(list(range(1, len(frames) + 1)), max(labeled), is_stepped)
        numbers = label_numbers(list(range(len(frames))), labeled, first, start, has_names=False)
        how = f"number {numbers[0]} is frame {frames[0]}, with a step of {step}"
    else:
        # The rows of a table may count from 1 although the images count from 0.
        has_names = bool(sequence.digits) and not (are_rows and frames[0] == 0)
        numbers = label_numbers(frames, labeled, first, start, has_names)
        if are_rows:
            require_clear_gaps(frames, numbers, labeled, start)
        if start is None and not sequence.digits:
            require_within_input(numbers, max(labeled), is_stepped)
        how = "by name" if sequence.digits and numbers == frames else f"numbered from {numbers[0]}"
    carried = set() if is_stepped else carried_numbers(numbers, labeled, step or 1)
    frame_labels = {
        sequence.frames[frame]: by_number.get(number, [])
        for frame, number in zip(frames, numbers, strict=True)
        if number not in carried
    }
    return Match(frame_labels, how, frozenset(sequence.frames.values()) - frame_labels.keys())


def _rate_column(digits: Sequence[str], sequence: FrameSequence) -> tuple[bool, bool, bool, int, int]:
    """Rate how much one of the numbers in the names looks like a frame's, unlike a date or an object's."""
    distinct = set(digits)
    last = max(sequence.frames) + 1
    is_named = 2 * len(distinct & sequence.digits) > len(distinct)
    is_in_range = 2 * sum(int(text) <= last for text in distinct) >= len(distinct)
    return is_named, len(distinct) > 1, is_in_range, min(map(len, distinct)), len(distinct)


def label_numbers(
    frames: list[int], labels: set[int], first: int | None, start: int | None, has_names: bool
) -> list[int]:
    """Return the number that the labels give to each frame of a sequence.

    Args:
        frames: The numbers of the frames, in order.
        labels: The numbers that the labels have.
        first: The number that their format gives to the first frame.
        start: The same, as the user has stated it.
        has_names: Whether the labels may repeat the numbers in the names of the frames.
    """
    if has_names and start == frames[0] > 1 and max(labels) >= start + len(frames):
        return frames
    places = list(range(len(frames)))
    repeats_names = first is None and len(labels) > 1 and labels <= set(frames)
    if repeats_names or _counts_absent_frames(frames, max(labels) - (start or 0)):
        places = [frame - frames[0] for frame in frames]
    if start is None:
        fits = [at for at in (0, 1) if labels <= {place + at for place in places}]
        if has_names and (first is None or frames[0] > 1) and (labels <= set(frames) or not fits):
            return frames
        usual = 0 if 0 in labels else 1 if first is None and not fits and 1 in labels else first
        start = fits[0] if len(fits) == 1 else usual
        if start is None and min(labels) > 1 and not has_names:
            warn(
                f"the labels begin at number {min(labels)}, and each number is taken for its frame, counted "
                f"from 0. If they count from 1, pass {option('objects_start', 1)}"
            )
            start = 0
        if start is None:
            raise ValueError(
                f"the labels are numbered from {min(labels)} to {max(labels)}, which does not show "
                f"whether the first of {len(frames)} frames is 0 or 1: pass that as {option('objects_start')}"
            )
        is_exact = (min(labels), max(labels)) == (start, start + places[-1])
        if has_names and first is None and frames[0] > 1 and not (is_exact or labels.isdisjoint(frames)):
            raise ValueError(
                f"the labels are numbered from {min(labels)} and the frames from {frames[0]}: pass "
                f"{option('objects_start', start)} to match them in order, or "
                f"{option('objects_start', frames[0])} if equal numbers belong together"
            )
    return [place + start for place in places]


def _counts_absent_frames(frames: list[int], last_label: int) -> bool:
    """Return whether labels also count the numbers that the names skip, as a full video's labels do."""
    span = frames[-1] - frames[0]
    if span < 2 * len(frames):
        return True
    interval = frames[-1] - frames[-2]
    return len(frames) < last_label <= span + interval


def require_clear_gaps(frames: list[int], numbers: list[int], rows: set[int], start: int | None) -> None:
    """Raise a ValueError if a table may count images with gaps in their names in another way."""
    count = len(frames)
    if frames[-1] - frames[0] < count or rows <= set(numbers):
        return
    if max(rows) <= count and start is None:
        raise ValueError(
            f"the names of the images skip numbers: pass {option('objects_step', 1)} if the table counts "
            f"only the {count} present images, or {option('objects_start', numbers[0])} if it counts all"
        )
    if max(rows) > count and numbers[-1] - numbers[0] < count:
        raise ValueError(
            f"the table is numbered up to {max(rows)}, which fits neither the count nor the names of the "
            f"{count} images: name each row's image in a column `filename`"
        )


def counts_steps(labels: set[int], step: int, count: int, omits_empty: bool) -> bool:
    """Return whether labels count every Nth of `count` frames one by one, instead of naming their frames.

    Args:
        omits_empty: Whether Ultralytics wrote them, which leaves a gap for a frame without detections.

    Raises:
        ValueError: The numbers have gaps, but lie too close together for frames that are a step apart.
    """
    if not any(number + 1 in labels for number in labels):
        return omits_empty and labels == {1}
    if len(labels) == max(labels) - min(labels) + 1:
        return True
    if max(labels) > -(-count // step):
        return False
    if not omits_empty:
        raise ValueError(
            f"{option('objects_step')} counts only labels that are numbered without gaps, but these have "
            "gaps: give each label the number of its own frame"
        )
    return True


def require_within_input(numbers: list[int], last_label: int, is_stepped: bool) -> None:
    """Raise a ValueError if labels go on after the last frame, by more than decoders differ in counting."""
    if last_label - numbers[-1] <= max(1 if is_stepped else 2, len(numbers) // 100):
        return
    if is_stepped:
        raise ValueError(
            f"the labels are numbered up to {last_label}, but {option('objects_step')} leaves only "
            f"{len(numbers)} frames: omit that option if each number is the label's own frame"
        )
    raise ValueError(
        f"the labels are numbered up to {last_label}, but the last frame is {numbers[-1]}: use labels that "
        "were made for this input at its frame rate. If it is a part of the labeled video, state the number "
        f"that the labels give to its first frame as {option('objects_start')}"
    )


def find_step(places: list[int]) -> int:
    """Return N if the ordered places of the labeled frames show that every Nth was labeled, or else 1."""
    gaps = [after - before for before, after in pairwise(places)]
    return gcd(*gaps) if gaps.count(gcd(*gaps)) > max(len(gaps) // 4, 1) else 1


def require_known_step(places: list[int], count: int, last_used: int) -> None:
    """Raise a ValueError if labels fill the start of `count` frames, as those that count every Nth frame do.

    A user may also have labeled only the frames that are used, unless their number fits a usual step.
    """
    end = places[-1] + 1
    fills_start = len(places) > max(end / 2, 1) and end <= min((count + 1) // 2, count - MIN_UNLABELED)
    fits_step = any(end in (count // step, -(-count // step)) for step in USUAL_STEPS)
    if fills_start and (fits_step or last_used >= 1.5 * end):
        raise ValueError(
            f"the labels end after {end} of {count} frames: pass {option('objects_step', round(count / end))}"
            f" or another step if they count only some frames, as with vid_stride, or "
            f"{option('objects_step', 1)} if the later frames have no objects"
        )


def carried_numbers(numbers: Iterable[int], labels: set[int], step: int) -> set[int]:
    """Return those of the frames' ordered numbers that have no label, and lie less than a step after one."""
    carried = set()
    since_label = step
    for number in numbers:
        since_label = 0 if number in labels else since_label + 1
        if 0 < since_label < step:
            carried.add(number)
    return carried
