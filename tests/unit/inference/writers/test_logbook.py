"""What a job records for the page of a drive."""

from dataclasses import replace
from unittest.mock import Mock

import cv2
import numpy as np
import pytest

import semraft
from semraft.data.frames import Cut
from semraft.inference.writers import logbook
from semraft.inference.writers.drive_log import CAUSES, ROW
from semraft.inference.writers.drive_page import PageFacts
from semraft.inference.writers.trajectory import Waypoint, extend_path
from semraft.results.report.drive_index import read_summary
from semraft.results.report.viewer import Pages
from semraft.sample.geometry.camera import ASSUMED_FOCAL_LENGTH, ASSUMED_HEIGHT, STATED, Certainty
from semraft.sample.geometry.lens import centered_intrinsics
from semraft.storage.table_rows import read_table
from semraft.system.notices import SemraftWarning
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.data.frames.clips import write_clip
from tests.unit.inference.jobs.drives import drive_frames
from tests.unit.inference.jobs.pair_facts import car, facts_of
from tests.unit.results.analysis.page import Page


def log(objects_by_pair):
    book = logbook.Logbook()
    for number, objects in enumerate(objects_by_pair):
        book = logbook.log_pair(book, facts_of(number, objects=objects), 10.0)
    return book


def closest(book):
    return logbook.list_closest(book.encounters, book.sightings.values())


def encounters_of(objects_by_pair):
    return [(one.object_id, one.row, one.distance_m) for one in closest(log(objects_by_pair))]


def test_an_encounter_is_a_labeled_object_that_moves_or_is_ahead():
    region = replace(car(4, 0.5, left=-5), is_labeled=False)
    passing = [[car(1, distance), car(2, 1.0, is_moving=False), region] for distance in (9.0, 5.0, 6.0)]
    ahead = car(5, 3.0, is_moving=False, left=-5)  # The test's focus of expansion is at x = 0.
    assert encounters_of([*passing, [ahead]]) == [(5, 3, 3.0), (1, 1, 5.0)]


@pytest.mark.parametrize("later_pairs", [0, 40])
@pytest.mark.parametrize(("moving", "views", "count"), [(1, 24, 0), (9, 15, 0), (12, 15, 1)])
def test_an_encounter_beside_the_path_moves_in_clearly_most_views(moving, views, count, later_pairs):
    pairs = [[car(1, 5.0, is_moving=view < moving or None)] for view in range(views)]
    assert len(encounters_of(pairs + later_pairs * [[]])) == count


def test_a_vehicle_at_the_border_has_its_last_measured_distance():
    assert encounters_of([[car(1, 9.0)], [car(1, 8.4, side=12)], [car(1, None, side=20)]]) == [(1, 2, 8.4)]
    assert encounters_of([[car(1, None, side=20)], [car(1, 8.4)], [car(1, 60.0)]]) == [(1, 0, 8.4)]


@pytest.mark.parametrize("has_road", [True, False])
def test_a_clip_without_a_road_says_so_and_does_not_blame_the_lens(tmp_path, has_road):
    camera = semraft.Camera(size=(40, 60), intrinsics=centered_intrinsics((40, 60)))
    camera = replace(camera, height_certainty=ASSUMED_HEIGHT)
    facts = facts_of(distance_m=2.0 if has_road else None)._replace(lens=camera)
    facts = facts._replace(scene=replace(facts.scene, has_road=has_road))
    book = logbook.log_pair(logbook.log_camera(logbook.Logbook(), "0", camera), facts, 10.0)
    (tmp_path / "log").write_bytes(logbook.format_row(0, facts, 1, Waypoint(), Waypoint(), []))
    path = tmp_path / "a_report.html"
    logbook.write_page(path, "a", tmp_path / "log", book, PageFacts())
    page, index = Page(path.read_text("utf-8")).text, Page(Pages(tmp_path).current()).text
    assert ("known_speed" in page) == ("not known well enough" in page) == has_road
    assert ("No road was found" in page) == ("no road" in index) != has_road


