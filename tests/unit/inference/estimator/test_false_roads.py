"""The images overrule a road that does not exist, a speed of reflections, and a plane beyond a crest."""

import cv2
import numpy as np
import pytest
from benchmarks.results import fixed_cameras, turned
from benchmarks.results.real_pairs import read_video
from benchmarks.tools.conditions import compress_video

import semraft
from semraft.ops.classical_flow import opencv_flow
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


@pytest.mark.parametrize("side", [1, -1], ids=["left", "right"])
def test_a_wall_beyond_a_crest_is_not_marked(side):
    frames, rate = read_video(REAL_DATA / "dashcams/hills.mp4", 0, 22)
    frames = compress_video([np.ascontiguousarray(frame[:, ::side]) for frame in frames], 16, round(rate))
    assert max(pair.scene.moving[:, ::side][275:315, 110:225].mean() for pair in stream(frames, rate)) <= 0.05
