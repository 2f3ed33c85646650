"""The page of a drive: its flow, stops, speed, path and closest encounters, and what was not measured."""

import base64
import math
from collections.abc import Sequence
from pathlib import Path, PurePosixPath
from typing import NamedTuple

import msgspec
import numpy as np
from jaxtyping import Float64

from semraft.inference.writers.drive_log import CAUSES, MOTIONS, Encounter
from semraft.inference.writers.drive_map import draw_map
from semraft.inference.writers.drive_video import PageVideo
from semraft.storage.pages.charts import Chart, Curve, Mark, format_clock
from semraft.storage.pages.drives import DriveSummary
from semraft.storage.pages.page import address_of, printable, write_html

TEMPLATE = Path(__file__).with_name("drive.html.jinja")
KM_H_PER_M_S = 3.6
MAX_POINTS = 2400
"""The speed of a longer drive is averaged in windows. An hour then has a point every 1.5 s."""
SPARK_POINTS = 48
"""The number of speeds that the index draws for a drive."""
MAX_STRETCHES = 100
"""Only the longest stops, and the longest stretches without a speed, are listed."""
MIN_GAP_PAIRS = 1.5
"""Frames are missing if two pairs start further apart than the duration of this many pairs."""
MAX_PADDING_S = 0.11
"""Repeats up to this duration only pad the frame rate. Longer ones are a frozen or blank picture."""
MAX_UNKNOWN_S = 1.0
"""A stop continues across pairs of unknown motion that last at most this long."""
MAX_UNKNOWN_FRAMES = 10
"""The same limit for an input without times."""
MAX_CLOCK_DIFFERENCE_S = 0.02
"""The page also states the input's times if its video differs from them by more."""
TIMELINE_PARTS = 600
_CAUSE = {name: index for index, name in enumerate(CAUSES)}


class Stretch(NamedTuple):
    """A stop or an interval without a speed estimate, on the clock of the input."""

    start: float
    stop: float
    cause: str = ""


class PageFacts(NamedTuple):
    """What the page of a drive shows beside its rows and its encounters."""

    camera: Sequence[str] = ()
    """The lines that describe the camera."""
    notes: Sequence[str] = ()
    """Further warnings about the input."""
    objects: str = ""
    """The description of the labels, if there are any."""
    scale_warning: str = ""
    """Which meters are unknown, and how to get them."""
    known_speed: tuple[float, float] | None = None
    """The time in seconds and the speed in km/h on which the meters rest."""
    turn_std: float = 0.0
    overlay: tuple[int, bytes] | None = None
    """A row, and a JPEG file of its overlay."""
    video: PageVideo | None = None
    tables: Sequence[str] = ()
    """The names of the tables beside the page."""


class Clock(NamedTuple):
    """Converts the input's times to the page's, which are the times of the video if the page has one."""

    of_input: Float64[np.ndarray, " times"]
    """The start of each pair, followed by the end of the last one."""
    of_page: Float64[np.ndarray, " times"]

    def __call__(self, time: float) -> float:
        return round(float(np.interp(time, self.of_input, self.of_page)), 3)


def write_drive_page(
    path: Path, name: str, rows: np.ndarray, encounters: Sequence[Encounter], facts: PageFacts
) -> None:
    """Write the page of a drive atomically, from at least one row of the type `ROW`."""
    rows = _fill_padding(rows)
    is_timed = bool(rows["is_timed"].all())
    times = _continuous_times(rows)
    stretches = _find_stretches(rows, times)
    summary = _summarize(name, rows, times, stretches, encounters)
    stops = _find_stops(rows, times)
    longest = _keep_longest(stretches)
    of_input = np.append(times, times[-1] + rows["duration"][-1])
    video = facts.video
    frames = np.append(rows["pair"], rows["pair"][-1] + 1)
    clock = Clock(of_input, of_input if video is None else video.times_s[frames])
    format_input_time = format_clock if is_timed else "frame {:.0f}".format
    is_stationary = bool(stops) and MOTIONS.index("driving") not in rows["motion"]
    is_measured = np.isin(rows["cause"], [_CAUSE[cause] for cause in ("measured", "unscaled", "uncertain")])
    # A scale would not help a clip without a road, unless some of its pairs have a speed.
    needs_scale = not is_stationary and (is_measured.any() or not summary.lacks_road)
    values = {
        "title": summary.name,
        "summary": summary,
        "drive_meta": msgspec.json.encode(summary).decode(),
        "clock": format_clock,
        "to_page_time": clock,
        "format_time": format_input_time if video is None else format_clock,
        "format_input_time": format_input_time,
        "has_other_clock": not np.allclose(*clock, rtol=0, atol=MAX_CLOCK_DIFFERENCE_S),
        "is_timed": is_timed,
        "is_stationary": is_stationary,
        "video": video and video._replace(file=printable(video.file)),
        "video_address": video and address_of(PurePosixPath(video.file)),
        "tables": [(address_of(PurePosixPath(table)), printable(table)) for table in facts.tables],
        "chart": None if is_stationary else _speed_chart(rows, clock, longest, encounters),
        "map": None if is_stationary else draw_map(rows, [encounter.row for encounter in encounters]),
        "encounters": [
            (encounter, float(times[encounter.row]), base64.b64encode(encounter.picture).decode())
            for encounter in encounters
        ],
        "stops": _keep_longest(stops),
        "stop_count": len(stops),
        "stretches": longest,
        "stretch_count": len(stretches),
        "timeline": _draw_timeline(rows, clock),
        "span": (float(of_input[0]), float(of_input[-1])),
        "overlay": facts.overlay
        and (float(times[facts.overlay[0]]), base64.b64encode(facts.overlay[1]).decode()),
        "camera": [printable(line) for line in facts.camera],
        "notes": [printable(line) for line in facts.notes],
        "scale_warning": facts.scale_warning if needs_scale else "",
        "known_speed": facts.known_speed,
        "turn_std": facts.turn_std,
        "objects": printable(facts.objects),
    }
    write_html(path, TEMPLATE, values, ["drive.css", "drive.js"])


