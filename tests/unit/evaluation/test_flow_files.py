"""Precomputed flow files are evaluated beside networks."""

import json
import re
from dataclasses import replace
from pathlib import Path

import cv2
import numpy as np
import pytest

import semraft
from semraft.cli import main
from semraft.config import WorldConfig
from semraft.config.formats import FORMATS
from semraft.data import open_dataset
from semraft.data.files.formats import write_flow
from semraft.data.synthetic.world.export import synthesize
from semraft.evaluation.evaluate import evaluate
from semraft.evaluation.flow_files import flow_files
from semraft.evaluation.score_table import table
from semraft.sample import FlowDataset, WrongSize
from tests.unit.data.fake_trees import write_sintel
from tests.unit.data.yard import open_yard


@pytest.fixture
def kitti(tmp_path: Path) -> FlowDataset:
    synthesize(tmp_path / "kitti", "kitti", train=3, val=0, size=(64, 96), seed=0, progress=False)
    return open_dataset("kitti", tmp_path / "kitti", "val", WorldConfig())


@pytest.mark.parametrize("suffix", ["_10.flo", "_10.png", ".pfm"])
def test_files_are_scored_as_what_they_hold(suffix: str, tmp_path: Path, kitti: FlowDataset) -> None:
    """Each pair has a different error, so files that are mixed up change the scores."""
    (tmp_path / "flow").mkdir()
    for number, sample in enumerate(kitti):
        off = sample.flow + np.array([number + 1, 0], np.float32)
        write_flow(tmp_path / "flow" / f"{sample.id}{suffix}", off, None, "kitti")
    found = evaluate(flow_files(tmp_path / "flow", kitti, range(3)), kitti)
    assert [row["epe"] for row in found.per_sample] == pytest.approx([1, 2, 3], abs=0.02)


def test_a_pixel_without_flow_is_wrong(tmp_path: Path, kitti: FlowDataset) -> None:
    """Reading unknown flow as zero would score it as correct on static pixels."""
    (tmp_path / "flow").mkdir()
    sample = kitti[0]
    unknown = sample.valid & (np.arange(sample.valid.shape[1]) % 2 == 0)
    write_flow(tmp_path / "flow" / f"{sample.id}.flo", sample.flow, ~unknown)
    found = evaluate(flow_files(tmp_path / "flow", kitti, [0]), kitti, [0])
    assert found.metrics["non_finite"] == unknown.sum() > 0
    assert found.metrics["1px"] == pytest.approx(1 - unknown.sum() / sample.valid.sum())
    said = table({"flow": found, "small": replace(found, finish="fused")})
    assert re.search(f"flow, small: {unknown.sum()} .*no finite", said)
    assert re.search("! small: .*fused", said)


def test_a_pair_without_a_file_or_of_another_size_is_named(
    tmp_path: Path, kitti: FlowDataset, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "flow").mkdir()
    write_flow(tmp_path / "flow" / "000001_10.flo", np.zeros((8, 8, 2), np.float32))
    options = ["--dataset", "kitti", "--root", str(tmp_path / "kitti"), "--flow", str(tmp_path / "flow")]
    assert main.run(["evaluate", *options]) == 2
    assert re.search("2 of 3 pairs.*000000", capsys.readouterr().err)
    with pytest.raises(WrongSize, match=r"8x8 .*000001"):
        evaluate(flow_files(tmp_path / "flow", kitti, [1]), kitti, [1])


