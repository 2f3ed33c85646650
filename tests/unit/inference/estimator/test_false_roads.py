"""The images overrule a road that does not exist, a speed of reflections, and a plane beyond a crest."""

import cv2
import numpy as np
import pytest
from benchmarks.results import fixed_cameras, planes, turned
from benchmarks.results.real_pairs import read_video
from benchmarks.results.scorecard import scenes
from benchmarks.tools.conditions import compress_video

import semraft
from semraft.ops.classical_flow import opencv_flow
from semraft.sample.geometry.lens import centered_intrinsics
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.inference.estimator.known_speeds import follow

pytestmark = [
    needs_real_data,
    pytest.mark.extended,
    pytest.mark.filterwarnings("ignore::semraft.SemraftWarning"),
]


def stream(frames, rate=20, **options):
    return list(map(semraft.Stream(semraft.load(), frames_per_s=rate, **options).push, frames))[1:]


WAYS = {
    "predict": lambda *images: semraft.predict(semraft.load(), *images),
    "refine_flow": lambda *images: semraft.refine_flow(*images, opencv_flow(*images)),
    "estimate_scene": lambda *images: semraft.estimate_scene(*images, None).flow,
    "stream": lambda *images: stream(images)[0].flow,
}


def excess_px(way, images, truth, valid):
    """Return by how much the EPE exceeds DIS's."""
    flows = np.asarray(WAYS[way](*images)), opencv_flow(*images)
    ours_px, dis_px = (np.linalg.norm(flow - truth, axis=2)[valid].mean() for flow in flows)
    return ours_px - dis_px


@pytest.mark.parametrize("way", WAYS)
def test_a_turned_flower_is_no_road(way):
    pair = turned.vary(turned.read_pair(REAL_DATA, "Hydrangea"))[1]
    assert excess_px(way, pair[:2], pair.flow, pair.valid) < 0.3


@pytest.mark.parametrize("ground", ["Grove2", "Urban2", "Urban3"])
def test_vans_that_are_seen_from_above_keep_their_flow(ground):
    van = semraft.read_image(REAL_DATA / "jam/frames/0000000010.jpg")[140:290, 280:440]
    van = cv2.resize(van, (40, 38), interpolation=cv2.INTER_AREA)
    ground = cv2.resize(turned.read_pair(REAL_DATA, ground).image1, (640, 480))
    images = [ground[70:430].copy(), ground[65:425].copy()]
    truth = np.zeros((360, 640, 2), np.float32)
    for number, shift_px in enumerate(4 * [11, -1]):
        top, columns = 100 + 16 * number, slice(50 + 68 * number, 90 + 68 * number)
        images[0][top : top + 38, columns] = van
        images[1][top + shift_px : top + shift_px + 38, columns] = van
        truth[top : top + 38, columns, 1] = shift_px
    noises = (np.random.default_rng(seed).normal(0, 1.5, (360, 640, 1)) for seed in (70, 65))
    images = [np.uint8((image + noise).clip(0, 255)) for image, noise in zip(images, noises, strict=True)]
    assert excess_px("predict", images, truth, truth.any(axis=2)) < 0.5


@pytest.mark.parametrize("way", ["predict", "estimate_scene"])
def test_the_floor_below_a_crowd_stays_still(way):
    view = fixed_cameras.read_view(REAL_DATA / "fixed_cameras/crowd.mp4", 190)
    assert excess_px(way, view.frames[-2:], 0, view.background) < 0.3


def test_motionless_lane_marks_refute_the_road_that_approaching_traffic_suggests():
    frames, _ = read_video(REAL_DATA / "fixed_cameras/road.mp4", 395, 399)
    images = [
        cv2.resize(frame[45:221, 187:500], (640, 360), interpolation=cv2.INTER_AREA) for frame in frames
    ]
    scene = semraft.estimate(semraft.load(), images[3], images[0]).scene
    assert scene.status == "standing"
    assert np.median(np.linalg.norm(scene.flow[240:], axis=2)) < 1