def _find_runs(is_true: np.ndarray) -> np.ndarray:
    """Return the start and the stop of each run of true values, as the rows of an array."""
    return np.flatnonzero(np.diff(is_true, prepend=False, append=False)).reshape(-1, 2)


def _fill_padding(rows: np.ndarray) -> np.ndarray:
    """Give each padding frame the results of its neighbor, whose motion it shows for a longer time."""
    rows = rows.copy()
    for first, stop in _find_runs(rows["cause"] == _CAUSE["repeated"]):
        is_short = rows["is_timed"][first] and rows["duration"][first:stop].sum() <= MAX_PADDING_S
        if (is_short or stop == first + 1) and stop - first < len(rows):
            for field in ("speed_m_s", "speed_std_m_s", "cause", "motion"):
                rows[field][first:stop] = rows[field][first - 1 if first else stop]
        else:  # The next step may make up for the lost time, at a speed that was not measured.
            rows["is_bridged"][stop : stop + 1] = True
    return rows


def _sum_motions(rows: np.ndarray) -> dict[str, float]:
    """Return the fraction of the time that has each of `MOTIONS`."""
    durations = np.bincount(rows["motion"], rows["duration"], len(MOTIONS))
    return dict(zip(MOTIONS, (durations / durations.sum()).round(4).tolist(), strict=True))


def _draw_timeline(rows: np.ndarray, clock: Clock) -> list[tuple[str, float, float]]:
    """Return the intervals in which the camera drives or stands, at the resolution of the page."""
    times = clock.of_input[:-1]
    edges = np.linspace(clock.of_page[0], clock.of_page[-1], TIMELINE_PARTS + 1)
    middles = np.interp((edges[1:] + edges[:-1]) / 2, clock.of_page, clock.of_input)
    shown = np.searchsorted(times, middles, side="right") - 1
    is_covered = middles < times[shown] + MIN_GAP_PAIRS * rows["duration"][shown]
    return [
        (motion, float(edges[first]), float(edges[stop]))
        for motion in ("driving", "standing")
        for first, stop in _find_runs(is_covered & (rows["motion"][shown] == MOTIONS.index(motion)))
    ]


def _continuous_times(rows: np.ndarray) -> Float64[np.ndarray, " pairs"]:
    """Return the start of each pair, on a clock that continues across the sequences of a folder."""
    times = rows["time"].astype(np.float64)
    ends = times + rows["duration"]
    restarts = np.where(times[1:] <= times[:-1], ends[:-1] - times[1:], 0)
    return np.asarray(times + np.concatenate([[0], np.cumsum(restarts)]))


def _find_gaps(rows: np.ndarray, times: Float64[np.ndarray, " pairs"]) -> np.ndarray:
    """Return for each pair but the last whether frames are missing after it."""
    return np.asarray(np.diff(times) > MIN_GAP_PAIRS * rows["duration"][:-1])


def _find_stops(rows: np.ndarray, times: Float64[np.ndarray, " pairs"]) -> list[Stretch]:
    """Return the intervals in which the camera stands. A gap or a cut ends one, as it may hide a drive."""
    ends = times + rows["duration"]
    is_break = (rows["motion"] == MOTIONS.index("driving")) | (rows["cause"] == _CAUSE["cut"])
    is_break[1:] |= _find_gaps(rows, times)
    standing = np.flatnonzero(rows["motion"] == MOTIONS.index("standing"))
    unknown = times[standing[1:]] - ends[standing[:-1]]
    limit = np.where(rows["is_timed"][standing[1:]], MAX_UNKNOWN_S, MAX_UNKNOWN_FRAMES)
    is_new = (np.diff(np.cumsum(is_break)[standing]) > 0) | (unknown > limit)
    stops = np.split(standing, np.flatnonzero(is_new) + 1)
    return [Stretch(float(times[pairs[0]]), float(ends[pairs[-1]])) for pairs in stops if pairs.size]


def _keep_longest(stretches: Sequence[Stretch]) -> list[Stretch]:
    return sorted(sorted(stretches, key=lambda stretch: stretch.start - stretch.stop)[:MAX_STRETCHES])


