"""A drive in seconds and meters: the camera's options, a stream's clock, the tables and the trajectory."""

import json
import logging
from dataclasses import MISSING, fields, replace

import cv2
import numpy as np
import pytest

import semraft
from semraft.cli.camera_options import CameraOptions
from semraft.cli.frame_options import FlowOptions
from semraft.cli.main import run
from semraft.cli.predict_command import predict
from semraft.data.cameras.frames import FrameShape
from semraft.data.frames import FramePair
from semraft.inference.estimator.tracking.motions import ObjectMotion
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.summary import list_outcomes
from semraft.inference.lens.calibration.stated import state_camera
from semraft.inference.lens.stated_lens import to_matrix
from semraft.inference.stream.feed import Feed
from semraft.inference.stream.options import StreamOptions
from semraft.inference.writers.captions import caption_pair, draw_captions
from semraft.inference.writers.outputs import PairOutput, write_files
from semraft.inference.writers.planes import Planes
from semraft.inference.writers.tables import TABLES
from semraft.inference.writers.trajectory import Waypoint, extend_path
from semraft.sample import Estimate
from semraft.storage.table_rows import read_table
from semraft.system.notices import SemraftWarning
from tests.documented import accepted_parameters
from tests.unit.inference.jobs.drives import drive_frames, turning_pairs, write_folder
from tests.unit.inference.jobs.pair_facts import FLOW, IMAGE, facts_of

DERIVED = {"compares", "device", "read_files", "unscaled_camera", "is_one_camera", "is_for_training"}


def row_of(facts):
    return dict(zip(TABLES["pairs"].columns.split(), *TABLES["pairs"].rows(facts), strict=True))


def trace(pairs):
    end, text, guesses = Waypoint(), "", []
    for facts in pairs:
        end, lines, more = extend_path(end, facts, 1)
        text, guesses = text + lines, guesses + more
    return np.loadtxt(text.splitlines()), text, guesses


@pytest.mark.parametrize(
    ("function", "options", "others"),
    [
        (semraft.Stream, StreamOptions, {"objects", "finish"}),
        (semraft.predict_files, JobOptions, DERIVED),
        (predict, JobOptions, DERIVED | {"cut", "object_options"}),
    ],
)
def test_each_option_is_an_argument_with_the_same_default(function, options, others):
    parameters = accepted_parameters(function)
    for group in (CameraOptions, FlowOptions) if function is predict else ():
        parameters |= accepted_parameters(group)
    for field in fields(options):
        if field.name not in others and field.default is not MISSING:
            assert parameters[field.name].default in (field.default, None), field.name


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ("--field-of-view 1.2", "degrees"),
        ("--camera-height 165", "meters"),
        ("--intrinsics 0.5 0.5 0.5 0.5", "in pixels"),
        ("--intrinsics 90 90 80 48 --field-of-view 60", "omit one"),
        ("--formats trajectory --independent", "--independent"),
        ("--formats depth", "only one pair"),
    ],
)
def test_wrong_options_of_the_camera(options, named, tmp_path, capsys):
    frames = write_folder(tmp_path / "in", [IMAGE, IMAGE])
    assert run(["predict", str(frames), "--out", str(tmp_path / "out"), *options.split()]) == 2
    assert named in capsys.readouterr().err


def test_the_lens_is_given_in_three_ways():
    def matrix(size=(100, 201), intrinsics=None, **lens):
        options = StreamOptions(intrinsics=to_matrix(intrinsics), **lens)
        return state_camera(options, FrameShape(size, size, 1.0)).intrinsics

    expected = [[100.5, 0, 100], [0, 100.5, 49.5], [0, 0, 1]]
    for lens in ({"field_of_view": 90}, {"intrinsics": (100.5, 100.5, 100, 49.5)}, {"intrinsics": expected}):
        np.testing.assert_allclose(matrix(**lens), expected)
    with pytest.raises(ValueError, match="scale the values"):
        matrix((200, 402), intrinsics=expected)


