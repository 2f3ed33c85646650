"""A network runs on one pair."""

import numpy as np
import pytest

import semraft
from semraft.export.conversion import made_pair
from semraft.inference.network import run_model


@pytest.mark.extended
def test_a_coarse_start_passes_the_labels_to_a_network_that_reads_them() -> None:
    model = semraft.raft_tiny().condition_on("truth")
    seen = []
    model.register_forward_pre_hook(lambda _, __, given: seen.append(given), with_kwargs=True)
    labels = np.ones((128, 144), np.uint8)
    run_model(model, *made_pair(128, 144), 1, labels1=labels, labels2=2 * labels, start="coarse")
    coarse, _ = seen
    np.testing.assert_array_equal(coarse["labels1"], np.full((1, 64, 72), 1))
    np.testing.assert_array_equal(coarse["labels2"], np.full((1, 64, 72), 2))
