"""Any set of boxes, written in each supported form, reads back the same."""

import json
import warnings

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from semraft.inference.objects import to_instances
from semraft.inference.objects.readers.text_files import read_text_file
from semraft.sample import DamagedFile
from tests.property import test_table_laws
from tests.unit.inference.objects.drawn import FRAME, HEIGHT, SIZE, WIDTH, open_for_video

FRAMES, NAMES = 3, ["person", "car", "van, parked"]
CORNERS = [0, 1, 2, 1, 2, 3, 0, 3]


def random_objects(seed):
    """Return rows of the frame, box, track id, score and class. Boxes often touch the edge."""
    rng, rows = np.random.default_rng(seed), []
    for frame in range(FRAMES):
        for cell in rng.permutation(8)[: rng.integers(1, 9)].tolist():
            corner = np.array([cell % 4 * 40, cell // 4 * 48])
            start, end = (
                rng.integers(-6, 12, 2).clip(0),
                (rng.integers(-12, 6, 2).clip(max=0) + np.array([40, 48])),
            )
            score, number = round(rng.uniform(0.3, 0.99), 3), cell % 3
            rows.append((frame, np.hstack([corner + start, corner + end]).tolist(), cell + 1, score, number))
    return rows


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


def assert_same(found, rows, kept):
    _, boxes, tracks, scores, numbers = map(list, zip(*rows, strict=True))
    assert found.boxes.tolist() == boxes
    assert (None if found.track_ids is None else found.track_ids.tolist()) == (
        tracks if "t" in kept else None
    )
    assert (None if found.scores is None else found.scores.tolist()) == (scores if "s" in kept else None)
    names = [NAMES[number] if "c" in kept else str(number) for number in numbers]
    assert found.classes == (tuple(names) if {"c", "n"} & set(kept) else None)


@pytest.mark.extended
@pytest.mark.parametrize("form", FORMS)
def test_files(form, tmp_path):
    write, kept = FORMS[form]
    for seed in range(6):
        rows = random_objects(seed)
        for name, text in write(rows).items():
            (tmp_path / name).write_text(text)
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", ".*(x and y are taken|unusual for traffic)")
            source = open_for_video(tmp_path, FRAMES + 1)
        for frame in range(FRAMES):
            assert_same(source.instances(frame, FRAME), [row for row in rows if row[0] == frame], kept)


@pytest.mark.parametrize("kept", ["", "s", "sn", "tsn", "tns", "tsni"])
@pytest.mark.filterwarnings("ignore:.*the labels cover most of the frame")  # Random boxes may do so.
def test_matrices(kept):
    for seed in range(20):
        rows = [row for row in random_objects(seed) if row[0] == 0]
        matrix = [
            [*box, *({"t": t, "s": s, "n": n, "i": 4}[key] for key in kept)] for _, box, t, s, n in rows
        ]
        assert_same(to_instances(np.array(matrix), SIZE), rows, kept)


COLUMN_SETS = {
    "x1,y1,x2,y2": list,
    "left,top,width,height": sized,
    "x_center,y_center,w,h": centered,
    "width,height,xmin,ymin,xmax,ymax": lambda box: [WIDTH, HEIGHT, *box],
    "width,height,left,top,w,h": lambda box: [WIDTH, HEIGHT, *sized(box)],
}


@pytest.mark.extended
@pytest.mark.parametrize("titles", COLUMN_SETS)
@settings(max_examples=10, deadline=None, derandomize=True)
@given(form=test_table_laws.FORMS, key=st.sampled_from(["frame", "filename", "photo"]))
def test_every_form_of_a_table_gives_the_same_boxes(tmp_path_factory, titles, form, key):
    objects = random_objects(form["order"])
    rows = [
        {
            key: frame if key == "frame" else f"{frame:04}.jpg",
            "id": track,
            "score": score,
            "class": NAMES[number],
        }
        | dict(zip(titles.split(","), COLUMN_SETS[titles](box), strict=True))
        for frame, box, track, score, number in objects
    ]
    path = test_table_laws.save(tmp_path_factory.getbasetemp() / "boxes.csv", rows, form)
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", ".*unusual for traffic")
        source = open_for_video(path, FRAMES + 1)
    for frame in range(FRAMES):
        assert_same(source.instances(frame, FRAME), [row for row in objects if row[0] == frame], "cst")


def test_thousands_separators_are_rejected_without_a_header_too(tmp_path):
    path = tmp_path / "boxes.txt"
    path.write_text('1,7,"1,041",20,30,24,0.9,-1,-1,-1\n', "utf-8")
    with pytest.raises(DamagedFile, match="line 1"):
        read_text_file(path)
    path.write_text("1;7;1,041;20,5;30;24;0,9;-1;-1;-1\n", "utf-8")
    assert read_text_file(path).frames[1][0].box[0] == 1.041