def test_objects_at_one_time_are_separate_encounters():
    assert encounters_of([[car(1, 5.0), car(2, 4.0, left=10)]]) == [(2, 0, 4.0), (1, 0, 5.0)]


def test_the_strip_of_a_vehicle_that_leaves_does_not_replace_its_whole_view():
    assert encounters_of([[car(1, 6.0, side=20)], [car(1, 3.0, side=5)]]) == [(1, 0, 6.0)]


def test_without_distances_the_lower_foot_is_closer_than_the_taller_object():
    person = replace(car(2, None, side=25), class_name="person", box=(0, 0, 25, 25))
    assert [number for number, _, _ in encounters_of([[person, car(1, None, side=20)]])] == [1, 2]


def test_a_repeat_is_logged_as_one_without_a_scale():
    lens = semraft.Camera(size=(40, 60), intrinsics=centered_intrinsics((40, 60)))
    facts = facts_of(is_repeated=True)._replace(lens=replace(lens, height_certainty=ASSUMED_HEIGHT))
    (row,) = np.frombuffer(logbook.format_row(0, facts, 1, Waypoint(), Waypoint(), []), ROW)
    assert list(CAUSES)[row["cause"]] == "repeated"


def test_only_the_closest_encounters_are_kept():
    distances = np.random.default_rng(0).permutation(40) + 1.0
    found = encounters_of(
        [[car(at, float(distance))] for at, distance in enumerate(distances) for _ in range(5)]
    )
    assert [distance for _, _, distance in found] == list(range(1, logbook.MAX_ENCOUNTERS + 1))


def test_a_row_has_the_step_and_the_turn_to_the_right():
    facts = facts_of(3, distance_m=2.0, turn_deg=(0, 10, 0))
    after, _, guesses = extend_path(Waypoint(), facts, 1)
    (row,) = np.frombuffer(logbook.format_row(0, facts, 1, Waypoint(), after, guesses), ROW)
    assert (row["time"], row["speed_m_s"], row["ahead_m"]) == pytest.approx((1.5, 4, 2))
    assert np.degrees(row["turn_rad"]) == pytest.approx(10)
    lost = facts_of(distance_m=None)
    (row,) = np.frombuffer(logbook.format_row(0, lost, 1, Waypoint(), after, ["bridged"]), ROW)
    assert (list(CAUSES)[row["cause"]], row["is_bridged"]) == ("no scale", True)


def test_a_sideways_step_is_positive_to_the_right():
    pose = np.eye(4)
    pose[:3, 3] = 0.5, 0, 2
    (row,) = np.frombuffer(logbook.format_row(0, facts_of(), 1, Waypoint(), Waypoint(pose=pose), []), ROW)
    assert (row["right_m"], row["ahead_m"]) == pytest.approx((0.5, 2))


@pytest.mark.parametrize("distance_m", [None, 7.0])
def test_a_large_vehicle_without_a_distance_is_closer_than_a_small_one_that_approaches(distance_m):
    approaching = replace(car(2, distance_m, side=6), time_to_collision_s=0.9)
    pairs = [[car(1, None, left=30, side=side), approaching] for side in (20, 22, 24, 26, 30, 28)]
    assert encounters_of([*pairs, [car(1, distance_m, side=12)]]) == [
        (1, 4, distance_m),
        (2, 0, distance_m),
    ]


def test_a_truck_keeps_the_distance_of_its_largest_view():
    pairs = 4 * [[car(1, None, left=30, side=20)]] + [[car(1, 9.0, left=30, side=22)]]
    assert encounters_of(pairs) == [(1, 4, 9.0)]


def test_the_picture_of_a_dark_encounter_is_brightened():
    facts = facts_of(objects=[car(1, 5.0)])
    facts.pair.image1[:] = 35
    (encounter,) = closest(logbook.log_pair(logbook.Logbook(), facts, 10.0))
    assert np.median(cv2.imdecode(np.frombuffer(encounter.picture, np.uint8), cv2.IMREAD_COLOR)) > 80


