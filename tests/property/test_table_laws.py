"""A table that is written in any ordinary spreadsheet form reads back the same."""

import csv
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from semraft.data.datasets.pair_table import read_pair_table
from semraft.data.held_out import part_of_split
from semraft.data.labels.class_table import COMMON, as_public, read_own_table, write_classes
from semraft.sample import FlowDataset, Pair, SourceClass
from semraft.storage.spreadsheet import format_csv
from semraft.storage.table_rows import read_table
from tests.property.table_forms import FORMS, TEXT, Keyword, save
from tests.tiers import search_size

quick = settings(max_examples=search_size(30, 60), deadline=None, derandomize=True)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("tables")


PAIRS = st.tuples(
    TEXT, st.sampled_from(["train", "val", "test"]), st.booleans(), st.sampled_from([0.5, -32.25])
)


@pytest.mark.extended
@quick
@given(st.lists(PAIRS, min_size=1, max_size=4), FORMS)
def test_pairs_read_back(folder, pairs, form):
    rows = [
        {
            "image1": Path(f"a {scene}/{k}.png"),
            "image2": Path(f"b/{k}.png"),
            "scene": f"{k}{scene}",
            "split": Keyword(split),
            "sparse": sparse,
            "scale_v": scale,
            "encoding": Keyword("grid-sample"),
        }
        for k, (scene, split, sparse, scale) in enumerate(pairs)
    ]
    read = read_pair_table(save(folder / "pairs.csv", rows, form))
    assert [
        (row.paths, row.scene, row.split, row.storage.sparse, row.storage.units) for row in read.values()
    ] == [
        (
            {name: row[name].as_posix() for name in ("image1", "image2")},
            *(row[name] for name in ("scene", "split", "sparse")),
            ("grid-sample", (1, row["scale_v"])),
        )
        for row in rows
    ]


COLORS = st.tuples(*[st.integers(0, 255)] * 3)
COLOR_FORMS = st.sampled_from(["#{:02x}{:02x}{:02x}", "{} {} {}", "{},{},{}", "({}, {}, {})"])


@pytest.mark.extended
@quick
@given(
    st.lists(st.tuples(TEXT, COLORS, st.sampled_from([*COMMON]), st.booleans()), min_size=1, max_size=4),
    COLOR_FORMS,
    FORMS,
)
def test_classes_read_back(folder, classes, color_form, form):
    rows = [
        {
            "id": float(3 * k),  # pandas writes ids as floats if a cell of the column is empty.
            "color": Keyword(color_form.format(*color)),
            "name": f"{k}{name}",
            "common": Keyword(common),
            "thing": thing,
        }
        for k, (name, color, common, thing) in enumerate(classes)
    ]
    table = as_public(read_own_table(save(folder / "classes.csv", rows, form)))
    assert table.classes == tuple(
        (3 * k, f"{k}{name}", color, COMMON[common]) for k, (name, color, common, _) in enumerate(classes)
    )
    assert table.stuff == tuple(row["id"] for row in rows if not row["thing"])


SCENES = ["north", "old town", "a,b", "-1", "x/y"]
DATASET = FlowDataset(
    name="files",
    split="train",
    pairs=tuple(
        Pair(id=f"{scene}/{k}", scene=f"files/{scene}", files={}) for scene in SCENES for k in (0, 1)
    ),
    read=lambda pair: None,
    provides=frozenset(),
)


@pytest.mark.extended
@quick
@given(
    st.lists(st.sampled_from(SCENES), min_size=1, max_size=3, unique=True),
    st.sampled_from(["", "files/"]),
    FORMS,
)
def test_held_out_lists_read_back(folder, scenes, prefix, form):
    rows = [{"scene": Path(form["value_case"](prefix + scene))} for scene in scenes]
    held_out = part_of_split(DATASET, str(save(folder / "list.csv", rows, form)), 0, "val")
    assert {pair.scene for pair in held_out.pairs} == {f"files/{scene}" for scene in scenes}
    assert len(held_out) == 2 * len(scenes)


@quick
@given(st.lists(TEXT, min_size=1, max_size=4, unique=True))
def test_written_text_is_no_formula_and_reads_back(folder, names):
    (folder / "scores.csv").write_text(
        format_csv([["id", "epe"], *([name, -1.5] for name in names)]), "utf-8", newline=""
    )
    assert read_table(folder / "scores.csv") == [{"id": name, "epe": "-1.5"} for name in names]
    write_classes(
        folder / "written.csv", [SourceClass(k, name, (0, 0, 0), 0) for k, name in enumerate(names)], False
    )
    assert [entry.name for entry in as_public(read_own_table(folder / "written.csv")).classes] == names
    for name in ("scores.csv", "written.csv"):
        with (folder / name).open(encoding="utf-8", newline="") as file:
            assert [
                cell for row in csv.reader(file) for cell in row if cell[0] in "=+-@" and cell != "-1.5"
            ] == []
