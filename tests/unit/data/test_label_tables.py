"""Label tables are recognized from the contents of label files."""

import re
from pathlib import Path

import numpy as np
import pytest

from semraft.config import WorldConfig
from semraft.data import open_dataset
from semraft.data.checks.check import as_text, check_dataset
from semraft.data.checks.requirements import doubtful_table, refuse_doubtful_table
from semraft.data.files.pictures import write_ids
from semraft.data.labels.label_tables import IdCounts, contradiction, count_ids, recognize_table
from tests.unit.data.fake_trees import write_kitti, write_viper

STREETS = {
    "label-ids": {"sky": 23, "building": 11, "tree": 21, "road": 7, "car": 26, "void": 0},
    "train-ids": {"sky": 10, "building": 2, "tree": 8, "road": 0, "car": 13, "void": 255},
    "viper-ids": {"sky": 2, "building": 9, "tree": 7, "road": 3, "car": 24, "void": 0},
}
"""Each public table's ids for the classes of the test street."""


def street(table: str, *, sky: bool = True, void_rows: int = 0) -> np.ndarray:
    """Return the ids of a 60 x 90 street with sky, houses, trees, a road, a car and a void bottom border."""
    ids = STREETS[table]
    labels = np.full((60, 90), ids["tree"], np.uint8)
    labels[:20] = ids["building"]
    labels[:12, 30:] = ids["sky"] if sky else ids["building"]
    labels[36:, 10:] = ids["road"]
    labels[40:52, 50:70] = ids["car"]
    labels[len(labels) - void_rows :] = ids["void"]
    return labels


def counts_of(folder: Path, *frames: np.ndarray) -> IdCounts:
    """Write label files with these ids, and return their pixel counts."""
    for number, frame in enumerate(frames):
        write_ids(folder / f"{number}.png", frame)
    return count_ids(folder / f"{number}.png" for number in range(len(frames)))


@pytest.mark.parametrize("table", STREETS)
@pytest.mark.parametrize("sky", [True, False])
@pytest.mark.parametrize("void_rows", [0, 6])
def test_each_table_is_recognised(table: str, sky: bool, void_rows: int, tmp_path: Path) -> None:
    """Recognition must not depend on the sky, which buildings hide in many frames."""
    counts = counts_of(tmp_path, street(table, sky=sky, void_rows=void_rows))
    assert recognize_table(counts) == table
    for other in STREETS:
        assert (contradiction(counts, other) == "") == (other == table)


def test_no_table_is_flagged_without_evidence(tmp_path: Path) -> None:
    indoors = np.full((60, 90), 11, np.uint8)
    assert recognize_table(counts_of(tmp_path, indoors)) is None
    assert recognize_table(counts_of(tmp_path)) is None
    assert contradiction(counts_of(tmp_path, indoors), "train-ids") == ""
    assert contradiction(counts_of(tmp_path, street("train-ids")), "virtual-kitti-colours") == ""


def test_a_mixture_of_tables_is_none(tmp_path: Path) -> None:
    assert recognize_table(counts_of(tmp_path, street("train-ids", void_rows=6), street("viper-ids"))) is None


def write_streets(root: Path, table: str) -> None:
    write_kitti(root / "training", [1, 2])
    for path in (root / "training/semantic").iterdir():
        write_ids(path, street(table)[::10, ::10])


@pytest.mark.usefixtures("as_command")
def test_a_run_refuses_files_of_another_table_until_one_is_chosen(tmp_path: Path) -> None:
    """Reading labelTrainIds as labelIds would turn sky into rail track."""
    write_streets(tmp_path, "train-ids")
    dataset = open_dataset("kitti", tmp_path, "val", WorldConfig())
    with pytest.raises(
        ValueError, match=r"kitti val: .* labelTrainIds, but are read as .*--label-table train"
    ):
        refuse_doubtful_table(dataset)
    chosen = open_dataset("kitti", tmp_path, "val", WorldConfig(), label_table="train-ids")
    refuse_doubtful_table(chosen)
    assert set(np.unique(chosen[0].labels1)) <= {0, 3, 6, 7, 10}


def test_the_check_reports_a_wrong_table_with_its_class_names(tmp_path: Path) -> None:
    write_streets(tmp_path, "train-ids")
    wrong = check_dataset(open_dataset("kitti", tmp_path, "val", WorldConfig()))
    assert not wrong.sound
    assert re.search("NOT SOUND: .*Cityscapes labelTrainIds", as_text(wrong))
    assert wrong.source_class_frac["rail track"] == pytest.approx(12 / 54)
    right = check_dataset(open_dataset("kitti", tmp_path, "val", WorldConfig(), label_table="train-ids"))
    assert right.doubtful_table == ""
    assert right.source_class_frac["sky"] == pytest.approx(12 / 54)
    assert any(line.split() == ["sky", "22.22%", "sky"] for line in as_text(right).splitlines())


def test_valid_datasets_are_not_flagged(tmp_path: Path) -> None:
    write_kitti(tmp_path / "kitti/training", [1])
    write_viper(tmp_path / "viper", "val", "001", [10])
    for name in ("kitti", "viper"):
        dataset = open_dataset(name, tmp_path / name, "val", WorldConfig())
        assert doubtful_table(dataset) == ""


def test_files_that_no_table_fits_are_passed_over(tmp_path: Path) -> None:
    write_ids(tmp_path / "a.png", street("label-ids"))
    (tmp_path / "b.png").write_bytes(b"no png")
    paths = [tmp_path / "b.png", tmp_path / "gone.png", tmp_path / "a.png"]
    assert recognize_table(count_ids(paths)) == "label-ids"
