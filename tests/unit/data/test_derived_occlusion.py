"""Occlusion from the ground-truth flow, as a function and in the training loader."""

from dataclasses import replace

import numpy as np
import pytest
import torch

import semraft
from semraft.config import AugmentConfig, DataConfig, OptimConfig
from semraft.data.augment import Colour, erase, recolour
from semraft.data.derived_occlusion import read_with_occlusion, with_derived_occlusion
from semraft.data.hidden_truth import hide_truth, pictures_only
from semraft.data.loader import training_batches, training_sample
from semraft.losses import occlusion_from_flow
from semraft.ops.bounds import in_frame
from semraft.ops.warp import match_positions
from semraft.sample import FlowDataset, FlowSample, Pair, Window
from semraft.storage.user_code import PluginError
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.data.occluding_box import SIZE, moving_box

HARSH = AugmentConfig(asymmetric_probability=1.0, eraser_probability=1.0, eraser_size_px=(10, 30))
DATA = DataConfig(crop=(64, 72), augment=HARSH, workers=0)


def dataset_of(sample: FlowSample) -> FlowDataset:
    pairs = (Pair(id="box", scene="box", files={}),)
    provides = frozenset({"occluded1"})
    return FlowDataset(name="boxes", split="train", pairs=pairs, read=lambda _: sample, provides=provides)


def derived(*samples: FlowSample) -> np.ndarray:
    batch = semraft.collate(samples)
    return occlusion_from_flow(batch.image1, batch.image2, batch.flow, batch.valid).numpy()


def covered_f1(sample: FlowSample) -> float:
    inside = sample.valid & in_frame(*match_positions(sample.flow))
    found, true = derived(sample)[0][inside], sample.occluded1[inside]
    return 2 * (found & true).sum() / (found.sum() + true.sum())


@pytest.mark.parametrize("colour", [Colour(1, 1, 1, 0), Colour(1.4, 0.6, 0.7, 0.15)])
def test_the_surface_that_matches_frame_2_is_visible(colour):
    samples = [replace(box, image2=recolour(box.image2, colour)) for box in map(moving_box, (False, True))]
    assert np.array_equal(derived(*samples), [sample.occluded1 for sample in samples])


@pytest.mark.parametrize("scale", [0.4, 0.8, 1.5])
def test_a_zoom_covers_nothing_and_marks_what_leaves(scale):
    grid = np.stack(np.meshgrid(np.arange(SIZE[1]), np.arange(SIZE[0])), axis=-1)
    flow = ((scale - 1) * (grid - 40)).astype(np.float32)
    gray = np.full((*SIZE, 3), 90, np.uint8)
    sample = replace(moving_box(), image1=gray, image2=gray, flow=flow)
    assert np.array_equal(derived(sample)[0], ~in_frame(*match_positions(flow)))


@pytest.mark.parametrize("stored", [0, np.nan, np.inf])
def test_an_invalid_sky_neither_covers_nor_is_covered(stored):
    sample = moving_box()
    sample.image1[20:50, 60:66] = sample.image2[20:50, 60:66]  # As a rival, the sky would match too.
    sample.valid[:, 60:] = False
    sample.flow[:, 60:] = stored
    assert not derived(sample).any()


@pytest.mark.extended
def test_an_erased_box_and_an_entering_object_are_found_without_a_rival():
    box = np.zeros(SIZE, bool)
    box[50:, 80:] = True
    erased = erase(moving_box(), box)
    assert covered_f1(erased) > 0.97
    erased.image2[box] = erased.image1[box] // 3
    assert covered_f1(erased) > 0.97


def test_synthetic_drives_agree_with_their_true_masks():
    world = semraft.open_dataset("world", split="val", size=(160, 320))
    assert np.mean([covered_f1(world[index]) for index in range(4)]) > 0.7


@needs_real_data
def test_sintel_agrees_with_its_true_masks():
    sintel = semraft.open_dataset("sintel-final", REAL_DATA / "sintel_pairs", "train")
    assert np.mean([covered_f1(sample) for sample in sintel]) > 0.65


def test_sparse_ground_truth_is_rejected():
    sample = replace(moving_box(), valid=np.random.default_rng(0).random(SIZE) < 0.3, sparse=True)
    with pytest.raises(ValueError, match="pair 1 is sparse"):
        derived(moving_box(), sample)
    with pytest.raises(ValueError, match="'boxes' is sparse"):
        with_derived_occlusion(replace(dataset_of(sample), sparse=True))
    with pytest.raises(PluginError, match="'boxes' is sparse"):
        training_sample(0, 0, [with_derived_occlusion(dataset_of(sample))], [1.0], DATA)


def test_a_surface_from_outside_the_crop_covers_it():
    sample = moving_box()
    dataset = dataset_of(sample)
    window = Window(10, 61, 50, 40)
    part, _ = read_with_occlusion(dataset, dataset.pairs[0], lambda frame: window)
    assert np.array_equal(part.occluded_by_flow, window.of(sample.occluded1))


def test_the_mask_follows_every_augmentation_and_changes_nothing_else():
    dataset = dataset_of(moving_box())
    for number in range(20):
        plain = training_sample(number, 0, [dataset], [1.0], DATA).sample
        sample = training_sample(number, 0, [with_derived_occlusion(dataset)], [1.0], DATA).sample
        assert plain.occluded_by_flow is None
        assert np.array_equal(sample.occluded_by_flow, plain.occluded1)
        assert np.array_equal(sample.image2, plain.image2)


def test_a_mixture_resumes_exactly_and_reveals_no_hidden_flow():
    boxes = dataset_of(moving_box())
    parts = boxes, pictures_only(replace(boxes, sparse=True)), hide_truth(boxes, "all", 0.0, 0)
    arguments = [with_derived_occlusion(part) for part in parts], [1.0] * 3, DATA, 0
    optim = OptimConfig(steps=2, batch=12)
    _, (whole, _) = training_batches(*arguments, optim)
    ((resumed, _),) = training_batches(*arguments, optim, first_step=1)
    assert torch.equal(resumed.occluded_by_flow, whole.occluded_by_flow)
    assert whole.occluded_by_flow.any()
    assert not whole.valid.all()
    assert not whole.occluded_by_flow[~whole.valid].any()
