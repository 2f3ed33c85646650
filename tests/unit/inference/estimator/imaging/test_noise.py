"""The comparison of two frames tells noise from texture, and a video from still images."""

import cv2
import numpy as np
import pytest
from benchmarks.results.camera import read_folder
from benchmarks.results.real_pairs import read_video
from benchmarks.tools.conditions import compress_video
from benchmarks.tools.footage import compress_jpeg

import semraft
from semraft.inference.estimator.camera.state import Step
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.imaging.levels import Levels
from semraft.inference.estimator.imaging.noise import BRIGHTNESSES
from semraft.inference.estimator.scene.picture.quality import denoise_pair, measure_picture
from semraft.inference.stream.speed_notice import LEARNING_PAIRS, SpeedNotice
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.inference.corridor import corridor

RAMP = np.linspace(30, 220, 480) * np.ones((240, 1))


def grain(seed, blur_px=0.7):
    values = cv2.GaussianBlur(np.random.default_rng(seed).normal(size=RAMP.shape), (0, 0), blur_px)
    return values / values.std()


def to_image(gray):
    return np.dstack([gray.round().clip(0, 255).astype(np.uint8)] * 3)


def noisy_pair(blur_px=0.7, scene=RAMP):
    return [to_image(scene + np.where(RAMP < 150, 8, 1) * grain(seed, blur_px)) for seed in (0, 1)]


def test_noise_is_measured_by_brightness_and_scale():
    fine, coarse = (np.array(measure_picture(*noisy_pair(blur)).sensor_noise.limits) for blur in (0.3, 1.2))
    dark, bright = BRIGHTNESSES.searchsorted([70, 190])
    assert fine[0, dark] / fine[0, bright] == pytest.approx(8, rel=0.25)
    assert coarse[0, dark] < fine[0, dark] / 2
    assert coarse[2, dark] > fine[2, dark] * 2


def test_noise_is_removed_and_fainter_texture_in_the_light_stays():
    scene = RAMP + 5 * grain(2) * (RAMP > 150)
    images = noisy_pair(scene=scene)
    errors = denoise_pair(*images, measure_picture(*images))[0][..., 0] - scene
    assert errors[RAMP < 130].std() < 2
    assert errors[RAMP > 170].std() < 2


@pytest.mark.parametrize(
    ("strength", "blur_px", "is_coarse"), [(2.5, 0.1, False), (2.5, 0.6, True), (9, 0.1, True)]
)
def test_only_weak_fine_noise_leaves_the_coarser_bands_alone(strength, blur_px, is_coarse):
    images = [to_image(RAMP + strength * grain(seed, blur_px)) for seed in (0, 1)]
    limits = np.array(measure_picture(*images).sensor_noise.limits)
    assert limits.any(axis=1).tolist() == [True, is_coarse, is_coarse, is_coarse]


def test_the_same_grain_is_texture_if_the_next_frame_repeats_it():
    first, second = (to_image(RAMP + 8 * np.roll(grain(0), shift, axis=1)) for shift in (0, 3))
    assert denoise_pair(first, second, measure_picture(first, second))[0] is first


def test_a_sequence_follows_the_noise_only_in_the_pairs_that_measure_it():
    levels = measure_picture(*noisy_pair())
    assert levels.followed_by(Levels()).sensor_noise == levels.sensor_noise
    clean = measure_picture(*corridor().frames)
    for _ in range(6):
        levels = levels.followed_by(clean)
    assert levels.noisiness == 0


def test_the_warning_blames_the_noise():
    notice = SpeedNotice()
    arguments = "7", Step(Hints()), measure_picture(*noisy_pair())
    for _ in range(LEARNING_PAIRS):
        notice.observe(*arguments)
    with pytest.warns(semraft.SemraftWarning, match="noisy"):
        notice.observe(*arguments)


def test_only_a_video_has_copied_texture():
    scene = RAMP + 5 * grain(9, 4)
    frames = [to_image(np.roll(scene, 3 * at, axis=1) + 2 * grain(at, 0.3)) for at in range(2)]
    stills = measure_picture(*(compress_jpeg(frame, 50) for frame in frames))
    assert (stills.compression, stills.copied_texture) == (1, 0)
    video = compress_video(frames, 28)
    assert measure_picture(*video).copied_texture == 1
    assert measure_picture(*(compress_jpeg(frame, 95) for frame in video)).copied_texture == 1


@needs_real_data
def test_real_stills_and_extracted_frames_are_told_apart():
    assert measure_picture(*read_folder(REAL_DATA / "cameras/ddad_rear_right")[:2]).copied_texture < 0.1
    frames, _ = read_video(REAL_DATA / "dashcams/city.mp4", 20, 22)
    assert measure_picture(*(compress_jpeg(frame, 90) for frame in frames)).copied_texture == 1


@needs_real_data
def test_foliage_that_moves_too_far_to_be_matched_is_no_noise():
    files = sorted(REAL_DATA.glob("kitti_raw/*/*0013_sync/image_02/data/*"))
    for first, second in zip(files[::14], files[3::14], strict=True):
        assert measure_picture(semraft.read_image(first), semraft.read_image(second)).noisiness == 0


@needs_real_data
def test_a_noisy_drive_is_rigid():
    images = read_folder(REAL_DATA / "night_highway/frames")[15:17]
    assert semraft.estimate_scene(*images, None).status == "driving"
