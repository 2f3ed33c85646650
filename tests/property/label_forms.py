"""A street with known objects, as ordinary programs write and change it."""

import json
from typing import Any, NamedTuple

import cv2
import numpy as np
import torch
from torch.nn.functional import interpolate

from semraft.data.labels.taxonomy import LABEL_TABLES
from semraft.sample.instances import Instances
from tests.property import box_forms
from tests.unit.inference.objects.drawn import HEIGHT, SIZE, WIDTH

NAMES = "person", "car", "truck"
BLENDS = "bilinear", "bicubic", "area"
AMBIGUOUS = {
    "blended ids": "Interpolation creates ids and colors that may also be objects.",
    "masks like ids": "A mask of integers is wider than 8 bits, or its soft edges may also be ids.",
    "ids like scores": "The ids 4, 7 and 10, divided by their maximum, are also rounded probabilities.",
    "scores like ids": "Scores of few flat levels without a slope, or in 8 bits and weak, are also ids.",
    "unknown classes": "The table, the scale, or the place of void or of the background is not stated.",
    "rival columns": "Two columns have equally explicit titles, and the values of both fit.",
    "corners or centers": "The columns are called x and y, and no box shows what they mean.",
    "unusable boxes": "The boxes are not in the frame's pixels, or all their scores are too low.",
}
"""The only forms that may give a message in place of the right objects."""


class Street(NamedTuple):
    ids: np.ndarray
    boxes: np.ndarray
    names: list[str]


class Labels(NamedTuple):
    objects: Any
    """An argument `objects`, or the text of files by their names."""
    table: str | None = None
    has_names: bool = False
    ids: np.ndarray | None = None
    """The exact objects, if they are not the street's."""
    boxes: np.ndarray | None = None
    """The boxes of the objects, if they are not the street's and their outlines may be smoothed."""


class Choices:
    """Makes random choices, and records them for the report of a failure."""

    def __init__(self, seed):
        self.rng = np.random.default_rng(seed)
        self.made = []
        self.ambiguities = set()

    def mark(self, ambiguity, applies):
        assert ambiguity in AMBIGUOUS
        if applies:
            self.ambiguities.add(ambiguity)

    def has(self, *options):
        return any(option in self.made for option in options)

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
    image = process(1 * (street.ids[None] > 0), choices.pick)[0]
    has_few_grays = choices.has("uint8") and 2 < len(np.unique(image)) <= 4
    choices.mark("masks like ids", choices.has("uint16", "int32", "int64") or has_few_grays)
    return Labels(image)


def numbers(street, choices):
    first, step = choices.pick((1, 1), (1, 1), (4, 3), (2, 31), (100, 1))
    ids = np.where(street.ids, first + step * (street.ids - 1), 0)
    image = process(ids[None], choices.pick)[0]
    choices.mark("blended ids", choices.has(*BLENDS))
    choices.mark("ids like scores", choices.has("1 / max") and ids.max() == 10)
    return Labels(image)


def row_of_cars(street, choices):
    """Return ids whose objects hide each other, which must not look like the levels of scores."""
    ids = np.zeros(SIZE, np.int64)
    count = choices.pick(2, 3, 5)
    order = (
        choices.rng.permutation(count) if choices.pick("shuffled", "sorted") == "shuffled" else range(count)
    )
    for at, number in enumerate(order):
        left, top = choices.rng.integers(0, 6, 2) + np.array([10 + 22 * at, 40])
        ids[top : top + 18 + 4 * at, left : left + 34] = number + 1
    return Labels(np.float32(ids / choices.pick(1, 255, 65535, count)), ids=ids)


def outlined_row(street, choices):
    """Return ids that touch, with a void outline as in Pascal VOC."""
    ids = np.zeros(SIZE, np.uint8)
    count = choices.pick(1, 2, 3, 5)
    top, bottom = choices.rng.integers((30, 66), (42, 80))
    numbers = (choices.rng.permutation(count) + 1) * choices.pick(1, 1, 7, 45)
    ids[top:bottom, 8 : 8 + 24 * count] = np.repeat(numbers, 24)
    is_edge = cv2.morphologyEx(ids, cv2.MORPH_GRADIENT, np.ones((3, 3))) > 0
    image = np.where(is_edge, 255, ids).astype(choices.pick("uint8", "uint8", "int64", "float32"))
    return Labels(image, ids=ids.astype(np.int64))