@pytest.mark.parametrize(("axis", "column"), [(0, "pitch_deg"), (1, "yaw_deg"), (2, "roll_deg")])
def test_the_angles_are_upward_to_the_right_and_clockwise(axis, column):
    row = row_of(facts_of(turn_deg=3 * np.eye(3)[axis]))
    angles = {name: value for name, value in row.items() if name.endswith("_deg")}
    assert angles == pytest.approx(dict.fromkeys(angles, 0) | {column: 3})
    assert (row["speed_m_s"], row["speed_std_m_s"]) == (4, 0.2)


def test_a_repeated_pair_neither_stands_nor_has_a_speed():
    facts = facts_of(distance_m=0.0, is_repeated=True)
    assert [row_of(facts)[name] for name in ("status", "speed_m_s", "yaw_deg")] == ["repeated", None, None]
    assert list_outcomes(facts, True) == ["repeated"]
    assert list_outcomes(facts_of(duration_s=None), True) == ["refined", "driving", "no speed"]


def test_the_path_follows_a_turn_and_marks_what_it_has_not_measured():
    poses, text, guesses = trace(
        [
            facts_of(0, turn_deg=(0, 90, 0)),
            facts_of(1, distance_m=3.0),
            facts_of(2, distance_m=None),
            facts_of(3, is_repeated=True),
            facts_of(4, is_cut=True),
            facts_of(7, distance_m=1.0),
            facts_of(0, distance_m=0.0),
        ]
    )
    assert poses[:, 0].tolist() == [0, 0.5, 1, 1.5, 2, 2.5, 3.5, 4, 4.5, 5]
    assert poses[:, 1:4].tolist() == [[0, 0, 0], *([x, 0, 2] for x in (0, 3, 6, 6, 6, 6, 7, 7, 7))]
    np.testing.assert_allclose(poses[[0, -1], 4:], [[0, 0, 0, 1], [0, 0.5**0.5, 0, 0.5**0.5]], atol=1e-7)
    assert guesses == ["bridged", *3 * ["broken"]]
    assert [text.count(f"# {kind}") for kind in ("bridged", "broken")] == [1, 3]
    poses, _, guesses = trace([facts_of(number, duration_s=None) for number in (3, 4)])
    assert (poses[:, 0].tolist(), guesses) == ([3, 4, 5], ["untimed"])


@pytest.mark.extended
def test_the_tables_the_path_and_the_depth_match_a_turning_drive(tmp_path, caplog):
    caplog.set_level(logging.INFO, "semraft")
    truths, out = turning_pairs(), tmp_path / "out"
    frames = write_folder(tmp_path / "in", [truths[0].sample.image1, *(one.sample.image2 for one in truths)])
    (fx, _, cx), (_, fy, cy), _ = truths[0].intrinsics
    command = f"predict {frames} --out {out} --fast --frames-per-s 20 --formats pairs trajectory depth"
    height = f"--camera-height {1 / np.linalg.norm(truths[0].road_plane)}"
    assert run(f"{command} --intrinsics {fx} {fy} {cx} {cy} {height}".split()) == 0
    rows, pose = read_table(out / "in_pairs.csv"), np.eye(4)
    for truth in truths:
        pose = pose @ np.linalg.inv(np.vstack([np.c_[truth.rotation, truth.translation_m], np.eye(4)[3]]))
    # The camera's axis ahead turns to the right and upward, and its axis to the right turns downward.
    turns_deg = np.degrees([[one.rotation[2, 0], -one.rotation[2, 1], one.rotation[0, 1]] for one in truths])
    found_deg = [[float(row[f"{name}_deg"]) for name in ("yaw", "pitch", "roll")] for row in rows]
    assert abs(turns_deg[:, 0].mean()) > 0.4
    np.testing.assert_allclose(np.mean(found_deg, axis=0), turns_deg.mean(axis=0), atol=0.12)
    assert np.median([float(row["speed_m_s"]) for row in rows if row["speed_m_s"]]) == pytest.approx(8, 0.2)
    poses = np.loadtxt(out / "in_trajectory.txt")
    np.testing.assert_allclose(poses[:, 0], np.arange(len(truths) + 1) / 20)
    assert np.linalg.norm(poses[-1, 1:4] - pose[:3, 3]) < 0.25 * np.linalg.norm(pose[:3, 3])
    ratios = np.load(out / "f4_depth.npy") * truths[4].inverse_depth
    assert np.nanmedian(ratios[truths[4].sample.labels1 == 0]) == pytest.approx(1, 0.2)
    assert json.loads((out / "in_settings.json").read_text("utf-8"))["assumed"] == ""


