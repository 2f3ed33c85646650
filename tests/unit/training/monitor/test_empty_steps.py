"""A run stops if clearly most of its batches have no ground truth, unless that is what it asks for."""

from itertools import cycle
from types import SimpleNamespace

import pytest
import torch

from semraft.config import RunConfig, changed, with_terms
from semraft.distributed import TrainingFailed
from semraft.training.monitor.empty_steps import EmptySteps

RUN = RunConfig()
MOSTLY_EMPTY = (0, 0, 0, 0, 1)


def count(config, has_truth, steps=300, term_gradient=0.0, files=("flow",)):
    counter = EmptySteps(config, [SimpleNamespace(pairs=[SimpleNamespace(files=files)])])
    for step, loss in zip(range(1, steps + 1), cycle(has_truth)):
        counter.add(
            step, {"flow_loss": torch.tensor([loss]), "gradient_norm": torch.tensor(loss + term_gradient)}
        )
    return counter.describe()


@pytest.mark.parametrize("term_gradient", [0.0, 1.0])
def test_mostly_empty_batches_stop_a_run_and_a_shorter_run_gets_a_notice(term_gradient):
    assert count(RUN, MOSTLY_EMPTY, 10, term_gradient).startswith("8 of 10 batches had no ground truth")
    with pytest.raises(TrainingFailed, match="19 of 23 batches had no ground truth"):
        count(RUN, MOSTLY_EMPTY, term_gradient=term_gradient)


def test_half_of_the_batches_may_be_empty():
    assert not count(RUN, [0] * 15 + [1] * 15)


def test_a_run_may_ask_for_pairs_without_ground_truth():
    assert not count(changed(RUN, data={"truth_frac": 0.2}), MOSTLY_EMPTY)
    assert not count(with_terms(RUN, "census:1,where=unsupervised"), MOSTLY_EMPTY, term_gradient=1.0)
    assert not count(RUN, MOSTLY_EMPTY, term_gradient=1.0, files=())


def test_a_run_without_any_gradient_stops():
    with pytest.raises(TrainingFailed, match="100 steps up to step 100 is 0"):
        count(changed(RUN, data={"truth_frac": 0.0}), [0])