def test_the_picture_of_the_flow_has_the_colors_of_the_overlay(monkeypatch):
    monkeypatch.setattr(logbook, "draw_flow", draw := Mock(wraps=logbook.draw_flow))
    assert log(7 * [[]]).overlay[0] == 3
    assert {call.args[2] for call in draw.call_args_list} == {10.0}


@pytest.mark.parametrize(
    ("lens", "height", "scale_std", "named"),
    [
        (ASSUMED_FOCAL_LENGTH, STATED, None, "lens is not known"),
        (Certainty("measured", 0.12), STATED, None, "lens is uncertain by 12%"),
        (STATED, ASSUMED_HEIGHT, None, "height is not known"),
        (STATED, Certainty("measured", 0.12), None, "height is uncertain by 12%"),
        (Certainty("measured", 0.03), STATED, None, ""),
        (ASSUMED_FOCAL_LENGTH, ASSUMED_HEIGHT, 0.04, "state camera_height"),
    ],
)
def test_the_header_of_the_page_warns_of_an_uncertain_scale(tmp_path, lens, height, scale_std, named):
    camera = semraft.Camera(size=(40, 60), intrinsics=centered_intrinsics((40, 60)))
    camera = replace(camera, focal_certainty=lens, height_certainty=height, measured_scale_std=scale_std)
    book = logbook.log_pair(logbook.log_camera(logbook.Logbook(), "0", camera), facts_of(), 10.0)
    (tmp_path / "log").write_bytes(logbook.format_row(0, facts_of(), 1, Waypoint(), Waypoint(), []))
    logbook.write_page(tmp_path / "page.html", "a", tmp_path / "log", book, PageFacts())
    header, _, body = (tmp_path / "page.html").read_text("utf-8").partition("</header>")
    assert named in header
    assert ("known_speed" in header) == bool(named and not scale_std)
    assert body.count("derived from the known speed") == (2 if scale_std else 0)


@pytest.mark.filterwarnings("ignore:.*no rigid scene")
@pytest.mark.extended
def test_the_viewer_lists_several_videos_and_one_that_failed_until_it_is_repaired(tmp_path):
    def list_drives():
        semraft.predict_files(semraft.load(), tmp_path / "in", out, formats=["report"], fast=True)
        page = Page(Pages(out).current())
        return [tag["href"] for name, tag in page.tags if name == "a"], "a.mp4 can't be decoded" in page.text

    out = tmp_path / "out"
    (tmp_path / "in" / "day").mkdir(parents=True)
    (tmp_path / "in" / "a.mp4").write_text("not a video")
    write_clip(tmp_path / "in" / "day/b #1.mp4", drive_frames()[:3])
    with pytest.warns(SemraftWarning, match="a.mp4"):
        assert list_drives() == (["day/b%20%231_report.html"], True)
    write_clip(tmp_path / "in" / "a.mp4", drive_frames()[:3])
    assert list_drives() == (["a_report.html", "day/b%20%231_report.html"], False)
    assert read_summary(out / "a_report.html").pairs == 2


@needs_real_data
@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_a_drive_in_rain_reports_only_what_was_measured(tmp_path):
    options = {"fast": True, "field_of_view": 80, "camera_height": 1.3, "cut": Cut(300, 340)}
    video = REAL_DATA / "dashcams/rain.mp4"
    semraft.predict_files(semraft.load(), video, tmp_path, formats=["report", "objects"], **options)
    rows = read_table(tmp_path / "rain_objects.csv")
    assert {row[column] for row in rows for column in ("moving", "distance_m", "time_to_collision_s")} == {""}
    page = Page((tmp_path / "rain_report.html").read_text("utf-8"))
    assert "drivingunknown" in page.text
    assert "--objects detect gives them" in page.text
    assert [tag.get("class") for name, tag in page.tags if name == "img"] == ["overlay"]
