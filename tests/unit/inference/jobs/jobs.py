"""Networks for quick jobs, ways to interrupt a job, and readers of its files."""

import os
import threading
from functools import partial
from pathlib import Path

import pytest
import torch

import semraft
from semraft.inference.jobs import steps
from semraft.storage.output_folder import RECORD
from tests.systems import kill_this_process
from tests.unit.data.frames.clips import frame, write_clip

predict_plain = partial(semraft.predict_files, finish="none")
"""Writes the network's own flow."""


class Shift(torch.nn.Module):
    """A network that predicts a constant flow, counts its calls, and must not run twice at once."""

    def __init__(self, px=1.0):
        super().__init__()
        self.px, self.calls, self.busy = torch.nn.Parameter(torch.tensor(px)), [], threading.Lock()

    def forward(self, image1, image2, num_updates=1):
        assert self.busy.acquire(blocking=False)
        threading.Event().wait(0.002)
        self.calls.append(1)
        self.busy.release()
        return [self.px + 0 * image1[:, :2]]


def contents(folder):
    files = (path for path in folder.rglob("*") if path.is_file())
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in files}


def stop_at(name, monkeypatch):
    """Interrupt the first job that reaches the pair with this name, and return the names of all pairs."""
    solve = steps.Steps.solve
    solved = []

    def stop_once(self, task, **options):
        solved.append(task.pair.name)
        if task.pair.name == name and solved.count(name) == 1:
            raise KeyboardInterrupt
        return solve(self, task, **options)

    monkeypatch.setattr(steps.Steps, "solve", stop_once)
    return solved


@pytest.fixture
def videos(tmp_path):
    (tmp_path / "videos").mkdir()
    for name, count in (("a", 4), ("b", 6), ("d", 5)):
        write_clip(tmp_path / "videos" / f"{name}.mp4", [frame(number + count) for number in range(count)])
    (tmp_path / "videos" / "c.mp4").write_bytes(b"not a video")
    return tmp_path / "videos"


def results_in(out):
    """The record lists the files in the order in which they were written."""
    found = contents(out)
    return found | {RECORD: sorted(set(found[RECORD].splitlines()))}


def make_mortal(mark):
    """Return a network that kills the first other process in which it gets a third pair."""
    parent = os.getpid()

    class Mortal(torch.nn.Module):  # Like a class of a script, it cannot be imported.
        def __init__(self):
            super().__init__()
            self.px = torch.nn.Parameter(torch.tensor(0.01))
            self.calls = []

        def forward(self, image1, image2, num_updates=1):
            self.calls.append(1)
            if os.getpid() != parent and len(self.calls) == 3 and not os.path.exists(mark):
                Path(mark).touch()
                kill_this_process()
            return [self.px * (image2 - image1)[:, :2]]

    return Mortal()
