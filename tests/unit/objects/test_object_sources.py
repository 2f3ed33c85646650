"""`--objects`: label images as datasets store them, and the commands that use them."""

import json
import runpy
import sys
from pathlib import Path

import numpy as np
import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.data.files.pictures import read_mask, write_ids, write_image, write_palette
from semraft.data.labels.taxonomy import CITYSCAPES_CLASSES, PALETTE
from semraft.objects.label_files import LabelFiles
from semraft.objects.object_sources import number_objects, open_object_source
from tests.unit.scene.street import HEIGHT, WIDTH, degraded, street

CPU = torch.device("cpu")
SCENE = street(car_m=(1.5, 0.0, 0.0))
CARS = SCENE.objects > 0
CITYSCAPES = np.select([CARS, SCENE.road, SCENE.depth_m < 20], [26, 7, 11], 23).astype(np.uint8)
TRAIN_IDS = np.select([CARS, SCENE.road, SCENE.depth_m < 20], [13, 0, 2], 10)
COMMON = np.where(CARS, 10, 255).astype(np.uint8)
COLORS = np.array([entry.color for entry in CITYSCAPES_CLASSES], np.uint8)
ENCODINGS = {
    "label ids": lambda path: write_ids(path, CITYSCAPES),
    "train ids in 16 bits": lambda path: write_ids(path, TRAIN_IDS),
    "colors": lambda path: write_image(path, COLORS[CITYSCAPES]),
    "kitti instances": lambda path: write_ids(path, 256 * CITYSCAPES.astype(int) + SCENE.objects),
    "cityscapes instances": lambda path: write_ids(path, np.where(CARS, 26000 + SCENE.objects, CITYSCAPES)),
    "semraft classes": lambda path: write_palette(path, COMMON, PALETTE),
    "numbers in 16 bits": lambda path: write_ids(path, 7 * SCENE.objects),
    "numbers in 8 bits": lambda path: write_ids(path, SCENE.objects.astype(np.uint8)),
    "mask": lambda path: write_ids(path, CARS.astype(np.uint8) * np.uint8(255)),
}


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_every_encoding_gives_the_two_cars(encoding, tmp_path):
    ENCODINGS[encoding](tmp_path / "labels.png")
    table = "train-ids" if "train ids" in encoding else None
    source = open_object_source(str(tmp_path / "labels.png"), CPU, label_table=table, many_frames=False)
    objects = source.objects_of("frame", SCENE.image1)
    np.testing.assert_array_equal(objects > 0, CARS)
    assert sorted(np.unique(objects[SCENE.objects == number]).tolist() for number in (1, 2)) == [[1], [2]]


def test_instances_of_viper_give_the_cars_and_no_signs(tmp_path):
    colors = np.dstack([24 * CARS, 0 * CARS, SCENE.objects]).astype(np.uint8)
    colors[:20, :20] = 14, 1, 7
    (tmp_path / "inst").mkdir()
    write_image(tmp_path / "inst" / "001_00010.png", colors)
    objects = open_object_source(str(tmp_path / "inst"), CPU).objects_of("001_00010", SCENE.image1)
    np.testing.assert_array_equal(objects, SCENE.objects)


def test_unknown_class_ids_are_not_guessed(tmp_path):
    write_ids(tmp_path / "labels.png", CITYSCAPES + np.uint8(100))
    with pytest.raises(ValueError, match="--label-table"):
        open_object_source(str(tmp_path / "labels.png"), CPU, many_frames=False)


def test_label_images_are_matched_to_frames_by_name(tmp_path):
    for number, name in enumerate(["aachen_000001_gtFine.png", "aachen_000002_gtFine.png"], start=1):
        write_ids(tmp_path / name, (SCENE.objects == number).astype(np.int32))
    objects_of = open_object_source(str(tmp_path), CPU).objects_of
    np.testing.assert_array_equal(objects_of("aachen_000002_leftImg8bit", SCENE.image1), SCENE.objects == 2)
    with pytest.raises(ValueError, match="no label image for the frame aachen_000003"):
        objects_of("aachen_000003", SCENE.image1)


