"""Results in meters need a known scale. All other results do not."""

import json
import re
from dataclasses import make_dataclass, replace

import numpy as np
import pytest

import semraft
from semraft.cli.main import run
from semraft.data.cameras.camera_file import read_camera
from semraft.data.files.pictures import read_image, write_image
from semraft.data.frames import Cut
from semraft.inference.estimator.camera.state import Step
from semraft.inference.estimator.camera.travel import Travel
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.known_scale import measured_motions, measured_travel
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.chapters import find_same_camera
from semraft.inference.jobs.clips import Clip
from semraft.inference.lens.calibration import known_speed
from semraft.inference.lens.calibration.scale import MeasuredSpeed
from semraft.inference.lens.measuring.height import with_known_scale
from semraft.inference.writers.captions import caption_pair
from semraft.inference.writers.tables import TABLES
from semraft.results.report.drive_index import read_summary
from semraft.storage.table_rows import read_table
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.data.cameras.camera_files import camera_for
from tests.unit.data.frames.clips import write_clip
from tests.unit.inference.corridor import corridor
from tests.unit.inference.jobs.drives import drive_pairs, turning_pairs, write_folder
from tests.unit.inference.jobs.pair_facts import facts_of

STATED = {"field_of_view": 80, "camera_height": 1.3}


@pytest.mark.parametrize(
    ("speed_m_s", "own_std", "scale_std", "is_known"),
    [
        (20, 0.05, 0.0, True),
        (20, 0.05, 0.07, True),
        (20, 0.08, 0.09, False),
        (20, 0.02, 0.15, False),
        (0.5, 0.02, 0.3, False),
        (0, 0.02, 0.3, True),
    ],
)
def test_the_lens_and_the_height_count_in_the_limit(speed_m_s, own_std, scale_std, is_known):
    travel = Travel(
        distance_m=speed_m_s, distance_std_m=own_std * speed_m_s, duration_s=1.0, scale_std=scale_std
    )
    assert measured_travel(Step(Hints(), travel=travel)).speed_m_s == (speed_m_s if is_known else None)


def test_the_overlay_shows_no_speed_without_a_scale():
    def captions(**camera):
        return [
            caption.text
            for caption in caption_pair(facts_of()._replace(lens=camera_for((40, 60), **camera)), True)
        ]

    assert captions(**STATED) == ["14 km/h"]
    assert captions(field_of_view=80) == captions(camera_height=1.3) == []


def follow(**options):
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=20, **options)
    return [stream.push(pair.sample.image1, pair.sample.instances1) for pair in turning_pairs()][-1]


