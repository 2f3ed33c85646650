"""The numbers that labels give to the frames of a sequence, whose names may count differently."""

from collections.abc import Iterable
from itertools import pairwise
from math import gcd

from semraft.system.notices import option, warn

USUAL_STEPS = range(2, 11)
MIN_UNLABELED = 3
"""Fewer frames after the last label suggest no step."""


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
