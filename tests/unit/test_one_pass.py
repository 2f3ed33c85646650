"""The fast path of the metrics against their plain definitions."""

from typing import Any
from unittest.mock import patch

import numpy as np
import pytest
import torch

from semraft.evaluation.strata import BOUNDARY_PX, place_masks
from semraft.metrics import ALL, endpoint_error, measure, one_pass
from semraft.metrics.one_pass import measure_in_one_pass, sum_endpoint_errors
from semraft.models.kernel_choice import use_kernels
from semraft.ops.distance import boundary_distance
from semraft.ops.labels import separate_own_classes
from tests.unit.scored_pair import CLASS_NAMES, make_pair


@pytest.fixture
def pair(rng: np.random.Generator) -> dict[str, Any]:
    """A pair whose first rows have errors on and beside every threshold."""
    pair = make_pair(rng, 40, 121)
    on_threshold = np.float32(np.arange(121) / 20)
    pair["flow_gt"][:3] = pair["flow"][:3] = 0
    pair["flow"][:3, :, 0] = [np.nextafter(on_threshold, on_threshold + side) for side in (-1, 0, 1)]
    pair["valid"][:4] = True
    class_ids = rng.choice(np.uint8([0, 1, 2, 255]), pair["valid"].shape)
    return pair | {"class_names": CLASS_NAMES, "class_ids": class_ids, "native_strata": ("van", None, "bus")}


@pytest.mark.parametrize("left_out", [(), ("masks",), ("labels",), ("masks", "labels", "class_ids")])
@pytest.mark.parametrize("odd_value", [1.0, np.nan, -np.inf, 3e38])
def test_the_kernel_gives_the_plain_record(pair, left_out: tuple[str, ...], odd_value: float) -> None:
    pair = {name: value for name, value in pair.items() if name not in left_out}
    pair["flow"][3, 5] = odd_value
    pair["flow"] = np.moveaxis(np.moveaxis(pair["flow"], 2, 0).copy(), 0, 2)  # The layout of a tensor.
    everywhere = measure(pair["flow"], pair["flow_gt"], np.ones_like(pair["valid"]))[ALL]
    with patch.object(one_pass, "measure", None):
        found = measure_in_one_pass(**pair, with_invalid=True)
    assert list(found.items()) == [*measure(**pair).items(), ("invalid_as_zero", everywhere)]


def test_ground_truth_must_be_finite_only_where_it_is_valid(pair) -> None:
    pair["flow_gt"][~pair["valid"]] = np.nan
    assert measure_in_one_pass(**pair) == measure(**pair)
    pair["flow_gt"][0, 0, 1] = np.inf
    with pytest.raises(ValueError, match="flow_gt"):
        measure_in_one_pass(**pair)


def test_float64_and_plain_kernels_use_the_definitions(pair) -> None:
    expected = measure_in_one_pass(**pair, with_invalid=True)
    with patch.object(one_pass, "scores_numba", None):
        assert measure_in_one_pass(**pair | {"flow": np.float64(pair["flow"])}, with_invalid=True) == expected
        with use_kernels("plain"):
            assert measure_in_one_pass(**pair, with_invalid=True) == expected


def test_sums_of_errors_and_of_lengths(pair) -> None:
    flow, truth, valid = pair["flow"], pair["flow_gt"], pair["valid"]
    assert sum_endpoint_errors(flow, truth, valid) == endpoint_error(flow, truth, valid).sum()
    assert sum_endpoint_errors(flow, None, valid) == endpoint_error(flow, 0 * truth, valid).sum()


@pytest.mark.parametrize("has_class_ids", [False, True])
def test_the_boundary_is_that_of_the_losses(rng: np.random.Generator, has_class_ids: bool) -> None:
    labels, class_ids = rng.choice(np.uint8([0, 1, 255, 255]), (2, 9, 11)).repeat(14, 1).repeat(13, 2)
    tensors = torch.from_numpy(np.int64([[labels], [class_ids]]))
    segments = separate_own_classes(tensors[0], tensors[1] if has_class_ids else None)
    expected = boundary_distance(segments, BOUNDARY_PX + 1)[0] <= BOUNDARY_PX
    assert np.array_equal(
        place_masks(labels, None, class_ids if has_class_ids else None)["boundary"], expected
    )
