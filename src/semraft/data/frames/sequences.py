"""Order image files into sequences by the frame numbers or time stamps in their names."""

import math
import re
from collections import Counter, defaultdict
from collections.abc import Sequence
from contextlib import suppress
from datetime import date
from functools import partial
from itertools import pairwise
from pathlib import Path
from statistics import median_low
from typing import NamedTuple

TWO_FRAME_SCENES = re.compile(r"\d+_\d\d|.*_img[12]")
"""File names of KITTI and FlyingChairs, whose last number is the frame even if all files share it."""
CITYSCAPES_FRAME = re.compile(r"[a-z-]+_\d{6}_\d{6}_(left|right)Img\d+bit")
"""File names of Cityscapes, whose second number is the frame even if all files share it."""
CAMERA = re.compile(r"(cam|camera|view|eye)[_-]?$", re.IGNORECASE)
"""Text that marks the following number as a camera rather than a frame."""
PADDED_COUNTER = re.compile(r"0\d{3,6}")
"""A number that counts frames after any text, as in `drive2_dashcam_0001`. Serial numbers are longer."""
TIME_STAMP = re.compile(r"(?<!\d)(\d{9,})(?:\.(\d+)|[_-](\d{9})(?!\d))")
"""Unix time with a fraction, as in TUM's `1305031102.175304` or ROS's `1305031102_175304000`."""
UNPADDED_TIME_STAMP = re.compile(r"(?<!\d)(\d{9,})[._-](\d+)")
"""A time stamp whose fraction may lack zeros. It counts only if another name matches `TIME_STAMP`."""
SECONDS = re.compile(r"(\d+)\.(\d+)")
"""A name that consists of a decimal number, such as the time since the start of a simulation."""
DECIMAL = re.compile(r"(?<!\d)(?<!\d\.)(\d+)\.(\d+)(?!\.?\d|.*\d\.\d)")
"""The last decimal number in a name that has other text too, as in `frame_0.55`."""
MAX_UNEVENNESS = 0.25
"""Decimal numbers with a larger `_unevenness` may be measurements, or a scene and its frame."""
CLOCK = re.compile(
    r"(?<!\d)(?P<date>(?:\d{4}-)?\d\d-\d\d[-_ T]+)?"
    r"(?P<hour>[01]\d|2[0-3])(?P<mark>[-:._])(?P<minute>[0-5]\d)(?P=mark)(?P<second>[0-5]\d)"
    r"(?:[-._,](?P<fraction>\d{3}|\d{6}|\d{9}))?(?!\d)"
)
"""A time of day with an optional date, such as `2024-05-01_12-00-59.960`."""
COMPACT_CLOCK = re.compile(
    r"(?<!\d)(?P<date>20\d\d[01]\d[0-3]\d[-_ T]?)"
    r"(?P<hour>[01]\d|2[0-3])(?P<minute>[0-5]\d)(?P<second>[0-5]\d)"
    r"(?:[-._,]?(?P<fraction>\d{3}|\d{6}|\d{9}))?(?!\d)"
)
"""A date and time without separators between the fields, such as `20240501_120059_960`."""
HASH = re.compile(
    r"(?<![0-9a-zA-Z])([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{6,})(?![0-9a-zA-Z])"
)
"""A UUID or a hexadecimal word, which annotation tools add to file names."""
MIN_TIME_STAMP = 10**6
"""Numbers from this value on are treated as time stamps, and smaller numbers as frame numbers."""
MAX_STEP_RATIO = 1.5
"""A step that is longer than this multiple of the regular step is a gap, in which a frame may be missing."""
MAX_RATE_RATIO = 10
"""Steps that differ by more than this factor cannot both be frame intervals of one recording."""


class NumberedFrame(NamedTuple):
    """An image file and the frame number or time stamp in its name."""

    number: int
    path: Path
    is_time: bool = False
    """Whether the name spells out a time. The number is then in nanoseconds."""


type NumberedPairs = Sequence[tuple[NumberedFrame, NumberedFrame]]
"""The pairs of one sequence."""


def consecutive(pictures: Sequence[Path]) -> list[list[tuple[Path, Path]]]:
    """Return the pairs of consecutive frames in each sequence. No pair spans a gap.

    Frame numbers must advance by a regular step. Time stamps may jitter, and their rate may be uneven.
    """
    return [[(frame1.path, frame2.path) for frame1, frame2 in pairs] for pairs in numbered_pairs(pictures)]


