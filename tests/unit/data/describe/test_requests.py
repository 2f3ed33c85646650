"""Ignored, missing and refused inputs leave no trace in a description."""

import base64
import json
from pathlib import Path

import pytest

from semraft.cli.main import run
from semraft.data.describe.annotations import read_annotations
from semraft.data.describe.splits import split_of_folder
from semraft.data.files.pictures import encode
from tests.unit.inference.objects.drawn import FRAME


@pytest.mark.parametrize(("listed", "ignored"), [("ab", []), ("b", [Path("b/0.png")])])
def test_an_image_does_not_get_the_shapes_of_its_namesake(listed, ignored, tmp_path):
    images = [{"id": name, "file_name": f"{name}/0.png"} for name in listed]
    shapes = [
        {"image_id": name, "category_id": name, "segmentation": [[0, 0, 9, 0, 9, 9]]} for name in listed
    ]
    (tmp_path / "coco.json").write_text(json.dumps({"images": images, "annotations": shapes}), "utf-8")
    found = read_annotations(tmp_path, [Path("coco.json"), Path("a/0.png")], ignored, False)
    names = [entry.shapes[0].name for entry in found.entries[Path("a/0.png")]]
    assert names == list(listed.removesuffix("b"))


def annotate(root, layout, scene, count):
    """Label the first images of a scene with the scene's name."""
    names = [f"{k}.png" for k in range(count)]
    if "{k}" in layout:
        shapes = [{"label": scene, "points": [[0, 0], [9, 0], [9, 9]]}]
        contents = [{"shapes": shapes, "imagePath": name} for name in names]
    else:
        shape = {"category_id": scene, "segmentation": [[0, 0, 9, 0, 9, 9]]}
        images = [{"id": name, "file_name": name} for name in names]
        contents = [{"images": images, "annotations": [shape | {"image_id": name} for name in names]}]
    for k, content in enumerate(contents):
        file = root / layout.format(scene=scene, k=k)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps(content), "utf-8")


def read_labels(root, images, ignored=()):
    """Return the name of the first shape in each file of each image."""
    files = [*(path.relative_to(root) for path in sorted(root.rglob("*.json"))), *map(Path, images)]
    found = read_annotations(root, files, [*map(Path, ignored)], False)
    return {image.as_posix(): [one.shapes[0].name for one in some] for image, some in found.entries.items()}


DAY, NIGHT = ([f"{scene}/{k}.png" for k in range(3)] for scene in ("day", "night"))
LAYOUTS = "{scene}/{k}.json", "json/{scene}/{k}.json", "{scene}/coco.json", "json/{scene}.json"


@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize(("kept", "ignored"), [(DAY[:2], []), (DAY[:2], DAY[2:]), ([], DAY)])
def test_shapes_stay_in_their_scene_when_its_images_are_gone(layout, kept, ignored, tmp_path):
    annotate(tmp_path, layout, "day", 3)
    annotate(tmp_path, layout, "night", 1)
    expected = {image: ["day"] for image in kept} | {NIGHT[0]: ["night"]}
    assert read_labels(tmp_path, [*kept, *NIGHT], ignored) == expected


@pytest.mark.parametrize("layout", LAYOUTS)
def test_shapes_follow_moved_images_and_selected_copies(layout, tmp_path):
    annotate(tmp_path, layout, "day", 3)
    moved = [*DAY[:2], "val/2.png"]
    assert list(read_labels(tmp_path, moved)) == moved
    copies = [image.replace("day", "small") for image in DAY]
    assert list(read_labels(tmp_path, copies, DAY)) == copies


def test_the_stated_image_is_preferred_to_a_mask_beside_the_file(tmp_path):
    annotate(tmp_path, "drawn/{k}.json", "car", 1)
    file = tmp_path / "drawn/0.json"
    file.write_text(file.read_text("utf-8").replace("0.png", "../images/0.jpg"), "utf-8")
    assert list(read_labels(tmp_path, ["drawn/0.png", "images/0.jpg"])) == ["images/0.jpg"]


@pytest.mark.parametrize("is_same", [True, False])
def test_an_embedded_image_is_not_replaced_by_another_of_its_name(is_same, tmp_path):
    annotate(tmp_path, "day/{k}.json", "day", 1)
    file = tmp_path / "day/0.json"
    embedded = {"imageData": base64.b64encode(encode(".jpg", FRAME)).decode()}
    file.write_text(json.dumps(json.loads(file.read_text("utf-8")) | embedded), "utf-8")
    (tmp_path / "0.png").write_bytes(encode(".png", FRAME if is_same else FRAME // 4 + 190))
    if is_same:
        assert list(read_labels(tmp_path, ["0.png"])) == ["0.png"]
    else:
        assert run(["data", "describe", str(tmp_path), "--frames", "0.png"]) == 2


def test_labels_without_their_image_files_are_refused(tmp_path, capsys):
    shape = {"label": "car", "points": [[0, 0], [9, 0], [9, 9]]}
    content = {"shapes": [shape], "imageData": base64.b64encode(encode(".png", FRAME)).decode()}
    (tmp_path / "a.json").write_text(json.dumps(content), "utf-8")
    assert run(["data", "describe", str(tmp_path)]) == 2
    assert [path.name for path in tmp_path.iterdir()] == ["a.json"]
    assert "with their images" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("folder", "split"), [("val_frames", "val"), ("test_data/train_set", "train"), ("test_data/val", "val")]
)
def test_the_split_in_the_name_of_a_folder(folder, split):
    assert split_of_folder(Path(folder)) == split
