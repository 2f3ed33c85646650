"""The same boxes in the formats of common detectors and annotation tools."""

import json

import numpy as np

from tests.unit.inference.objects.drawn import HEIGHT, WIDTH

FRAMES, NAMES = 3, ["person", "car", "van, parked"]
CORNERS = [0, 1, 2, 1, 2, 3, 0, 3]


def sized(box):
    return [*box[:2], box[2] - box[0], box[3] - box[1]]


def centered(box):
    return [(box[0] + box[2]) / 2, (box[1] + box[3]) / 2, *sized(box)[2:]]


def pose(box, values):
    points = np.random.default_rng(np.int64(box)).uniform([*box[:2], 0.1], [*box[2:], 1], (17, 3)) / (
        WIDTH,
        HEIGHT,
        1,
    )
    return [*relative(centered(box)), *points[:, :values].ravel()]


def relative(values):
    return np.divide(values, np.resize((WIDTH, HEIGHT), len(values)))


def table(header, cells, mark=","):
    def write(rows):
        lines = [mark.join(map(str, cells(*row))) for row in rows]
        return {"a.csv": "\n".join([header.replace(",", mark), *lines])}

    return write


def per_frame(suffix, text):
    return lambda rows: {
        f"clip_{n + 1}{suffix}": text([row[1:] for row in rows if row[0] == n]) for n in range(FRAMES)
    }


def yolo(shape, tail):
    def line(box, track, score, number):
        return " ".join(
            f"{value:g}"
            for value in (number, *shape(box), *[score] * ("s" in tail), *[track] * ("t" in tail))
        )

    write = per_frame(".txt", lambda rows: "\n".join(line(*row) for row in rows))
    return lambda rows: write(rows) | {"data.yaml": f"nc: 3\nnames: {NAMES}"}


def supervision(frame, box, track, score, number):
    row = dict(zip(("x_min", "y_min", "x_max", "y_max"), box, strict=True)) | {"class_id": number}
    return row | {"confidence": score, "tracker_id": track, "class_name": NAMES[number], "frame_index": frame}


def ultralytics(box, track, score, number):
    box = dict(zip(("x1", "y1", "x2", "y2"), box, strict=True))
    return {"name": NAMES[number], "class": number, "confidence": score, "box": box, "track_id": track}


def coco(rows):
    entries = [
        {"image_id": f, "bbox": sized(box), "track_id": track, "score": score, "category_id": number}
        for f, box, track, score, number in rows
    ]
    categories = [{"id": number, "name": name} for number, name in enumerate(NAMES)]
    return {"a.json": json.dumps({"annotations": entries, "categories": categories})}


def cvat(rows):
    text = table("", lambda f, box, track, _, number: (f + 1, track, *sized(box), f % 2, number + 1, 1.0))(
        rows
    )
    return {"gt.txt": text["a.csv"], "labels.txt": "\n".join(NAMES)}


def named(shape):
    return lambda frame, box, track, score, number: (frame, track, *shape(box), score, f'"{NAMES[number]}"')


SHAPES = {
    "boxes": lambda box: relative(centered(box)),
    "polygons": lambda box: relative(np.take(box, CORNERS)),
    "long polygons": lambda box: relative(
        np.repeat(np.take(box, CORNERS).reshape(4, 2), [1, 6, 6, 6], 0).ravel()
    ),
    "poses": lambda box: pose(box, 3),
    "poses without visibility": lambda box: pose(box, 2),
}
FORMS = {
    **{
        f"yolo {name} {tail}": (yolo(shape, tail), "c" + tail)
        for name, shape in SHAPES.items()
        for tail in ("", "s", "t", "st")
    },
    "corners": (table("frame,id,x1,y1,x2,y2,score,class", named(list)), "cst"),
    "sizes": (table("Frame,ID,left,top,width,height,conf,label", named(sized), ";"), "cst"),
    "centers": (table("frame,id,x_center,y_center,w,h,conf,name", named(centered), "\t"), "cst"),
    "x and y as corners": (table("frame,id,x,y,w,h,conf,name", named(sized)), "cst"),
    "x and y as centers": (table("frame,id,x,y,w,h,conf,name", named(centered)), "cst"),
    "mot": (table("", lambda f, box, track, score, _: (f + 1, track, *sized(box), score, -1, -1, -1)), "st"),
    "mot with classes": (
        table("", lambda f, box, track, _, n: (f + 1, track, *sized(box), n, -1, -1, -1)),
        "nt",
    ),
    "mot with classes and scores": (
        table("", lambda f, box, track, s, n: (f + 1, track, *sized(box), n, s)),
        "nst",
    ),
    "mot from cvat": (cvat, "ct"),
    "coco": (coco, "cst"),
    "supervision": (lambda rows: {"a.json": json.dumps([supervision(*row) for row in rows])}, "cst"),
    "ultralytics": (per_frame(".json", lambda rows: json.dumps([ultralytics(*row) for row in rows])), "cst"),
}
"""How each form is written, and what it keeps: class names, class numbers, scores and track ids."""
