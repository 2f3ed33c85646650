"""An unknown lens is measured from upright edges, in pairs, streams and jobs."""

import logging
import warnings

import cv2
import numpy as np
import pytest
import yaml

import semraft
from semraft import SemraftWarning
from semraft.data.cameras.camera_file import format_camera, read_camera
from semraft.data.cameras.frames import FrameShape, assume_camera
from semraft.inference.jobs.publisher import Publisher
from semraft.inference.lens.bending import CORNER_ANGLES, Evidence, examine_pair, with_bending
from semraft.inference.lens.live_lens import LiveLens
from semraft.inference.lens.rectification import Rectifier
from semraft.ops.classical_flow import opencv_flow
from semraft.sample.geometry.bars import mark_black_corners
from semraft.sample.geometry.camera import scale_focal_length
from tests.unit.inference.corridor import SIZE, corridor
from tests.unit.inference.jobs.drives import write_folder

pytestmark = pytest.mark.extended


def assumed(image):
    return assume_camera(FrameShape.of(image), is_fisheye=False)


def examine(frames, fixed=None):
    return examine_pair(assumed(frames[0]), *frames, fixed)


@pytest.mark.parametrize(("angle_deg", "others"), [(90, ""), (120, ""), (120, "+haze"), (110, "+codec26")])
def test_a_pair_shows_its_lens(angle_deg, others):
    corner = np.arctan(np.tan(np.radians(angle_deg / 2)) * np.hypot(*SIZE) / SIZE[1])
    found = examine(corridor(f"lens{angle_deg}{others}").frames).choose()
    assert CORNER_ANGLES[found] == pytest.approx(corner, abs=0.06)


@pytest.mark.parametrize("condition", ["clean", "shutter2", "codec", "dusk"])
def test_a_straight_lens_stays_straight(condition):
    assert examine(corridor(condition).frames).choose() == 0


def test_arches_and_edges_that_rest_or_are_masked_are_no_evidence():
    bent = corridor("lens120").frames
    assert examine([bent[0], bent[0].copy()]).choose() == 0
    assert examine(bent, fixed=np.ones(bent[0].shape[:2], bool)).frames == 0
    arches = np.full((2, *SIZE, 3), 200, np.uint8)
    for shift, frame in enumerate(arches):
        for radius in range(900, 960, 12):
            cv2.circle(frame, (224, 970 + 3 * shift), radius, (30, 30, 30), 4, cv2.LINE_AA)
    assert examine(arches).frames == 0


def test_weak_evidence_adds_up_and_a_similar_lens_replaces_none():
    weak = Evidence(8 - (np.arange(len(CORNER_ANGLES)) - 16) ** 2 / 32, 1.0)
    assert weak.choose() == 0
    assert weak.plus(weak).plus(weak).choose() == 16
    assert Evidence(1000 * weak.gains, 1.0).choose(current=15) == 15


def test_the_bending_leaves_the_focal_length_assumed_and_survives_its_correction():
    camera = with_bending(assumed(corridor().frames[0]), 20)
    assert camera.focal_certainty.source == "assumed"
    corner = np.full((1, 2), -0.5)
    straight_px = np.hypot(*SIZE) / 2 * np.tan(CORNER_ANGLES[20]) / CORNER_ANGLES[20]
    for one in (camera, scale_focal_length(camera, 1.3)):
        assert np.linalg.norm(one.to_rays(corner)) * one.intrinsics[0, 0] == pytest.approx(
            straight_px, rel=5e-3
        )


def push_both(frames, **options):
    return list(map(semraft.Stream(semraft.load(), fast=True, **options).push, frames))[-1].flow


ENTRY_POINTS = {
    "predict": lambda frames, **lens: semraft.predict(semraft.load(), *frames, fast=True, **lens),
    "refine_flow": lambda frames, **lens: semraft.refine_flow(*frames, opencv_flow(*frames), **lens),
    "a stream": push_both,
    "independent pairs": lambda frames, **lens: push_both(frames, independent=True, **lens),
}