def colors(street, choices):
    palette = np.array([[0, 0, 0], [220, 20, 60], [0, 0, 142], [30, 200, 40], [250, 170, 30]])
    image = process(palette[street.ids].transpose(2, 0, 1), choices.pick).transpose(1, 2, 0)
    choices.mark("blended ids", choices.has(*BLENDS))
    return Labels(image)


def masks(street, choices):
    stack = street.ids == np.arange(1, len(street.boxes) + 1)[:, None, None]
    stack = process(1 * stack, choices.pick)
    choices.mark("masks like ids", choices.has("integer") and len(np.unique(stack)) > 2)
    return Labels(stack)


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
    labels = Labels(process(classes[None], choices.pick)[0], choices.pick(table, None), has_names=True)
    choices.mark("blended ids", choices.has(*BLENDS))
    choices.mark("unknown classes", not labels.table or choices.has("void first", "1 / max", "255 / max"))
    return labels


def to_scores(classes, count, choices):
    noise = choices.rng.uniform(-4, -3, (count, *SIZE))
    logits = torch.tensor(resize(noise + 7 * (classes == np.arange(count)[:, None, None]), choices.pick))
    scores = getattr(logits, kind)(0) if (kind := choices.pick("", "softmax", "log_softmax")) else logits
    if choices.pick("whole", "whole", "masked hood") == "masked hood":
        scores[:, -(scores.shape[1] // 10) :] = 0
    return scores.numpy().astype(choices.pick("float16", "float32"))


def class_scores(street, choices):
    table = choices.pick("train-ids", "train-ids", "label-ids")
    scores = to_scores(*draw_classes(street, table, choices.pick), choices)
    labels = Labels(np.moveaxis(scores, 0, choices.pick(0, 2)), choices.pick(table, table, None), True)
    choices.mark("unknown classes", not labels.table or choices.has("void first"))
    # Without a sky, nothing may show at which end the void class was added.
    choices.mark("unknown classes", choices.has("void last") and choices.has("building"))
    return labels


def foreground_scores(street, choices):
    scores = to_scores(street.ids > 0, 2, choices)
    if choices.pick("both classes", "one class") == "one class":
        return Labels(scores[1])
    order = choices.pick(1, -1)
    choices.mark("unknown classes", order < 0)
    return Labels(np.moveaxis(scores[::order], 0, choices.pick(0, 2)))


def draw_bodies(street):
    """Return the mask of the objects, with round corners."""
    return np.float32(cv2.medianBlur(np.uint8(street.ids > 0), 7))


def draw_logits(street, choices):
    base = choices.pick(-4, -8, -12)
    peak = {"confident": 7, "unsure": 1.5, "weak": -1.5, "empty": base}
    height = peak[choices.pick("confident", *peak)] - base
    noise = cv2.resize(choices.rng.normal(0, 0.5, (6, 10)), SIZE[::-1], interpolation=cv2.INTER_CUBIC)
    return np.float32(base + noise + height * cv2.GaussianBlur(draw_bodies(street), (0, 0), 2))


def pool_and_enlarge(scores, pick):
    stride = pick(1, 2, 4, 8)
    pooled = cv2.resize(scores, None, fx=1 / stride, fy=1 / stride, interpolation=cv2.INTER_AREA)
    mode = pick("NEAREST", "NEAREST", "LINEAR", "CUBIC")
    return cv2.resize(pooled, SIZE[::-1], interpolation=getattr(cv2, f"INTER_{mode}"))


def mask_out(scores, pick):
    rows, columns = np.indices(SIZE)
    kept = {
        "nothing": rows >= 0,
        "hood": rows < 86,
        "round hood": np.hypot((columns - 80) / 6, rows - 96) > 10,
        "hood and sky": (rows > 30) & (rows < 86),
    }
    return scores * kept[pick("nothing", *kept)]


def cut_at(scores, threshold, pick):
    scores = scores.astype(pick("float16", "float32", "float32", "float64"))
    return Labels(scores, ids=cv2.connectedComponents(np.uint8(scores > threshold))[1])


def probabilities(street, choices):
    scores = pool_and_enlarge(1 / (1 + np.exp(-draw_logits(street, choices))), choices.pick)
    if least := choices.pick(0, 0, 0.05, 0.3, 0.5):
        scores[scores < least] = 0
    if steps := choices.pick(0, 0, 10, 100, 255):
        scores = np.rint(scores * steps) / steps
    scores = mask_out(scores, choices.pick)
    choices.mark("scores like ids", steps == 255 and len(np.unique(scores)) <= 4)
    return cut_at(scores, 0.5, choices.pick)


def logits(street, choices):
    scores = pool_and_enlarge(draw_logits(street, choices), choices.pick).round(choices.pick(6, 6, 1, 0))
    return cut_at(mask_out(scores, choices.pick), 0, choices.pick)


def mean_of_masks(street, choices):
    count = choices.pick(2, 3, 4, 5, 8, 10)
    bodies = draw_bodies(street) if choices.pick("round", "square") == "round" else np.float32(street.ids > 0)
    change = choices.pick("jitter", "motion", "growth")
    if change == "growth":
        members = [cv2.dilate(bodies, np.ones((2 * at + 1, 2 * at + 1))) for at in range(count)]
    elif change == "motion":
        speed = choices.pick(1, 3)
        members = [np.roll(bodies, speed * (at - count // 2), 1) for at in range(count)]
    else:
        shifts = choices.rng.permutation(np.mgrid[-4:5, -4:5].reshape(2, -1).T)[:count]
        members = [np.roll(bodies, shift, (0, 1)) for shift in shifts]
    if choices.pick("clean", "false positive") == "false positive":
        members[0][8:20, 60:80] = 1
    weights = choices.pick(1, 1, 0.7) ** np.arange(count)
    return cut_at(np.average(members, axis=0, weights=weights), 0.5, choices.pick)


def pooled_mask(street, choices):
    bodies = draw_bodies(street) if choices.pick("round", "square") == "round" else np.float32(street.ids > 0)
    scores = pool_and_enlarge(bodies, choices.pick)
    choices.mark("scores like ids", np.unique(scores).tolist() == [0, 0.5, 1])
    return cut_at(scores, 0.5, choices.pick)


def saturated_mask(street, choices):
    """Return a soft mask whose upper levels are raised to the maximum, which leaves a faint rim."""
    bodies = draw_bodies(street) if choices.pick("round", "square") == "round" else np.float32(street.ids > 0)
    scores = cv2.GaussianBlur(bodies, (0, 0), choices.pick(0.5, 1, 2, 3))
    stride = choices.pick(1, 1, 2, 4)
    choices.mark("masks like ids", stride > 2)
    scores = cv2.resize(scores[::stride, ::stride], SIZE[::-1], interpolation=cv2.INTER_NEAREST)
    scores[scores > choices.pick(0.15, 0.3, 0.49, 0.49)] = 1
    depth = choices.pick("uint8", "uint8", "uint16", "float32")
    image = np.rint(scores * (65535 if depth == "uint16" else 255)).astype(depth)
    boxes = Instances(cv2.connectedComponents(np.uint8(scores == 1))[1]).boxes
    return Labels(image / 255 if depth == "float32" else image, boxes=boxes)


def masks_times_scores(street, choices):
    scores = choices.rng.uniform(0.05, 0.99, len(street.boxes)).round(choices.pick(2, 6))
    image = np.float32([0, *scores])[street.ids]
    stack = image * (street.ids == np.arange(1, len(scores) + 1)[:, None, None])
    return Labels(
        stack if choices.pick("image", "stack") == "stack" else image, ids=street.ids * (image > 0.5)
    )


def box_table(street, choices):
    pick, count = choices.pick, len(street.boxes)
    titles, shape = pick(
        ("x1 y1 x2 y2", list),
        ("left top right bottom", list),
        ("left top width height", box_forms.sized),
        ("left top w h", box_forms.sized),
        ("bbox_left bbox_top bbox_width bbox_height", box_forms.sized),
        ("x_center y_center w h", box_forms.centered),
    )
    boxes = np.array([shape(box) for box in street.boxes]) / pick(1, 1, 1, 1, WIDTH)
    choices.mark("unusable boxes", choices.has(WIDTH))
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
        "category": [[name if name == "person" else "vehicle" for name in street.names]],
        "bbox_width bbox_height": ((street.boxes[:, 2:] - street.boxes[:, :2]) / (WIDTH, HEIGHT)).T,
        "xmin ymin xmax ymax": street.boxes.T / WIDTH,
        "id object_id": [[""] * count, [f"car-{at}" for at in range(count)]],
        "class_name track_id": [[""] * count] * 2,
        "confidence": [["high"] * count],
        "score confidence": [[0.1] * count, [0.9] * count],
    }
    for added in dict.fromkeys([pick(*others), pick(*others)]):
        columns += zip(added.split(), np.array(others[added]).tolist(), strict=True)
    has_centimeters = choices.has("width height") and choices.has(100)
    has_centimeters &= shape is not list or (count == 1 and "filename" in dict(columns))
    choices.mark("rival columns", has_centimeters or choices.has("score confidence"))
    header, values = zip(*(columns[at] for at in choices.rng.permutation(len(columns))), strict=True)
    rows = list(zip(*values, strict=True))
    if len(set(header)) == len(header) and pick("csv", "json") == "json":
        return Labels(
            {"0.json": json.dumps([dict(zip(header, row, strict=True)) for row in rows])}, None, True
        )
    mark = pick(",", ";", "\t")
    return Labels({"0.csv": "\n".join(mark.join(map(str, row)) for row in (header, *rows))}, None, True)


def boxes_with_points(street, choices):
    """Return boxes beside their centroids or two keypoints, whose titles may also form a box."""
    titles, shape = choices.pick(
        ("left top width height", box_forms.sized),
        ("bb_left bb_top bb_width bb_height", box_forms.sized),
        ("left top right bottom", list),
        ("xmin ymin xmax ymax", list),
        ("x y w h", box_forms.sized),
    )
    points = choices.pick("x1 y1 x2 y2", "cx cy", "center_x center_y").split()
    choices.mark("rival columns", titles[0] == "x" and "cx" not in points)
    lines = [[*titles.split(), *points]]
    for box in street.boxes:
        inside = box + choices.rng.uniform(3, 5, 4).round(1) * [1, 1, -1, -1]
        lines.append([*shape(box), *inside[: len(points)]])
    return Labels({"0.csv": "\n".join(",".join(map(str, line)) for line in lines)})


def boxes_with_numbered_points(street, choices):
    titles, shape = choices.pick(
        ("left top width height", box_forms.sized),
        ("xmin ymin xmax ymax", list),
        ("x_center y_center w h", box_forms.centered),
        ("cx cy width height", box_forms.centered),
    )
    first, count = choices.pick(0, 1, 1), choices.pick(3, 4, 5, 17)
    style = choices.pick("x{} y{}", "X{} Y{}", "x_{} y_{}")
    lines = [
        [
            *titles.split(),
            *(title for at in range(count) for title in style.format(*[first + at] * 2).split()),
        ]
    ]
    for box in street.boxes:
        points = choices.rng.uniform(box[:2] + 3, box[2:] - 3, (count, 2)).round(1)
        lines.append([*shape(box), *points.ravel()])
    return Labels({"0.csv": "\n".join(",".join(map(str, line)) for line in lines)})


def change_units(street, choices):
    """Return the boxes in pixels, or with a mistake that must be reported."""
    boxes = street.boxes * 1.0
    unit = choices.pick("pixels", "pixels", "fractions", "meters", "larger image")
    choices.mark("unusable boxes", unit != "pixels")
    if unit == "meters":
        boxes[:, 2:] = boxes[:, :2] + choices.pick((1.8, 1.5), (2.5, 3.8))
    return boxes * {"fractions": 1 / WIDTH, "larger image": 4}.get(unit, 1)


def box_files(street, choices):
    write, _ = box_forms.FORMS[choices.pick(*box_forms.FORMS)]
    choices.mark("corners or centers", choices.has("x and y as corners", "x and y as centers"))
    score = choices.pick(0.9, 0.9, 0.1)
    choices.mark("unusable boxes", score < 0.25)
    boxes = change_units(street, choices).tolist()
    return Labels(write([(0, box, track, score, 1) for track, box in enumerate(boxes, 2)]))


def box_array(street, choices):
    boxes = change_units(street, choices)
    scores = np.full(len(boxes), choices.pick(0.9, 0.1))
    if choices.pick("matrix", "dictionary") == "dictionary":
        choices.mark("unusable boxes", scores[0] < 0.25)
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
    row_of_cars,
    outlined_row,
    probabilities,
    logits,
    mean_of_masks,
    pooled_mask,
    saturated_mask,
    masks_times_scores,
    box_table,
    boxes_with_points,
    boxes_with_numbered_points,
    box_files,
    box_array,
)
