"""The exports of labeling tools, from `data describe` to the class name of each pixel."""

import json
import re
from pathlib import Path
from unittest.mock import Mock

import numpy as np
import pytest

import semraft
from semraft.cli.main import run
from semraft.data.describe import annotations
from semraft.data.files.pictures import write_palette
from semraft.data.labels.public_classes import CAMVID_GROUPS
from tests.systems import native
from tests.unit.data.describe.tables import MASK, describe, write
from tests.unit.data.files.photographs import save_photograph
from tests.unit.data.streets import COLORS, COMMON, HEIGHT, IDS, WIDTH, frame, labels, save, save_series

NAMES = np.array(["background", "car", "Straße, <alt>"])
VOC = np.uint8([(0, 0, 0), (128, 0, 0), (0, 128, 0)])
OWN = np.uint8([(0, 0, 0), (50, 50, 83), (51, 221, 255)])
STEMS = ("flower", "object_1", "label", "depth 2", "x_1", "x_1_2")
"""Names of photographs that suggest other kinds of files, or each other's numbers."""


def read_names(root, splits=("train", "val")):
    """Return the class name of each pixel by the id of its image."""
    found = {}
    for split in splits:
        dataset = semraft.open_dataset("files", root, split)
        names = np.array([entry.name for entry in dataset.classes] + ["void"] * 256)
        found |= {sample.id: names[sample.class_ids1] for sample in dataset}
    return found


def refusal(root, capsys, *options):
    assert run(["data", "describe", str(root), *options]) == 2
    assert not (root / "pairs.csv").exists()
    return capsys.readouterr().err