@pytest.mark.parametrize("name", ENTRY_POINTS)
def test_the_measured_lens_beats_a_stated_straight_one(name):
    clip = corridor("lens130")
    measured, straight = (ENTRY_POINTS[name](clip.frames, **lens) for lens in ({}, {"field_of_view": 80}))
    assert clip.score(measured) < 5
    assert clip.measure_errors(measured).mean() < 0.8 * clip.measure_errors(straight).mean()


def test_evaluation_refines_a_baseline_as_refine_flow_does(tmp_path):
    frames = corridor("lens130").frames
    root = tmp_path / "training"
    for folder in ("image_2", "flow_occ"):
        (root / folder).mkdir(parents=True)
    for number, frame in enumerate(frames, 10):
        cv2.imwrite(str(root / f"image_2/000000_{number}.png"), frame)
    semraft.write_flow(root / "flow_occ/000000_10.png", ENTRY_POINTS["refine_flow"](frames), encoding="kitti")
    dataset = semraft.open_dataset("kitti", tmp_path, "val")
    assert semraft.evaluate("dis", dataset, finish="rigid").metrics["epe"] < 1 / 64


def test_a_scene_reports_the_lens_that_gives_its_static_flow():
    frames = corridor("lens130").frames
    measured = semraft.estimate(semraft.load(), *frames, fast=True).scene
    stated = semraft.estimate_scene(*frames, None, camera=measured.lens)
    for scene in (measured, stated, measured.resized((95, 224))):
        pixels = np.argwhere(scene.inverse_depth.T > 0)[::7]
        x, y = pixels.T
        rays = np.c_[scene.lens.to_rays(pixels.astype(float)), np.ones(len(pixels))]
        points = rays @ scene.camera.rotation.T + scene.inverse_depth[y, x, None] * scene.camera.translation
        flow = scene.lens.to_pixels(points[:, :2] / points[:, 2:]) - pixels
        assert np.quantile(np.abs(flow - scene.static_flow[y, x]), 0.9) < 0.5


def test_estimate_scene_and_intrinsics_keep_the_pinhole():
    frames = corridor("lens130").frames
    assert semraft.estimate_scene(*frames, None).lens is None
    scene = semraft.estimate(semraft.load(), *frames, fast=True, intrinsics=(300, 300, 224, 95)).scene
    assert scene.lens is None
    assert scene.camera.intrinsics[0, 0] == pytest.approx(300)
    with pytest.raises(ValueError, match="field_of_view"):
        semraft.predict(semraft.load(), *frames, field_of_view=80, finish="none")