def _find_stretches(rows: np.ndarray, times: Float64[np.ndarray, " pairs"]) -> list[Stretch]:
    """Return the intervals without a speed, each with its most frequent cause."""
    ends = times + rows["duration"]
    stretches = []
    for first, stop in _find_runs(rows["cause"] != _CAUSE["measured"]):
        cause = list(CAUSES.values())[np.bincount(rows["cause"][first:stop]).argmax()]
        stretches.append(Stretch(float(times[first]), float(ends[stop - 1]), cause))
    has_speed = np.isfinite(rows["speed_m_s"])
    # A gap between two pairs without a speed lies within their stretch.
    for before in np.flatnonzero(_find_gaps(rows, times) & (has_speed[1:] | has_speed[:-1])):
        stretches.append(Stretch(float(ends[before]), float(times[before + 1]), CAUSES["missing"]))
    return sorted(stretches)


def _window_means(rows: np.ndarray, field: str, pairs: int) -> Float64[np.ndarray, " windows"]:
    """Average a speed over the pairs that have one, in km/h. A window without any gives NaN."""
    has_speed = np.isfinite(rows["speed_m_s"])
    starts = np.arange(0, len(rows), pairs)
    counts = np.add.reduceat(has_speed.astype(np.float64), starts)
    sums = np.add.reduceat(np.where(has_speed, rows[field], 0).astype(np.float64), starts)
    return np.asarray(KM_H_PER_M_S * sums / np.where(counts > 0, counts, np.nan))


def _top_speed_m_s(rows: np.ndarray) -> float:
    """Return the highest mean speed of any second. A single pair may be wrong, so it does not decide."""
    second = np.ones(max(round(1 / float(np.median(rows["duration"]))), 1))
    counts = np.convolve(np.isfinite(rows["speed_m_s"]), second, "valid")
    sums = np.convolve(np.nan_to_num(rows["speed_m_s"]), second, "valid")
    is_measured = counts >= counts.max() / 2
    return float((sums[is_measured] / counts[is_measured]).max())


def _speed_chart(
    rows: np.ndarray,
    clock: Clock,
    stretches: Sequence[Stretch],
    encounters: Sequence[Encounter],
) -> Chart | None:
    """Return the chart of the speed, or None if fewer than two pairs have one."""
    if np.isfinite(rows["speed_m_s"]).sum() < 2:
        return None
    times = clock.of_page[:-1]
    marks = [
        Mark(round(float(times[encounter.row]), 2), f"encounter {number}", 1)
        for number, encounter in enumerate(encounters, 1)
    ]
    pairs = math.ceil(len(rows) / MAX_POINTS)
    speeds = _window_means(rows, "speed_m_s", pairs)
    # The errors of neighboring pairs are correlated, so their mean is no more certain than each of them.
    spread = np.nan_to_num(_window_means(rows, "speed_std_m_s", pairs))
    curve = Curve("km/h", 0, times[::pairs], speeds.round(1), spread=spread.round(1))
    shaded = [(clock(stretch.start), clock(stretch.stop)) for stretch in stretches]
    return Chart("km/h", "", "time", False, pairs, [curve], marks, shaded)


def _summarize(
    name: str,
    rows: np.ndarray,
    times: Float64[np.ndarray, " pairs"],
    stretches: Sequence[Stretch],
    encounters: Sequence[Encounter],
) -> DriveSummary:
    duration = float(times[-1] + rows["duration"][-1] - times[0])
    has_speed = np.isfinite(rows["speed_m_s"])
    spark = _window_means(rows, "speed_m_s", math.ceil(len(rows) / SPARK_POINTS))
    has_distance = has_speed | ((rows["cause"] == _CAUSE["untimed"]) & ~rows["is_bridged"])
    lengths_m = np.hypot(rows["right_m"], rows["ahead_m"])
    steps_m = np.where(has_speed, rows["speed_m_s"] * rows["duration"], lengths_m)[has_distance]
    mean_km_h = None
    top_km_h = None
    if has_speed.any():
        mean_m_s = np.average(rows["speed_m_s"][has_speed], weights=rows["duration"][has_speed])
        mean_km_h = KM_H_PER_M_S * float(mean_m_s)
        top_km_h = KM_H_PER_M_S * _top_speed_m_s(rows)
    return DriveSummary(
        name=printable(name),
        pairs=len(rows),
        duration_s=round(duration, 2) if rows["is_timed"].all() else None,
        distance_m=float(steps_m.sum(dtype=np.float64)) if steps_m.size else None,
        mean_km_h=mean_km_h,
        top_km_h=top_km_h,
        no_speed_frac=round(
            min(sum(stretch.stop - stretch.start for stretch in stretches) / duration, 1.0), 4
        ),
        closest_m=encounters[0].distance_m if encounters else None,
        speeds_km_h=[round(speed) if math.isfinite(speed) else None for speed in spark.tolist()],
        lacks_road=bool(np.isin(rows["cause"], [_CAUSE["no road"], _CAUSE["unknown"]]).mean() > 0.5),
        motion_fracs=_sum_motions(rows),
    )
