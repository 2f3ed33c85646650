"""A study and a folder of videos on a Ray cluster of two hosts, one of which loses its power."""

import json

import pytest

from semraft.cli import main
from tests.cluster.hosts import ADDRESSES, wait_for
from tests.e2e.commands import lines
from tests.e2e.study_file import mine
from tests.unit.data.frames.clips import frame, write_clip
from tests.unit.inference.jobs.jobs import results_in

pytestmark = pytest.mark.slow

NETWORK = '''
"""A network that waits at its third pair on the test hosts, until the file `continue` exists."""

import socket
import time
from pathlib import Path

import torch

FOLDER = Path(__file__).parent


class Waiting(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.px = torch.nn.Parameter(torch.tensor(0.01))
        self.calls = 0

    def forward(self, image1, image2, num_updates):
        self.calls += 1
        if self.calls == 3 and socket.gethostname() in ("first", "second"):
            (FOLDER / f"paused-{socket.gethostname()}").touch()
            while not (FOLDER / "continue").exists():
                time.sleep(0.05)
        return [self.px * (image2 - image1)[:, :2]]


ARCHITECTURES = {"waiting": Waiting}
'''


@pytest.fixture
def nodes(hosts):
    """Start Ray with one core on each host."""
    pytest.importorskip("ray", reason="needs the extra `ray`")
    # With TPUs, Ray would ask a metadata server for their type.
    options = "--num-cpus 1 --resources '{\"TPU\": 0}' --object-store-memory 100000000 --disable-usage-stats"
    roles = ("--head --include-dashboard false", '--address "$RAY_HEAD"')
    for host, role in zip(hosts, roles, strict=True):
        host.start(
            f"ray start {role} --node-ip-address {ADDRESSES[host.name]} {options}", PAUSE_AT="4"
        ).finish()
    return hosts


def test_a_study_finishes_after_a_node_is_lost(nodes, tmp_path):
    first, second = nodes
    file = mine(tmp_path, steps=8, seeds=1)
    study = first.start(f"semraft study run {file} --out out --ray auto --checkpoint-every 3")
    runs = [tmp_path / "out" / "runs" / f"{name}-seed0" for name in ("base", "v1")]
    wait_for(lambda: all((run / "paused-4").exists() for run in runs), study)
    (moved,) = (run for run in runs if "second" in (run / "training.lock").read_text())
    second.power_off()
    for run in runs:
        (run / "continue").touch()
    study.finish()
    assert "first" in (moved / "training.lock").read_text()
    assert "--resume" in (tmp_path / "out" / "jobs" / f"{moved.name}.log").read_text()
    for run in runs:
        assert [line["step"] for line in lines(run) if line["split"] == "train"] == [2, 4, 6, 8]
    assert len(json.loads((tmp_path / "out" / "summary.json").read_text())["runs"]) == 2


def test_videos_give_the_files_of_one_host_after_a_node_is_lost(nodes, tmp_path, monkeypatch):
    first, second = nodes
    (tmp_path / "videos").mkdir()
    for name, count in (("a", 6), ("b", 7), ("c", 5)):
        write_clip(tmp_path / "videos" / f"{name}.mp4", [frame(number + count) for number in range(count)])
    (tmp_path / "waiting.py").write_text(NETWORK)
    command = "predict videos --plugin waiting.py --weights waiting --device cpu"
    job = first.start(f"semraft {command} --out there --ray auto")
    wait_for(lambda: all((tmp_path / f"paused-{host.name}").exists() for host in nodes), job)
    second.power_off()
    (tmp_path / "continue").touch()
    job.finish()
    monkeypatch.chdir(tmp_path)
    assert main.run([*command.split(), "--out", "here", "--jobs", "1"]) == 0
    assert results_in(tmp_path / "there") == results_in(tmp_path / "here")