@pytest.fixture
def durations(monkeypatch):
    """The duration of each pair that a stream opens. Its frames are too small for a drive."""
    found, open_pair = [], Feed.open_pair

    def record(self, observer, pair, *others):
        found.append(pair.frames.duration_s)
        return open_pair(self, observer, pair, *others)

    monkeypatch.setattr(Feed, "open_pair", record)
    return found


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore:.*not refined by the geometry")
@pytest.mark.parametrize(
    ("rate", "stamps", "expected", "notice"),
    [
        (None, [5, 5.1, 5.4, 0, 0.1], [0.1, 0.3, 0.2, 0.1], "goes back"),
        (10, [0, 0, 0], [0.1, 0.1], "hardly changes"),
        (10, [0, 33, 66], [None, None], "jumps"),
        (180_000, [None, None, None], [None, None], "180000"),
        (None, [None, None, None], [None, None], "time_s="),
    ],
)
def test_a_stream_reports_a_fault_of_its_clock_once(rate, stamps, expected, notice, durations, rng):
    def push_all():
        stream = semraft.Stream(
            semraft.raft_tiny(), frames_per_s=rate, num_updates=1, field_of_view=80, camera_height=1.3
        )
        with pytest.raises(ValueError, match="time_s: expected"):
            stream.push(IMAGE, time_s=float("nan"))
        for stamp in stamps:
            stream.push(rng.integers(0, 256, (64, 64, 3), np.uint8), time_s=stamp)

    with pytest.warns(SemraftWarning, match=notice) as caught:
        push_all()
    assert sum("time_s" in str(one.message) for one in caught) == 1
    assert durations == pytest.approx(expected)


@pytest.mark.extended
def test_a_stream_has_seconds_from_its_stamps_and_skips_repeats_and_shares_no_arrays():
    """In the smaller `drive_frames`, rounding decides from which pair on the speed is known."""

    def push_all(numbers, edit=False, step_s=None, **options):
        stream = semraft.Stream(semraft.load(), fast=True, field_of_view=80, camera_height=1.3, **options)
        results = []
        for number in numbers:
            if result := stream.push(
                turning_pairs()[number].sample.image1, time_s=step_s and number * step_s
            ):
                results.append(replace(result, scene=replace(result.scene, flow=result.scene.flow.copy())))
                for array in (result.scene.moving, result.scene.flow, result.scene.inverse_depth) * edit:
                    array[:] = 1
        return results

    plain, slow = push_all(range(4), frames_per_s=10), push_all(range(4), edit=True, step_s=0.1)
    np.testing.assert_allclose(slow[-1].scene.flow, plain[-1].scene.flow, atol=1e-3)
    assert slow[-1].speed_m_s == pytest.approx(plain[-1].speed_m_s, 1e-3)
    assert 0 < plain[-1].speed_std_m_s < plain[-1].speed_m_s
    assert 2 < np.nanmedian(plain[-1].depth_m[-10:]) < 10
    repeated = push_all([0, 1, 1, 2, 2, 3], frames_per_s=10)
    assert [one.is_repeated for one in repeated] == [False, True, False, True, False]
    assert (repeated[1].scene.status, repeated[1].speed_m_s) == ("unknown", None)
    assert repeated[-1].speed_m_s == pytest.approx(plain[-1].speed_m_s, 1e-3)


