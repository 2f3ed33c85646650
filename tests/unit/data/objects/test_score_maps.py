"""Fractions are scores, unless the user or the data shows that they are ids."""

import cv2
import numpy as np
import pytest

from semraft import SemraftWarning
from semraft.data.objects.conversion import to_instances
from semraft.data.objects.masks.public_labels import KnownTable
from tests.unit.data.objects import segmenter_outputs
from tests.unit.inference.objects.drawn import CARS, FRAME, SIZE, assert_two_cars, open_for_video

convert = segmenter_outputs.convert

MASK = np.float32(CARS > 0)
MEAN = np.mean([np.roll(MASK, by, (0, 1)) for by in ((0, 0), (2, 4), (-3, -5), (5, -2), (-1, 7))], axis=0)
BLOCK = np.ones((8, 8))
POOLED = np.kron(np.roll(MASK, (1, 3), (0, 1)).reshape(12, 8, 20, 8).mean(axis=(1, 3)), BLOCK)
ABOVE_HOOD = np.arange(SIZE[0])[:, None] < 86


def draw_logits(peak):
    noise = np.random.default_rng(0).normal(-10, 0.5, (12, 20))
    return np.kron(noise + (peak + 10) * cv2.blur(MASK, (9, 9))[4::8, 4::8], BLOCK)


WEAK, CONFIDENT = (1 / (1 + np.exp(-draw_logits(peak))) for peak in (-2, 6))
SCORES = {
    "mean": (MEAN, 0.5),
    "pooled": (POOLED, 0.5),
    "weak": (WEAK * (WEAK > 0.05), 0.5),
    "masked": (CONFIDENT * ABOVE_HOOD, 0.5),
    "masked with -1": (np.where(ABOVE_HOOD, CONFIDENT, -1), 0.5),
    "empty street": (draw_logits(-10) * ABOVE_HOOD, 0),
    "rounded logits": (draw_logits(6).round(), 0),
    "masked with -inf": (np.where(ABOVE_HOOD, draw_logits(6), -np.inf), 0),
    "log-probabilities": (np.log(CONFIDENT), np.log(0.5)),
}


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("kind", SCORES)
def test_scores_give_the_objects_of_their_cut_without_a_warning(kind, convert):
    scores, cut = SCORES[kind]
    np.testing.assert_array_equal(convert(scores).ids, to_instances(scores > cut, SIZE).ids)


def test_a_pooled_mask_in_8_bits_is_a_mask(convert):
    found = convert(np.uint8(255 * POOLED))
    np.testing.assert_array_equal(found.ids, convert(POOLED > 0.5).ids)


def test_a_mask_with_a_low_score_is_left_out_and_reported(convert):
    with pytest.warns(SemraftWarning, match="0.07"):
        found = convert(np.stack([0.93 * (CARS == 1), 0.07 * (CARS == 2)]))
    np.testing.assert_array_equal(found.ids, CARS == 1)


PROOFS = {
    "probabilities": (MEAN, CARS / 2, 1),
    "logits": (draw_logits(6), np.where(CARS, -0.05, -8), 0),
    "log-probabilities": (np.log(CONFIDENT), np.where(CARS, -0.4, -8), 2),
    "ids": (np.where(np.roll(CARS == 1, -34, 0), 3, CARS) / 3, np.array([0, 0.2, 1])[CARS], 2),
}
"""A frame that proves a meaning, a frame that would be read otherwise, and the objects in the latter."""


@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
@pytest.mark.parametrize("meaning", PROOFS)
def test_a_stream_and_a_folder_keep_a_proven_meaning(meaning, tmp_path):
    proof, unclear, count = PROOFS[meaning]
    assert to_instances(unclear, SIZE).count != count
    table = KnownTable()
    to_instances(proof, SIZE, table)
    assert to_instances(unclear, SIZE, table).count == count

    for number, array in enumerate((unclear, proof, proof)):
        np.save(tmp_path / f"{number}.npy", array)
    assert open_for_video(tmp_path, 4).instances(0, FRAME).count == count


def test_a_stated_format_makes_ids_of_fractions(tmp_path):
    with pytest.warns(SemraftWarning, match="integers"):
        found = segmenter_outputs.read(tmp_path / "0.npy", CARS / 10, objects_format="instances")
    assert_two_cars(found)


def test_the_second_of_two_classes_is_not_taken_for_the_background(convert):
    logits = segmenter_outputs.to_logits(CARS == 0, 2)
    with pytest.raises(ValueError, match="class 0"):
        convert(logits)
    assert_two_cars(convert(logits[0]))
