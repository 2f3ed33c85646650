"""The numbers that labels give to the frames of a sequence, whose names may count differently."""

from semraft.system.notices import option, warn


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
        if has_names and first is None and start != frames[0]:
            warn(
                f"the labels are numbered from {start} and the frames from {frames[0]}, so they are matched "
                f"in order. If equal numbers belong together, pass {option('objects_start')} {frames[0]}"
            )
    return [place + start for place in places]


def _counts_absent_frames(frames: list[int], last_label: int) -> bool:
    """Return whether labels also count the numbers that the names skip, as a full video's labels do."""
    span = frames[-1] - frames[0]
    if span < 2 * len(frames):
        return True
    interval = frames[-1] - frames[-2]
    return last_label > len(frames) and abs(last_label - span) <= interval


def describe_ambiguity(frames: list[int], numbers: list[int], rows: set[int]) -> str:
    """Return a warning if a table may count images with gaps in their names in another way, or else ""."""
    count = len(frames)
    if frames[-1] - frames[0] < count or rows <= set(numbers):
        return ""
    if max(rows) <= count:
        return (
            "the names of the images skip numbers, and the table is assumed to count these too. If it "
            f"counts only the {count} images that are present, pass {option('objects_step', 1)}"
        )
    if numbers[-1] - numbers[0] < count:
        return (
            f"the table is numbered up to {max(rows)}, and is matched in order to {count} images whose "
            "names skip numbers. If it counts these too, name each row's image in a column `filename`"
        )
    return ""
