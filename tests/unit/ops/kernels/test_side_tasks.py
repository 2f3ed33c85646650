"""Stages that run side by side, and a stream that uses them."""

import threading
from itertools import islice

import numpy as np
import pytest
import torch

import semraft
from semraft.inference.estimator.scene import cropping
from semraft.ops import classical_flow as dense
from semraft.ops.kernels import side_tasks
from semraft.ops.kernels.side_tasks import SideTask, joining_side_tasks, map_side_by_side
from tests.patience import PATIENCE_S
from tests.unit.inference.jobs.drives import drive_pairs


@pytest.fixture(autouse=True)
def two_threads(monkeypatch):
    monkeypatch.setattr(torch, "get_num_threads", lambda: 2)


def test_two_tasks_run_at_once_and_may_start_further_tasks():
    meeting = threading.Barrier(2, timeout=PATIENCE_S)

    def meet(number):
        meeting.wait()
        return map_side_by_side(str, [number, -number])

    assert map_side_by_side(meet, [1, 2]) == [["1", "-1"], ["2", "-2"]]


def test_a_block_can_do_without_spare_threads():
    with side_tasks.without_spare_threads():
        assert side_tasks.split_rows(10) == [slice(0, 10)]
    assert side_tasks.split_rows(10) == [slice(0, 5), slice(5, 10)]


def test_an_error_reaches_the_caller():
    with pytest.raises(ZeroDivisionError):
        SideTask(divmod, 1, 0).result()


def test_an_error_awaits_the_running_task_and_drops_the_waiting_one(monkeypatch):
    has_begun = threading.Event()
    is_awaited = threading.Event()
    finished = []
    wait = side_tasks.wait
    monkeypatch.setattr(side_tasks, "wait", lambda futures: is_awaited.set() or wait(futures))

    def work(name):
        has_begun.set()
        is_awaited.wait(PATIENCE_S)
        finished.append(name)

    @joining_side_tasks()
    def fail():
        SideTask(work, "running")
        SideTask(work, "waiting")
        has_begun.wait(PATIENCE_S)
        raise KeyError

    with pytest.raises(KeyError):
        fail()
    assert finished == ["running"]


@pytest.mark.extended
def test_a_stream_respects_one_thread_and_gives_the_same_result_with_three(monkeypatch):
    monkeypatch.setattr(cropping, "MIN_THREADED_PIXELS", 0)
    shrunk = []
    shrink = dense.shrink
    monkeypatch.setattr(dense, "shrink", lambda *given: shrunk.append(1) or shrink(*given))

    def run(threads):
        shrunk.clear()
        monkeypatch.setattr(torch, "get_num_threads", lambda: threads)
        stream = semraft.Stream(semraft.load(), fast=True, frames_per_s=10.0)
        last = [stream.push(pair.sample.image1) for pair in islice(drive_pairs(), 6)][-1]
        return last.flow, last.scene.moving, last.depth_m, last.speed_m_s, len(shrunk)

    expected = run(3)
    assert shrunk  # The count shows that the rough flow of a pair is computed once.
    monkeypatch.delattr(side_tasks, "thread_pool")
    np.testing.assert_equal(run(1), expected)
