"""Truncated distances against scipy's exact transform."""

import numpy as np
import pytest
import torch
from scipy.ndimage import distance_transform_edt

from semraft.ops.distance import (
    boundary_distance,
    distance_to,
    distances_by_class,
    signed_distances_by_class,
    squared_by_windows,
)
from semraft.ops.labels import segment_ids
from tests.unit.ops.plain_distance import slow_distance


def exact(mask: np.ndarray, radius_px: int) -> np.ndarray:
    """Return scipy's truncated distance to the nearest True pixel, or the radius if there is none."""
    if not mask.any():
        return np.full(mask.shape, radius_px, np.float32)
    return np.minimum(distance_transform_edt(~mask), radius_px)


@pytest.mark.parametrize("radius_px", [1, 5, 16, 127])
@pytest.mark.parametrize("share", [0.002, 0.05, 0.5])
def test_distance_equals_scipy(rng: np.random.Generator, radius_px: int, share: float) -> None:
    masks = rng.random((2, 3, 41, 67)) < share
    masks[1, 2] = False
    found = distance_to(torch.from_numpy(masks), radius_px)
    for mask, distance in zip(masks.reshape(-1, 41, 67), found.view(-1, 41, 67), strict=True):
        np.testing.assert_allclose(distance.numpy(), exact(mask, radius_px), atol=1e-5)
    by_windows = squared_by_windows(torch.from_numpy(masks[1]), radius_px)
    assert torch.equal(by_windows.float().sqrt(), found[1])


def test_images_thinner_than_the_radius() -> None:
    mask = torch.zeros(1, 3, dtype=torch.bool)
    mask[0, 0] = True
    assert distance_to(mask, 16).tolist() == [[0, 1, 2]]
    for wrong in (0, 128):
        with pytest.raises(ValueError, match="1 to 127"):
            distance_to(mask, wrong)


def test_classes_and_signs(rng: np.random.Generator) -> None:
    labels = np.kron(rng.choice([2, 7, 7, 300, 255], (2, 5, 6)), np.ones((7, 5), np.int64))
    classes = np.array([2, 7, 11, 300])
    tensor = torch.from_numpy(labels)
    unsigned = distances_by_class(tensor, torch.from_numpy(classes), 6).numpy()
    signed = signed_distances_by_class(tensor, torch.from_numpy(classes), 6).numpy()
    for b in range(2):
        for k, label in enumerate(classes):
            inside = labels[b] == label
            outside = ~inside & (labels[b] != 255)
            np.testing.assert_allclose(unsigned[b, k], exact(inside, 6), atol=1e-5)
            np.testing.assert_allclose(signed[b, k], exact(outside, 6) - exact(inside, 6), atol=1e-5)
    assert (signed[:, 2] == -6 + 0).sum() > 0


def test_no_class_has_no_distances(monkeypatch: pytest.MonkeyPatch) -> None:
    for has_kernel in (True, False):
        monkeypatch.setattr("semraft.ops.distance.has_cpu_kernel", lambda _, found=has_kernel: found)
        none = torch.empty(0, dtype=torch.int64)
        assert distances_by_class(torch.full((2, 5, 6), 255), none, 4).shape == (2, 0, 5, 6)


def test_boundary_distance_equals_the_definition(rng: np.random.Generator) -> None:
    labels = np.kron(rng.choice([0, 7, 255], (2, 4, 5)), np.ones((6, 7), np.int64))
    found = boundary_distance(torch.from_numpy(labels), 20).numpy()
    for b in range(2):
        np.testing.assert_allclose(found[b], np.minimum(slow_distance(labels[b]), 20), atol=1e-4)


def test_both_sides_of_a_boundary_are_zero_and_the_next_is_one() -> None:
    labels = torch.zeros(1, 3, 8, dtype=torch.int64)
    labels[..., 4:] = 300
    assert boundary_distance(labels, 9).tolist() == [[[3, 2, 1, 0, 0, 1, 2, 3]] * 3]


def test_an_ignored_region_has_no_boundary() -> None:
    labels = torch.full((1, 5, 6), 3)
    labels[:, 1:3, 2:4] = 255
    assert (boundary_distance(labels, 4) == 4).all()


def test_instance_255_is_an_instance() -> None:
    labels, instances = torch.full((1, 5, 6), 10), torch.zeros(1, 5, 6, dtype=torch.int64)
    instances[:, 1:3, 2:4] = 255
    assert boundary_distance(segment_ids(labels, instances), 4)[0, 1, 2] == 0
