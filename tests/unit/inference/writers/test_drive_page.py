"""The page of a drive and the index, from rows whose figures are known."""

import json
import re
import threading
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

import numpy as np
import pytest

from semraft.inference.writers.drive_log import MOTIONS
from semraft.inference.writers.drive_map import draw_map
from semraft.inference.writers.drive_page import PageFacts, write_drive_page
from semraft.inference.writers.drive_video import PageVideo
from semraft.inference.writers.tables import MeanSpeed
from semraft.results.report.drive_index import find_drives, read_summary, render_index
from semraft.results.report.viewer import FILES, Pages, make_server
from semraft.storage.pages.charts import format_clock
from semraft.storage.pages.drives import record_failure
from semraft.system import IS_LINUX
from tests.unit.inference.writers.drive_rows import encounter, lose_speed, make_rows, write
from tests.unit.results.analysis.page import Page

HOSTILE = "<img src=x onerror=alert(1)>\"'&amp;#?%41"


def test_the_page_shows_the_speed_and_what_is_not_known(tmp_path):
    rows = make_rows(700)
    rows["speed_m_s"][600:] = 20
    lose_speed(rows, slice(100, 150), "no road")
    lose_speed(rows, 120, "cut")
    lose_speed(rows, 300, "repeated")
    rows["time"][650:] += 3
    page = write(tmp_path / "a_report.html", rows, encounters=[encounter(615)])
    chart = json.loads(next(tag["data-chart"] for _, tag in page.tags if "data-chart" in tag))
    (line,) = chart["lines"]
    assert (line["y"][0], line["spread"][0], line["y"][110], line["y"][-1]) == (36, 1.8, None, 72)
    assert chart["shaded"] == [[10, 15], [65, 68]]
    assert [mark["step"] for mark in chart["marks"]] == [61.5]
    assert "0:10.00:15.05.00 sno road is found1:05.01:08.03.00 sframes are missing" in page.text
    assert "4.2 m at 1:01.5" in page.text
    assert "lens of a" in page.text
    summary = read_summary(tmp_path / "a_report.html")
    assert (summary.duration_s, summary.distance_m, summary.top_km_h) == (73, 750, 72)
    assert summary.no_speed_frac == pytest.approx(8 / 73, abs=1e-4)


@pytest.mark.parametrize(("fast", "top_km_h"), [(slice(15, 25), 72), (slice(40, 41), 39.6)])
def test_the_top_speed_is_the_highest_mean_of_any_second(tmp_path, fast, top_km_h):
    rows = make_rows(41)
    rows["speed_m_s"][fast] = 20
    page = write(tmp_path / "a_report.html", rows)
    assert read_summary(tmp_path / "a_report.html").top_km_h == pytest.approx(top_km_h)
    assert "top speed (1 s mean)" in page.text


def test_a_drive_without_a_speed_reports_no_zero(tmp_path):
    rows = make_rows(20, speed_m_s=0)
    lose_speed(rows, slice(None), "no texture")
    page = write(tmp_path / "a_report.html", rows)
    summary = read_summary(tmp_path / "a_report.html")
    assert (summary.distance_m, summary.mean_km_h, summary.no_speed_frac) == (None, None, 1)
    assert not {"path", "figure", "script"} & {tag for tag, _ in page.tags}


def test_a_page_without_a_scale_shows_what_needs_no_meters(tmp_path):
    rows = make_rows(40, speed_m_s=0)
    lose_speed(rows, slice(None), "unscaled")
    rows["motion"][10:20] = MOTIONS.index("standing")
    rows["motion"][36:] = MOTIONS.index("unknown")
    encounters = [encounter(5, distance_m=None)]
    page = write(tmp_path / "a_report.html", rows, encounters=encounters, overlay=(30, b"jpeg"))
    for text in ("standing from 0:01.0 to 0:02.0", "driving: 65 %", "unknown: 10 %", "overlay at 0:03.0"):
        assert text in page.text
    assert "distance unknown, time to collision 1.5" in page.text
    assert "closest encounterat 0:00.5" in page.text


def test_the_mean_speed_is_rounded_once(tmp_path):
    assert "mean speed97 km/h" in write(tmp_path / "a_report.html", make_rows(9, speed_m_s=97.47 / 3.6)).text


@pytest.mark.parametrize(("repeats", "no_speed_frac"), [(slice(1, None, 2), 0), (slice(40, 100), 0.5)])
def test_padding_keeps_the_speed_but_a_blank_picture_has_none(tmp_path, repeats, no_speed_frac):
    rows = make_rows(120, rate=20)
    lose_speed(rows, repeats, "repeated")
    rows["ahead_m"][100] = 30  # The speed filter lets this pair make up for the lost time.
    write(tmp_path / "a_report.html", rows)
    summary = read_summary(tmp_path / "a_report.html")
    assert (summary.no_speed_frac, summary.distance_m) == (no_speed_frac, 60 * (1 - no_speed_frac))


