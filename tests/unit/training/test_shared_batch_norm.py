"""Trained batch norm sees the batch of all processes, or a warning says that it does not."""

from contextlib import nullcontext
from pathlib import Path
from unittest.mock import patch

import numpy as np
import pytest
import torch
from torch import nn
from torch.nn.parallel import DistributedDataParallel

import semraft
from semraft.config import RunConfig, changed, with_terms
from semraft.models.batch_norm import synchronize_norms
from semraft.plugins.registry import use_plugins
from semraft.training import plan, shared_batch_norm
from semraft.training.state import initial_state
from semraft.training.step import training_step
from tests.helpers import collate, make_sample
from tests.preloaded import START_METHOD
from tests.unit.plugins import networks
from tests.unit.plugins.made import plugin_of

CPU = torch.device("cpu")
CONFIG = changed(
    RunConfig(), model={"arch": "random"}, optim={"batch": 2}, num_updates=1, precision="float32"
)


class Rectified(nn.BatchNorm2d):
    def forward(self, x):
        return super().forward(x).relu()


def test_only_plain_layers_in_training_are_converted_and_they_keep_their_tensors():
    twice = nn.BatchNorm2d(2)
    model = nn.Sequential(twice, nn.Sequential(twice), nn.BatchNorm2d(2).eval(), Rectified(2))
    before = model.state_dict(keep_vars=True)
    synchronize_norms(model)
    kinds = [type(layer) for layer in (model[0], model[1][0], model[2], model[3])]
    assert kinds == [nn.SyncBatchNorm, nn.SyncBatchNorm, nn.BatchNorm2d, Rectified]
    after = model.state_dict(keep_vars=True)
    assert [(name, id(after[name])) for name in after] == [(name, id(before[name])) for name in before]


@pytest.mark.parametrize(
    ("device", "batch_norm", "reason"),
    [
        ("cpu", "train", "only on GPUs"),
        ("cuda", "train", None),
        ("cpu", "freeze", None),
    ],
)
def test_two_processes_synchronize_or_warn(monkeypatch, device, batch_norm, reason):
    monkeypatch.setattr(shared_batch_norm, "process_count", lambda: 2)
    config = changed(CONFIG, model={"batch_norm": batch_norm, "recompute": "nothing"})
    with use_plugins([networks]):
        state = initial_state(config, CPU)
    with pytest.warns(semraft.SemraftWarning, match=reason) if reason else nullcontext():
        shared_batch_norm.share_batch_norm(state, config, torch.device(device), is_main=True)
    is_synchronized = isinstance(state.model.update_block[0][1], nn.SyncBatchNorm)
    assert is_synchronized == (batch_norm == "train" and reason is None)


class _SumOverProcesses(torch.autograd.Function):
    @staticmethod
    def forward(_, values):
        total = values.clone()
        torch.distributed.all_reduce(total)
        return total

    backward = forward


def synchronized_forward(norm, x):
    """Stand in for `SyncBatchNorm` on a CPU. Like the real one, it waits for all processes in both passes."""
    mean, square = _SumOverProcesses.apply(torch.stack([x.mean((0, 2, 3)), x.square().mean((0, 2, 3))])) / 2
    norm.running_mean.lerp_(mean.detach(), norm.momentum)
    scale = norm.weight * torch.rsqrt(square - mean.square() + norm.eps)
    return x * scale[:, None, None] + (norm.bias - mean * scale)[:, None, None]


def only_in_the_first_process(inputs):
    is_first = not torch.distributed.is_initialized() or torch.distributed.get_rank() == 0
    return inputs.flows[-1][0].abs().sum() / len(inputs.flows[-1]) / 1e4 if is_first else torch.zeros(())


def one_step(samples):
    """Return the gradients and the running means after a step with a backward pass for each term."""
    pairs = [make_sample(np.random.default_rng(number), 64, 72) for number in samples]
    config = with_terms(changed(CONFIG, loss={"normalize": "all"}), "first:1")
    with use_plugins([networks, plugin_of(TERMS={"first": semraft.Term(values=only_in_the_first_process)})]):
        state = initial_state(config, CPU)
        shared_batch_norm.share_batch_norm(state, config, CPU, is_main=True)
        plan.plan_steps(state, config, CPU, 1)
        state.share(CPU)
        training_step(state, collate(pairs), config, separate_terms=True)
    means = [value for name, value in state.model.named_buffers() if name.endswith("running_mean")]
    return [parameter.grad for parameter in state.model.parameters()] + means


def step_in_process(rank, folder):
    torch.distributed.init_process_group("gloo", (folder / "store").as_uri(), rank=rank, world_size=2)
    with (
        patch.object(shared_batch_norm, "SYNCHRONIZING_DEVICES", ("cpu",)),
        patch.object(nn.SyncBatchNorm, "forward", synchronized_forward),
        patch.object(DistributedDataParallel, "_passing_sync_batchnorm_handle"),
        patch.object(plan, "choose_recompute", return_value=("nothing", "ends")[rank]),
    ):
        torch.save(one_step([rank]), folder / str(rank))
    torch.distributed.barrier()
    torch.distributed.destroy_process_group()


@pytest.mark.extended
def test_two_processes_with_synchronized_batch_norm_make_the_step_of_one(tmp_path: Path):
    """They also differ in their free memory, and in whether a term has a gradient."""
    torch.multiprocessing.start_processes(step_in_process, (tmp_path,), nprocs=2, start_method=START_METHOD)
    expected = one_step([0, 1])
    for rank in (0, 1):
        torch.testing.assert_close(torch.load(tmp_path / str(rank)), expected, atol=1e-4, rtol=1e-3)