def test_a_folder_called_like_a_baseline_is_scored_beside_it(
    tmp_path: Path, kitti: FlowDataset, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("zero").mkdir()
    for sample in kitti:
        write_flow(Path("zero") / f"{sample.id}_10.flo", sample.flow)
    options = ["--dataset", "kitti", "--root", "kitti", "--flow", "zero", "--json", "scores.json"]
    assert main.run(["evaluate", "zero", *options]) == 0
    scores = json.loads(Path("scores.json").read_text("utf-8"))
    assert scores["zero"]["metrics"]["epe"] > 1
    assert scores["zero/"]["metrics"]["epe"] == 0


def test_a_pair_with_two_flow_files_is_refused(tmp_path: Path, kitti: FlowDataset) -> None:
    for sample in kitti:
        for name, flow in (("", sample.flow), ("_backward", -sample.flow)):
            (tmp_path / "one").mkdir(exist_ok=True)
            write_flow(tmp_path / "one" / f"{sample.id}_10{name}.flo", flow)
    assert evaluate(flow_files(tmp_path / "one", kitti, range(3)), kitti).metrics["epe"] == 0
    (tmp_path / "one" / "000001_10_backward.flo").rename(tmp_path / "one" / "000001_10_new.flo")
    with pytest.raises(ValueError, match=r"000001_10\.flo and 000001_10_new\.flo both match 000001_10"):
        flow_files(tmp_path / "one", kitti, range(3))


def test_some_pairs_get_no_flow_of_other_scenes(tmp_path: Path) -> None:
    for scene in ("alley_1", "alley_2", "bamboo_1"):
        write_sintel(tmp_path / "training", scene, 3)
    sintel = open_dataset("sintel", tmp_path, "val", WorldConfig())
    for number, sample in enumerate(sintel):
        path = tmp_path / "flow" / f"{sample.id}.flo"
        path.parent.mkdir(parents=True, exist_ok=True)
        write_flow(path, sample.flow + np.float32(number))
    for number in range(len(sintel)):
        found = evaluate(flow_files(tmp_path / "flow", sintel, [number]), sintel, [number])
        assert found.metrics["epe"] == pytest.approx(number * 2**0.5, abs=0.01)


@pytest.mark.parametrize("ending", [".flo", ".npy", "_kitti.png", "_flow.png"])
def test_the_other_outputs_of_predict_are_not_taken_for_flow(tmp_path, ending):
    dataset = open_yard(tmp_path / "data", split="val")
    out = tmp_path / "out"
    out.mkdir()
    for name in FORMATS.keys() - {"flo", "npy"}:
        (out / f"2_0{FORMATS[name].endings[0]}").write_bytes(b"other")
    if ending == ".npy":
        np.save(out / "2_0.npy", dataset[0].flow)
    else:
        semraft.write_flow(out / f"2_0{ending}", dataset[0].flow, encoding="kitti")
    np.testing.assert_array_equal(flow_files(out, dataset, [0])(dataset[0])[0], dataset[0].flow)


@pytest.mark.parametrize("kept", [(2, 3), (0, 1, 2, 3), (0, 1, 2, 3, 4)])
def test_the_flow_of_pairs_that_were_left_out_is_ignored(tmp_path: Path, kept: tuple[int, ...]) -> None:
    """`--held-out` and missing files remove pairs from the dataset, but not from the folder."""
    for scene in ("alley_1", "alley_2", "cave_2"):
        write_sintel(tmp_path / "training", scene, 3)
    sintel = open_dataset("sintel", tmp_path, "val", WorldConfig())
    for number, sample in enumerate(sintel):
        path = tmp_path / "flow" / f"{sample.id}.flo"
        path.parent.mkdir(parents=True, exist_ok=True)
        write_flow(path, np.full_like(sample.flow, number))
    part = replace(sintel, pairs=tuple(sintel.pairs[number] for number in kept))
    predict = flow_files(tmp_path / "flow", part, range(len(part)))
    assert tuple(predict(sample)[0].max() for sample in part) == kept


def test_one_file_is_not_scored_for_two_pairs_with_the_same_first_frame(tmp_path: Path) -> None:
    write_sintel(tmp_path / "training", "alley_1", 3)
    sintel = open_dataset("sintel", tmp_path, "val", WorldConfig())
    first, second = sintel.pairs
    backward = replace(second, id="backward", files={**second.files, "image2": first.files["image1"]})
    both = replace(sintel, pairs=(first, second, backward))
    with pytest.raises(ValueError, match=r"backward and alley_1/frame_0002 .*frame_0002\.png"):
        flow_files(tmp_path / "training" / "flow", both, [2])


@pytest.mark.parametrize(
    ("frame", "file"),
    [
        ("{}/{}.png", "{}/{}.flo"),
        ("{}/rgb/{}.png", "{}/flow/{}.flo"),
        ("{}/{}.png", "{}_{}.flo"),
        ("{}_{}.png", "{}_{}.flo"),
    ],
)
@pytest.mark.parametrize("scenes", [("city", "city_night", "park"), ("0001", "0002", "0003")])
@pytest.mark.extended
def test_a_frame_without_a_file_never_gets_that_of_another_scene(frame, file, scenes, tmp_path, monkeypatch):
    def place(name):
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        return Path(name)

    def score():
        return semraft.evaluate(None, "files", root=".", flow="found", held_out="held.txt").metrics["epe"]

    monkeypatch.chdir(tmp_path)
    write_flow(Path("truth.flo"), np.zeros((8, 8, 2), np.float32))
    rows = ["image1,image2,flow,zeros,scene,split"]
    for scene, split in zip(scenes, ("train", "train", "val"), strict=True):
        frames = [frame.format(scene, number) for number in ("0002", "0003")]
        for name in frames:
            cv2.imwrite(place(name), np.zeros((8, 8, 3), np.uint8))
        rows.append(",".join([*frames, "truth.flo", "valid", scene, split]))
    Path("pairs.csv").write_text("\n".join(rows), "utf-8")
    Path("held.txt").write_text(scenes[0], "utf-8")
    own, *others = (place("found/" + file.format(scene, "0002")) for scene in scenes)
    for other in others:
        write_flow(other, np.ones((8, 8, 2), np.float32))
        with pytest.raises(ValueError, match="no flow for 1 of 1"):
            score()
    write_flow(own, np.zeros((8, 8, 2), np.float32))
    assert score() == 0
