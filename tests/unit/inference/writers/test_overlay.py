"""Overlay videos use one color scale, keep the frame rate, and support frame ranges and strides."""

import base64
import shutil
from functools import partial
from pathlib import Path
from unittest import mock

import av
import cv2
import numpy as np
import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.config import ModelConfig
from semraft.data.files.formats import read_flow
from semraft.data.files.masks import read_mask
from semraft.data.frames import Cut, frame_pairs, single_frames
from semraft.data.objects.detections import Detection
from semraft.inference.jobs.publisher import Publisher
from semraft.inference.objects import sources
from semraft.inference.writers import overlay_layout
from semraft.inference.writers.flow_picture import draw_flow
from semraft.inference.writers.overlay import Overlay, OverlayParts, stamp_frames
from semraft.models.weights import build_model
from tests.unit.data.frames import clips
from tests.unit.inference.jobs.drives import drive_frames
from tests.unit.inference.jobs.jobs import Shift, predict_plain

FRAMES, RATE = 9, 12.0


def stopped_after(pairs):
    """Interrupt a prediction job when it has written this many pairs."""
    publish = Publisher.publish

    def publish_some(publisher, *arguments):
        if publisher.progress.done == pairs:
            raise KeyboardInterrupt
        publish(publisher, *arguments)

    return mock.patch.object(Publisher, "publish", publish_some)


