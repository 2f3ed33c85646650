"""A street with known objects, as ordinary programs write and change it."""

import json
from typing import Any, NamedTuple

import cv2
import numpy as np
import torch
from torch.nn.functional import interpolate

from semraft.data.labels.taxonomy import LABEL_TABLES
from tests.property import test_box_laws
from tests.unit.inference.objects.drawn import HEIGHT, SIZE, WIDTH

NAMES = "person", "car", "truck"


class Street(NamedTuple):
    ids: np.ndarray
    boxes: np.ndarray
    names: list[str]


class Labels(NamedTuple):
    objects: Any
    """An argument `objects`, or the text of files by their names."""
    table: str | None = None
    has_names: bool = False


class Choices:
    """Makes random choices, and records them for the report of a failure."""

    def __init__(self, seed):
        self.rng = np.random.default_rng(seed)
        self.made = []

    def pick(self, *options):
        self.made.append(options[self.rng.integers(len(options))])
        return self.made[-1]


def draw_street(rng):
    ids, boxes = np.zeros(SIZE, np.int64), []
    for number, lane in enumerate(rng.permutation(4)[: rng.integers(1, 5)], 1):
        left, top = 40 * lane + rng.integers(4, 12), rng.integers(36, 54)
        right, bottom = left + rng.integers(14, 25), top + rng.integers(16, 32)
        ids[top:bottom, left:right] = number
        boxes.append([left, top, right, bottom])
    return Street(ids, np.array(boxes), rng.choice(NAMES, len(boxes)).tolist())


def resize(layers, pick):
    mode = pick(None, None, "nearest-exact", "bilinear", "bicubic", "area")
    if mode is None:
        return layers
    smooths = mode.startswith("bi") and pick(False, True)
    batch = torch.tensor(layers).float()[None]
    return interpolate(batch, scale_factor=pick(0.5, 0.75, 2.0), mode=mode, antialias=smooths)[0].numpy()


def process(layers, pick):
    """Scale, resize and convert the layers (N, H, W) of labels."""
    scale = pick("none", "none", "1 / 255", "1 / max", "255 / max")
    factor = {"none": 1, "1 / 255": 1 / 255, "1 / max": 1 / layers.max(), "255 / max": 255 / layers.max()}
    scaled = resize(layers * factor[scale], pick)
    if scale.startswith("1 /") or pick("float", "integer") == "float":
        return scaled.astype(pick("float16", "float32", "float64"))
    return np.rint(scaled).clip(0, 255).astype(pick("uint8", "uint16", "int32", "int64"))


def mask(street, choices):
    return Labels(process(1 * (street.ids[None] > 0), choices.pick)[0])


def numbers(street, choices):
    first, step = choices.pick((1, 1), (1, 1), (4, 3), (2, 31), (100, 1))
    ids = np.where(street.ids, first + step * (street.ids - 1), 0)
    return Labels(process(ids[None], choices.pick)[0])


def colors(street, choices):
    palette = np.array([[0, 0, 0], [220, 20, 60], [0, 0, 142], [30, 200, 40], [250, 170, 30]])
    return Labels(process(palette[street.ids].transpose(2, 0, 1), choices.pick).transpose(1, 2, 0))


def masks(street, choices):
    stack = street.ids == np.arange(1, len(street.boxes) + 1)[:, None, None]
    return Labels(process(1 * stack, choices.pick))


def draw_classes(street, table, pick):
    """Return the street in the ids of a table with an optional void class, and the number of classes."""
    ids = {entry.name: entry.id for entry in LABEL_TABLES[table] if entry.id != 255}
    rows = np.repeat([ids[pick("sky", "building")], ids["building"], ids["road"]], [24, 28, 44])
    classes = np.tile(rows[:, None], WIDTH)
    classes[10:52, : pick(0, 40)] = ids["vegetation"]
    classes = np.where(street.ids, np.array([0, *map(ids.get, street.names)])[street.ids], classes)
    count = max(ids.values()) + 1
    void = pick("no void", "void first", "void last")
    if void == "no void":
        return classes, count
    classes[HEIGHT - pick(0, 2, 8) :] = count
    return (classes + (void == "void first")) % (count + 1), count + 1


def class_map(street, choices):
    table = choices.pick("train-ids", "label-ids", "viper-ids")
    classes, _ = draw_classes(street, table, choices.pick)
    return Labels(process(classes[None], choices.pick)[0], choices.pick(table, None), has_names=True)


def to_scores(classes, count, choices):
    noise = choices.rng.uniform(-4, -3, (count, *SIZE))
    logits = torch.tensor(resize(noise + 7 * (classes == np.arange(count)[:, None, None]), choices.pick))
    scores = getattr(logits, kind)(0) if (kind := choices.pick("", "softmax", "log_softmax")) else logits
    return scores.numpy().astype(choices.pick("float16", "float32"))


