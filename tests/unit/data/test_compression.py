"""Compression predicts the second frame from the first, and changes nothing but the images."""

from dataclasses import fields, replace

import av
import cv2
import numpy as np
import pytest
import torch

import semraft
from semraft.config import AugmentConfig, OptimConfig
from semraft.data import compression
from semraft.data.compression import DECODERS, choose_encoder, compress
from semraft.data.loader import training_batches, training_sample
from tests.helpers import make_sample
from tests.unit.data.memory_dataset import CONFIG, assert_same, make_dataset

ALWAYS = AugmentConfig(compression_probability=1.0)
SHIFT_PX = 5


def with_compression(probability: float, **options):
    return replace(CONFIG, augment=replace(CONFIG.augment, compression_probability=probability, **options))


def faint_texture() -> np.ndarray:
    """Return gray blotches with a standard deviation of two levels, like asphalt."""
    noise = cv2.GaussianBlur(np.random.default_rng(0).normal(size=(96, 160 + SHIFT_PX)), (0, 0), 3)
    return np.dstack([np.uint8(np.rint(120 + 2 * noise / noise.std()))] * 3)


def difference(image1: np.ndarray, image2: np.ndarray) -> float:
    return float(np.abs(image1.astype(float) - image2).mean())


def changed_fields(sample, other) -> set[str]:
    names = (field.name for field in fields(sample))
    return {name for name in names if not np.array_equal(getattr(sample, name), getattr(other, name))}


def test_the_second_frame_repeats_the_first_on_a_faint_moving_texture():
    texture = faint_texture()
    sample = make_sample(np.random.default_rng(0), 96, 160)
    sample = replace(sample, image1=texture[:, SHIFT_PX:], image2=texture[:, :-SHIFT_PX])
    config = replace(ALWAYS, min_compression_crf=36, max_compression_crf=36)
    pair = compression.compress_randomly(sample, config, np.random.default_rng(0))
    separate = [compress([image], 36, "libx264")[0] for image in (sample.image1, sample.image2)]
    assert pair.image1.std() > 1  # The texture has survived, but it stands still.
    assert difference(pair.image1, pair.image2) < 0.1 * difference(*separate)
    assert changed_fields(sample, pair) == {"image1", "image2"}


@pytest.mark.parametrize("encoder", DECODERS)
@pytest.mark.parametrize("size", [(37, 53), (48, 33), (1, 3)])
def test_frames_of_any_size_keep_their_order_colors_and_positions(encoder, size):
    red, blue = np.zeros((2, *size, 3), np.uint8)
    red[..., 0] = 100
    blue[..., 2] = 100
    red[0, 0] = blue[-1, -1] = 255
    results = compress([red, blue], 10, encoder)
    assert [result.shape for result in results] == [red.shape] * 2
    assert [result.sum(axis=(0, 1)).argmax() for result in results] == [0, 2]
    assert [result.sum(axis=2).argmax() for result in results] == [0, size[0] * size[1] - 1]


@pytest.mark.parametrize("encoder", DECODERS)
def test_a_higher_rate_factor_loses_more(encoder):
    sample = semraft.open_dataset("world", size=(64, 96))[0]
    images = sample.image1, sample.image2
    errors = [difference(images[1], compress(images, crf, encoder)[1]) for crf in (1, 30, 51)]
    assert errors[0] < errors[1] < errors[2]


@pytest.mark.parametrize("crf", [24, 30, 36])
def test_a_rate_factor_loses_about_as_much_with_each_encoder(crf):
    sample = semraft.open_dataset("world", size=(128, 256))[0]
    images = sample.image1, sample.image2
    errors = [difference(images[1], compress(images, crf, encoder)[1]) for encoder in DECODERS]
    assert max(errors) < 1.33 * min(errors)


def test_a_fraction_of_the_samples_gets_other_images_and_nothing_else_changes():
    datasets = [make_dataset()]
    changes = [
        changed_fields(
            training_sample(number, 3, datasets, [1.0], CONFIG).sample,
            training_sample(number, 3, datasets, [1.0], with_compression(0.25)).sample,
        )
        for number in range(40)
    ]
    compressed = changes.count({"image1", "image2"})
    assert compressed + changes.count(set()) == 40
    assert 4 <= compressed <= 16


def test_the_quality_is_drawn_from_the_whole_range(monkeypatch):
    rate_factors = []
    monkeypatch.setattr(compression, "compress", lambda images, crf, _: rate_factors.append(crf) or images)
    config = with_compression(1.0, min_compression_crf=10, max_compression_crf=20)
    for number in range(30):
        training_sample(number, 0, [make_dataset()], [1.0], config)
    assert 10 <= min(rate_factors) < 12
    assert 18 < max(rate_factors) <= 20


def test_only_one_dataset_of_a_mixture_can_be_compressed():
    datasets = [make_dataset("one"), make_dataset("two")]
    config = replace(CONFIG, augment_by_dataset=("two:compression-probability=1",))
    for number in range(8):
        clean, sample = (training_sample(number, 0, datasets, [1, 1], c).sample for c in (CONFIG, config))
        assert bool(changed_fields(clean, sample)) == sample.id.startswith("two/")


@pytest.mark.extended
def test_the_batches_do_not_depend_on_workers_or_on_resuming():
    """The workers are forked after this process has used the encoder, as in a run."""
    config, optim = with_compression(1.0), OptimConfig(steps=4, batch=2)
    expected = list(training_batches([make_dataset()], [1.0], config, 0, optim))
    resumed = training_batches([make_dataset()], [1.0], replace(config, workers=2), 0, optim, first_step=1)
    for batch, other in zip(expected[1:], resumed, strict=True):
        assert_same(batch, other)


def test_the_transform_compresses_a_crop_of_odd_size():
    sample = make_sample(np.random.default_rng(0))
    crops = []
    for config in (AugmentConfig(), ALWAYS):
        torch.manual_seed(0)
        crops.append(semraft.Augment((31, 45), config)(sample))
    assert changed_fields(*crops) == {"image1", "image2"}
    assert crops[1].image2.shape == (31, 45, 3)


def test_the_next_encoder_replaces_a_missing_one(monkeypatch):
    monkeypatch.setattr(av, "codecs_available", {"h264", "libvpx-vp9", "vp9"})
    assert choose_encoder() == "libvpx-vp9"


def test_the_transform_needs_an_encoder_only_for_compression(monkeypatch):
    monkeypatch.setattr(av, "codecs_available", {"h264", "mjpeg"})
    assert semraft.Augment((32, 48))(make_sample(np.random.default_rng(0))).image1.shape == (32, 48, 3)
    with pytest.raises(ValueError, match="libx264"):
        semraft.Augment((32, 48), ALWAYS)


def test_a_disabled_augmentation_does_not_ignore_compression_in_silence():
    with pytest.raises(ValueError, match=r"augment\.enabled"):
        semraft.Augment((32, 48), replace(ALWAYS, enabled=False))


@pytest.mark.parametrize(
    "options",
    [
        {"compression_probability": 1.5},
        {"min_compression_crf": 0},
        {"max_compression_crf": 52},
        {"min_compression_crf": 40},
    ],
)
def test_options_outside_their_range_are_rejected(options):
    with pytest.raises(ValueError, match=r"data\.augment"):
        AugmentConfig(**options)
