"""The classes of a dataset count in the scores of its flow."""

from dataclasses import replace

import numpy as np
import pytest

from semraft.evaluation.evaluate import evaluate
from semraft.evaluation.per_sample import write_per_sample
from semraft.evaluation.score_table import table
from tests.unit.data.yard import COMMON, OWN, UNMAPPED, open_yard


def score_zero(dataset):
    return evaluate(lambda sample: [np.zeros_like(sample.flow)], dataset)


@pytest.mark.parametrize(
    ("classes", "strata"),
    [
        (OWN, ("road", "forklift", "worker", "cone")),
        (COMMON, ("road", "car", "native_person", "rider")),
        (UNMAPPED, ("native_background", "car", "person", "native_image_mean")),
    ],
)
def test_each_class_is_scored_and_has_the_same_boundaries(tmp_path, classes, strata):
    found = score_zero(open_yard(tmp_path / "own", classes)).metrics
    assert [found[f"epe_{name}"] for name in strata] == [0, 2, 3, 4]
    assert [found[f"fl_{name}"] for name in strata] == [0, 0, 0, 100]
    common = score_zero(replace(open_yard(tmp_path / "common", COMMON), classes=())).metrics
    for name in ("valid_boundary", "epe_boundary", "fl_interior", "epe_image_mean"):
        assert found[name] == common[name]


def test_the_native_strata_can_be_turned_off_and_their_columns_come_last(tmp_path):
    dataset = open_yard(tmp_path)
    without = score_zero(replace(dataset, has_native_strata=False))
    assert without.metrics == score_zero(replace(dataset, classes=())).metrics
    titles = []
    for evaluation in (without, score_zero(dataset)):
        write_per_sample(tmp_path / "rows.csv", {"val": evaluation})
        titles.append((tmp_path / "rows.csv").read_text("utf-8").splitlines()[0])
    assert titles[1].startswith(f"{titles[0]},epe_forklift")


def test_the_table_names_the_empty_column(tmp_path):
    assert "`common`" in table({"zero": score_zero(open_yard(tmp_path, UNMAPPED))})
