"""The classes of a stream and of a job: the average along the flow, cuts, resuming, and the images."""

import av
import numpy as np
import pytest

import semraft
from semraft.data.files.pictures import read_ids, read_image
from semraft.inference.estimator import observation
from semraft.inference.stream import classes
from semraft.inference.writers.panels import LINE_PX, draw_classes
from tests.unit.inference.decoders import color_network, random_network
from tests.unit.inference.jobs.drives import SIZE, drive_frames, write_folder
from tests.unit.inference.jobs.jobs import contents, stop_at

pytestmark = pytest.mark.filterwarnings("ignore:.*(no rigid scene|not refined|different scenes)")


def follow(model, frames, **options):
    stream = semraft.Stream(model, frames_per_s=10, **options)
    return [stream.push(frame) for frame in frames][1:]


def test_scores_follow_an_expanding_flow_and_fade_where_the_colors_differ():
    """The scores are each pixel's coordinates, so they show where it came from."""
    y, x = np.indices((40, 60), dtype=np.float32)
    flow = np.stack([0.2 * x + 6, 0.1 * y], axis=2)
    image = np.full((40, 60, 3), 100, np.uint8)
    changed = image.copy()
    changed[30:] = 220
    carried = classes.carry_scores(np.stack([x, y]), image, changed, flow) / classes.MEMORY
    expected = np.stack([(x - 6) / 1.2, y / 1.1])
    np.testing.assert_allclose(carried[:, :27, 8:], expected[:, :27, 8:], atol=0.1)
    assert not carried[:, :, :4].any()
    assert carried[:, 33:].max() < 0.01
    assert not classes.carry_scores(np.stack([x, y]), image, image, np.nan * flow).any()


@pytest.mark.extended
@pytest.mark.parametrize("max_pixels", [classes.MAX_PIXELS, 5000])
def test_the_average_halves_the_flicker_of_noisy_frames(max_pixels, rng, monkeypatch):
    def flicker(result):
        moved, inside = semraft.warp(result.labels2, result.flow, mode="nearest")
        return (moved != result.labels1)[inside].mean()

    monkeypatch.setattr(classes, "MAX_PIXELS", max_pixels)
    frames = [rng.normal(frame, 6).clip(0, 255).astype(np.uint8) for frame in drive_frames()[:5]]
    model = random_network("segmentation")
    averaged = follow(model, frames, fast=True)
    *_, alone = follow(model, frames, fast=True, average_classes=False)
    np.testing.assert_array_equal(alone.labels2, semraft.segment(model, frames[4]))
    np.testing.assert_array_equal(averaged[-2].labels2, averaged[-1].labels1)
    assert flicker(averaged[-1]) < 0.5 * flicker(alone)


def test_the_average_starts_again_at_a_cut_and_after_a_reset(monkeypatch):
    frames = drive_frames()
    monkeypatch.setattr(
        observation, "is_scene_change", lambda _, second, fixed: np.array_equal(second, frames[2])
    )
    model = color_network()
    alone = [semraft.segment(model, frame) for frame in frames]
    stream = semraft.Stream(model, finish="none")
    results = [stream.push(frame) for frame in frames[:4]][1:]
    assert [np.array_equal(one.labels2, alone[one.frame + 1]) for one in results] == [False, True, False]
    stream.reset()
    stream.push(frames[4])
    np.testing.assert_array_equal(stream.push(frames[5]).labels1, alone[4])


@pytest.mark.slow
@pytest.mark.extended
@pytest.mark.parametrize(
    "options", [pytest.param({}, marks=pytest.mark.slow), {"objects": "decoder", "fast": True}]
)
def test_a_job_segments_each_frame_once_and_resumes_exactly(options, tmp_path, monkeypatch):
    def predict(name, workers):
        out = tmp_path / name
        out.mkdir(exist_ok=True)
        formats = ["labels", "npy"]
        semraft.predict_files(
            model, frames, out, formats=formats, overlay=out / "a.avi", workers=workers, **options
        )

    model = color_network()
    frames = write_folder(tmp_path / "in", drive_frames()[:5])
    predict("whole", workers=3)
    assert len(model.seen) == 5
    solved = stop_at("f2", monkeypatch)
    with pytest.raises(KeyboardInterrupt):
        predict("resumed", workers=2)
    predict("resumed", workers=1)
    assert solved.count("f1") == 1
    assert contents(tmp_path / "resumed") == contents(tmp_path / "whole")


def test_the_decoder_gives_a_stream_its_objects():
    frames = [frame.copy() for frame in drive_frames()[:2]]
    for frame in frames:
        frame[5:25, 60:70] = 220, 20, 60
    (result,) = follow(color_network(), frames, objects="decoder", fast=True)
    assert ("person", (60, 5, 70, 25)) in [(one.class_name, one.box) for one in result.objects]
    with pytest.raises(ValueError, match="objects='decoder'"):
        semraft.Stream(random_network(), "decoder")


@pytest.mark.extended
def test_the_sheet_and_the_overlay_show_the_heads_also_with_fast(tmp_path):
    images = drive_frames()[:2]
    model = random_network("segmentation", "warp-occlusion")
    frames = write_folder(tmp_path / "in", images)
    semraft.predict_files(model, frames, tmp_path, overlay=tmp_path / "a.avi", fast=True)
    height, width = SIZE
    expected = draw_classes(images[0], read_ids(tmp_path / "f0_labels.png"))
    sheet = read_image(tmp_path / "f0_sheet.png")
    np.testing.assert_array_equal(sheet[2 * height + 3 * LINE_PX :][:height, :width], expected)
    np.testing.assert_array_equal(sheet[-height:, width:], read_image(tmp_path / "f0_occlusion.png"))
    with av.open(str(tmp_path / "a.avi")) as video:
        panel = next(video.decode()).to_ndarray(format="rgb24")[16 : 16 + height, width:].astype(int)
    assert np.abs(panel - expected).mean() < 0.5 * np.abs(panel - images[0]).mean()
