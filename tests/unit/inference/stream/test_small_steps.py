"""A drive at a video's frame rate is searched briefly, and samples of a video are decoded once."""

from functools import partial

import cv2
import numpy as np
import pytest

import semraft
from semraft.data.cameras.frames import FrameShape, assume_camera
from semraft.data.frames import Cut, decoding
from semraft.data.frames.reading import open_pairs, sample_images
from semraft.inference.estimator.imaging.levels import _percentiles
from semraft.inference.estimator.scene import stages
from semraft.inference.lens.bending import with_bending
from semraft.inference.lens.rectification import Rectifier
from semraft.sample.geometry.sizes import resize_flow
from tests.unit.data.frames.clips import frame, number_of, write_clip
from tests.unit.inference.corridor import corridor


@pytest.mark.slow
def test_a_large_video_is_refined_at_the_matched_size_and_keeps_its_flow(monkeypatch):
    frames = [cv2.resize(image, (1920, 1080)) for image in corridor("clean", 13).frames[:3]]
    refine = stages.refine_variationally
    sizes = []

    def record(image1, *arguments, **options):
        sizes.append(image1.shape[:2])
        return refine(image1, *arguments, **options)

    monkeypatch.setattr(stages, "refine_variationally", record)
    streams = (semraft.Stream(semraft.load(), frames_per_s=rate) for rate in (10, 30))
    full, brief = ([*map(stream.push, frames)][-1] for stream in streams)
    assert sizes == [(1080, 1920)] * 2 + [(540, 960)] * 2
    assert brief.scene.moving.shape == brief.scene.confidence.shape == (1080, 1920)
    difference_px, length_px = (np.linalg.norm(flow, axis=2) for flow in (brief.flow - full.flow, full.flow))
    assert np.median(difference_px) < 0.05 * np.median(length_px)


@pytest.mark.parametrize(("keyframe_step", "seeks"), [(100, 1), (4, 3)])
def test_near_samples_share_one_seek(tmp_path, monkeypatch, keyframe_step, seeks):
    options = {"g": str(keyframe_step), "sc_threshold": "0"}
    video = write_clip(tmp_path / "a.mp4", [frame(number) for number in range(40)], options=options)
    cut = Cut(1, None, 2)
    pairs = open_pairs([video], cut)
    open_video = decoding.open_video
    opened = []
    monkeypatch.setattr(decoding, "open_video", lambda *track: opened.append(1) or open_video(*track))
    numbers = [[*map(number_of, images)] for images in sample_images(pairs, cut, [0, 1, 9, 18])]
    assert numbers == [[1, 3], [3, 5], [19, 21], [37, 39]]
    assert len(opened) == seeks


@pytest.mark.parametrize("size", [(1, 1), (7, 11), (100, 200)])
def test_the_percentiles_of_gray_levels_are_numpys(size, rng):
    gray = rng.integers(0, 256, size, np.uint8)
    assert _percentiles(gray, 0.1, 37, 99.9) == pytest.approx(np.percentile(gray, [0.1, 37, 99.9]))


def test_an_enlarged_flow_is_converted_to_a_distorted_frame_on_a_coarse_grid():
    shape = FrameShape.of(np.full((720, 1280, 3), 99, np.uint8))
    rectifier = Rectifier(with_bending(assume_camera(shape, is_fisheye=False), 12))
    rows, columns = np.indices(rectifier.size, np.float32)
    flow = np.dstack([(columns - 500) / 20, (rows - 300) / 30])
    flow[-200:] = 0
    reduced = rectifier.resized((360, 640))
    coarse = resize_flow(reduced.flow_to_frame(resize_flow(flow, reduced.size)), (720, 1280))
    assert 0 < np.median(np.abs(coarse - rectifier.flow_to_frame(flow))[:400]) < 0.02
    assert not coarse[-100:].any()


def test_a_large_frame_is_rectified_at_the_matched_size(rng):
    frame = cv2.resize(
        rng.integers(0, 256, (18, 32, 3), np.uint8), (1280, 720), interpolation=cv2.INTER_CUBIC
    )
    camera = with_bending(assume_camera(FrameShape.of(frame), is_fisheye=False), 12)
    whole, reduced = Rectifier(camera), Rectifier(camera, max_pixels=640 * 360)
    assert np.abs(2 * np.array(reduced.size) - whole.size).max() <= 3
    to_whole = whole.intrinsics @ np.linalg.inv(reduced.intrinsics)
    flags = cv2.INTER_LINEAR | cv2.WARP_INVERSE_MAP
    expected = cv2.warpAffine(whole.image_to_pinhole(frame), to_whole[:2], reduced.size[::-1], flags=flags)
    assert cv2.absdiff(reduced.image_to_pinhole(frame), expected)[~reduced.unseen].mean() < 1


def test_a_flow_on_a_coarse_grid_stays_on_one_when_it_is_converted_to_a_distorted_frame():
    shape = FrameShape.of(np.full((720, 1280, 3), 99, np.uint8))
    rectifier = Rectifier(with_bending(assume_camera(shape, is_fisheye=False), 12))
    rows, columns = np.indices(rectifier.size, np.float32)
    flow = np.dstack([(columns - 500) / 20, (rows - 300) / 30])
    coarse = rectifier.flow_to_frame(cv2.resize(flow, (320, 180)))
    assert coarse.shape == (180, 320, 2)
    exact = cv2.resize(rectifier.flow_to_frame(flow), (320, 180))
    assert np.percentile(np.abs(coarse - exact), 95) < 0.05


@pytest.mark.extended
def test_an_overlay_through_a_distorted_lens_only_reduces_its_large_frames(tmp_path, monkeypatch):
    frames = [cv2.resize(image, (1920, 1080)) for image in corridor("clean", 13).frames[:3]]
    camera = with_bending(assume_camera(FrameShape.of(frames[0]), is_fisheye=False), 12)
    video = write_clip(tmp_path / "a.mp4", frames)
    sizes = []

    def record(resample, *arguments, **options):
        result = resample(*arguments, **options)
        sizes.append(result.shape[0] * result.shape[1])
        return result

    for name in ("resize", "remap"):
        monkeypatch.setattr(cv2, name, partial(record, getattr(cv2, name)))
    semraft.predict_files(semraft.load(), video, overlay=tmp_path / "b.mp4", fast=True, camera=camera)
    assert max(sizes) < 1920 * 1080 / 2


@pytest.mark.extended
def test_a_stream_tracks_at_the_matched_size_and_reports_in_its_frames():
    stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=30)
    for image in corridor("clean", 13).frames[:2]:
        result = stream.push(cv2.resize(image, (1920, 1080)), objects=[[400, 500, 700, 800]])
    assert stream._feed.labels.tracker.gray.shape == (540, 960)
    assert (result.objects[0].box, result.objects[0].mask.shape) == ((400, 500, 700, 800), (300, 300))
    flow = np.median(result.flow[560:740, 460:640], axis=(0, 1))
    assert result.objects[0].flow == pytest.approx(flow, rel=0.1, abs=0.5)
