"""The classes of single frames and pairs, and the objects in them."""

import numpy as np
import pytest
import torch

import semraft
from semraft.data.labels.taxonomy import PALETTE
from semraft.inference.objects.decoder_objects import DecoderSource
from semraft.models.running import settings
from semraft.ops.classes import class_ids
from tests.unit.inference.decoders import color_network, random_network
from tests.unit.inference.jobs.drives import drive_frames

pytestmark = pytest.mark.filterwarnings("ignore:.*no rigid scene")

SKY, CAR, TRUCK, PERSON = class_ids(["sky", "car", "large_vehicle", "person"])


def street_labels(scale=1):
    labels = np.zeros((70, 101), np.uint8)
    labels[:20] = SKY
    labels[25:45, 10:40] = CAR
    labels[25:30, 10:40] = TRUCK
    labels[28:48, 40:46] = PERSON
    labels[62:] = CAR  # The hood.
    labels[30, 80] = CAR
    return labels.repeat(scale, axis=0).repeat(scale, axis=1)


def test_segment_takes_arrays_and_batches_of_any_size():
    labels = street_labels()
    np.testing.assert_array_equal(semraft.segment(color_network(), PALETTE[labels]), labels, strict=True)
    both = np.stack([labels, labels[::-1]])
    found = semraft.segment(color_network(), torch.from_numpy(PALETTE[both]).permute(0, 3, 1, 2))
    assert found.dtype == torch.int64
    np.testing.assert_array_equal(found, both)
    with pytest.raises(ValueError, match=r"model\.heads"):
        semraft.segment(random_network(), PALETTE[labels])


@pytest.mark.parametrize(("training_height", "seen"), [(70, (72, 104)), (190, (216, 304)), (0, (216, 304))])
def test_only_much_taller_frames_are_reduced_to_the_training_height(training_height, seen):
    model = color_network(training_height)
    labels = street_labels(scale=3)
    assert (semraft.segment(model, PALETTE[labels]) == labels).mean() > 0.99
    assert model.seen == [seen]


def test_black_bars_have_no_class():
    labels = np.pad(street_labels(), ((12, 8), (0, 0)), constant_values=255)
    np.testing.assert_array_equal(semraft.segment(color_network(), PALETTE[labels]), labels)


@pytest.mark.extended
@pytest.mark.parametrize("options", [{"finish": "none"}, {}, {"fast": True, "objects": "decoder"}])
def test_a_pair_has_the_same_classes_with_every_finish(options, monkeypatch):
    monkeypatch.setattr(settings, "NETWORK_PIXELS", 64 * 96)
    model = random_network("segmentation", "warp-occlusion")
    model.validation_finish = "rigid"
    images = [image[:93, :157] for image in drive_frames()[:2]]
    found = semraft.estimate(model, *images, **options)
    for labels, image in zip((found.labels1, found.labels2), images, strict=True):
        assert len(np.unique(labels)) > 1
        assert (labels == semraft.segment(model, image)).mean() > 0.999
    assert found.occluded1.shape == (93, 157)


def test_objects_are_whole_vehicles_and_people_without_specks_and_the_hood():
    def find(labels, **options):
        model = color_network()
        source = DecoderSource(model, settings.resolve_settings(model), semraft.ObjectOptions(**options))
        return source.find_objects(PALETTE[labels])

    labels = street_labels()
    found = find(labels)
    assert found.classes == ("car", "person")
    assert found.boxes.tolist() == [[10, 25, 40, 45], [40, 28, 46, 48]]
    assert find(labels, object_classes=("pedestrian",)).classes == ("person",)
    assert find(labels, min_score=1.0).count == find(0 * labels).count == 0
    with pytest.raises(ValueError, match="object_classes sky"):
        find(labels, object_classes=("sky",))


def test_the_joined_cars_of_both_roadsides_are_not_the_own_vehicle():
    labels = np.zeros((70, 101), np.uint8)
    labels[30:] = CAR
    labels[40:, 25:75] = 0
    model = color_network()
    source = DecoderSource(model, settings.resolve_settings(model))
    assert source.find_objects(PALETTE[labels]).count == 1
    assert source.find_objects(PALETTE[labels], fixed=labels == CAR).count == 0


def test_probabilities_are_the_softmax_of_the_logits():
    model = random_network("segmentation")
    images = torch.randint(256, (2, 3, 64, 80), generator=torch.Generator().manual_seed(0)).byte()
    with torch.no_grad():
        expected = model.segment(images.float()).softmax(dim=1)
    torch.testing.assert_close(
        semraft.segment(model, images, probabilities=True), expected, atol=1e-4, rtol=0
    )
    found = semraft.estimate(model, *images, probabilities=True)
    both = np.stack([found.probabilities1, found.probabilities2])
    np.testing.assert_allclose(both, expected.movedim(1, -1), atol=1e-4)
    assert (both.argmax(axis=-1) == [found.labels1, found.labels2]).mean() > 0.999
    with pytest.raises(ValueError, match="decoder"):
        semraft.estimate(random_network(), *images, probabilities=True)


def test_probabilities_have_the_size_of_a_reduced_image_and_are_zero_on_its_bars():
    classes = np.random.default_rng(0).integers(0, 8, (8, 16)).repeat(20, axis=0).repeat(20, axis=1)
    image = np.pad(PALETTE[classes], ((40, 40), (0, 0), (0, 0)))
    model = color_network(training_height=120)
    labels = semraft.segment(model, image)
    found = semraft.segment(model, image, probabilities=True)
    assert (labels[:30] == 255).all()
    np.testing.assert_allclose(found.sum(axis=-1), labels != 255, atol=1e-5)
    assert (found.argmax(axis=-1) == labels)[labels != 255].mean() > 0.99
