"""The fused ConvNeXt block against PyTorch in float64."""

import pytest
import torch
from benchmarks.tools.sea_raft_worker import randomize

from semraft.models.convnext_update import ConvNeXtBlock
from semraft.models.fast.attach import attach_fast_paths
from semraft.models.fast.convnext_update import prepare_block, run_block
from tests.torch_state import with_threads

pytestmark = pytest.mark.extended


@torch.no_grad()
@with_threads(2)
def test_the_convnext_block():
    torch.manual_seed(0)
    block = attach_fast_paths(ConvNeXtBlock(96, 32))
    randomize(block)
    block.expand.weight *= 10  # This reaches the tails of the GELU.
    x = torch.randn(2, 96, 5, 55)
    assert prepare_block(block, x).fused is not None
    found = run_block(block, x.chunk(3, dim=1), prepare_block(block, x))
    expected = block.double()(x.double())
    assert (found - expected).abs().max() < 2e-5 * expected.abs().max()


@torch.no_grad()
def test_a_width_without_whole_vectors_is_left_to_torch():
    assert prepare_block(attach_fast_paths(ConvNeXtBlock(100, 32)), torch.ones(1, 100, 5, 9)).fused is None
