"""The files of a prediction, its quality measures without ground truth, and the command's exit codes."""

import json
import re
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch

import semraft
from semraft.cli import main
from semraft.config import ModelConfig
from semraft.data.files.formats import read_flow
from semraft.data.files.masks import read_mask
from semraft.data.files.pictures import read_ids, read_image, write_image
from semraft.data.frames import FramePair
from semraft.data.synthetic.world.driving_scene import scene
from semraft.inference import carried_forward, estimate
from semraft.inference.writers.contact_sheet import contact_sheet, untrusted
from semraft.inference.writers.outputs import PairOutput, write_files
from semraft.models.weights import build_model
from semraft.sample import Estimate
from semraft.storage import shipped
from semraft.storage.output_folder import OutputFolder, written_before
from semraft.storage.shipped import catalog


def picture(rng: np.random.Generator, height: int = 70, width: int = 93) -> np.ndarray:
    noise = rng.integers(0, 256, (height // 4 + 1, width // 4 + 1, 3), dtype=np.uint8)
    return cv2.resize(noise, (width, height), interpolation=cv2.INTER_CUBIC)


def shifted(rng: np.random.Generator, right_px: int) -> tuple[FramePair, np.ndarray]:
    """Return a pair whose second frame is the first shifted to the right, and its flow."""
    wide = picture(rng, 72, 120)
    pair = FramePair("a", wide[:, 20:116], wide[:, 20 - right_px : 116 - right_px])
    flow = np.zeros((72, 96, 2), np.float32)
    flow[..., 0] = right_px
    return pair, flow


def write_prediction(out, pair, estimate, formats):
    write_files(PairOutput(pair, estimate, None), formats, OutputFolder(out).claim)


def test_files_can_be_read_back(tmp_path: Path, rng: np.random.Generator) -> None:
    flow = rng.normal(0, 20, (12, 17, 2)).astype(np.float32)
    pair = FramePair("scene/a", np.zeros((12, 17, 3), np.uint8), np.zeros((12, 17, 3), np.uint8))
    found = Estimate(flows=[flow], backward_flow=-flow)
    write_prediction(tmp_path, pair, found, ("flo", "kitti", "color", "sheet"))
    place = tmp_path / "scene"
    np.testing.assert_array_equal(read_flow(place / "a.flo")[0], flow)
    np.testing.assert_allclose(read_flow(place / "a_kitti.png", encoding="kitti")[0], flow, atol=1 / 128)
    assert read_image(place / "a_flow.png").shape == (12, 17, 3)
    assert read_image(place / "a_sheet.png").shape == (2 * (24 + 12), 2 * 17, 3)


def test_outputs_of_heads_are_written(tmp_path: Path, rng: np.random.Generator) -> None:
    heads = build_model(ModelConfig(arch="tiny", heads=("occlusion", "decoder")), 1)
    heads.untrained_heads = ()  # An untrained head gives no output.
    pair = FramePair("a", picture(rng), picture(rng))
    found = estimate(heads, pair.image1, pair.image2, 2, keep="last")
    write_prediction(tmp_path, pair, found, ())
    assert written_before(tmp_path) == {"a_labels.png", "a_occlusion.png"}
    labels, occluded = read_ids(tmp_path / "a_labels.png"), read_mask(tmp_path / "a_occlusion.png")
    assert labels.shape == occluded.shape == (70, 93)
    np.testing.assert_array_equal(labels, found.labels1)
    np.testing.assert_array_equal(occluded, found.occluded1)
    assert (found.labels1 != found.labels2).any()
    assert len(np.unique(labels)) > 1


def test_files_of_the_user_are_not_written_over(tmp_path: Path) -> None:
    pair = FramePair("a", *np.zeros((2, 12, 17, 3), np.uint8))
    for motion in (1.0, 2.0):
        found = Estimate(flows=[np.full((12, 17, 2), motion, np.float32)])
        write_prediction(tmp_path, pair, found, ("flo",))
        assert read_flow(tmp_path / "a.flo")[0].min() == motion
    (tmp_path / "a_kitti.png").write_bytes(b"truth")
    with pytest.raises(ValueError, match=r"a_kitti\.png may be your own file"):
        write_prediction(tmp_path, pair, found, ("kitti",))
    assert (tmp_path / "a_kitti.png").read_bytes() == b"truth"


def test_pixels_a_format_cannot_hold_are_told(tmp_path: Path) -> None:
    flow = np.zeros((12, 17, 2), dtype=np.float32)
    flow[3, 4] = 700
    pair = FramePair("a", np.zeros((12, 17, 3), np.uint8), np.zeros((12, 17, 3), np.uint8))
    with pytest.warns(UserWarning, match="1 pixels"):
        write_prediction(tmp_path, pair, Estimate(flows=[flow]), ("kitti",))


def test_the_backward_flow_is_that_of_the_frames_exchanged(rng: np.random.Generator) -> None:
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(1)
        model = semraft.raft_tiny().double()
    image1, image2 = picture(rng), picture(rng)
    found = estimate(model, image1, image2, 3, backward=True)
    exchanged = estimate(model, image2, image1, 3)
    assert found.backward_flow is not None
    np.testing.assert_allclose(found.backward_flow, exchanged.flows[-1], atol=1e-5)
    assert estimate(model, image1, image2, 1).backward_flow is None


def test_pixels_without_a_way_back_are_not_trusted(rng: np.random.Generator) -> None:
    _, flow = shifted(rng, 5)
    mask = untrusted(flow, -flow)
    np.testing.assert_array_equal(mask[:, -5:], True)  # These leave the frame.
    assert not mask[:, :-5].any()
    assert untrusted(flow, flow).all()


def test_the_sheet_marks_doubtful_pixels(rng: np.random.Generator) -> None:
    pair, flow = shifted(rng, 5)
    doubtful = np.zeros((72, 96), bool)
    doubtful[10:20, 30:40] = True
    sheet = contact_sheet(pair, flow, doubtful)
    marked = sheet[24 + 72 + 24 :, 96:]
    assert (marked[doubtful] != pair.image1[doubtful]).any(-1).all()
    np.testing.assert_array_equal(marked[:, :91][~doubtful[:, :91]], pair.image1[:, :91][~doubtful[:, :91]])
    redness = marked[..., 0].astype(int) - marked[..., 2]
    assert (redness[doubtful] > 0).all()
    assert (redness[:, 91:] < 0).all(), "pixels that leave the frame are blue"
    np.testing.assert_array_equal(sheet[24 : 24 + 72, :96], pair.image1)


@pytest.fixture
def weights(tmp_path: Path) -> Path:
    """Write a tiny network that was validated with two iterations."""
    path = tmp_path / "tiny.pt"
    state = {"semraft": 1, "arch": "tiny", "model": semraft.raft_tiny().state_dict(), "validation_updates": 2}
    torch.save(state, path)
    return path


def run(*arguments: str | Path) -> int:
    return main.run([*map(str, arguments), "--device", "cpu"])


@pytest.mark.extended
def test_the_command_writes_a_pair(tmp_path: Path, weights: Path, rng: np.random.Generator) -> None:
    for name in ("f1.png", "f2.png"):
        write_image(tmp_path / name, picture(rng))
    frames = tmp_path / "f1.png", tmp_path / "f2.png"
    assert run("predict", weights, *frames, "--out", tmp_path / "one") == 0
    assert run("predict", *frames, "--weights", weights, "--out", tmp_path / "other") == 0
    written = [sorted(path.name for path in (tmp_path / out).glob("f1*")) for out in ("one", "other")]
    assert written[0] == written[1] == ["f1.flo", "f1_flow.png", "f1_kitti.png", "f1_sheet.png"]
    assert (tmp_path / "one" / "f1.flo").read_bytes() == (tmp_path / "other" / "f1.flo").read_bytes()


@pytest.mark.extended
def test_a_ckpt_file_may_come_first(tmp_path: Path, weights: Path, rng: np.random.Generator) -> None:
    frames = tmp_path / "f1.png", tmp_path / "f2.png"
    for frame in frames:
        write_image(frame, picture(rng))
    assert run("predict", weights.rename(tmp_path / "tiny.ckpt"), *frames, "--out", tmp_path / "out") == 0
    expected = semraft.predict(semraft.load(tmp_path / "tiny.ckpt"), *frames)
    np.testing.assert_array_equal(read_flow(tmp_path / "out" / "f1.flo")[0], expected)


@pytest.mark.slow
def test_the_finish_is_the_one_asked_for(tmp_path: Path, weights: Path, rng: np.random.Generator) -> None:
    images = picture(rng), picture(rng)
    for name, image in zip(("f1.png", "f2.png"), images, strict=True):
        write_image(tmp_path / name, image)
    for finish in ("none", "fused"):
        frames = tmp_path / "f1.png", tmp_path / "f2.png"
        options = ("--finish", finish, "--formats", "flo")
        assert run("predict", weights, *frames, "--out", tmp_path / finish, *options) == 0
        flow, _ = read_flow(tmp_path / finish / "f1.flo")
        np.testing.assert_array_equal(flow, semraft.predict(semraft.load(weights), *images, finish=finish))
    scored = {}
    for finish in ("none", "fused"):
        scenes = ("--dataset", "world", "--pairs", "1", "--size", "64", "96")
        json_file = ("--json", tmp_path / "out.json", "--overwrite")
        assert run("evaluate", weights, *scenes, "--finish", finish, *json_file) == 0
        scored[finish] = json.loads((tmp_path / "out.json").read_text("utf-8"))
        assert scored[finish]["finish"] == finish
    assert scored["none"]["metrics"]["epe"] != scored["fused"]["metrics"]["epe"]


@pytest.mark.extended
def test_the_command_fails_where_nothing_is_written(
    tmp_path: Path, weights: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    frames = tmp_path / "frames"
    frames.mkdir()
    for name in ("000000_10.png", "000001_10.png"):
        write_image(frames / name, np.zeros((64, 64, 3), np.uint8))
    assert run("predict", weights, frames, "--out", tmp_path / "out") == 1
    said = capsys.readouterr()
    assert "000000_10.png: not in any pair" in said.err
    assert "000001_10.png: not in any pair" in said.err
    assert "0 of 0 pairs, 2 frames" in said.out


def test_unknown_weights_are_one_line(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for name in ("f1.png", "f2.png"):
        write_image(tmp_path / name, np.zeros((64, 64, 3), np.uint8))
    frames = tmp_path / "f1.png", tmp_path / "f2.png"
    assert run("predict", *frames, "--weights", "nobody", "--out", tmp_path / "out") == 2
    assert re.fullmatch(
        r"semraft predict: unknown weights 'nobody'.*`semraft weights`.*\n", capsys.readouterr().err
    )


def test_public_weights_are_not_taken_for_shipped_ones() -> None:
    with pytest.raises(ValueError, match=r"raft-things\.pth.*public.*github"):
        shipped.weights_file("raft-things.pth")


def test_weights_are_listed(capsys: pytest.CaptureFixture[str]) -> None:
    assert main.run(["weights"]) == 0
    said = capsys.readouterr().out
    for name in (
        *shipped.shipped_names(),
        *(known.file for known in (*catalog.PRINCETON_FILES, *catalog.TORCHVISION_FILES)),
    ):
        assert name in said


@pytest.mark.parametrize("name", shipped.shipped_names())
def test_shipped_weights_load_and_say_what_they_are(name: str) -> None:
    model = semraft.load(name)
    card = shipped.card(name)
    assert {"arch", "about", "recipe", "seed", "data", "hours", "scores", "limits"} <= card.keys()
    assert model.arch == card["arch"]
    assert (shipped.HERE / f"{name}.safetensors").stat().st_size <= 2.2e6


@pytest.mark.extended
def test_shipped_weights_see_motion() -> None:
    model = semraft.load()
    errors_px = np.zeros((8, 3))
    for number in range(8):
        made = scene(11, number, (128, 256), "val")
        for column, updates in enumerate((6, 12)):
            flow = semraft.predict(model, made.image1, made.image2, num_updates=updates, finish="none")
            errors_px[number, column] = np.linalg.norm(flow - made.flow, axis=-1)[made.valid].mean()
        errors_px[number, 2] = np.linalg.norm(made.flow, axis=-1)[made.valid].mean()
    after_6, after_12, zero = errors_px.mean(axis=0)
    assert max(after_6, after_12) < 0.3 * zero


@pytest.mark.extended
def test_weights_without_a_name_are_the_shipped_ones_and_say_what_they_are_bad_at(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for name in ("f1.png", "f2.png"):
        write_image(tmp_path / name, np.zeros((64, 64, 3), np.uint8))
    frames = tmp_path / "f1.png", tmp_path / "f2.png"
    options = ("--num-updates", 1, "--formats", "flo", "--finish", "none")
    assert run("predict", *frames, "--out", tmp_path / "out", *options) == 0
    assert (tmp_path / "out" / "f1.flo").exists()
    said = shipped.card("small").get("warning", "")
    assert (f"! {said}" in capsys.readouterr().err) == bool(said)


@pytest.mark.extended
def test_a_pair_starts_from_the_flow_before_it_in_its_sequence(
    tmp_path: Path, weights: Path, rng: np.random.Generator
) -> None:
    scene = picture(rng)
    frames = {name: np.roll(scene, at, axis=1) for at, name in enumerate(("a_1", "a_2", "a_3", "b_1", "b_2"))}
    (tmp_path / "in").mkdir()
    for name, image in frames.items():
        write_image(tmp_path / "in" / f"{name}.png", image)
    options = "--start", "previous", "--finish", "none"
    assert run("predict", weights, tmp_path / "in", "--out", tmp_path, *options) == 0
    model = semraft.load(weights)
    found = {name: read_flow(tmp_path / f"{name}.flo")[0] for name in ("a_1", "a_2", "b_1")}
    for name, other, start in (("a_1", "a_2", "zero"), ("a_2", "a_3", "a_1"), ("b_1", "b_2", "zero")):
        first = carried_forward(found[start]) if start in found else "zero"
        expected = semraft.predict(model, frames[name], frames[other], start=first)
        np.testing.assert_allclose(found[name], expected, atol=1e-3)


def test_an_image_that_opencv_cannot_warp_is_refused_with_the_limit(tmp_path, capsys):
    frames = [tmp_path / "a.png", tmp_path / "b.png"]
    for file in frames:
        write_image(file, np.zeros((64, 32_767, 3), np.uint8))
    assert run("predict", *frames, "--out", tmp_path / "out") != 0
    assert "32,766 px" in capsys.readouterr().err
