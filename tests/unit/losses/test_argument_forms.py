"""The forms of arguments that other libraries use get a message that shows the right form."""

import re

import jaxtyping
import numpy as np
import pytest
import torch

import semraft

FLOW = torch.ones(2, 2, 8, 12)
IDS = torch.full((2, 8, 12), 2)


@pytest.fixture(autouse=True)
def without_type_checks(monkeypatch):
    monkeypatch.setattr(jaxtyping.config, "jaxtyping_disable", True)


@pytest.mark.parametrize(
    "classes", [[0.5, 2.0], [True, False], torch.ones(3), 2, None, "2", {"2": 5}, {2: "5"}]
)
def test_wrong_classes_are_shown_the_dict(classes):
    with pytest.raises(ValueError, match=re.escape("{id: weight}")):
        semraft.losses.class_weight(FLOW, 0 * FLOW, IDS, IDS > 0, classes)


@pytest.mark.parametrize("classes", [np.array([1, 2]), range(3), dict(enumerate(torch.ones(3)))])
def test_ids_and_weights_may_come_from_arrays(classes):
    assert semraft.losses.class_weight(FLOW, 0 * FLOW, IDS, IDS > 0, classes).item() == pytest.approx(2)


def test_a_repeated_id_is_refused():
    with pytest.raises(ValueError, match=re.escape("{id: weight}")):
        semraft.losses.class_weight(FLOW, 0 * FLOW, IDS, IDS > 0, [1, 2, 2, 1])


def test_the_error_for_a_pyramid_names_both_sizes():
    with pytest.raises(ValueError, match=r"\(2, 3\) and \(8, 12\): resize.*scale"):
        semraft.losses.sequence_loss([FLOW[..., ::4, ::4], FLOW], FLOW, IDS > 0)
