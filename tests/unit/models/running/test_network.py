"""A network runs on one pair."""

import numpy as np
import pytest
import torch

import semraft
from semraft.evaluation.export.conversion import made_pair
from semraft.models.running.network import PairInput, run_batch


@pytest.mark.extended
def test_a_coarse_start_passes_the_labels_to_a_network_that_reads_them() -> None:
    model = semraft.raft_tiny().condition_on("truth")
    seen = []
    model.register_forward_pre_hook(lambda _, __, given: seen.append(given), with_kwargs=True)
    labels = np.ones((128, 144), np.uint8)
    run_batch(model, [PairInput(*made_pair(128, 144), labels, 2 * labels)], 1, start="coarse")
    coarse, _ = seen
    np.testing.assert_array_equal(coarse["labels1"], np.full((1, 64, 72), 1))
    np.testing.assert_array_equal(coarse["labels2"], np.full((1, 64, 72), 2))


class Buffered(torch.nn.Module):
    """Writes the brightness of the first image into the same tensor in every call."""

    def __init__(self):
        super().__init__()
        self.register_buffer("output", torch.zeros(1, 2, 64, 72))

    def forward(self, image1, image2, num_updates):
        self.output.copy_(image1[:, :2])
        return semraft.Prediction(flows=[self.output], uncertainty=self.output[:, 0])


def test_a_network_that_reuses_its_output_changes_no_earlier_result() -> None:
    model = Buffered()
    images = [np.full((64, 72, 3), value, np.uint8) for value in (10, 20, 30)]
    first = semraft.estimate(model, *images[:2], 1, backward=True)
    semraft.estimate(model, *images[1:], 1, backward=True)
    assert [one.mean() for one in (first.flows[-1], first.uncertainty, first.backward_flow)] == [10, 10, 20]
