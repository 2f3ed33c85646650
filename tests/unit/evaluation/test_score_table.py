"""The printed table has what a comparison with a benchmark's published scores needs."""

import numpy as np
import pytest

from semraft import open_dataset
from semraft.cli.main import run
from tests.unit.data.fake_trees import write_kitti, write_sintel


@pytest.mark.parametrize("dataset", ["sintel", "sintel-final"])
def test_the_published_scores_of_sintel_name_their_iterations(dataset, tmp_path, capsys):
    write_sintel(tmp_path / "training", "alley_1", 2)
    assert run(["evaluate", "zero", "--dataset", dataset, "--root", str(tmp_path)]) == 0
    assert "--num-updates 32" in capsys.readouterr().out


def test_kitti_2012_has_its_own_outliers(tmp_path, capsys):
    write_kitti(tmp_path / "training", [0], "colored_0")
    (pair,) = open_dataset("kitti-2012", tmp_path, "val")
    is_outlier = np.linalg.norm(pair.flow, axis=2) > 3
    assert run(["evaluate", "zero", "--dataset", "kitti-2012", "--root", str(tmp_path)]) == 0
    printed = capsys.readouterr().out
    assert f"Out-All {100 * is_outlier[pair.valid].mean():.4f}" in printed
    assert f"Out-Noc {100 * is_outlier[pair.valid_noc].mean():.4f}" in printed
