"""Ignored, missing and refused inputs leave no trace in a description."""

import base64
import json
from pathlib import Path

import pytest

from semraft.cli.main import run
from semraft.data.files.pictures import encode
from semraft.describe.annotations import read_annotations
from semraft.describe.splits import split_of_folder
from tests.unit.inference.objects.drawn import FRAME


@pytest.mark.parametrize(("listed", "ignored"), [("ab", []), ("b", [Path("b/0.png")])])
def test_an_image_does_not_get_the_shapes_of_its_namesake(listed, ignored, tmp_path):
    images = [{"id": name, "file_name": f"{name}/0.png"} for name in listed]
    shapes = [
        {"image_id": name, "category_id": name, "segmentation": [[0, 0, 9, 0, 9, 9]]} for name in listed
    ]
    (tmp_path / "coco.json").write_text(json.dumps({"images": images, "annotations": shapes}), "utf-8")
    found = read_annotations(tmp_path, tmp_path, [Path("coco.json"), Path("a/0.png")], ignored, False)
    names = [entry.shapes[0].name for entry in found.entries[Path("a/0.png")]]
    assert names == list(listed.removesuffix("b"))


def test_a_refused_description_leaves_no_extracted_image(tmp_path):
    shape = {"label": "car", "points": [[0, 0], [9, 0], [9, 9]]}
    content = {"shapes": [shape], "imageData": base64.b64encode(encode(".png", FRAME)).decode()}
    (tmp_path / "a.json").write_text(json.dumps(content), "utf-8")
    assert run(["data", "describe", str(tmp_path), "--label-table", "train-ids"]) == 2
    assert [path.name for path in tmp_path.iterdir()] == ["a.json"]
    assert run(["data", "describe", str(tmp_path)]) == 0


@pytest.mark.parametrize(
    ("folder", "split"), [("val_frames", "val"), ("test_data/train_set", "train"), ("test_data/val", "val")]
)
def test_the_split_in_the_name_of_a_folder(folder, split):
    assert split_of_folder(Path(folder)) == split
