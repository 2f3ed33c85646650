"""The classes of a dataset count in the scores of its flow."""

from dataclasses import replace

import numpy as np
import pytest

from semraft.evaluation.evaluate import evaluate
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


def test_the_table_names_the_empty_column(tmp_path):
    assert "`common`" in table({"zero": score_zero(open_yard(tmp_path, UNMAPPED))})
