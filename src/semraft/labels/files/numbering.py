"""The numbers that labels give to the frames of a sequence, whose names may count differently."""

from semraft.system.notices import option

USUAL_STEPS = (*range(2, 11), 15, 20, 25, 30, 60)
"""The numbers of frames from one label to the next that users choose to save time."""
MIN_LABELED_FRAC = 0.9
"""With a step, the labels reach at least this far into the input, whose end may have no objects."""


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
    if _counts_absent_frames(frames, max(labels) - (start or 0)):
        places = [frame - frames[0] for frame in frames]
    if start is None:
        fits = [at for at in (0, 1) if labels <= {place + at for place in places}]
        if has_names and (first is None or frames[0] > 1) and (labels <= set(frames) or not fits):
            return frames
        usual = 0 if 0 in labels else 1 if first is None and not fits and 1 in labels else first
        start = fits[0] if len(fits) == 1 else usual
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
    return last_label > len(frames) and abs(last_label - span) <= interval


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


def require_within_input(numbers: list[int], last_label: int) -> None:
    """Raise a ValueError if labels go on after the last frame, by more than decoders differ in counting."""
    if last_label - numbers[-1] > max(2, len(numbers) // 100):
        raise ValueError(
            f"the labels are numbered up to {last_label}, but the last frame is {numbers[-1]}: use labels "
            f"that were made for this input at its frame rate, or pass {option('objects_start', numbers[0])} "
            "if it was only cut short"
        )


def require_no_step(count: int, reach: int) -> None:
    """Raise a ValueError if labels that end after `reach` of `count` frames may count every Nth frame."""
    steps = [step for step in USUAL_STEPS if MIN_LABELED_FRAC * (count // step) <= reach <= -(-count // step)]
    if steps and count > 5 and reach > 1:
        step = min(steps, key=lambda step: abs(step * reach - count))
        raise ValueError(
            f"the labels end after {reach} of {count} frames: pass {option('objects_step', step)} if they "
            f"skip frames, as with vid_stride, or {option('objects_step', 1)} if they do not"
        )