def numbered_pairs(images: Sequence[Path]) -> list[list[tuple[NumberedFrame, NumberedFrame]]]:
    """Return the same pairs as `consecutive`, with the number of each frame."""
    sequence_pairs = []
    for group in _group_by_series(stems_without_hashes(images)):
        sequences = _split_into_sequences(group)
        steps = [
            [frame2.number - frame1.number for frame1, frame2 in pairwise(frames)] for frames in sequences
        ]
        timed = all(frames[-1].number >= MIN_TIME_STAMP for frames in sequences)
        # A step of 0 is the same number written twice, as in 1.png and 01.png.
        regular = _regular_step(sorted(step for frame_steps in steps for step in frame_steps if step), timed)
        sequence_pairs += [
            [
                pair
                for index, pair in enumerate(pairwise(frames))
                if 0 < frame_steps[index] <= MAX_STEP_RATIO * regular
                or (timed and is_slower_rate(frame_steps, index, regular))
            ]
            for frames, frame_steps in zip(sequences, steps, strict=True)
        ]
    return sequence_pairs


def order_by_decimals(images: Sequence[Path]) -> list[Path]:
    """Sort the images if they are one sequence with decimal times in their names, or else return none."""
    if not any(DECIMAL.search(path.stem) for path in images):
        return []
    groups = _group_by_series(stems_without_hashes(images))
    frames = _split_into_sequences(groups[0])[0] if groups else []
    return [frame.path for frame in frames] if len(frames) == len(images) and frames[0].is_time else []


def find_reversed_pair(pairs: NumberedPairs) -> tuple[Path, Path] | None:
    """Return a pair of a sequence in which an earlier number decreases, as `0007_speed51, 0005_speed52`.

    The last number may then be a measurement. It is trusted if it is a time or leaves no gap, because the
    running numbers of an annotation tool can have any order.
    """
    if all(end == start for (_, end), (start, _) in pairwise(pairs)) or pairs[0][0].is_time:
        return None
    stems = stems_without_hashes(list(dict.fromkeys(frame.path for pair in pairs for frame in pair)))
    numbers = {path: list(map(int, re.findall(r"\d+", stem))) for path, stem in stems.items()}
    paths = ((frame1.path, frame2.path) for frame1, frame2 in pairs)
    return next(((path1, path2) for path1, path2 in paths if numbers[path2] < numbers[path1]), None)


def in_order(path: Path) -> list[str | int]:
    """Return a sort key for a path that puts frame 10 after frame 9."""
    return [int(part) if part.isdigit() else part for part in re.split(r"(\d+)", path.as_posix())]


def mask_numbers(stem: str) -> str:
    """Return a file name with each number replaced by `#`. The frames of a sequence share this pattern."""
    return re.sub(r"\d+", "#", stem)


def stems_without_hashes(images: Sequence[Path]) -> dict[Path, str]:
    """Return the stem of each file, without the hashes that differ from file to file.

    A hash that several files share identifies their video. It is kept, with letters in place of its digits.
    """
    similar: dict[tuple[Path, str], list[Path]] = defaultdict(list)
    for path in images:
        similar[path.parent, mask_numbers(HASH.sub("*", path.stem))].append(path)
    stems: dict[Path, str] = {}
    as_letters = str.maketrans("0123456789", "ghijklmnop")
    for paths in similar.values():
        # `split` puts the matches at the odd indices. A column is a hash if any of its values has a letter.
        columns = [list(column) for column in zip(*(HASH.split(path.stem) for path in paths), strict=False)]
        hashes = [at for at in range(1, len(columns), 2) if not all(map(_is_counter, columns[at]))]
        for at in hashes:
            columns[at] = [word.translate(as_letters) for word in columns[at]]
        per_file = [at for at in hashes if len(set(columns[at])) == len(paths)]
        shared = [column for at, column in enumerate(columns) if at not in per_file]
        names = ["".join(parts) for parts in zip(*shared, strict=True)]
        if len(set(names)) < len({path.stem for path in paths}):  # Only the hashes distinguish the files.
            names = ["".join(parts) for parts in zip(*columns, strict=True)]
        stems.update(zip(paths, names, strict=True))
    return {path: stems[path] for path in images}


def _is_counter(word: str) -> bool:
    """Return whether a hexadecimal word is a decimal number, possibly after a letter as in `f00012`."""
    return word.isdigit() or (len(word) != 8 and word[1:].isdigit())


def _group_by_series(stems: dict[Path, str]) -> list[dict[Path, str]]:
    """Group the files of each folder whose stems differ only in their numbers.

    The extension separates groups only if the same stem occurs with several extensions.
    """
    counts = Counter((path.parent, stem) for path, stem in stems.items())
    repeated = {(folder, mask_numbers(stem)) for (folder, stem), count in counts.items() if count > 1}
    groups: dict[tuple[Path, str, str], dict[Path, str]] = defaultdict(dict)
    for path, stem in stems.items():
        if re.search(r"\d", stem):
            series = path.parent, mask_numbers(stem)
            groups[*series, path.suffix.lower() if series in repeated else ""][path] = stem
    for (folder, pattern, suffix), wholes in list(groups.items()):
        decimals = groups.get((folder, "#.#".join(pattern.rsplit("#", 1)), suffix))
        if decimals and (completed := _as_decimals(wholes, list(decimals.values()))):
            decimals.update(completed)
            del groups[folder, pattern, suffix]
    return list(groups.values())