@pytest.mark.slow
@pytest.mark.parametrize("independent", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_stream_keeps_all_but_the_meters_without_a_scale(independent):
    known, unknown = follow(**STATED, independent=independent), follow(independent=independent)
    assert any(motion.distance_m for motion in known.objects)
    assert (unknown.speed_m_s, unknown.speed_std_m_s, unknown.distance_m) == (None, None, None)
    assert np.isnan(unknown.depth_m).all()
    assert not any(motion.distance_m or motion.speed_m_s for motion in unknown.objects)
    assert any(motion.time_to_collision_s for motion in unknown.objects)
    assert np.abs(unknown.flow - known.flow).mean() < 0.1


def test_a_stream_with_a_height_asks_for_the_lens():
    with pytest.warns(semraft.SemraftWarning, match="field_of_view"):
        semraft.Stream(semraft.load(), camera_height=1.3).push(drive_pairs()[0].sample.image1)


@pytest.mark.extended
@pytest.mark.parametrize("camera", [{}, STATED])
def test_a_stream_asks_for_the_frame_rate_only_if_it_could_give_speeds(camera, recwarn):
    stream = semraft.Stream(semraft.load(), fast=True, **camera)
    for pair in drive_pairs()[:2]:
        stream.push(pair.sample.image1)
    assert any("frames_per_s" in str(warning.message) for warning in recwarn) == bool(camera)


@pytest.fixture(scope="module")
def frames(tmp_path_factory):
    """A drive at 36 km/h."""
    return write_folder(tmp_path_factory.mktemp("scale") / "in", corridor("clean", 17).frames[:9])


def predict(frames, out, options):
    return run(f"predict {frames} --out {out} --fast --frames-per-s 20 {options}".split())


@pytest.mark.extended
def test_no_file_of_a_job_has_guessed_meters_and_one_line_names_the_options(frames, tmp_path, capsys):
    assert predict(frames, tmp_path, "--field-of-view 80 --formats pairs depth trajectory report") == 0
    printed = "".join(capsys.readouterr())
    (line,) = (line for line in printed.splitlines() if "--camera-height" in line)
    assert "--known-speed" in line
    assert "km/h" not in printed
    rows = read_table(tmp_path / "in_pairs.csv")
    assert all(row["yaw_deg"] and not (row["speed_m_s"] or row["speed_std_m_s"]) for row in rows)
    assert np.isnan([np.load(file) for file in tmp_path.glob("*_depth.npy")]).all()
    assert (tmp_path / "in_trajectory.txt").read_text("utf-8").count("\n") == 1
    summary = read_summary(tmp_path / "in_report.html")
    assert (summary.distance_m, summary.mean_km_h, summary.closest_m) == (None, None, None)


@pytest.mark.parametrize(
    ("stated", "has_known_speed", "has_turn"),
    [
        ({}, False, False),
        ({"camera_height": 1.3}, False, False),
        ({}, True, False),
        ({"camera_height": 1.3}, True, True),
        ({"field_of_view": 80}, False, True),
    ],
)
def test_a_turn_in_degrees_needs_a_known_lens(stated, has_known_speed, has_turn):
    camera = camera_for((40, 60), **stated)
    camera = with_known_scale(camera, 1.1, 0.04) if has_known_speed else camera
    (row,) = TABLES["pairs"].rows(facts_of(turn_deg=(1, 2, 3))._replace(lens=camera))
    angles = dict(zip(TABLES["pairs"].columns.split(), row, strict=True))
    assert angles["roll_deg"] == pytest.approx(3)
    assert [angles["pitch_deg"], angles["yaw_deg"]] == (pytest.approx([1, 2]) if has_turn else [None, None])


def speeds_km_h(table):
    return [3.6 * float(row["speed_m_s"]) for row in read_table(table) if row["speed_m_s"]]


@pytest.mark.extended
def test_a_known_speed_corrects_a_stated_camera(frames, tmp_path):
    stated = "--field-of-view 80 --camera-height 1.3 --frames 4 8 --formats pairs"
    assert predict(frames, tmp_path / "stated", stated) == 0
    reading_km_h = 1.17 * np.median(speeds_km_h(tmp_path / "stated/in_pairs.csv"))
    assert predict(frames, tmp_path / "read", f"{stated} --known-speed 0.2 {reading_km_h}") == 0
    assert speeds_km_h(tmp_path / "read/in_pairs.csv") == pytest.approx([reading_km_h] * 4, rel=0.05)
    # The reading does not show whether the lens or the height was wrong.
    assert not any(row["yaw_deg"] for row in read_table(tmp_path / "read/in_pairs.csv"))


@pytest.mark.extended
def test_a_known_speed_scales_only_the_videos_of_its_camera(tmp_path, capsys):
    names = ["20260501_080000_F", "20260501_080000_R", "20260501_080100_F", "other"]
    videos = [write_clip(tmp_path / f"{name}.mp4", corridor("clean", 17).frames[:9]) for name in names]
    options = "--known-speed 0.2 45 --frames 5 7 --formats pairs --jobs 1"
    assert predict(" ".join(map(str, videos)), tmp_path / "out", options) == 0
    scaled = [name for name in names if speeds_km_h(tmp_path / f"out/{name}_pairs.csv")]
    assert scaled == ["20260501_080000_F", "20260501_080100_F"]
    assert "semraft calibrate" in capsys.readouterr().err


@pytest.mark.extended
def test_a_known_speed_scales_only_the_first_sequence_of_a_folder(tmp_path):
    (tmp_path / "in").mkdir()
    for camera in ("front", "rear"):
        write_folder(tmp_path / "in" / camera, corridor("clean", 17).frames[:7])
    assert predict(tmp_path / "in", tmp_path / "out", "--known-speed 0.2 45 --formats pairs") == 0
    rows = read_table(tmp_path / "out/in_pairs.csv")
    assert {row["name"][:4] for row in rows if row["speed_m_s"]} == {"fron"}


def test_clips_that_start_together_are_of_one_camera_only_if_their_numbers_agree(tmp_path):
    names = ["20260501_080000_1", "20260501_080000_2", "20260501_080100_1", "20260501_080100_2"]
    videos = [write_clip(tmp_path / f"{name}.mp4", corridor("clean", 17).frames[:2]) for name in names]
    assert find_same_camera(videos) == videos[::2]


@pytest.mark.extended
def test_a_job_that_would_write_only_empty_files_is_refused(frames, tmp_path, capsys):
    assert predict(frames, tmp_path / "out", "--formats depth trajectory") == 2
    assert "--known-speed" in capsys.readouterr().err.splitlines()[-1]
    assert not (tmp_path / "out").exists()


@pytest.mark.slow
def test_a_known_speed_gives_the_meters_of_the_default_table_and_the_mean_speed(frames, tmp_path, capsys):
    assert predict(frames, tmp_path, "--known-speed 0.2 45 --frames 4 8") == 0
    measured_km_h = speeds_km_h(tmp_path / "in_pairs.csv")
    assert measured_km_h == pytest.approx([45] * 4, rel=0.1)
    out, err = capsys.readouterr()
    assert err.count("times of ") == 1
    printed_km_h = float(re.search(r"^speed: ([\d.]+) \+- [\d.]+ km/h", out, re.MULTILINE)[1])
    assert printed_km_h == pytest.approx(np.mean(measured_km_h), abs=0.51)
    assert read_camera(tmp_path / "in_camera.yaml").has_scale
    assert predict(frames, tmp_path, "--frames 4 8") == 2
    assert "another value of --known-speed" in capsys.readouterr().err


@needs_real_data
@pytest.mark.extended
def test_a_known_speed_of_a_real_drive_serves_another_range(tmp_path):
    options = {"formats": ["pairs"], "fast": True, "cut": Cut(60, 64)}
    video = REAL_DATA / "dashcams/freeway.mp4"
    semraft.predict_files(semraft.load(), video, tmp_path, known_speed=(1, 100), **options)
    truth = [float(row["speed_m_s"]) for row in read_table(REAL_DATA / "dashcams/freeway_speed.csv")[60:64]]
    speeds = [float(row["speed_m_s"]) for row in read_table(tmp_path / "freeway_pairs.csv")]
    assert speeds == pytest.approx(truth, rel=0.08)


@pytest.mark.slow
def test_the_color_images_of_a_sequence_share_one_recorded_scale(frames, tmp_path):
    for selected in ("0 3", "3 5"):
        assert predict(frames, tmp_path, f"--formats npy color --frames {selected}") == 0
    scale_px = json.loads((tmp_path / "in_settings.json").read_text("utf-8"))["color_scale_px"]
    for number in range(5):
        expected = semraft.flow_to_image(np.load(tmp_path / f"f{number}.npy"), max_px=scale_px)
        np.testing.assert_array_equal(read_image(tmp_path / f"f{number}_flow.png"), expected)


@pytest.mark.extended
def test_a_camera_at_rest_is_pale(tmp_path):
    image = corridor().frames[0]
    noisy = image + np.random.default_rng(0).normal(0, 1.5, image.shape)
    files = [tmp_path / "1.png", tmp_path / "2.png"]
    for file, frame in zip(files, (image, noisy.round().clip(0, 255).astype(np.uint8)), strict=True):
        write_image(file, frame)
    semraft.predict_files(semraft.load(), files, tmp_path / "out", formats=["color"])
    assert np.percentile(read_image(tmp_path / "out/1_flow.png").min(axis=2), 5) > 200


@pytest.mark.extended
@pytest.mark.parametrize(("condition", "model"), [("lens130", "equidistant"), ("clean", "plumb_bob")])
def test_the_frames_decide_whether_a_wide_angle_is_a_fisheye(tmp_path, condition, model):
    folder = write_folder(tmp_path / "in", corridor(condition, 5).frames)
    camera = semraft.calibrate(folder, field_of_view=130, camera_height=1.3)
    assert (camera.model, camera.scale_std) == (model, 0)


def test_a_wide_angle_has_no_scale_if_the_frames_show_no_edges(tmp_path):
    noise = np.random.default_rng(0).integers(100, 110, (2, 96, 160, 3), np.uint8)
    with pytest.warns(semraft.SemraftWarning, match="fisheye .* intrinsics"):
        camera = semraft.calibrate(write_folder(tmp_path / "in", noise), field_of_view=130, camera_height=1.3)
    assert not camera.has_scale


def test_objects_need_the_lens_or_the_height_in_addition_to_a_known_speed():
    car = make_dataclass("Motion", ["distance_m", "speed_m_s"])(20.0, 5.0)
    for stated, kept in (({}, None), ({"camera_height": 1.3}, 20), ({"field_of_view": 80}, 20)):
        camera = with_known_scale(camera_for((40, 60), **stated), 1.5, 0.04)
        assert measured_motions([car], camera)[0].distance_m == kept


@needs_real_data
@pytest.mark.extended
@pytest.mark.parametrize("assumed_m", [0.9, 1.3])
def test_cars_settle_how_a_known_speed_is_split_between_the_lens_and_the_height(tmp_path, assumed_m):
    drive = REAL_DATA / "kitti_raw/2011_09_26/2011_09_26_drive_0009_sync"
    stated = {"intrinsics": (721.5, 721.5, 609.6, 172.9), "camera_height": 1.65}
    camera = replace(camera_for((375, 1242)), height_m=assumed_m)
    distances_m = []
    for options in (stated, {"camera": camera, "known_speed": (0.5, 38.5)}):
        *_, last = semraft.predict_video(
            semraft.load(),
            drive / "image_02/data",
            drive / "tracking_label_02_0001.txt",
            fast=True,
            cut=Cut(0, 10),
            max_side=640,
            **options,
        )
        cars = [motion for motion in last.objects if motion.is_labeled]
        distances_m.append({car.id: car.distance_m or 0 for car in cars})
    assert sum(map(bool, distances_m[0].values())) >= 3
    assert distances_m[1] == pytest.approx(distances_m[0], rel=0.1)


def test_a_known_speed_that_is_too_uncertain_changes_nothing(frames, tmp_path, monkeypatch):
    monkeypatch.setattr(known_speed, "measure_speed", lambda *_: MeasuredSpeed(5.0, 1.0))
    options = {"formats": ["pairs"], "fast": True, "frames_per_s": 10}
    semraft.predict_files(semraft.load(), frames, tmp_path / "plain", **options)
    with pytest.warns(semraft.SemraftWarning, match="known_speed is not used"):
        semraft.predict_files(semraft.load(), frames, tmp_path / "known", known_speed=(0.2, 90), **options)
    plain, known = (read_table(next(tmp_path.glob(f"{out}/*_pairs.csv"))) for out in ("plain", "known"))
    assert list(known) == list(plain)


def test_repeated_frames_do_not_set_the_scale_of_the_colors(tmp_path):
    images = [pair.sample.image1 for pair in drive_pairs()]
    scales_px = [
        Clip(
            [write_clip(tmp_path / f"{count}.mp4", np.repeat(images, count, axis=0))], JobOptions()
        ).color_scale_px
        for count in (1, 3)
    ]
    assert scales_px[1] == pytest.approx(scales_px[0], rel=0.2)