def test_the_page_states_the_reading_that_its_meters_rest_on(tmp_path):
    assert "96 km/h at 4 s" in write(tmp_path / "a_report.html", make_rows(9), known_speed=(4.0, 96.0)).text


@pytest.mark.extended
def test_the_map_turns_right_and_has_a_true_scale():
    rows = make_rows(150)
    rows["turn_rad"][99] = np.pi / 2
    lose_speed(rows, slice(120, 130), "no road")
    drawn = draw_map(rows, [100])
    units_per_m = drawn.bar / float(drawn.bar_label.removesuffix(" m"))
    assert np.subtract(drawn.marks[0], drawn.start) / units_per_m == pytest.approx((0, -100), abs=0.3)
    assert np.subtract(drawn.end, drawn.start) / units_per_m == pytest.approx((50, -100), abs=0.3)
    assert (drawn.measured.count("M"), drawn.bridged.count("L")) == (2, 10)


def test_the_page_of_an_hour_is_small(tmp_path):
    """The speed is lost in every other pair, and the pictures have the size of pure noise."""
    random = np.random.default_rng(0)
    rows = make_rows(60 * 3600, rate=60)
    rows["speed_m_s"] = random.uniform(0, 40, len(rows))
    rows["turn_rad"] = random.normal(0, 0.01, len(rows))
    lose_speed(rows, slice(0, 20_000, 2), "not rigid")
    encounters = [encounter(1000 * at, picture=random.bytes(100_000)) for at in range(12)]
    write_drive_page(tmp_path / "a_report.html", "a", rows, encounters, PageFacts())
    assert (tmp_path / "a_report.html").stat().st_size < 2_000_000


def test_names_stay_text_and_the_viewer_serves_only_the_pages_of_drives(tmp_path):
    name = f"{HOSTILE}\udcff" if IS_LINUX else "'&amp;#%41"  # Other systems forbid some of these characters.
    path = tmp_path / f"{name}_report.html"
    page = write(path, make_rows(30), f"{HOSTILE}\udcff", [encounter(3, HOSTILE)])
    (tmp_path / "mine_report.html").write_text("private")
    (tmp_path / "a.png").touch()
    index = Page(render_index(tmp_path, find_drives(tmp_path, tmp_path.iterdir()), [HOSTILE]))
    for one in (page, index):
        assert HOSTILE in one.text
        assert not any("onerror" in tag or tag.get("src", "data:")[:5] != "data:" for _, tag in one.tags)
    with make_server(tmp_path, 0) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()

        def get(address):
            url = f"http://127.0.0.1:{server.server_address[1]}/{address.lstrip('/')}"
            with build_opener(ProxyHandler({})).open(url) as response:
                return response.read()

        files, link = [tag["href"] for name, tag in Page(get("/").decode()).tags if name == "a"]
        assert path.read_bytes().partition(b"<main>")[2].partition(b"</main>")[0] in get(link)
        assert files == FILES
        assert b"a.png" in get(FILES)
        with pytest.raises(HTTPError, match="404") as refused:
            get("mine_report.html")
        refused.value.close()
        server.shutdown()


def test_the_list_names_folders_tables_and_the_videos_that_failed(tmp_path):
    for day in ("monday", "tuesday"):
        (tmp_path / day).mkdir()
        write(tmp_path / day / "a_report.html", make_rows(9))
    (tmp_path / "monday/a_pairs.csv").touch()
    (tmp_path / "flow.mp4").touch()
    for name, problem in (("b", "b.mp4 has no index"), ("c", "c.mp4 is empty"), ("c", "")):
        record_failure(tmp_path / "monday", name, problem)
    page = Page(Pages(tmp_path).current())
    assert re.search("b.mp4 has no index.*monday/a.*pairs.*tuesday/a.*flow.mp4", page.text, re.DOTALL)
    assert "c.mp4" not in page.text
    assert ("a", {"href": "monday/a_pairs.csv"}) in page.tags


@pytest.mark.parametrize(("seconds", "text"), [(5.24, "0:05.2"), (59.97, "1:00.0"), (3665, "1:01:05.0")])
def test_times_read_as_in_a_video_player(seconds, text):
    assert format_clock(seconds) == text


