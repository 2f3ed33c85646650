"""Samples keep their annotations in a DataLoader and in `Augment`."""

import pickle
from dataclasses import asdict, replace

import numpy as np
import pytest
import torch

import semraft
from semraft.config import AugmentConfig, TermConfig
from semraft.losses.objective import term_inputs
from semraft.ops.class_lists import common_lookup
from semraft.sample import Prediction
from tests.unit.data.yard import COMMON, OWN, SIZE, open_yard


@pytest.mark.parametrize("classes", [OWN, COMMON])
@pytest.mark.parametrize("transform", [None, semraft.Augment((48, 80))])
def test_a_batch_has_the_class_ids(tmp_path, classes, transform):
    dataset = open_yard(tmp_path, classes, transform=transform)
    batch = next(iter(torch.utils.data.DataLoader(dataset, batch_size=2)))
    np.testing.assert_array_equal(common_lookup(dataset.classes)[batch.class_ids1], batch.labels1)
    np.testing.assert_array_equal(common_lookup(dataset.classes)[batch.class_ids2], batch.labels2)
    if transform is None:
        loss = semraft.losses.class_weight(0 * batch.flow, batch.flow, batch.class_ids1, batch.valid, [2])
        assert loss.item() == pytest.approx(2)


def test_augment_keeps_the_ids_of_a_sample_unless_they_were_left_behind(tmp_path):
    sample = open_yard(tmp_path)[0]
    assert semraft.Augment((48, 80))(sample).class_ids1.shape == (48, 80)
    stale = replace(sample, labels1=sample.labels1[::-1].copy())
    assert semraft.Augment((48, 80))(stale).class_ids1 is None
    assert semraft.collate([sample, stale]).class_ids1 is None


@pytest.mark.parametrize(("outputs", "field"), [(12, "labels1"), (5, "class_ids1")])
def test_a_decoder_gets_the_labels_that_fit_its_outputs(tmp_path, outputs, field):
    batch = semraft.collate(list(open_yard(tmp_path)))
    prediction = Prediction(flows=[batch.flow], segmentation1=torch.zeros(2, outputs, *SIZE))
    inputs = term_inputs(TermConfig(name="segmentation"), prediction, batch, batch.valid)
    assert inputs.labels1 is getattr(batch, field)


def test_a_backward_flow_needs_no_mask(tmp_path):
    sample = open_yard(tmp_path)[0]
    crop = semraft.Augment((48, 80), AugmentConfig(enabled=False))
    assert crop(replace(sample, backward_flow=-sample.flow)).backward_valid.all()


@pytest.mark.extended
@pytest.mark.parametrize("classes", [OWN, COMMON])
def test_a_batch_of_added_datasets_has_only_the_ids_of_one_table(classes, tmp_path):
    both = open_yard(tmp_path / "a") + open_yard(tmp_path / "b", classes, transform=semraft.Augment(SIZE))
    (batch,) = torch.utils.data.DataLoader(both, batch_size=9)
    assert batch.labels1.shape == (4, *SIZE)
    assert (batch.class_ids1 is None) == (batch.class_ids2 is None) == (classes != OWN)


def test_a_worker_shares_its_batch_itself_so_that_a_failure_is_raised(tmp_path, monkeypatch):
    def fail(tensor):
        raise RuntimeError("No space left on device")

    samples = list(open_yard(tmp_path))
    assert not semraft.collate(samples).flow.is_shared()
    monkeypatch.setattr(torch.utils.data, "get_worker_info", object)
    batch = semraft.collate(samples)
    assert all(tensor.is_shared() for tensor in (batch.flow, batch.valid, batch.class_ids2))
    monkeypatch.setattr(torch.Tensor, "share_memory_", fail)
    with pytest.raises(RuntimeError, match="--shm-size"):
        semraft.collate(samples)


def to_dict(sample):
    return {name: value for name, value in asdict(sample).items() if value is not None}


@pytest.mark.parametrize("has_tuple", [False, True])
def test_a_stored_sample_keeps_its_table(has_tuple, tmp_path):
    dataset = open_yard(tmp_path)
    sample = dataset[0]
    if has_tuple:  # Release 0.14.0 stores the names in this form.
        object.__setattr__(sample, "_class_names", tuple(entry.name for entry in dataset.classes))
    np.savez(tmp_path / "sample.npz", **to_dict(sample))
    with np.load(tmp_path / "sample.npz") as stored:
        values = {name: value if value.ndim else value.item() for name, value in stored.items()}
    for restored in (semraft.FlowSample(**values), pickle.loads(pickle.dumps(sample))):
        assert semraft.collate([semraft.Augment(SIZE)(restored), restored, dataset[1]]).class_ids1 is not None
        assert semraft.collate([restored, replace(sample, _class_names="other")]).class_ids1 is None


def test_pytorch_collates_the_fields_of_samples_with_different_tables(tmp_path):
    sample = open_yard(tmp_path)[0]
    both = [to_dict(sample), to_dict(replace(sample, _class_names=("road",)))]
    assert torch.utils.data.default_collate(both)["class_ids1"].shape == (2, *SIZE)


def test_samples_without_class_names_lose_their_ids_only_if_their_labels_disagree(tmp_path):
    named = open_yard(tmp_path, COMMON)[0]
    day = replace(named, dataset="day", _class_names="")
    night = replace(day, dataset="night")
    assert semraft.collate([day, night, named]).class_ids1 is not None
    assert semraft.collate([day, replace(night, labels1=(day.labels1 + 1) % 12)]).class_ids1 is None
