"""Any set of boxes, written in each supported form, reads back the same."""

import warnings

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from semraft.data.objects.boxes.text_files import read_text_file
from semraft.data.objects.conversion import to_instances
from semraft.sample import DamagedFile
from tests.property import table_forms
from tests.property.box_forms import FORMS, FRAMES, NAMES, centered, sized
from tests.tiers import search_size
from tests.unit.inference.objects.drawn import FRAME, HEIGHT, SIZE, WIDTH, open_for_video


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
            warnings.filterwarnings("ignore", ".*unusual for traffic")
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
@settings(max_examples=search_size(4, 10), deadline=None, derandomize=True)
@given(form=table_forms.FORMS, key=st.sampled_from(["frame", "filename", "photo"]))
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
    path = table_forms.save(tmp_path_factory.getbasetemp() / "boxes.csv", rows, form)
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