@pytest.mark.parametrize(("first", "share"), [(0, 0.0), (0, 0.3), (0, 0.5), (14, 0.5)])
def test_a_wet_road_gives_the_true_speed(first, share):
    drive = REAL_DATA / "kitti_raw/2011_09_26/2011_09_26_drive_0009_sync"
    frames = []
    for file in sorted((drive / "image_02/data").iterdir())[first : first + 9]:
        image = cv2.resize(semraft.read_image(file)[:372, :1240], (620, 186), interpolation=cv2.INTER_AREA)
        image[87:174] = cv2.addWeighted(image[87:174], 1 - share, image[86::-1].copy(), share, 0)
        frames.append(image)
    true_m_s = float(sorted((drive / "oxts/data").iterdir())[first + 4].read_text("utf-8").split()[8])
    intrinsics = np.array([[360.75, 0, 304.5], [0, 360.75, 86.2], [0, 0, 1]])
    travel = follow(frames, 10, intrinsics, 1.65)[4].travel
    assert abs(travel.speed_m_s - true_m_s) < min(3 * travel.speed_std_m_s, 0.2 * true_m_s)


@pytest.mark.parametrize("order", [(1, 2), (2, 1)], ids=["forward", "backward"])
@pytest.mark.parametrize("way", ["predict", "stream"])
def test_one_car_gives_the_ground_no_flow(way, order):
    flow = WAYS[way](*(semraft.read_image(REAL_DATA / f"fixed_cameras/parking_{at}.jpg") for at in order))
    assert np.linalg.norm(flow[:, flow.shape[1] * 2 // 3 :], axis=2).mean() < 1.5


def test_a_single_pair_in_a_turn_keeps_its_road():
    pair = next(pair for pair in planes.read_pairs(REAL_DATA) if pair.name == "gentle_bend-48")
    (image1, image2), _ = read_video(pair.clip, 48, 50)
    lens = centered_intrinsics(image1.shape[:2])
    turn = lens @ cv2.Rodrigues(np.array([0, -0.025, 0]))[0] @ np.linalg.inv(lens)
    image2 = cv2.warpPerspective(image2, turn, image2.shape[1::-1], borderMode=cv2.BORDER_REPLICATE)
    flow = np.asarray(WAYS["predict"](image1, image2))
    road = next(region for region in pair.regions if region.kind == "road")
    assert road._replace(homography=turn @ road.homography).score(flow)[1] < 4


@pytest.mark.parametrize(("size", "count"), [("640x360", 16), ("320x240", 30)])
def test_a_test_pattern_has_no_speed_and_no_road(size, count):
    frames = scenes.draw_pattern(f"testsrc2=size={size}", count)
    steps = follow(compress_video(frames, 18, scenes.RATE), scenes.RATE)
    assert not any(step.travel.speed_m_s or step.hints.road for step in steps)


@pytest.mark.parametrize(
    ("clip", "frame", "motion"), [("city", 150, (3, 0, 1)), ("night", 60, (1, 2, 1.025))]
)
def test_a_moved_photograph_has_no_speed(clip, frame, motion):
    (photograph,), _ = read_video(REAL_DATA / f"dashcams/{clip}.mp4", frame, frame + 1)
    frames = scenes.move_photograph(photograph, 16, *motion)
    steps = follow(compress_video(frames, 18, scenes.RATE), scenes.RATE)
    assert not any(step.travel.speed_m_s for step in steps)


def test_a_wet_road_at_dusk_has_its_true_speed_or_none():
    frames, rate = read_video(REAL_DATA / "dashcams/freeway.mp4", 0, 60)
    wet = compress_video(scenes.wet_road(frames, range(226, 360), 0.3), 16, round(rate))
    speeds = [step.travel.speed_m_s for step in follow(wet, rate)]
    dry_m_s = follow(frames[50:], rate)[-1].travel.speed_m_s
    assert speeds[-1] is not None
    assert all(speed is None or speed == pytest.approx(dry_m_s, rel=0.15) for speed in speeds)


@pytest.mark.parametrize("side", [1, -1], ids=["left", "right"])
def test_a_wall_beyond_a_crest_is_not_marked(side):
    frames, rate = read_video(REAL_DATA / "dashcams/hills.mp4", 0, 22)
    frames = compress_video([np.ascontiguousarray(frame[:, ::side]) for frame in frames], 16, round(rate))
    assert max(pair.scene.moving[:, ::side][275:315, 110:225].mean() for pair in stream(frames, rate)) <= 0.05