def _as_decimals(wholes: dict[Path, str], decimals: list[str]) -> dict[Path, str]:
    """Append `.0` to whole numbers if they complete a series of decimals, as in `0.95, 1, 1.05`."""
    completed = {path: re.sub(r"\d+(?=\D*$)", r"\g<0>.0", stem) for path, stem in wholes.items()}
    stems = [*decimals, *completed.values()]
    times = _read_decimals(stems)
    fits = times is not None and len(set(times)) == len(stems) and _unevenness(times) < MAX_UNEVENNESS
    return completed if fits else {}


def _split_into_sequences(group: dict[Path, str]) -> list[list[NumberedFrame]]:
    """Split the files of one series into sequences, each sorted by frame number.

    The frame number is the last number that varies, unless it is a camera's. The other numbers identify the
    sequence, as in `cam0_0007` or `000000_10`.
    """
    stems = _times_as_numbers(list(group.values()))
    columns = list(zip(*(map(int, re.findall(r"\d+", stem)) for stem in stems), strict=True))
    texts = re.split(r"\d+", stems[0])
    varying = [at for at, column in enumerate(columns) if len(set(column)) > 1]
    # If many names have a single number, it is the frame number whatever precedes it: `dashcam_0001`.
    is_only_number = len(columns) == 1 and len(group) > 2
    digits = re.findall(r"\d+", stems[0])
    cameras = [at for at in varying if CAMERA.search(texts[at]) and not PADDED_COUNTER.fullmatch(digits[at])]
    candidates = [at for at in varying if is_only_number or at not in cameras]
    if all(map(CITYSCAPES_FRAME.fullmatch, stems)):
        frame, keys = 1, [0]
    elif all(map(TWO_FRAME_SCENES.fullmatch, stems)):
        frame, keys = len(columns) - 1, list(range(len(columns) - 1))
    elif candidates:
        frame = candidates[-1]
        # A number that is different in every name counts the files. It does not identify a sequence.
        counters = [at for at in candidates if len(set(columns[at])) == len(group) > 2]
        keys = [at for at in varying if at != frame and at not in counters]
    else:  # Only the cameras differ, so each file is a sequence of one frame.
        return [[NumberedFrame(0, path)] for path in group]
    sequences: dict[tuple[int, ...], list[NumberedFrame]] = defaultdict(list)
    rows = list(zip(columns[frame], group, strict=True))
    is_time = any(str(number) not in group[path] for number, path in rows)
    for row, (number, path) in enumerate(rows):
        sequences[tuple(columns[at][row] for at in keys)].append(NumberedFrame(number, path, is_time))
    return [sorted(sequence) for sequence in sequences.values()]


def _times_as_numbers(stems: list[str]) -> list[str]:
    """Replace the time stamp in each file stem by a single integer that is proportional to the time."""
    for clock in (COMPACT_CLOCK, CLOCK):
        if all(map(clock.search, stems)):
            stamps = [clock.sub(_clock_as_stamp, stem, count=1) for stem in stems]
            if _have_stamps(stamps):
                return _most_regular_reading(stamps, UNPADDED_TIME_STAMP)
            return [clock.sub(partial(_clock_as_stamp, joins=True), stem, count=1) for stem in stems]
    if _have_stamps(stems):
        return _most_regular_reading(stems, UNPADDED_TIME_STAMP)
    if all(map(SECONDS.fullmatch, stems)):
        times = _most_regular_reading(stems, SECONDS)
        fractions = [stem.partition(".")[2] for stem in stems]
        is_padded = len(set(map(len, fractions))) == 1
        if is_padded or (not _are_counters(fractions) and _unevenness(times) < MAX_UNEVENNESS):
            return times
    return _read_decimals(stems) or stems


def _are_counters(fractions: list[str]) -> bool:
    """Return whether unpadded digits after a point count frames, as in `1.9, 1.10`. No decimal ends in 0."""
    return max(map(len, fractions)) < 6 and any(
        len(digits) > 1 and digits.endswith("0") for digits in fractions
    )


def _read_decimals(stems: list[str]) -> list[str] | None:
    """Convert each stem's `DECIMAL` to nanoseconds, or return None if its point separates two numbers."""
    decimals = list(filter(None, map(DECIMAL.search, stems)))
    if len(decimals) < len(stems):
        return None
    times = _in_nanoseconds(stems, DECIMAL, 0)
    has_other_numbers = len({DECIMAL.sub("", stem) for stem in stems}) > 1
    if has_other_numbers and _unevenness(times) >= MAX_UNEVENNESS:
        return None
    fractions = [decimal[2] for decimal in decimals]
    if len(set(map(len, fractions))) == 1:
        return times if _carry_over(decimals) else None
    is_decimal = not _are_counters(fractions) and times == _most_regular_reading(stems, DECIMAL)
    return times if is_decimal else None