@pytest.mark.parametrize(
    ("files", "frame", "expected"),
    [
        (["a/0001", "b/0001"], "/data/b/0001", "b/0001"),
        (["a/0001", "b/0002"], "/data/b/0001", None),
        (["aachen_1_19_gtFine", "bonn_2_19_gtFine"], "bonn_1_19_leftImg8bit", None),
        (["Camera_0/classgt_00001", "Camera_1/classgt_00001"], "/0/Camera_1/rgb_1", "Camera_1/classgt_00001"),
        (["000010", "000020"], "000020_10", "000020"),
        (["000010", "000030"], "000020_10", None),
        (["seg_1", "seg_2", "legend"], "frame_0002", "seg_2"),
    ],
)
def test_a_frame_never_gets_the_labels_of_another(files, frame, expected):
    labels = LabelFiles(Path(), [Path(f"{file}.png") for file in files], same_names=False)
    if expected:
        assert labels.of(frame) == Path(f"{expected}.png")
    else:
        with pytest.raises(ValueError, match="no label image"):
            labels.of(frame)


def test_two_sequences_share_labels_only_if_their_folders_have_one_name():
    flat, nested = (LabelFiles(Path(), [Path(file)], same_names=False) for file in ("1.png", "cave/1.png"))
    assert nested.of("clean/cave/1") == nested.of("final/cave/1")
    assert flat.of("cave/1") == flat.of("cave/1")
    with pytest.raises(ValueError, match="cave/1 and alley/1"):
        flat.of("alley/1")


def test_the_folder_of_cityscapes_gives_its_instances(tmp_path):
    for kind, encoding in (
        ("color", "colors"),
        ("instanceIds", "cityscapes instances"),
        ("labelIds", "label ids"),
    ):
        ENCODINGS[encoding](tmp_path / f"ulm_000001_000019_gtFine_{kind}.png")
    objects_of = open_object_source(str(tmp_path), CPU).objects_of
    np.testing.assert_array_equal(objects_of("ulm_000001_000019_leftImg8bit", SCENE.image1), SCENE.objects)


@pytest.mark.parametrize("kind", ["large mask", "many numbers"])
def test_unusual_objects_are_not_taken_for_classes(kind, tmp_path):
    ids = (~CARS).astype(np.uint8) if kind == "large mask" else np.where(CARS, 7 * 256, 0)
    write_ids(tmp_path / "labels.png", ids)
    objects_of = open_object_source(str(tmp_path / "labels.png"), CPU, many_frames=False).objects_of
    np.testing.assert_array_equal(objects_of("frame", SCENE.image1) > 0, ids > 0)


def test_any_number_of_objects():
    objects = np.arange(HEIGHT * WIDTH).reshape(HEIGHT, WIDTH) - 5
    numbers = number_objects(objects, (HEIGHT, WIDTH))
    assert numbers.max() == HEIGHT * WIDTH - 1
    np.testing.assert_array_equal(numbers == 0, objects == 0)