@pytest.fixture(scope="module")
def clip(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Write a video in which frame n has the brightness 20 n."""
    path = tmp_path_factory.mktemp("clip") / "clip.avi"
    writer = cv2.VideoWriter(str(path), cv2.VideoWriter.fourcc(*"MJPG"), RATE, (96, 64))
    for number in range(FRAMES):
        writer.write(np.full((64, 96, 3), 20 * number, np.uint8))
    writer.release()
    return path


def numbers_of(pairs: list[tuple[np.ndarray, np.ndarray]]) -> list[tuple[int, int]]:
    return [tuple(round(float(image.mean()) / 20) for image in pair) for pair in pairs]


@pytest.mark.parametrize(
    ("cut", "expected"),
    [
        (Cut(), [(n, n + 1) for n in range(8)]),
        (Cut(2, 5), [(2, 3), (3, 4), (4, 5)]),
        (Cut(1, None, 3), [(1, 4), (4, 7)]),
        (Cut(0, 7, 4), [(0, 4)]),
    ],
)
def test_cuts(clip: Path, cut: Cut, expected: list[tuple[int, int]]) -> None:
    found = frame_pairs([clip], cut)
    assert found.count == len(expected)
    assert found.frames_per_s == pytest.approx(RATE / cut.every)
    pairs = list(found.pairs)
    assert numbers_of([(pair.image1, pair.image2) for pair in pairs]) == expected
    assert [pair.name for pair in pairs] == [f"clip_{first:06d}" for first, _ in expected]


@pytest.mark.extended
def test_videos_without_a_length(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    weights, clip = tmp_path / "tiny.pt", tmp_path / "clip.webm"
    torch.save(build_model(ModelConfig(arch="tiny"), 1).state_dict(), weights)
    for frames in (5, 1):
        writer = cv2.VideoWriter(str(clip), cv2.VideoWriter.fourcc(*"VP80"), RATE, (96, 64))
        for number in range(frames):
            writer.write(np.full((64, 96, 3), 20 * number, np.uint8))
        writer.release()
        content = clip.read_bytes()
        assert b"\x44\x89" in content  # This is the id of Matroska's duration element.
        clip.write_bytes(content.replace(b"\x44\x89", b"\x44\x88", 1) if frames > 1 else content)
        command = ["predict", str(clip), "--overlay", str(tmp_path / "out.mp4"), "--weights", str(weights)]
        assert run([*command, "--num-updates", "1"]) == (0 if frames > 1 else 1)
        pairs = frames - 1
        assert f"({pairs} of {pairs} pairs, {frames} frames)" in capsys.readouterr().out


def test_one_scale(tmp_path: Path) -> None:
    frame = np.full((64, 96, 3), 100, np.uint8)
    slow, fast = (
        draw_flow(frame, np.full((64, 96, 2), (speed, 0), np.float32), 8.0)[32, 20] for speed in (1, 8)
    )
    assert int(slow[0]) - int(slow[1]) < 40 < int(fast[0]) - int(fast[1])
    with pytest.raises(ValueError, match=r"one of \.mp4, \.avi, \.webm"):
        Overlay(tmp_path / "a.gif", 10.0, 1.0)


def test_the_colors_leave_the_frames_contrast() -> None:
    frame = np.broadcast_to(np.linspace(70, 150, 96).astype(np.uint8)[:, None], (64, 96, 3)).copy()
    picture = draw_flow(frame, np.full((64, 96, 2), 4, np.float32), 8.0)
    np.testing.assert_allclose(cv2.cvtColor(picture, cv2.COLOR_RGB2GRAY)[0], frame[0, :, 0], atol=2)


@pytest.mark.extended
@pytest.mark.parametrize("ending", ["mp4", "webm"])
def test_predict_writes_the_overlay(
    clip: Path, tmp_path: Path, ending: str, capsys: pytest.CaptureFixture[str]
) -> None:
    weights, out = tmp_path / "tiny.pt", tmp_path / f"out.{ending}"
    torch.save(build_model(ModelConfig(arch="tiny"), 1).state_dict(), weights)
    files = (
        ["--out", str(tmp_path / "files"), "--formats", "backward", "untrusted"] if ending == "mp4" else []
    )
    command = ["predict", str(clip), "--overlay", str(out), "--weights", str(weights), "--num-updates", "1"]
    assert run([*command, "--frames", "0", "6", "--every", "2", *files]) == 0
    assert "6 frames/s" in capsys.readouterr().out
    video = cv2.VideoCapture(str(out))
    assert video.get(cv2.CAP_PROP_FPS) == pytest.approx(RATE / 2)
    read = 0
    while video.read()[0]:
        read += 1
    assert read == 3
    written = sorted(path.name for path in (tmp_path / "files").glob("clip_0*"))
    names = [f"clip_00000{n}_{kind}" for n in (0, 2, 4) for kind in ("backward.flo", "untrusted.png")]
    assert written == (names if files else [])
    if files:
        assert read_flow(tmp_path / "files" / names[0])[0].shape == (64, 96, 2)
        assert read_mask(tmp_path / "files" / names[1]).shape == (64, 96)


@pytest.mark.parametrize(
    ("options", "says"),
    [
        ([], "--out DIR"),
        (["--overlay", "a.mp4", "--frames", "3", "3"], "--frames and --every would select 1"),
        (["--overlay", "a.mp4", "--every", "0"], "--every is 0"),
        (["--overlay", "CLIP"], "also an input"),
        (["--overlay", "a.mp4", "--num-updates", "0"], "at least one"),
    ],
)
def test_wrong_calls(
    clip: Path,
    options: list[str],
    says: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.chdir(tmp_path)
    options = [str(clip) if option == "CLIP" else option for option in options]
    assert run(["predict", str(clip), *options]) == 2
    assert says in capsys.readouterr().err


PLAY_TO_THE_END = """async () => {
    const video = document.querySelector("video");
    video.playbackRate = 4;
    await new Promise((resolve, reject) => { video.onended = resolve; video.play().catch(reject); });
    const canvas = new OffscreenCanvas(video.videoWidth, video.videoHeight).getContext("2d");
    canvas.drawImage(video, 0, 0);
    return [video.videoWidth, video.videoHeight, video.duration, [...canvas.getImageData(40, 30, 1, 1).data]];
}"""


@pytest.mark.skipif(shutil.which("chromium") is None, reason="needs Chromium (apt-get install chromium)")
@pytest.mark.slow
def test_the_overlay_plays_in_chromium(tmp_path: Path) -> None:
    from playwright.sync_api import sync_playwright

    frame, flow = np.full((65, 97, 3), 100, np.uint8), np.full((65, 97, 2), (8, 0), np.float32)
    with sync_playwright() as playwright:
        flags = ["--no-sandbox", "--disable-gpu", "--disable-background-networking"]
        page = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=flags).new_page()
        for kind, size in (("mp4", (98, 66)), ("webm", (97, 65))):  # H.264 needs even sides.
            with Overlay(tmp_path / f"a.{kind}", RATE, fastest_px=8.0) as overlay:
                for sign in (-1, -1, -1, 1, 1, 1):
                    overlay.write(frame, sign * flow)
            content = base64.b64encode(overlay.path.read_bytes()).decode()
            page.set_content(f'<video muted src="data:video/{kind};base64,{content}"></video>')
            width, height, duration_s, color = page.evaluate(PLAY_TO_THE_END)
            assert (width, height, duration_s) == (*size, pytest.approx(6 / RATE, abs=0.01))
            assert color[:3] == pytest.approx(draw_flow(frame, flow, 8.0)[30, 40].tolist(), abs=8)


@pytest.mark.filterwarnings("ignore:.*frames are missing")
@pytest.mark.parametrize(("kind", "tolerance_s"), [("mp4", 0.001), ("webm", 0.001), ("avi", 0.05)])
def test_a_resumed_overlay_keeps_the_times_of_its_frames(tmp_path, monkeypatch, kind, tolerance_s):
    monkeypatch.setattr("semraft.inference.writers.overlay.PART_FRAMES", 3)
    times_ms = [0, 100, 200, 400, 500, 700, 800, 935, 1200, 1300]
    video = clips.write_clip(tmp_path / "in.mp4", list(map(clips.frame, range(10))), times_ms=times_ms)
    options = {"overlay": tmp_path / f"out.{kind}", "overlay_scale": 3, "cut": Cut(1)}
    network = Shift()
    with stopped_after(5), pytest.raises(KeyboardInterrupt):
        predict_plain(network, video, **options)
    network.calls.clear()
    predict_plain(network, video, **options)
    assert len(network.calls) == 3
    with av.open(str(options["overlay"])) as overlay:
        shown_s = [frame.time for frame in overlay.decode()]
    assert shown_s == pytest.approx(np.array(times_ms[1:-1]) / 1000 - 0.1, abs=tolerance_s)


@pytest.mark.parametrize(("kind", "size"), [("mp4", (66, 98)), ("webm", (65, 97)), ("avi", (65, 97))])
def test_the_planes_keep_the_brightness_and_the_colors_in_each_format(tmp_path, kind, size):
    frame = np.broadcast_to(np.linspace(60, 190, 97).astype(np.uint8)[:, None], (65, 97, 3)).copy()
    flow = np.full((9, 13, 2), (3, 5), np.float32)
    with Overlay(tmp_path / f"a.{kind}", RATE, fastest_px=8.0) as overlay:
        overlay.write(frame, flow)
    with av.open(str(overlay.path)) as video:
        (image,) = (decoded.to_ndarray(format="rgb24") for decoded in video.decode())
    assert image.shape[:2] == size
    np.testing.assert_allclose(image[:24, :97], draw_flow(frame, flow, 8.0)[:24], atol=7)
    np.testing.assert_allclose(cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)[:24, :97], frame[:24, :, 0], atol=4)


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_an_overlay_alone_equals_that_of_a_stored_flow_and_resumes_to_the_same_bytes(tmp_path, monkeypatch):
    monkeypatch.setattr("semraft.inference.writers.overlay.PART_FRAMES", 3)
    frames = [cv2.resize(image, None, fx=3, fy=3) for image in drive_frames(frames=7)]
    video = clips.write_clip(tmp_path / "in.mp4", [*frames[:3], *frames[2:]], options={"crf": "0"}, rate=30)
    predict = partial(semraft.predict_files, semraft.load(), video, fast=True, max_side=160)
    predict(overlay=tmp_path / "whole.mp4")
    with stopped_after(5), pytest.raises(KeyboardInterrupt):
        predict(overlay=tmp_path / "resumed.mp4")
    predict(overlay=tmp_path / "resumed.mp4")
    assert (tmp_path / "resumed.mp4").read_bytes() == (tmp_path / "whole.mp4").read_bytes()
    predict(tmp_path / "out", formats=["flo"], overlay=tmp_path / "large.mp4")
    pictures = [single_frames([tmp_path / name]).frames for name in ("whole.mp4", "large.mp4")]
    for small, large in zip(*pictures, strict=True):
        assert cv2.absdiff(small.image, large.image).mean() < 2


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_an_overlay_alone_detects_in_reduced_frames_ahead_and_resumes_to_the_same_bytes(
    tmp_path, monkeypatch
):
    def find_boxes(source, image, *_):
        widths.append(image.shape[1])
        return [Detection(tuple(np.array([0.6, 0.5, 0.8, 0.7]) * (image.shape[1::-1] * 2)), "car", 0.9)]

    widths = []
    monkeypatch.setattr("semraft.inference.stream.options.COLOR_PIXELS", 96 * 160)
    monkeypatch.setattr(sources, "shared_labeler", lambda *_: mock.Mock(sam=None, description=""))
    monkeypatch.setattr(sources.ModelSource, "_find_boxes", find_boxes)
    frames = [cv2.resize(image, None, fx=2, fy=2) for image in drive_frames(frames=9)]
    video = clips.write_clip(tmp_path / "in.mp4", frames, options={"crf": "0"}, rate=10)
    predict = partial(semraft.predict_files, semraft.load(), video, fast=True, objects="detect")
    with mock.patch.object(OverlayParts, "append", autospec=True, side_effect=OverlayParts.append) as append:
        predict(overlay=tmp_path / "whole.mp4")
    assert widths == [160, 160]
    boxes = [caption.box for caption in append.call_args_list[0].args[2].captions]
    assert pytest.approx((192, 96, 256, 134), abs=2) in boxes
    with stopped_after(3), pytest.raises(KeyboardInterrupt):
        predict(overlay=tmp_path / "resumed.mp4")
    predict(overlay=tmp_path / "resumed.mp4")
    assert (tmp_path / "resumed.mp4").read_bytes() == (tmp_path / "whole.mp4").read_bytes()
    lengths_px = []
    for out in (None, tmp_path / "out"):
        with mock.patch.object(overlay_layout, "draw_planes", wraps=overlay_layout.draw_planes) as draw:
            predict(out, overlay=tmp_path / f"{len(lengths_px)}.mp4", cut=Cut(0, 3))
        lengths_px.append(np.median([np.abs(call.args[1]).mean() for call in draw.call_args_list]))
    assert lengths_px[0] == pytest.approx(lengths_px[1], rel=0.25)


def test_other_sequences_and_frames_without_times_follow_at_the_usual_rate():
    stamps, tick_s = stamp_frames(Overlay(Path("a.mp4"), 10, 1), [5.0, 5.3, 0.0, 0.05, None, None])
    assert [1000 * tick_s * stamp for stamp in stamps] == [0, 300, 400, 450, 550, 650, 750]


@pytest.mark.parametrize(
    ("times_s", "drift"),
    [([0.0, 0.1, 900.1, 900.2], "900 s shorter"), ([0.0, 0.03, 0.06, 0.1], "0.20 s late")],
)
def test_an_overlay_reports_the_times_that_it_cannot_keep(times_s, drift):
    with pytest.warns(semraft.SemraftWarning, match=drift):
        stamps, _ = stamp_frames(Overlay(Path("a.avi"), 10, 1), times_s)
    assert stamps == [0, 1, 2, 3, 4]


@pytest.mark.parametrize("unknown", [np.nan, np.inf])
def test_unknown_flow_has_no_color(unknown):
    picture = draw_flow(np.full((64, 96, 3), 100, np.uint8), np.full((64, 96, 2), unknown, np.float32), 5.0)
    assert picture[20, 20].tolist() == [100, 100, 100]


def test_floats_give_the_video_of_the_same_whole_numbers(tmp_path):
    frame = np.random.default_rng(0).integers(0, 256, (64, 96, 3))
    for name, image_type, flow_type in (("a.avi", np.uint8, np.float32), ("b.avi", np.float32, np.float64)):
        with Overlay(tmp_path / name, RATE, 5.0) as overlay:
            overlay.append(frame.astype(image_type))
            overlay.write(frame.astype(image_type), np.full((64, 96, 2), 3, flow_type))
    assert (tmp_path / "a.avi").read_bytes() == (tmp_path / "b.avi").read_bytes()


def test_a_normalized_picture_and_a_flow_with_its_channels_first_are_refused(tmp_path):
    with Overlay(tmp_path / "a.avi", RATE, 5.0) as overlay:
        with pytest.raises(ValueError, match=r"picture .* 0\.\.1"):
            overlay.append(np.full((64, 96, 3), 0.5, np.float32))
        with pytest.raises(ValueError, match=r"flow: .*\(2, 64, 96\)"):
            overlay.write(np.zeros((64, 96, 3), np.uint8), np.zeros((2, 64, 96), np.float32))
