"""Hiding the ground-truth flow from training changes nothing else."""

from dataclasses import replace

import numpy as np
import pytest

from semraft.config import DataConfig, WorldConfig
from semraft.data import open_dataset
from semraft.data.hidden_truth import hide_truth
from semraft.data.loader import training_sample
from semraft.data.sample_cache import keep_in_memory
from semraft.sample import FlowDataset, FlowSample, required

UNTOUCHED = ("image1", "image2", "labels1", "labels2", "instances1", "instances2", "occluded1", "moving1")


@pytest.fixture(scope="module")
def world() -> FlowDataset:
    """Render the scenes once for all tests."""
    scenes = open_dataset("world", None, "train", WorldConfig(size=(64, 104), scenes=12))
    return keep_in_memory(scenes, 100.0)


def same(one: FlowSample, two: FlowSample, names: tuple[str, ...]) -> bool:
    return all(np.array_equal(getattr(one, name), getattr(two, name)) for name in names)


def seen(dataset: FlowDataset, number: int) -> FlowSample:
    """Return a sample as training receives it, without augmentation."""
    return required(dataset.hide)(dataset[number])


def test_static_hides_what_moves_and_nothing_else(world: FlowDataset) -> None:
    hidden = hide_truth(world, "static", 1.0, draw_seed=0)
    movers = 0
    for number in range(len(world)):
        whole, found = world[number], seen(hidden, number)
        assert whole.moving1 is not None
        movers += int((whole.valid & whole.moving1).sum())
        assert np.array_equal(found.valid, whole.valid & ~whole.moving1)
        assert whole.valid_noc is not None
        assert found.valid_noc is not None
        assert np.array_equal(found.valid_noc, whole.valid_noc & ~whole.moving1)
        assert np.array_equal(found.flow, whole.flow * found.valid[..., None])
        assert found.backward_flow is None
        assert same(whole, found, UNTOUCHED)
    assert movers > 100
    assert hidden.provides == world.provides - {"backward_flow", "backward_valid"}


def test_hidden_flow_still_marks_pixels_that_leave_the_crop(world: FlowDataset) -> None:
    config = DataConfig(crop=(64, 72))
    config = replace(config, augment=replace(config.augment, eraser_probability=1.0))
    occluded = 0
    for number in range(8):
        whole, found = (
            training_sample(number, 0, [dataset], [1.0], config).sample
            for dataset in (world, hide_truth(world, "all", 0.0, 0))
        )
        assert not found.valid.any()
        assert same(whole, found, UNTOUCHED)
        occluded += int(required(found.occluded1).sum())
    assert occluded > 1000


def test_a_part_of_the_pairs_keeps_its_truth(world: FlowDataset) -> None:
    hidden = hide_truth(world, "all", 0.25, draw_seed=3)
    kept = [number for number in range(12) if seen(hidden, number).valid.any()]
    assert len(kept) == 3
    assert all(same(world[number], seen(hidden, number), ("flow", "valid", *UNTOUCHED)) for number in kept)
    assert [seen(hidden, number).valid.any() for number in range(12)] == [
        seen(hide_truth(world, "all", 0.25, draw_seed=3), number).valid.any() for number in range(12)
    ]
    others = hide_truth(world, "all", 0.25, draw_seed=4)
    assert kept != [number for number in range(12) if seen(others, number).valid.any()]
    assert not any(seen(hide_truth(world, "static", 0.0, 0), number).valid.any() for number in range(12))


def test_nothing_hidden_is_the_data_set_itself(world: FlowDataset) -> None:
    assert hide_truth(world, "all", 1.0, 0) is world


def test_a_set_that_does_not_say_what_moves_is_refused(world: FlowDataset) -> None:
    silent = replace(world, provides=world.provides - {"moving1"})
    with pytest.raises(ValueError, match=r"truth.*static.*'world'.*moving"):
        hide_truth(silent, "static", 1.0, 0)


def test_ground_truth_is_hidden_in_the_named_conditions(world: FlowDataset) -> None:
    dark = {"night", "dusk"}
    hidden = hide_truth(world, "all", 1.0, 0, dark)
    for number, pair in enumerate(world.pairs):
        is_dark = pair.id.split("/")[1].split("-")[0] in dark
        assert seen(hidden, number).valid.any() != is_dark
        assert same(world[number], seen(hidden, number), UNTOUCHED)
    assert 0 < sum(seen(hidden, number).valid.any() for number in range(12)) < 12