def _carry_over(decimals: list[re.Match[str]]) -> bool:
    """Return whether decimals of one length pass a whole number at their usual step, as in `0.95, 1.00`."""
    unit = 10 ** len(decimals[0][2])
    pairs = list(pairwise(sorted({int(decimal[1] + decimal[2]) for decimal in decimals})))
    within = [later - earlier for earlier, later in pairs if earlier // unit == later // unit]
    across = [later - earlier for earlier, later in pairs if earlier // unit != later // unit]
    return bool(within and across) and median_low(across) <= MAX_STEP_RATIO * median_low(within)


def _have_stamps(stems: list[str]) -> bool:
    return any(map(TIME_STAMP.search, stems)) and all(map(UNPADDED_TIME_STAMP.search, stems))


def _most_regular_reading(stems: list[str], stamp: re.Pattern[str]) -> list[str]:
    """Convert the seconds and their fraction to nanoseconds.

    A short fraction is a decimal without its last zeros, or a count without its first zeros, as in ROS.
    """
    longest = max(len(time[2]) for time in map(stamp.search, stems) if time)
    counts = [digits for digits in (3, 6, 9) if digits >= longest]
    return min((_in_nanoseconds(stems, stamp, digits) for digits in (0, *counts[:1])), key=_unevenness)


def _in_nanoseconds(stems: list[str], stamp: re.Pattern[str], digits: int) -> list[str]:
    """Replace the time in each stem. Its fraction first gets leading zeros up to this many digits."""
    return [stamp.sub(lambda time: f"{time[1]}{time[2].zfill(digits)[:9]:0<9}", stem, 1) for stem in stems]


def _unevenness(stems: list[str]) -> float:
    """Return how much the steps between the longest numbers of the stems differ, relative to their median."""
    numbers = sorted({int(max(re.findall(r"\d+", stem), key=len)) for stem in stems})
    steps = [later - earlier for earlier, later in pairwise(numbers)] or [1]
    median = median_low(steps)
    # Rounding keeps the first reading if both are equally regular, and the limit discounts long gaps.
    return round(sum(min(abs(step / median - 1), 1) for step in steps) / len(steps), 3)


def _clock_as_stamp(clock: re.Match[str], joins: bool = False) -> str:
    """Convert a date and time of day to a stamp like `TIME_STAMP`, or with `joins` to nanoseconds."""
    digits = re.sub(r"\D", "", clock["date"] or "")
    day = int(digits or 1)
    with suppress(ValueError):  # Without a valid date, the digits still order the days.
        day = date.fromisoformat(digits).toordinal()
    seconds = ((day * 24 + int(clock["hour"])) * 60 + int(clock["minute"])) * 60 + int(clock["second"])
    fraction = clock["fraction"] or ""
    return f"{seconds}{fraction:0<9}" if joins else f"{seconds:09}{fraction and '.'}{fraction}"


def _regular_step(steps: list[int], timed: bool) -> int:
    """Return the longest regular step between consecutive frames, or 0 if the steps are irregular.

    Args:
        steps: The positive differences between neighboring numbers, in ascending order.
        timed: Whether the numbers are time stamps rather than frame numbers.
    """
    if not steps or 4 * steps.count(1) >= len(steps):
        return 1
    # In short bursts of frames, most steps can be gaps. They are far longer than the steps within a burst.
    for at in range(max(len(steps) // 4, 1), len(steps)):
        if steps[at] > MAX_RATE_RATIO * steps[at - 1]:
            steps = steps[:at]
            break
    median = median_low(steps)
    if timed:
        # A long step that recurs, as in 50, 50, 100 ms, belongs to the rate. A rare one is a dropped frame.
        plausible = [step for step in steps if step <= 2.5 * median]
        recurrences = max(2, math.ceil(len(plausible) / 4))
        return max(median, plausible[-recurrences:][0])
    similar = sum(abs(step - median) <= max(median / 5, 1) for step in steps)
    return median if 2 * similar >= len(steps) else 0


def is_slower_rate(steps: Sequence[float], at: int, regular: float) -> bool:
    """Return whether a long step is one of three similar steps in a row, as after a change of frame rate."""
    runs = (steps[start : start + 3] for start in range(max(at - 2, 0), min(at + 1, len(steps) - 2)))
    return any(0 < max(run) <= min(1.25 * min(run), MAX_RATE_RATIO * regular) for run in runs)