def class_scores(street, choices):
    table = choices.pick("train-ids", "train-ids", "label-ids")
    scores = to_scores(*draw_classes(street, table, choices.pick), choices)
    return Labels(np.moveaxis(scores, 0, choices.pick(0, 2)), choices.pick(table, table, None), True)


def foreground_scores(street, choices):
    scores = to_scores(street.ids > 0, 2, choices)
    if choices.pick("both classes", "one class") == "one class":
        return Labels(scores[1])
    return Labels(np.moveaxis(scores[:: choices.pick(1, -1)], 0, choices.pick(0, 2)))


def box_table(street, choices):
    pick, count = choices.pick, len(street.boxes)
    titles, shape = pick(
        ("x1 y1 x2 y2", list),
        ("left top right bottom", list),
        ("left top width height", test_box_laws.sized),
        ("left top w h", test_box_laws.sized),
        ("bbox_left bbox_top bbox_width bbox_height", test_box_laws.sized),
        ("x_center y_center w h", test_box_laws.centered),
    )
    boxes = np.array([shape(box) for box in street.boxes]) / pick(1, 1, 1, 1, WIDTH)
    columns = [
        *zip(titles.split(), boxes.T.tolist(), strict=True),
        pick(("frame", [0] * count), ("filename", ["0.png"] * count)),
    ]
    columns.append((pick("class", "class_name", "label", "name", "type", "category"), street.names))
    meters = choices.rng.uniform(0.5, 3.5, (2, count)).round(2)
    others = {
        "width height": meters * pick(1, 1, 100),
        "w h": meters if pick("meters", "image") == "meters" else [[WIDTH] * count, [HEIGHT] * count],
        "x y": 9 * meters,
        "left right": meters,
        "name": [[f"object {at}" for at in range(count)]],
        "type": [["moving"] * count],
        "label": [["checked"] * count],
        "class": [[NAMES.index(name) for name in street.names]],
        "score confidence": [[0.1] * count, [0.9] * count],
    }
    for added in dict.fromkeys([pick(*others), pick(*others)]):
        columns += zip(added.split(), np.array(others[added]).tolist(), strict=True)
    header, values = zip(*(columns[at] for at in choices.rng.permutation(len(columns))), strict=True)
    rows = list(zip(*values, strict=True))
    if len(set(header)) == len(header) and pick("csv", "json") == "json":
        return Labels(
            {"0.json": json.dumps([dict(zip(header, row, strict=True)) for row in rows])}, None, True
        )
    mark = pick(",", ";", "\t")
    return Labels({"0.csv": "\n".join(mark.join(map(str, row)) for row in (header, *rows))}, None, True)


def change_units(street, pick):
    """Return the boxes in pixels, or with a mistake that must be reported."""
    boxes = street.boxes * 1.0
    unit = pick("pixels", "pixels", "fractions", "meters", "larger image")
    if unit == "meters":
        boxes[:, 2:] = boxes[:, :2] + pick((1.8, 1.5), (2.5, 3.8))
    return boxes * {"fractions": 1 / WIDTH, "larger image": 4}.get(unit, 1)


def box_files(street, choices):
    write, _ = test_box_laws.FORMS[choices.pick(*test_box_laws.FORMS)]
    score = choices.pick(0.9, 0.9, 0.1)
    boxes = change_units(street, choices.pick).tolist()
    return Labels(write([(0, box, track, score, 1) for track, box in enumerate(boxes, 2)]))


def box_array(street, choices):
    boxes = change_units(street, choices.pick)
    scores = np.full(len(boxes), choices.pick(0.9, 0.1))
    if choices.pick("matrix", "dictionary") == "dictionary":
        return Labels([{"boxes": boxes, "scores": scores, "labels": street.names}], has_names=True)
    return Labels(np.column_stack([boxes, scores, np.ones(len(boxes))])[:, : choices.pick(4, 5, 6)].tolist())


def deliver(objects, folder, pick):
    """Return an argument `objects`. Texts are written to files, and an array may be."""
    if isinstance(objects, dict):
        for name, text in objects.items():
            (folder / name).write_text(text, "utf-8")
        return folder / next(iter(objects))
    if not isinstance(objects, np.ndarray) or pick("array", "file") == "array":
        return objects
    if objects.ndim == 2 and objects.dtype.kind == "u":
        cv2.imwrite(str(folder / "0.png"), objects)
        return folder / "0.png"
    np.save(folder / "0.npy", objects)
    return folder / "0.npy"


FORMS = (
    mask,
    numbers,
    colors,
    masks,
    class_map,
    class_scores,
    foreground_scores,
    box_table,
    box_files,
    box_array,
)
