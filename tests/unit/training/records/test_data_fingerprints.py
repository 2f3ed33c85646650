"""The checksums of ground truth that a plugin computes."""

from dataclasses import replace
from itertools import count

import pytest

from semraft.system.notices import SemraftWarning
from semraft.training.records.data_changes import find_changes
from semraft.training.records.data_fingerprints import truth_checksums
from tests.unit.data.memory_dataset import make_dataset, read


def shifted(shifts_px):
    """Return a dataset without files of ground truth, which adds the next shift at each read."""
    dataset = make_dataset(length=2)
    return replace(
        dataset,
        pairs=tuple(replace(pair, files={}) for pair in dataset.pairs),
        read=lambda pair: replace(read(pair), flow=read(pair).flow + next(shifts_px)),
    )


def test_computed_flow_is_compared_only_if_it_is_repeatable():
    recorded = {
        "train": [{"name": "one"}],
        "training_truth": {"one": truth_checksums(shifted(count(0, 0)), [0, 1])},
    }
    assert not list(find_changes(recorded, [shifted(count(0, 0))], {}, {}))
    (change,) = find_changes(recorded, [shifted(count(1, 0))], {}, {})
    assert "one/000" in change
    with pytest.warns(SemraftWarning, match="two reads"):
        assert not list(find_changes(recorded, [shifted(count())], {}, {}))