@pytest.mark.parametrize(
    ("file", "header", "line", "stored"),
    [
        ("labelmap.txt", "# label:color_rgb:parts:actions", "{name}:{0},{1},{2}::", OWN),
        ("labelmap.txt", "", "{name}:{0},{1},{2}::", np.uint8([0, 1, 2])),
        ("labelmap.txt", "", "{name}:::", VOC),
        ("label_colors.txt", "", "{0} {1} {2}\t{name}", OWN),
        ("class_dict.csv", "name,r,g,b", '"{name}", {0}, {1}, {2}', OWN),
        ("_classes.csv", "Pixel Value, Class", '{id}, "{name}"', np.uint8([0, 1, 2])),
        ("_classes.csv", "Pixel Value, Class", "{id}, {name}", np.uint8([0, 1, 2])),
        ("class_names.txt", "__ignore__", "{name}", np.uint8([0, 1, 2])),
    ],
)
def test_a_list_names_the_classes_of_freely_named_masks(tmp_path, file, header, line, stored):
    write(tmp_path / file, header, *(line.format(*OWN[k], id=k, name=name) for k, name in enumerate(NAMES)))
    write(tmp_path / "ImageSets/Segmentation/val.txt", STEMS[0])
    masks = {stem: np.roll(MASK, k, axis=1).clip(0, k) for k, stem in enumerate(STEMS)}
    for k, (stem, mask) in enumerate(masks.items()):
        save(tmp_path / f"JPEGImages/{stem}.jpg", frame(0, k))
        save(tmp_path / f"SegmentationClass/{stem}.png", stored[mask])
        save(tmp_path / f"SegmentationObject/{stem}.png", VOC[2 - mask])
        save(tmp_path / f"SegmentationClassVisualization/{stem}.jpg", frame(0, k) // 2)
    assert [row["image1"] for row in describe(tmp_path) if row["split"] == "val"] == ["JPEGImages/flower.jpg"]
    expected = {f"JPEGImages/{stem}": NAMES[mask] for stem, mask in masks.items()}
    np.testing.assert_equal(read_names(tmp_path), expected)
    assert [entry.common for entry in semraft.open_dataset("files", tmp_path).classes] == [None, 10, None]


def test_a_list_keeps_the_numbers_in_its_names(tmp_path):
    write(tmp_path / "class_names.txt", "road", "2 wheeler", "3 wheeler")
    for k, stem in enumerate(STEMS):
        save(tmp_path / f"images/{stem}.png", frame(0, k))
        save(tmp_path / f"masks/{stem}.png", MASK)
    describe(tmp_path)
    assert [entry.name for entry in semraft.open_dataset("files", tmp_path).classes] == [
        "road",
        "2 wheeler",
        "3 wheeler",
    ]


@pytest.mark.parametrize("value", [1, 255])
def test_roboflows_binary_masks_are_labels_and_its_copies_share_a_split(tmp_path, value):
    write(tmp_path / "train/_classes.csv", "Pixel Value, Class", "0, unlabeled", "1, crack")
    for k in range(6):
        stem = f"train/clip-{k // 2}_jpg.rf.{k:a>32}"
        save(tmp_path / f"{stem}.jpg", frame(0, k))
        save(tmp_path / f"{stem}_mask.png", np.uint8(MASK == 1) * value)
    assert [row["split"] for row in describe(tmp_path)] == ["train"] * 4 + ["val"] * 2
    for names in read_names(tmp_path).values():
        np.testing.assert_array_equal(names, np.where(MASK == 1, "crack", "unlabeled"))


def test_each_of_labelmes_masks_follows_its_own_list(tmp_path):
    for k, stem in enumerate(STEMS):
        order = np.uint8([0, 2, 1] if k % 2 else [0, 1, 2])
        save(tmp_path / stem / "img.png", frame(0, k))
        save(tmp_path / stem / "label_viz.png", frame(0, k) // 2)
        write_palette(tmp_path / stem / "label.png", order[MASK], VOC)
        write(tmp_path / stem / "label_names.txt", *NAMES[order])
    describe(tmp_path)
    np.testing.assert_equal(read_names(tmp_path), {f"{stem}/img": NAMES[MASK] for stem in STEMS})


@pytest.mark.extended
@pytest.mark.parametrize("table", [range(0, 70, 10), IDS["train-ids"]], ids=["unknown", "public"])
def test_an_id_in_one_pixel_of_one_mask_gets_a_row(tmp_path, table):
    for k in range(40):
        mask = labels(0, table)
        mask[0, 0] = 99 if k == 1 else mask[0, 0]
        save(tmp_path / f"images/{k:02}.jpg", frame(0, k))
        save(tmp_path / f"masks/{k:02}.png", mask)
    describe(tmp_path)
    assert read_names(tmp_path)["images/01"][0, 0] == "class 99"


@pytest.mark.parametrize("count", [150, 300])
def test_many_classes_are_read_up_to_the_limit(tmp_path, capsys, count):
    mask = np.resize(np.arange(count, dtype=np.uint16).repeat(4), MASK.shape)
    write(tmp_path / "class_names.txt", *(f"c{k}" for k in range(count)))
    for k in range(3):
        save(tmp_path / f"images/img_{k}.jpg", frame(0, k))
        save(tmp_path / f"masks/img_{k}.png", mask)
    if count > 255:
        assert "254 classes" in refusal(tmp_path, capsys)
    else:
        describe(tmp_path)
        assert len(np.unique(read_names(tmp_path)["images/img_0"])) == count


def test_a_blank_test_split_is_left_out(tmp_path):
    for k, split in enumerate(["train"] * 3 + ["test"] * 3):
        stem = f"{split}/ulm_{k:06}_000019"
        save(tmp_path / f"leftImg8bit/{stem}_leftImg8bit.png", frame(0, k))
        save(tmp_path / f"gtFine/{stem}_gtFine_labelIds.png", labels(0, IDS["label-ids"]) if k < 3 else MASK)
        save(tmp_path / f"gtFine/{stem}_gtFine_color.png", labels(0, COLORS) * (k < 3))
    assert [row["split"] for row in describe(tmp_path)] == ["train", "val", "train"]
    assert semraft.open_dataset("files", tmp_path).label_table == "label-ids"


@pytest.mark.parametrize("options", [[], ["--labels", "v*"]])
def test_a_name_outranks_numbers_and_a_second_label_is_reported(tmp_path, capsys, options):
    stems = ("abc", "a1b2", "q1-2", "a3")
    for k, stem in enumerate([*stems, "unlabeled7"]):
        save(tmp_path / f"images/{stem}.jpg", frame(0, k))
    for stem in (*stems, "orphan7", "orphan"):
        save(tmp_path / f"v1.2/labels/{stem}.png", MASK)
    save(tmp_path / "v2.0/labels/a3.png", MASK)
    found = {row["image1"]: row["labels1"] for row in describe(tmp_path, *options)}
    assert found == {f"images/{stem}.jpg": f"v1.2/labels/{stem}.png" for stem in stems}
    assert native("not v2.0/labels/a3.png") in capsys.readouterr().out


@pytest.mark.parametrize("options", [[], ["--label-table", "camvid"]])
def test_the_colors_of_the_original_camvid(tmp_path, options):
    colors = {name: color for group in CAMVID_GROUPS.values() for name, color in group.items()}
    mask = labels(0, [colors[name] for name in ("Sky", "Wall", "Tree", "Sidewalk", "Road", "Car", "Child")])
    for k, split in enumerate(("train", "val")):
        save(tmp_path / f"{split}/a_{k}.png", frame(0, k))
        save(tmp_path / f"{split}_labels/a_{k}_L.png", mask)
    describe(tmp_path, *options)
    for name, count in (("files", 31), ("camvid", 11)):
        dataset = semraft.open_dataset(name, tmp_path)
        np.testing.assert_array_equal(dataset[0].labels1, labels(0, COMMON))
        assert len(dataset.classes) == count


@pytest.mark.parametrize("options", [[], ["--labels", "masks"]])
def test_jpeg_masks_are_refused(tmp_path, capsys, options):
    for k in range(3):
        save(tmp_path / f"images/{k}.jpg", frame(0, k))
        save(tmp_path / f"masks/{k}.jpg", MASK == 2)
    assert native("masks/0.jpg") in (message := refusal(tmp_path, capsys, *options))
    assert "as PNG" in message


SHAPES = (
    ("car", {"segmentation": [[10, 10, 20, 10, 20, 15, 10, 15]]}),
    ("lawn", {"segmentation": [[-5, 5, 40, 5, 40, 30, -5, 30]]}),
    ("car", {"segmentation": {"size": [HEIGHT, WIDTH], "counts": [HEIGHT * 95, HEIGHT]}, "iscrowd": 1}),
    ("car", {"segmentation": [], "bbox": [30, 20, 20, 20]}),
)


def save_coco(root, split, names, shapes=SHAPES):
    """Write two images, of which only the first has annotations."""
    for k in range(2):
        save(root / f"images/{split}/{k}.jpg", frame(len(split), k))
    content = {
        "images": [
            {"id": k, "file_name": f"C:\\a\\{k}.jpg", "height": HEIGHT, "width": WIDTH} for k in (0, 1)
        ],
        "categories": [{"id": 500 * k, "name": name, "supercategory": "all"} for k, name in enumerate(names)],
        "annotations": [
            {"image_id": 0, "category_id": 500 * names.index(name)} | one for name, one in shapes
        ],
    }
    write(root / f"annotations/instances_{split}.json", json.dumps(content))
    return root / f"annotations/instances_{split}.json"


@pytest.mark.parametrize("options", [[], ["--labels", "annotations"]])
def test_coco_files_are_parsed_once_and_joined_by_name(tmp_path, monkeypatch, options):
    files = [
        save_coco(tmp_path, "train2017", ["all", "car", "lawn"]),
        save_coco(tmp_path, "val2017", ["lawn", "car"]),
    ]
    parse = Mock(wraps=annotations.read_json_file)
    monkeypatch.setattr(annotations, "read_json_file", parse)
    out = tmp_path / "tables"
    assert run(["data", "describe", str(tmp_path), "--out", str(out), *options]) == 0
    assert [call.args[0] for call in parse.call_args_list] == files
    for file in files:
        file.unlink()
    empty = np.full(MASK.shape, "background")
    drawn = empty.copy()
    drawn[20:40, 30:50] = "void"
    drawn[5:30, :40] = "lawn"
    drawn[10:15, 10:20] = drawn[:, -1] = "car"
    for split in ("train", "val"):
        expected = {f"../images/{split}2017/0": drawn, f"../images/{split}2017/1": empty}
        np.testing.assert_equal(read_names(out, [split]), expected)
    assert [entry.name for entry in semraft.open_dataset("files", out).classes] == [
        "background",
        "car",
        "lawn",
    ]


def test_changed_annotations_are_reported_and_can_be_described_again(tmp_path):
    save_coco(tmp_path, "default", ["car", "lawn"])
    rows = describe(tmp_path)
    save_coco(tmp_path, "default", ["car", "lawn"], SHAPES[:1])
    with pytest.warns(semraft.SemraftWarning, match="instances_default.json has changed"):
        semraft.open_dataset("files", tmp_path)
    for table in tmp_path.glob("*.csv"):
        table.unlink()
    assert describe(tmp_path) == rows
    assert "lawn" not in read_names(tmp_path)["images/default/0"]


def test_unusable_coco_files_are_refused(tmp_path, capsys):
    save_coco(tmp_path, "train", ["car"], SHAPES[-1:])
    assert "instances_train.json holds only boxes" in refusal(tmp_path, capsys)
    file = save_coco(tmp_path, "train", ["car", "lawn"])
    file.with_stem("val").write_bytes(file.read_bytes()[:-9])
    assert "val.json cannot be read" in refusal(tmp_path, capsys)
    assert "with their images" in refusal(tmp_path, capsys, "--ignore", "images")


def save_labelme(path, shapes, **more):
    listed = [dict(zip(("label", "shape_type", "points", "group_id"), one, strict=False)) for one in shapes]
    write(path, json.dumps({"shapes": listed, "imagePath": "..\\old.jpg"} | more))


def test_labelmes_shapes_are_drawn_in_their_order(tmp_path):
    shapes = [
        ("hidden", "circle", [[10, 10], [12, 10]]),
        ("rider", "rectangle", [[50, 0], [59, 9]], 1),
        ("lawn", "polygon", [[0, 0], [30.2, 0], [0, 30.2]]),
        ("__ignore__", "rectangle", [[4, 3], [0, 0]]),
        ("bicycle", "rectangle", [[50, 5], [89, 29]]),
        ("rider", "rectangle", [[70, 20], [79, 39]], 1),
    ]
    for k, stem in enumerate(STEMS):
        save(tmp_path / f"{stem}.jpg", frame(0, k))
        save_labelme(tmp_path / f"{stem}.json", shapes)
    describe(tmp_path)
    expected = np.where(np.indices(MASK.shape).sum(0) <= 30, "lawn", "background")
    expected[:4, :5] = "void"
    expected[:10, 50:60] = "rider"
    expected[5:30, 50:90] = "bicycle"
    expected[20:40, 70:80] = "rider"
    np.testing.assert_equal(read_names(tmp_path), dict.fromkeys(STEMS, expected))


@pytest.mark.parametrize(
    ("kind", "points", "pixels"),
    [
        ("polygon", [[10.6, 2], [11.4, 2], [11.4, 62], [10.6, 62]], 122),
        ("rectangle", [[30, 20], [10, 10]], 231),
        ("point", [[20, 20]], 97),
        ("line", [[10, 20], [50, 20]], 410),
        ("circle", [[20, 20], [23, 24]], 97),
    ],
)
def test_labelmes_shapes_have_the_pixels_of_its_own_masks(tmp_path, kind, points, pixels):
    """The counts are those of `shape_to_mask` in labelme 6.3.1."""
    save(tmp_path / "a.jpg", frame(0))
    save_labelme(tmp_path / "a.json", [("wire", kind, points), ("wire", "polygon", [[5, 5]])])
    describe(tmp_path)
    assert np.sum(read_names(tmp_path, ["train"])["a"] == "wire") == pixels


@pytest.mark.parametrize("kind", ["polygon", None])
def test_a_polygon_of_two_points_is_left_out_with_a_note(tmp_path, kind, capsys):
    save(tmp_path / "a.jpg", frame(0))
    save_labelme(tmp_path / "a.json", [("cone", "point", [[20, 20]]), ("cone", kind, [[5, 5], [80, 50]])])
    assert run(["data", "describe", str(tmp_path)]) == 0
    assert np.sum(read_names(tmp_path, ["train"])["a"] == "cone") == 97
    assert "'cone' in a.json" in capsys.readouterr().out


def test_an_edited_mask_is_not_converted_again(tmp_path, capsys):
    save(tmp_path / "a.jpg", frame(0))
    for x in (20, 30):
        save_labelme(tmp_path / "a.json", [("cone", "point", [[x, 20]])])
        describe(tmp_path)
        for table in tmp_path.glob("*.csv"):
            table.unlink()
    mask = tmp_path / "converted-labels" / "a.jpg.png"
    save(mask, MASK)
    edited = mask.read_bytes()
    assert str(mask) in refusal(tmp_path, capsys)
    assert mask.read_bytes() == edited


@pytest.mark.parametrize("tool", ["coco", "labelme"])
@pytest.mark.parametrize(("scale", "orientation"), [(2, 1), (1, 6), (2, 8)])
def test_shapes_follow_the_size_and_the_orientation_of_their_photograph(tmp_path, tool, scale, orientation):
    height, width = save_photograph(tmp_path / "a.jpg", orientation).shape[:2]
    corners = scale * np.array([[10, 20], [39.9, 20], [39.9, 49.9], [10, 49.9]])
    if tool == "labelme":
        size = {"imageHeight": scale * height, "imageWidth": scale * width}
        save_labelme(tmp_path / "a.json", [("car", "polygon", corners.tolist())], **size)
    else:
        image = {"id": 1, "file_name": "a.jpg", "height": scale * height, "width": scale * width}
        shape = {"image_id": 1, "category_name": "car", "segmentation": [corners.ravel().tolist()]}
        write(tmp_path / "coco.json", json.dumps({"images": [image], "annotations": [shape]}))
    describe(tmp_path)
    expected = np.full((height, width), "background")
    expected[20:50, 10:40] = "car"
    np.testing.assert_array_equal(read_names(tmp_path, ["train"])["a"], expected)


def test_annotations_without_a_size_lie_on_the_upright_photograph(tmp_path):
    upright = save_photograph(tmp_path / "a.jpg", 6)
    save_labelme(tmp_path / "a.json", [("car", "rectangle", [[0, 0], [9, 9]])])
    describe(tmp_path)
    assert read_names(tmp_path, ["train"])["a"].shape == upright.shape[:2]


@pytest.mark.parametrize(
    ("shapes", "reason"), [([], "no shapes"), ([("_background_", "point", [[5, 5]])], "only")]
)
def test_labelmes_files_without_a_class_are_refused(tmp_path, capsys, shapes, reason):
    for k in range(3):
        save(tmp_path / f"{k}.jpg", frame(0, k))
        save_labelme(tmp_path / f"{k}.json", shapes, flags={"day": True})
    assert reason in refusal(tmp_path, capsys)


UNREAD = {
    "CVAT": ("annotations.xml", '<?xml version="1.0"?>', "<annotations>", "<version>1.1</version>"),
    "Pascal VOC": ("Annotations/0.xml", "<annotation><object><bndbox/></object></annotation>"),
    "YOLO": ("labels/0.txt", "12 0.5 0.25 1 0 5e-05 0.75", "0 0.1 0.1 0.2 0.2"),
    "Label Studio": ("project.json", '[{"annotations": [{"result": [{"type": "polygonlabels"}]}]}]'),
    "Supervisely": ("ann/0.jpg.json", '{"objects": [{"geometryType": "polygon", "classTitle": "car"}]}'),
    "VGG": ("via.json", '{"0.jpg1": {"regions": [{"shape_attributes": {"name": "polygon"}}]}}'),
    "panoptic": ("panoptic.json", '{"annotations": [{"image_id": 0, "segments_info": [{"bbox": []}]}]}'),
}


@pytest.mark.parametrize("is_stated", [False, True])
@pytest.mark.parametrize("name", UNREAD)
def test_a_format_that_is_not_read_is_named(tmp_path, capsys, name, is_stated):
    file, *lines = UNREAD[name]
    write(tmp_path / file, *lines)
    save_series(tmp_path, "images/{}.jpg", lambda number: frame(0, number), 3)
    (line,) = refusal(tmp_path, capsys, *(["--labels", file] if is_stated else [])).splitlines()
    assert all(word in line for word in (name, "does not read", "COCO"))


def test_a_video_with_unread_labels_keeps_its_pairs(tmp_path, capsys):
    write(tmp_path / UNREAD["CVAT"][0], *UNREAD["CVAT"][1:])
    write(tmp_path / "times.txt", "0 0.1", "1 0.2")
    save_series(tmp_path, "images/{}.jpg", frame, 3)
    assert len(describe(tmp_path)) == 2
    printed = capsys.readouterr().out
    assert printed.count("does not read") == 1
    assert "next: to use the labels, export them" in printed


@pytest.mark.parametrize("colored", [[2, 3, 4, 5, 6], [0], [1]])
def test_masks_of_ids_and_of_colors_are_not_mixed(tmp_path, capsys, colored):
    save_series(tmp_path, "JPEGImages/{}.jpg", lambda number: frame(0, number), 7)
    save_series(tmp_path, "Annotations/{}.png", lambda number: VOC[MASK] if number in colored else MASK, 7)
    assert f"others hold colors, such as {Path('Annotations', str(colored[0]))}.png" in refusal(
        tmp_path, capsys
    )


def test_a_video_with_unnamed_masks_can_train_a_decoder(tmp_path, capsys):
    save_series(tmp_path, "JPEGImages/{}.jpg", frame)
    save_series(tmp_path, "SegmentationClass/{}.png", lambda number: MASK)
    describe(tmp_path)
    assert re.findall(r"semraft train (\S+)", capsys.readouterr().out) == [
        "files-segmentation",
        "files-unsupervised",
    ]


@pytest.mark.parametrize("layout", ["{kind}/{scene}", "{scene}/{kind}", "{kind}_{scene}"])
def test_the_masks_of_an_excluded_scene_do_not_label_another(tmp_path, layout):
    for scene, labeled in (("day", 4), ("night", 3)):
        images, masks = (layout.format(kind=kind, scene=scene) for kind in ("images", "masks"))
        for k in range(4):
            save(tmp_path / images / f"{k}.jpg", frame(0, k))
        for k in range(labeled):
            save(tmp_path / masks / f"{k}.png", MASK)
    rows = describe(tmp_path, "--frames", f"{images}/*")
    assert [row["labels1"] for row in rows] == [f"{masks}/{k}.png" for k in range(3)]
