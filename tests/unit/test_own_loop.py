"""Losses, heads and `evaluate` behave in a user's loop as PyTorch's parts do."""

from inspect import unwrap
from pathlib import Path

import pytest
import torch
from torch.utils.data import Subset

import semraft
from semraft import distributed, losses
from tests.unit.data.yard import SIZE, open_yard

TRUTH = torch.zeros(2, 2, 4, 6)
ONES = torch.ones(2, 4, 6, dtype=torch.int64)


@pytest.mark.parametrize(
    "loss",
    [
        lambda flow: losses.sequence_loss(flow, TRUTH, ONES),
        lambda flow: losses.class_weight(flow, TRUTH, ONES, ONES, [1]),
    ],
)
def test_only_training_exchanges_the_pixel_counts(loss, monkeypatch):
    """The other process has three times the pixels, which halves this one's part of the mean."""
    monkeypatch.setattr(torch.distributed, "is_initialized", lambda: True)
    monkeypatch.setattr(torch.distributed, "get_world_size", lambda: 2)
    monkeypatch.setattr(torch.distributed, "all_reduce", lambda counts: counts.mul_(4))
    monkeypatch.setattr(distributed, "join_processes", lambda _: distributed.Processes())
    flow = torch.ones_like(TRUTH, requires_grad=True)
    assert loss(flow).item() == pytest.approx(1)
    assert loss(flow.detach()).item() == pytest.approx(2)
    with torch.no_grad():
        with distributed.lockstep():
            assert loss(flow).item() == pytest.approx(1)
        with distributed.joined_processes(flow.device, Path("run")):
            assert loss(flow).item() == pytest.approx(1)
        assert loss(flow).item() == pytest.approx(2)


def test_new_heads_are_on_the_device_of_their_network():
    model = semraft.raft_tiny().to("meta").add_heads(["segmentation", "warp-occlusion"], seed=0)
    assert all(tensor.is_meta for tensor in model.state_dict().values())


@pytest.mark.parametrize("heads", ["segmentation", ["depth"]])
def test_a_wrong_head_gets_the_list_of_heads(heads):
    with pytest.raises(ValueError, match=r"list.*warp-occlusion"):
        unwrap(semraft.IterativeNetwork.add_heads)(semraft.raft_tiny(), heads, seed=0)  # No type checks.


def test_a_subset_is_scored_on_its_pairs(tmp_path):
    dataset = open_yard(tmp_path)
    expected = semraft.evaluate("dis", dataset).per_sample[1]
    (found,) = semraft.evaluate("dis", Subset(Subset(dataset, torch.tensor([1, 0])), [0])).per_sample
    assert (found["id"], found["epe"]) == (expected["id"], expected["epe"])
    for wrong in (Subset(dataset, []), Subset(dataset, [2]), Subset(dataset + dataset, [0])):
        with pytest.raises(ValueError, match="Subset"):
            semraft.evaluate("dis", wrong)


def test_scores_of_augmented_pairs_are_refused(tmp_path):
    with pytest.raises(ValueError, match="transform"):
        semraft.evaluate("zero", Subset(open_yard(tmp_path, transform=semraft.Augment(SIZE)), [0]))


def test_a_label_table_for_an_open_dataset_is_refused(tmp_path):
    with pytest.raises(ValueError, match="open_dataset"):
        semraft.evaluate("zero", open_yard(tmp_path), label_table="camvid")
