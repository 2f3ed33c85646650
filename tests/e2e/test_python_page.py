"""The code examples on the pages about Python and plugins run."""

import re
import sys
from pathlib import Path

import benchmarks.tools.torchvision_here  # noqa: F401
import pytest
import torch

import semraft
from semraft.data.files.pictures import write_image
from tests.manual import DOCS, ROOT, files_of
from tests.preloaded import start_python, wait_for_exit

BLOCKS = re.findall(r"(?s)```python\n(.*?)```", (DOCS / "python.md").read_text("utf-8"))
(PARALLEL,) = (block for block in BLOCKS if "init_process_group" in block)
SHORTER = {
    "    optimizer.step()\n": "    optimizer.step()\n    break\n",
    "batch_size=2, shuffle": "batch_size=1, shuffle",
    "/ 127.5 - 1)  #": "/ 127.5 - 1, 2)  #",
    'split="val")': 'split="val", size=(128, 128))',
    "batch.image1, batch.image2)": 'batch.image1, batch.image2, 1, finish="none")',
    "num_updates=12": "num_updates=1",
    "num_updates=24": "num_updates=1, pairs=1",
    "pairs=20": "pairs=1, num_updates=1",
    'optim={"steps": 200}': 'optim={"steps": 1, "batch": 1}, num_updates=1, validation_updates=1, data={'
    '"world": {"size": (64, 96)}, "crop": (64, 64), "validation_pairs": 1, "workers": 0}',
}
"""Text of the page and its replacement in the test, which does the same on less data."""


@pytest.mark.extended
def test_the_page_on_python_runs_from_top_to_bottom(tmp_path, monkeypatch):
    """test_readme.py runs the programs that read a video."""
    code = "\n".join(block for block in BLOCKS if block != PARALLEL and "drive.mp4" not in block)
    for printed, shorter in SHORTER.items():
        assert printed in code
        code = code.replace(printed, shorter)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    for name, text in files_of(DOCS / "extend.md").items():
        Path(name).write_text(text)
    pair = semraft.open_dataset("world", size=(96, 160))[0]
    write_image(Path("frame1.png"), pair.image1)
    write_image(Path("frame2.png"), pair.image2)
    names = {}
    exec(code, names)
    assert semraft.read_flow("flow.flo")[0].shape == names["scene"].flow.shape == (96, 160, 2)
    assert all(parameter.grad.isfinite().all() for parameter in names["model"].parameters())
    assert names["colors"].shape == names["warped"].shape == (2, 3, 128, 128)
    assert "edge_loss" in Path("runs/edge/metrics.jsonl").read_text("utf-8")
    for head in (names["network"].decoder, names["network"].occlusion_head):
        assert any(parameter.grad.any() for parameter in head.parameters())
    assert names["scores"].per_sample[0]["scene"] in names["scenes"]
    assert set(names["training"].indices).isdisjoint(names["held_out"].indices)


@pytest.mark.slow
def test_two_processes_train_one_network_on_different_batches(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    store = (tmp_path / "store").as_uri()
    processes = []
    for rank in (0, 1):
        code = PARALLEL + f"torch.save((batch.ids, network.state_dict()), '{rank}.pt')"
        for printed, shorter in {
            '"auto"': '"cpu"',
            '"gloo")': f'"gloo", {store!r}, rank={rank}, world_size=2)',
            "(128, 192))": "(64, 64)), size=(64, 96)",
            "num_updates=12": "num_updates=1",
            "optimizer.step()": "optimizer.step()\n    break",
        }.items():
            assert printed in code
            code = code.replace(printed, shorter)
        Path(f"rank{rank}.py").write_text(code, "utf-8")
        processes.append(start_python([f"rank{rank}.py"], tmp_path / f"{rank}.log", {}))
    assert list(map(wait_for_exit, processes)) == [0, 0], Path("0.log").read_text("utf-8")
    ids, weights = torch.load("1.pt")
    assert set(ids).isdisjoint(torch.load("0.pt")[0])
    torch.testing.assert_close(semraft.load("parallel.pth").state_dict(), weights, rtol=0, atol=0)
    assert not all(map(torch.equal, weights.values(), semraft.load().state_dict().values(), strict=True))


def test_the_page_on_plugins_shows_the_tested_examples():
    shown = files_of(DOCS / "extend.md")
    assert shown.keys() == {
        "edge_loss.py",
        "focal_loss.py",
        "my_drive.py",
        "small_network.py",
        "viper_edge.py",
    }
    assert shown == {name: (ROOT / "examples" / name).read_text("utf-8") for name in shown}