@pytest.mark.parametrize(
    ("unknown", "rest", "header"),
    [(40, "driving", "unknown"), (10, "driving", "at least 75 %"), (1, "standing", "0 %")],
)
def test_pairs_of_unknown_motion_do_not_count_as_standing(tmp_path, unknown, rest, header):
    rows = make_rows(40)
    rows["motion"] = MOTIONS.index(rest)
    rows["motion"][:unknown] = MOTIONS.index("unknown")
    text = write(tmp_path / "a_report.html", rows).text
    assert f"driving{header}" in text
    assert "driving: 0 %" not in text


def test_stops_are_listed_with_their_times_and_a_gap_ends_one(tmp_path):
    rows = make_rows(60)
    rows["motion"][10:20] = rows["motion"][40:] = MOTIONS.index("standing")
    rows["time"][50:] += 2
    text = write(tmp_path / "a_report.html", rows).text
    assert "0:01.00:02.01.00 s0:04.00:05.01.00 s0:07.00:08.01.00 s" in text
    assert "stops3" in text


@pytest.mark.parametrize(("pairs", "cause", "stops"), [(3, "unknown", 1), (15, "unknown", 2), (1, "cut", 2)])
def test_a_moment_of_unknown_motion_does_not_divide_a_stop(tmp_path, pairs, cause, stops):
    rows = make_rows(40)
    rows["motion"] = MOTIONS.index("standing")
    rows["motion"][10 : 10 + pairs] = MOTIONS.index("unknown")
    lose_speed(rows, slice(10, 10 + pairs), cause)
    assert f"stops{stops}" in write(tmp_path / "a_report.html", rows).text


@pytest.mark.parametrize(
    ("is_timed", "row"), [(True, "0:02.00:03.01.00 s2:10.4"), (False, "0:02.00:03.010 framesframe 104")]
)
def test_the_page_has_the_clock_of_its_video(tmp_path, is_timed, row):
    """The input starts at frame 84, and has a pause of two minutes, which an overlay skips."""
    rows = make_rows(40, rate=10 if is_timed else 1)
    rows["is_timed"] = is_timed
    rows["time"] += 8.4 if is_timed else 84
    rows["time"][10:] += 120 if is_timed else 0
    rows["motion"][20:30] = MOTIONS.index("standing")
    page = write(tmp_path / "a_report.html", rows, video=PageVideo("a b.mp4", np.arange(41) / 10))
    assert row in page.text
    assert "standing from 0:02.0 to 0:03.0" in page.text
    assert ("a", {"class": "moment", "href": "a%20b.mp4#t=2.0", "data-time": "2.0"}) in page.tags
    assert "--overlay" not in page.text


@pytest.mark.parametrize("first", ["driving", "unknown"])
def test_a_clip_that_only_stands_gets_no_advice_on_speeds(tmp_path, first):
    rows = make_rows(20)
    lose_speed(rows, slice(None), "unscaled")
    rows["motion"] = MOTIONS.index("standing")
    rows["motion"][:5] = MOTIONS.index(first)
    text = write(tmp_path / "a_report.html", rows, scale_warning="pass a speedometer's reading").text
    assert ("speed" in text) == ("speedometer" in text) == (first == "driving")


def test_the_list_shows_the_motions_and_only_the_columns_that_a_drive_has(tmp_path):
    def list_cells():
        text = render_index(tmp_path, find_drives(tmp_path, tmp_path.iterdir()))
        return [
            (heading, re.sub("<.*?>", "", cell))
            for heading, cell in re.findall('<td data-heading="(.*?)">(.*?)</td>', text)
        ]

    rows = make_rows(40)
    lose_speed(rows, slice(None), "unscaled")
    rows["motion"][:10] = MOTIONS.index("standing")
    rows["motion"][10:14] = MOTIONS.index("unknown")
    write(tmp_path / "a_report.html", rows)
    assert list_cells() == [
        ("duration", "0:04.0"),
        ("driving", "65 %"),
        ("standing", "25 %"),
        ("unknown", "10 %"),
    ]
    write(earlier := tmp_path / "b_report.html", make_rows(9))
    earlier.write_text(re.sub(r",&#34;motion_fracs.*?}", "", earlier.read_text("utf-8"), count=1), "utf-8")
    assert {("mean speed", "unknown"), ("mean speed", "36 km/h"), ("driving", "not recorded")} < {
        *list_cells()
    }


@pytest.mark.parametrize(
    ("speed_km_h", "std_km_h", "text"), [(97.4, 3.2, "97 +- 3"), (5.2, 0.3, "5.2 +- 0.3"), (0, 0, "0.0")]
)
def test_the_printed_uncertainty_is_never_rounded_to_zero(speed_km_h, std_km_h, text):
    assert MeanSpeed(3.6, speed_km_h, std_km_h).describe().startswith(f"{text} km/h")
