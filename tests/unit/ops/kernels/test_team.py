"""Kernels on torch's threads, and networks that threads share."""

import ctypes
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import torch

import semraft
from semraft.models.kernel_choice import use_kernels
from semraft.ops.kernels import team
from semraft.system import openmp
from tests.patience import PATIENCE_S
from tests.torch_state import with_threads


@pytest.mark.parametrize("is_forked", [False, True])
def test_the_parts_run_at_once_and_a_forked_process_avoids_the_team(is_forked, monkeypatch):
    if is_forked:
        monkeypatch.setattr(openmp, "_IMPORTING_PROCESS", 0)
    meeting = threading.Barrier(3, timeout=PATIENCE_S)
    seen = {}

    def kernel(start, stop):
        meeting.wait()
        seen[start, stop] = threading.get_ident()

    with with_threads(3):
        team.in_team(kernel, 10)
    assert sorted(seen) == [(0, 3), (3, 6), (6, 10)]
    pool = {thread.ident for thread in threading.enumerate() if thread.name.startswith("semraft")}
    assert len(pool & set(seen.values())) == (2 if is_forked or not openmp.has_team(torch._C.__file__) else 0)


@pytest.mark.parametrize("failing", [0, 1])
def test_an_interrupt_of_any_part_reaches_the_caller(failing):
    meeting = threading.Barrier(2, timeout=PATIENCE_S)

    def kernel(start, stop):
        meeting.wait()
        if start == failing:
            raise KeyboardInterrupt

    with with_threads(2), pytest.raises(KeyboardInterrupt):
        team.in_team(kernel, 2)


def test_no_state_passes_between_threads_or_calls():
    torch.manual_seed(0)
    model = semraft.raft_tiny().eval()
    pairs = 255 * torch.rand(4, 2, 1, 3, 96, 136)

    @torch.no_grad()
    def predict(pair):
        return model(*pair, 3).flow

    with with_threads(2), ThreadPoolExecutor(2) as pool:
        flows = list(pool.map(predict, pairs))
    torch.testing.assert_close(flows, list(map(predict, pairs)))
    for parameter in model.parameters():
        parameter.data.mul_(1.2)
    changed = predict(pairs[0])
    assert (changed - flows[0]).abs().mean() > 0.01
    with use_kernels("plain"):
        torch.testing.assert_close(changed, predict(pairs[0]), rtol=0, atol=1e-3)


@pytest.mark.skipif(not openmp.has_team(torch._C.__file__), reason="needs the OpenMP of Linux")
def test_threads_without_a_part_stay_out_of_python(monkeypatch):
    entered = []
    monkeypatch.setattr(openmp, "_call", openmp._Task(entered.append))
    with with_threads(8):
        team.in_team(lambda start, stop: None, 3)
    assert len(entered) == 2


@pytest.mark.skipif(not openmp.has_team(torch._C.__file__), reason="needs the OpenMP of Linux")
def test_a_preloaded_openmp_comes_before_that_of_the_library(monkeypatch):
    libraries = {None: ctypes.CDLL(torch._C.__file__), "linked": ctypes.CDLL(torch._C.__file__)}
    monkeypatch.setattr(ctypes, "CDLL", libraries.get)
    assert openmp._find_team("linked").start is libraries[None].GOMP_parallel_start
