"""Tables with mistakes are rejected with their line, and harmless oddities are read."""

import csv
from unittest.mock import Mock

import pytest

from semraft.data.datasets.pair_table import read_pair_table
from semraft.evaluation.evaluate import Evaluation
from semraft.evaluation.per_sample import write_per_sample
from semraft.storage.table_rows import read_rows, read_table
from semraft.system import IS_WINDOWS

TABLE = """image1,image2,scene,split
a/0.png,a/1.png,north,train
a/1.png,a/2.png,town,val
a/2.png,a/3.png,port,val
"""


def read(tmp_path, text):
    (tmp_path / "pairs.csv").write_bytes(text if isinstance(text, bytes) else text.encode())
    return read_pair_table(tmp_path / "pairs.csv")


@pytest.mark.parametrize(
    ("text", "line"),
    [
        (TABLE.replace("town", '"town'), 3),
        (TABLE.replace("port,val\n", 'port,"val'), 4),
        (TABLE.replace("north", '"north').replace("port", '"port'), 2),
        (TABLE.replace("north", '"north').replace("port", 'port"'), 2),
        (TABLE.replace("town,val", '"town,"val"'), 3),
        ("Title\n\n" + TABLE.replace("town", '"town') + "a,b,c,d\n" * 20_000, 5),
    ],
    ids=["one", "at the end", "two open", "one closes the other", "in one line", "in a long table"],
)
def test_a_stray_quotation_mark_is_rejected_with_its_line(text, line, tmp_path):
    with pytest.raises(ValueError, match=rf"pairs\.csv line {line}: .*quotation mark"):
        read(tmp_path, text)


@pytest.mark.parametrize(
    "text",
    [
        TABLE.replace("town", ' "town" '),
        TABLE.replace("\n", ",,\n").replace("split,,", "split"),
        TABLE.replace("image1,image2", "Image 1,image_2").replace(",val", ",Validation"),
        TABLE.replace("a/1.png,a/2", '# a comment, with "one quote\nimage1,image2,scene,split\na/1.png,a/2'),
        TABLE.replace("split", "split,flow").replace("train", "train,NA"),
    ],
    ids=["spaces", "trailing commas", "spellings", "comment and second header", "placeholder"],
)
def test_harmless_oddities_change_nothing(text, tmp_path):
    assert read(tmp_path, text) == read(tmp_path, TABLE)


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"PK\x03\x04\0\0", "workbook"),
        (b"\x89PNG\0\0\0", "not text"),
        ("image1,image2\na,b".encode("utf-16-le"), "byte-order mark"),
        (b"frame1,image2\na,b\n", "image1.*frame1"),
    ],
)
def test_what_is_not_a_table_is_rejected_with_the_cause(content, cause, tmp_path):
    with pytest.raises(ValueError, match=rf"pairs\.csv: .*{cause}"):
        read(tmp_path, content)


@pytest.mark.usefixtures("as_command")
def test_unknown_columns_are_reported_once(tmp_path, capsys):
    (tmp_path / "a.csv").write_text(",name,lables1,remarks\n0,a,b,c\n1,d,e,f\n")
    for _ in range(2):
        assert [row.values for row in read_rows(tmp_path / "a.csv", ["name", "labels1"], ["name"])] == [
            {"name": "a"},
            {"name": "d"},
        ]
    (notice,) = capsys.readouterr().err.splitlines()
    assert all(word in notice for word in ("a.csv", "lables1", "labels1", "remarks"))


def test_paths_are_found_as_windows_finds_them_unless_they_exist_as_written(tmp_path):
    (tmp_path / "Drive").mkdir()
    (tmp_path / "a").mkdir()
    for name in ("Drive/Cafe\u0301.png", "a\\b.png", "'=1.png", "=2.png"):
        (tmp_path / name).touch()
    rows = read(tmp_path, "image1,image2\nDRIVE\\café.PNG,a\\b.png\n'=1.png,'=2.png\n")
    assert [[*row.paths.values()] for row in rows.values()] == [
        ["Drive/Cafe\u0301.png", "a/b.png" if IS_WINDOWS else "a\\b.png"],
        ["'=1.png", "=2.png"],
    ]


def test_an_apostrophe_in_scores_of_release_0_1_0_is_part_of_the_name(tmp_path):
    (tmp_path / "per_sample.csv").write_bytes(b"split,id\r\nval,'=a\r\nval,=b\r\n")
    assert [row["id"] for row in read_table(tmp_path / "per_sample.csv")] == ["'=a", "=b"]


def test_a_point_before_three_digits_is_ambiguous_between_semicolons(tmp_path):
    (row,) = read(tmp_path, "image1,image2,scale_u\na.png,b.png,1.280\n").values()
    assert row.storage.units.scale == (1.28, 1)
    with pytest.raises(ValueError, match=r"line 2: scale_u .*ambiguous"):
        read(tmp_path, "image1;image2;scale_u\na.png;b.png;1.280\n")


def test_pair_ids_in_the_scores_are_not_formulas(tmp_path):
    scored = Mock(
        Evaluation,
        native_classes=(),
        per_sample=[{"id": "=1+1", "scene": "@a", "epe": -1.5}],
        metrics={"epe": 0},
    )
    write_per_sample(tmp_path / "per_sample.csv", {"val": scored})
    with (tmp_path / "per_sample.csv").open(newline="") as file:
        assert list(csv.reader(file))[1] == ["val", "'=1+1", "'@a", "-1.5"]
    assert read_table(tmp_path / "per_sample.csv") == [
        {"split": "val", "id": "=1+1", "scene": "@a", "epe": "-1.5"}
    ]


def test_a_row_that_begins_like_a_comment_is_read(tmp_path):
    assert len(read(tmp_path, TABLE.replace("\na/1.png", "\n# 1/1.png"))) == 3


@pytest.mark.parametrize("cell", ["NaN", "n/a"])
def test_a_scale_that_is_no_number_is_rejected_among_stated_ones(tmp_path, cell):
    table = "image1,image2,flow,scale_u\na.png,b.png,a.flo,{}\nb.png,c.png,b.flo,{}\n"
    with pytest.raises(ValueError, match=f"line 3: scale_u is '{cell}'"):
        read(tmp_path, table.format(0.5, cell))
    assert [row.storage.units.scale for row in read(tmp_path, table.format(cell, cell)).values()] == [
        (1, 1)
    ] * 2