@pytest.fixture
def pair(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_image("1.png", SCENE.image1)
    write_image("2.png", SCENE.image2)
    write_ids("objects.png", SCENE.objects)
    return ["predict", "1.png", "2.png", "--out", "out"]


def test_predict_uses_the_objects_and_writes_the_moving_ones(pair, capsys):
    assert run([*pair, "--fast", "--objects", "objects.png", "--formats", "flo", "moving", "sheet"]) == 0
    assert "objects: objects.png" in capsys.readouterr().out
    expected = semraft.predict(semraft.load(), SCENE.image1, SCENE.image2, objects=SCENE.objects, fast=True)
    np.testing.assert_array_equal(semraft.read_flow("out/1.flo")[0], expected)
    np.testing.assert_array_equal(read_mask("out/1_moving.png"), SCENE.objects == 1)
    first_tile = semraft.read_image("out/1_sheet.png")[24 : 24 + HEIGHT, :WIDTH]
    assert (first_tile != SCENE.image1).any(axis=2)[SCENE.objects == 1].all()


def test_two_frames_get_the_labels_of_their_own_sequence(pair):
    for folder in ("b", "labels/a", "labels/b"):
        Path(folder).mkdir(parents=True)
    Path("1.png").rename("b/1.png")
    write_ids("labels/a/1.png", SCENE.objects[80:])
    write_ids("labels/b/1.png", SCENE.objects)
    options = ["--out", "out", "--fast", "--objects", "labels", "--formats", "moving"]
    assert run(["predict", "b/1.png", "2.png", *options]) == 0
    np.testing.assert_array_equal(read_mask("out/1_moving.png"), SCENE.objects == 1)


@pytest.mark.parametrize(
    ("options", "named"),
    [
        (["--objects", "small.png"], "small.png is 384x80"),
        (["--objects", "nowhere"], "nowhere"),
        (["--objects", "dataset"], "semraft evaluate"),
        (["--objects", "objects.png", "--finish", "fused"], "--objects"),
        (["--model", "raft-small.pth"], "--objects detect"),
        (["--formats", "moving", "--finish", "none"], "--formats moving"),
    ],
)
def test_wrong_calls_get_one_line(pair, options, named, capsys):
    write_ids("small.png", SCENE.objects[80:])
    assert run([*pair, *options]) == 2
    assert named in capsys.readouterr().err.splitlines()[-1]
    assert not Path("out").exists()


def test_scenes_that_are_not_rigid_are_reported_once(tmp_path, rng, capsys):
    for number in range(3):
        write_image(tmp_path / f"{number}.png", rng.integers(0, 256, (64, 96, 3), np.uint8))
    options = ["--out", str(tmp_path / "out"), "--num-updates", "1", "--formats", "flo", "moving"]
    assert run(["predict", str(tmp_path), *options]) == 0
    assert capsys.readouterr().err.count("2 of 2 pairs show no rigid scene") == 1
    assert not list(tmp_path.glob("out/*_moving.png"))


def test_evaluate_refines_flow_files_and_uses_labels_only_on_request(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    for folder in ("image_2", "flow_occ", "instance", "predicted"):
        Path(folder).mkdir()
    write_image("image_2/000000_10.png", SCENE.image1)
    write_image("image_2/000000_11.png", SCENE.image2)
    semraft.write_flow("flow_occ/000000_10.png", SCENE.flow, encoding="kitti")
    ENCODINGS["kitti instances"]("instance/000000_10.png")
    semraft.write_flow("predicted/000000_10.flo", degraded(SCENE))

    def scored(*options):
        assert (
            run(
                [
                    "evaluate",
                    "--flow",
                    "predicted",
                    "--dataset",
                    "kitti",
                    "--root",
                    ".",
                    "--json",
                    "r.json",
                    *options,
                ]
            )
            == 0
        )
        return json.loads(Path("r.json").read_text()), capsys.readouterr().out

    (plain, _), (rigid, rigid_table) = scored(), scored("--finish", "rigid")
    (labeled, labeled_table), (from_files, _) = (
        scored("--objects", "dataset"),
        scored("--objects", "instance"),
    )
    assert (
        from_files["metrics"]["epe"]
        == labeled["metrics"]["epe"]
        < rigid["metrics"]["epe"]
        < plain["metrics"]["epe"]
    )
    assert (plain["finish"], rigid["objects"], labeled["finish"]) == (None, None, "rigid")
    assert "objects: none" in rigid_table
    assert "objects: the labels of kitti" in labeled_table


def test_the_demo_shows_a_gain_at_each_step(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["scene_geometry.py", "--out", str(tmp_path)])
    runpy.run_path(str(Path(__file__).parents[3] / "examples" / "scene_geometry.py"), run_name="__main__")
    network, geometry, labels = (float(row.split()[-2]) for row in capsys.readouterr().out.splitlines()[1:4])
    assert labels < geometry < network
    assert semraft.read_image(tmp_path / "scene-geometry.jpg").shape[1] > 1000
