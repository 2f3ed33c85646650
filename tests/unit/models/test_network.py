"""The mode of a network that several calls share."""

from contextlib import ExitStack

import pytest
from torch import nn

from semraft.models.network import evaluation_mode


def test_a_module_gets_its_mode_back_when_its_last_block_ends():
    shared = nn.Sequential(nn.BatchNorm2d(2), nn.BatchNorm2d(2).eval())
    first = nn.Sequential(shared)
    with ExitStack() as first_block:
        first_block.enter_context(evaluation_mode(first))
        with evaluation_mode(nn.Sequential(shared)):
            first_block.close()
            assert [module.training for module in first.modules()] == [True, False, False, False]
    assert [module.training for module in first.modules()] == [True, True, True, False]


def test_a_network_is_switched_only_if_one_of_its_modules_trains():
    model = nn.Sequential(nn.Sequential(nn.Dropout())).eval()
    model[0][0].train()
    with evaluation_mode(model):
        assert not model[0][0].training
        model.train = lambda mode: pytest.fail("the network is in evaluation mode")
        with evaluation_mode(model):
            pass
    assert model[0][0].training