@pytest.mark.parametrize(("flow_px", "tolerance_px"), [(0.3, 0.002), (40, 0.1)])
def test_slow_flow_and_flow_that_leaves_the_frame_are_converted_both_ways(flow_px, tolerance_px):
    camera = with_bending(assumed(corridor().frames[0]), 15)
    rectifier = Rectifier(camera)
    flow = rectifier.flow_to_frame(np.full((*rectifier.size, 2), flow_px, np.float32))
    pixels = np.argwhere(~rectifier.beyond.T)[::97]
    ends = camera.to_pixels(camera.to_rays(pixels.astype(float)) + flow_px / rectifier.intrinsics[0, 0])
    assert np.abs(pixels + flow[*pixels.T[::-1]] - ends).mean() < tolerance_px
    assert np.abs(rectifier.flow_to_pinhole(flow) - flow_px)[~rectifier.unseen].mean() < tolerance_px
    coarse = rectifier.flow_to_pinhole(flow, max_pixels=flow.size // 8)
    assert np.abs(coarse - flow_px)[~rectifier.unseen].mean() < tolerance_px


def test_a_typed_focal_length_keeps_the_measured_bending(tmp_path):
    measured = with_bending(assumed(corridor().frames[0]), 15)
    entries = yaml.safe_load(format_camera(measured))
    entries["camera_matrix"]["data"][0] = entries["camera_matrix"]["data"][4] = 340
    (tmp_path / "camera.yaml").write_text(yaml.safe_dump(entries), "utf-8")
    corner = np.zeros((1, 2))
    expected = measured.to_rays(corner) * measured.intrinsics[0, 0]
    np.testing.assert_allclose(
        read_camera(tmp_path / "camera.yaml").to_rays(corner) * 340, expected, atol=0.1
    )


def write_scaled(path, camera, zoom, focal_change=1, notes_width=True):
    """Write a camera file whose size and matrix a user has scaled and rounded."""
    entries = yaml.safe_load(format_camera(camera))
    entries.update(image_width=round(camera.size[1] * zoom), image_height=round(camera.size[0] * zoom))
    matrix = camera.intrinsics[:2] * zoom * (focal_change, focal_change, 1)
    entries["camera_matrix"]["data"][:6] = matrix.round().ravel().tolist()
    if not notes_width:
        del entries["semraft"]["focal_length"]["image_width"]
    path.write_text(yaml.safe_dump(entries), "utf-8")
    return path


MEASURED_BENDING = with_bending(assume_camera(FrameShape((720, 1280), (720, 1280), 1.0), False), 20)


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("notes_width", [True, False])
@pytest.mark.parametrize("zoom", [1 / 3, 0.5, 1.5])
def test_a_camera_file_that_is_scaled_as_a_whole_keeps_its_lens(tmp_path, zoom, notes_width):
    camera = read_camera(write_scaled(tmp_path / "camera.yaml", MEASURED_BENDING, zoom, 1, notes_width))
    assert camera.distortion == MEASURED_BENDING.distortion
    assert camera.focal_certainty == MEASURED_BENDING.focal_certainty


def test_a_focal_length_that_is_typed_for_another_size_keeps_the_bending(tmp_path):
    camera = read_camera(write_scaled(tmp_path / "camera.yaml", MEASURED_BENDING, 0.5, 1.2))
    assert camera.distortion[0] == pytest.approx(1.2**2 * MEASURED_BENDING.distortion[0], rel=0.003)
    assert camera.focal_certainty.source == "stated"
    with pytest.warns(SemraftWarning, match=r"camera\.yaml.*image_width"):
        read_camera(write_scaled(tmp_path / "camera.yaml", MEASURED_BENDING, 0.5, 1.2, notes_width=False))


def test_a_scene_accepts_the_principal_point_of_a_crop():
    frames = [frame[:, :288] for frame in corridor().frames]
    with warnings.catch_warnings(record=True, action="always") as caught:
        scene = semraft.estimate_scene(*frames, None, intrinsics=(267, 267, 223.5, 95.5))
    assert scene.camera.intrinsics[0, 2] == 223.5
    assert not [notice for notice in caught if "principal point" in str(notice.message)]


def test_the_black_corners_of_a_fisheye_rest_but_a_dark_sky_does_not():
    rows, columns = np.indices(SIZE)
    radii = np.hypot(rows - 96, columns - 224)
    frames = [frame * (radii < 190)[..., None] for frame in corridor().frames]
    flow = semraft.predict(semraft.load(), *frames, fast=True)
    assert not flow[radii > 194].any()
    assert np.abs(flow[radii < 180]).mean() > 2
    frames[0][80:100, 5:20] = 200
    assert not mark_black_corners(*frames, None)[80:100, 5:20].any()
    in_headlights = (rows > 110) & (abs(columns - 224) < 2 * (rows - 100))
    assert mark_black_corners(*(frame * in_headlights[..., None] for frame in frames), None) is None


def test_all_outputs_keep_the_pixels_of_bent_frames_between_bars():
    clip = corridor("lens120")
    frames = [np.pad(frame, [(20, 20), (0, 0), (0, 0)]) for frame in clip.frames]
    assert examine(frames).choose() > 0
    model = semraft.load().add_heads(["segmentation"], seed=0)
    found = semraft.estimate(model, *frames, fast=True, backward=True, objects=np.array([[40, 60, 90, 120]]))
    assert not found.flows[-1][:20].any()
    assert clip.score(found.flows[-1][20:]) < 10
    scene = found.scene
    for values in (found.backward_flow, scene.confidence, scene.static_flow, scene.inverse_depth):
        assert values.shape[:2] == frames[0].shape[:2]
    np.testing.assert_array_equal(found.labels1, semraft.segment(model, frames[0]))


def test_wide_bars_do_not_change_the_lens():
    def straighten(frames):
        camera = with_bending(assumed(frames[0]), examine(frames).choose())
        return camera.to_rays(camera.intrinsics[None, :2, 2] + (200, 0))[0, 0] * camera.intrinsics[0, 0]

    frames = corridor("lens120").frames
    for bars in ([(300, 300), (0, 0), (0, 0)], [(0, 0), (90, 90), (0, 0)]):
        assert straighten([np.pad(one, bars) for one in frames]) == pytest.approx(
            straighten(frames), rel=0.04
        )


def test_a_stream_drops_its_lens_for_another_camera():
    bent = corridor("lens120").frames
    lens = LiveLens(assumed(bent[0]), None)
    assert not lens.observe(*bent).is_pinhole
    assert lens.observe(*bent) is None
    lens.restart()
    assert lens.observe(*(frame[1:-1] for frame in corridor().frames)).is_pinhole


def test_a_job_reports_its_lens_and_resumes_exactly(tmp_path, caplog, monkeypatch):
    frames = corridor("lens120+dark", 11).frames
    drive = write_folder(tmp_path / "drive", [np.uint8(one * (1 - at / 40)) for at, one in enumerate(frames)])

    def predict(out, workers):
        semraft.predict_files(
            semraft.load(), drive, out=tmp_path / out, fast=True, formats=["npy"], workers=workers
        )
        return [file.read_bytes() for file in sorted((tmp_path / out).glob("*.npy"))]

    with caplog.at_level(logging.INFO, "semraft"):
        whole = predict("whole", 1)
    assert len(whole) == 10
    assert "upright edges" in caplog.text
    camera = read_camera(tmp_path / "whole/drive_camera.yaml")
    assert camera.focal_certainty.source == "assumed"
    assert not camera.is_pinhole

    def publish_some(publisher, *given, publish=Publisher.publish):
        if publisher.progress.done == 6:
            raise KeyboardInterrupt
        publish(publisher, *given)

    with monkeypatch.context() as patched:
        patched.setattr(Publisher, "publish", publish_some)
        with pytest.raises(KeyboardInterrupt):
            predict("resumed", 2)
    with caplog.at_level(logging.INFO, "semraft"):
        assert predict("resumed", 2) == whole
    assert "resuming after 6" in caplog.text


def load_unreduced():
    """Return a network that is refined only on request, as the public ones are."""
    model = semraft.load()
    model.validation_finish = "none"
    return model


@pytest.mark.slow
def test_the_geometry_refines_the_flow_that_a_full_pass_has_on_the_distorted_frames():
    frames = corridor("lens120").frames[:2]
    model, camera = load_unreduced(), with_bending(assumed(frames[0]), 16)
    plain = semraft.estimate(model, *frames, 2, finish="none")
    refined = semraft.estimate(model, *frames, 2, finish="rigid", camera=camera)
    np.testing.assert_array_equal(refined.flows[0], plain.flows[0])
    expected = semraft.refine_flow(*frames, plain.flows[-1], camera=camera)
    np.testing.assert_allclose(refined.flows[-1], expected, atol=1e-4)


def test_a_full_pass_on_reduced_distorted_frames_gives_both_directions():
    frames = corridor("lens120").frames[:2]
    options = {"finish": "rigid", "camera": with_bending(assumed(frames[0]), 16), "max_side": 256}
    estimate = semraft.estimate(load_unreduced(), *frames, 4, backward=True, **options)
    assert estimate.scene.flow.shape == estimate.backward_flow.shape == (*frames[0].shape[:2], 2)
    forward, backward = (np.ravel(flow) for flow in (estimate.flows[-1], estimate.backward_flow))
    assert np.corrcoef(forward, backward)[0, 1] < -0.7
