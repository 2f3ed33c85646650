"""The rows, the video and the page of a drive whose figures are known."""

import numpy as np

from semraft.inference.writers.drive_log import CAUSES, MOTIONS, ROW, Encounter
from semraft.inference.writers.drive_page import PageFacts, write_drive_page
from semraft.inference.writers.drive_video import read_page_video
from semraft.inference.writers.overlay import Overlay
from tests.unit.results.analysis.page import Page


def make_rows(count, speed_m_s=10.0, rate=10):
    rows = np.zeros(count, ROW)
    rows["pair"] = np.arange(count)
    rows["time"] = np.arange(count) / rate
    rows["duration"] = 1 / rate
    rows["is_timed"] = True
    rows["motion"] = MOTIONS.index("driving")
    rows["speed_m_s"] = speed_m_s
    rows["speed_std_m_s"] = 0.5
    rows["ahead_m"] = speed_m_s / rate
    return rows


def lose_speed(rows, where, cause):
    rows["speed_m_s"][where] = np.nan
    rows["cause"][where] = list(CAUSES).index(cause)
    rows["is_bridged"][where] = cause != "repeated"


def encounter(row, name="a_000001", picture=b"jpeg", distance_m=4.25):
    return Encounter(row, name, 1, name, distance_m, 1.5, False, True, 10, 400, picture)


def write(path, rows, name="a", encounters=(), **facts):
    write_drive_page(path, name, rows, encounters, PageFacts([f"lens of {name}"], [name], name, **facts))
    return Page(path.read_text("utf-8"))


def write_video(path, frames):
    with Overlay(path, 10, 1.0) as overlay:
        for level in range(frames):
            overlay.append(np.full((48, 64, 3), level, np.uint8))
    return read_page_video(path, path.with_name("page.html"))
