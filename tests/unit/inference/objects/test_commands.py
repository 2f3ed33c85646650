"""`--objects`: in the commands."""

import json
import runpy
import sys
from pathlib import Path

import numpy as np
import pytest

import semraft
from semraft.cli.main import run
from semraft.data.files.masks import read_mask
from semraft.data.files.pictures import write_ids, write_image
from semraft.data.objects.files.matching import InputFrames
from semraft.inference.objects.sources import open_objects
from tests.unit.inference.estimator.scene.street import HEIGHT, WIDTH, degraded, street

SCENE = street(car_m=(1.5, 0.0, 0.0))
CARS = SCENE.objects > 0
CITYSCAPES = np.select([CARS, SCENE.road, SCENE.depth_m < 20], [26, 7, 11], 23).astype(np.uint8)


def test_the_folder_of_cityscapes_gives_its_instances(tmp_path):
    write_ids(tmp_path / "ulm_000001_000019_gtFine_labelIds.png", CITYSCAPES)
    instances = np.where(CARS, 26000 + SCENE.objects, CITYSCAPES)
    write_ids(tmp_path / "ulm_000001_000019_gtFine_instanceIds.png", instances)
    frame = Path("ulm_000001_000019_leftImg8bit.png")
    source = open_objects(tmp_path, InputFrames.of_images([frame], CARS.shape))
    np.testing.assert_array_equal(source.instances(frame, SCENE.image1).ids, SCENE.objects)


@pytest.fixture
def pair(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_image("1.png", SCENE.image1)
    write_image("2.png", SCENE.image2)
    write_ids("objects.png", SCENE.objects)
    return ["predict", "1.png", "2.png", "--out", "out"]


def assert_marks_the_car(path):
    """The car's label is a rectangle and so counts as a box, whose corners may be background."""
    marked, car = read_mask(path), SCENE.objects == 1
    assert not marked[~car].any()
    assert marked[car].mean() > 0.99


@pytest.mark.extended
def test_predict_uses_the_objects_and_writes_the_moving_ones(pair, capsys):
    assert run([*pair, "--fast", "--objects", "objects.png", "--formats", "flo", "moving", "sheet"]) == 0
    assert "objects: objects.png" in capsys.readouterr().out
    expected = semraft.predict(semraft.load(), SCENE.image1, SCENE.image2, objects=SCENE.objects, fast=True)
    np.testing.assert_array_equal(semraft.read_flow("out/1.flo")[0], expected)
    assert_marks_the_car("out/1_moving.png")
    first_tile = semraft.read_image("out/1_sheet.png")[24 : 24 + HEIGHT, :WIDTH]
    assert (first_tile != SCENE.image1).any(axis=2)[read_mask("out/1_moving.png")].all()


@pytest.mark.extended
def test_two_frames_get_the_labels_of_their_own_sequence(pair):
    for folder in ("b", "labels/a", "labels/b"):
        Path(folder).mkdir(parents=True)
    Path("1.png").rename("b/1.png")
    write_ids("labels/a/1.png", SCENE.objects[80:])
    write_ids("labels/b/1.png", SCENE.objects)
    options = ["--out", "out", "--fast", "--objects", "labels", "--formats", "moving"]
    assert run(["predict", "b/1.png", "2.png", *options]) == 0
    assert_marks_the_car("out/1_moving.png")


@pytest.mark.parametrize(
    ("options", "named"),
    [
        (["--objects", "small.png"], "384x80"),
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


@pytest.mark.extended
def test_scenes_that_are_not_rigid_are_reported_once(tmp_path, rng, capsys):
    for number in range(3):
        write_image(tmp_path / f"{number}.png", rng.integers(0, 256, (64, 96, 3), np.uint8))
    options = ["--out", str(tmp_path / "out"), "--num-updates", "1", "--formats", "flo", "moving"]
    assert run(["predict", str(tmp_path), *options]) == 0
    assert capsys.readouterr().err.count("2 of 2 pairs show no rigid scene") == 1
    assert not list(tmp_path.glob("out/*_moving.png"))


@pytest.mark.extended
def test_evaluate_refines_flow_files_and_uses_labels_only_on_request(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    for folder in ("image_2", "flow_occ", "instance", "predicted"):
        Path(folder).mkdir()
    write_image("image_2/000000_10.png", SCENE.image1)
    write_image("image_2/000000_11.png", SCENE.image2)
    semraft.write_flow("flow_occ/000000_10.png", SCENE.flow, encoding="kitti")
    write_ids("instance/000000_10.png", 256 * CITYSCAPES.astype(int) + SCENE.objects)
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
                    "--overwrite",
                    *options,
                ]
            )
            == 0
        )
        return json.loads(Path("r.json").read_text("utf-8")), capsys.readouterr().out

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


@pytest.mark.slow
def test_the_demo_shows_a_gain_at_each_step(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["scene_geometry.py", "--out", str(tmp_path)])
    runpy.run_path(str(Path(__file__).parents[4] / "examples" / "scene_geometry.py"), run_name="__main__")
    network, geometry, labels = (float(row.split()[-2]) for row in capsys.readouterr().out.splitlines()[1:4])
    assert labels < geometry < network
    assert semraft.read_image(tmp_path / "scene-geometry.jpg").shape[1] > 1000