@pytest.mark.extended
def test_a_stream_takes_gray_and_rgba_frames():
    def flow(convert):
        stream = semraft.Stream(model, finish="none", num_updates=1)
        return [stream.push(convert(frame[:64, :64, 1])) for frame in drive_frames()[:2]][1].flow

    model, expected = semraft.raft_tiny(), None
    for convert in (
        lambda gray: np.dstack([gray] * 3),
        np.copy,
        np.atleast_3d,
        lambda g: np.dstack([g, g, g, ~g]),
    ):
        expected = flow(convert) if expected is None else expected
        np.testing.assert_array_equal(flow(convert), expected)


def car_at(box, distance_m, is_moving=True, time_s=None, meets=False):
    return ObjectMotion(
        id=1,
        is_labeled=True,
        class_name="car",
        box=box,
        mask=np.ones((1, 1), bool),
        flow=(0, 0),
        relative_flow=(0, 0),
        is_moving=is_moving,
        time_to_collision_frames=None,
        time_to_collision_s=time_s,
        distance_m=distance_m,
        is_on_collision_course=meets,
    )


def test_the_overlay_labels_what_moves_from_near_to_far_and_warns_only_of_a_collision():
    cars = [
        car_at((0, 50, 9, 70), 30.0, time_s=9.0, meets=True),
        car_at((10, 50, 19, 60), 5.0, is_moving=False),
        car_at((20, 50, 29, 60), 20.0, time_s=2.0),
        car_at((30, 50, 39, 60), 12.3, time_s=2.04, meets=True),
    ]
    captions = caption_pair(facts_of(objects=cars), True)
    assert [one.text for one in captions] == ["14 km/h", "", "car 12 m 2.0 s", "car 20 m", "car 30 m"]
    assert [one.is_urgent for one in captions] == [False, False, True, False, False]
    assert caption_pair(facts_of(distance_m=None), True)[0].text == "? km/h"


def test_captions_cover_neither_an_object_nor_the_caption_of_a_nearer_one():
    boxes = [(0, 0, 60, 40), (100, 50, 120, 70), (122, 48, 135, 62), (90, 30, 140, 48)]
    cars = [car_at(box, 10.0 + at, is_moving=at < 3) for at, box in enumerate(boxes)]
    captions = caption_pair(facts_of(objects=cars), True)
    every, nearest = map(Planes.from_rgb, np.full((2, 120, 240, 3), 128, np.uint8))
    draw_captions(every, captions)
    draw_captions(nearest, (*captions[:3], *(one._replace(text="") for one in captions[3:])))
    is_plate = every.luma == 20
    assert not any(is_plate[top:bottom, left:right].any() for left, top, right, bottom in boxes)
    assert is_plate[(nearest.luma == 20)].all()
    assert cv2.connectedComponents(is_plate.view(np.uint8))[0] > 4
    assert is_plate.sum() > (nearest.luma == 20).sum() + 200


def test_the_masks_for_colmap_are_black_on_what_moves_in_both_frames(tmp_path):
    moving, fixed = np.zeros((2, 40, 60), bool)
    moving[10:20, 10:20], fixed[-5:] = True, True
    found = Estimate(flows=[FLOW + np.float32([30, 0])], moving1=moving)
    pair = FramePair("a", IMAGE, IMAGE, "b", tmp_path / "a.jpeg", file2=tmp_path / "b.jpeg")
    write_files(PairOutput(pair, found, fixed=fixed), ["colmap"], lambda name: tmp_path / name)
    masks = [cv2.imread(str(tmp_path / f"{name}.jpeg.png"), cv2.IMREAD_UNCHANGED) for name in "ab"]
    assert [[mask[15, 15], mask[15, 45], mask[-1, 30]] for mask in masks] == [[0, 255, 0], [255, 0, 0]]


@pytest.mark.parametrize("keyword", ["field_of_veiw", "is_for_training", "fast"])
def test_a_keyword_that_a_function_lacks_is_refused(keyword):
    with pytest.raises(TypeError, match=f"unexpected keyword argument '{keyword}'"):
        semraft.calibrate("drive.mp4", **{keyword: True})
