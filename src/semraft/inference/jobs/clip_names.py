"""Read the start time and the camera of a dashcam's clip from its path."""

import re
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

_MARK = r"[-_. ]?"
_TIME = r"(?:[-_. T]{0,3}| at )(?P<hour>\d\d)[-_.:h]?(?P<minute>\d\d)[-_.:m]?(?P<second>\d\d)(?:\d{3})?(?!\d)"
_DATES = (
    rf"(?P<year>(?:19|20)\d\d){_MARK}(?P<month>[01]\d){_MARK}(?P<day>[0-3]\d)",
    rf"(?P<day>[0-3]\d){_MARK}(?P<month>[01]\d){_MARK}(?P<year>20\d\d)",
    rf"(?P<month>[01]\d){_MARK}(?P<day>[0-3]\d){_MARK}(?P<year>20\d\d)",
    rf"(?P<year>\d\d){_MARK}(?P<month>[01]\d){_MARK}(?P<day>[0-3]\d)",
)
DATE = re.compile(rf"(?<!\d){_DATES[0]}(?!\d)")
DATES_WITH_TIME = [re.compile(rf"(?<!\d){date}{_TIME}") for date in _DATES]
"""The spellings of a start time, the most common first."""
UNIX_TIME = re.compile(r"(?<!\d)(1[3-9]\d{8})(?:\d{3}){0,3}(?!\d)")
WORD = re.compile(r"(?:camera|cam|channel|ch|view)[-_ ]?\d{1,2}(?!\d)|[^\W\d_]+")
"""A word of a lowercase name. The number of a camera is a part of its word."""
MODE = re.compile(
    r"n|no|nor|norm|normal|nml|rec|record|cont|continuous|loop|file|movies?|videos?|recentclips"
    r"|e|ev|evt|events?|emer|emr|emg|emergency|sos|g|gsensor|impact|incidents?"
    r"|m|man|manual|ro|lock|locked|protected|saved|savedclips"
)
"""Words that state why a clip was recorded or kept during a drive. Parking clips are not part of a drive."""
MODE_BEFORE_CAMERA = re.compile(r"(?<![a-z])[nemioatb](?=[frio][ls]?$)")
"""BlackVue's letter for the mode, as in `NF` for a normal and `EF` for an event clip of the front camera."""


class ClipName(NamedTuple):
    """What the path of a clip states."""

    start_s: float
    camera: tuple[str, ...]
    """The words that all clips of one camera share, whatever their mode."""
    numbers: tuple[str, ...]
    """The numbers beside the time, each of which may be a counter or a camera."""


def parse_clip_name(path: Path) -> ClipName | None:
    """Parse the path of a clip. Return None unless its name or its folder's holds a date and a time."""
    path = path.absolute()
    start_s, rest = _split_time(path.stem)
    if start_s is None and not re.search(r"\d", path.stem):
        start_s, _ = _split_time(path.parent.name)
    if start_s is None:
        return None
    words = []
    for folder in path.parent.parts:
        # `car2` identifies a camera, whereas `100MEDIA` and `20240501` only divide its clips.
        words += re.findall(r"[^\W\d_]+(?:[-_ ]?\d{1,2}(?!\d))?", _split_time(folder)[1].lower())
    words += WORD.findall(MODE_BEFORE_CAMERA.sub("", rest.lower()))
    camera = [word for word in words if not MODE.fullmatch(word)]
    return ClipName(start_s, (*camera, path.suffix.lower()), tuple(re.findall(r"\d+", rest)))


def _split_time(name: str) -> tuple[float | None, str]:
    """Return the time in a name in seconds, and the name without it."""
    for pattern in DATES_WITH_TIME:
        for match in pattern.finditer(name):
            year, month, day = map(int, match.group("year", "month", "day"))
            hour, minute, second = map(int, match.group("hour", "minute", "second"))
            with suppress(ValueError):  # The digits are not a date.
                start = datetime(year if year > 99 else 2000 + year, month, day, hour, minute, second, 0, UTC)
                return start.timestamp(), name.replace(match[0], "/", 1)
    if stamp := UNIX_TIME.search(name):
        return float(stamp[1]), name.replace(stamp[0], "/", 1)
    return None, name
