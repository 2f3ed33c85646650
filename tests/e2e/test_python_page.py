"""The code examples on the pages about Python and plugins run."""

import re
import sys
from pathlib import Path

import benchmarks.tools.torchvision_here  # noqa: F401
import pytest

from tests.test_docs import DOCS, ROOT, files_of

SHORTER = {
    "    optimizer.step()\n": "    optimizer.step()\n    break\n",
    "batch_size=2, shuffle": "batch_size=1, shuffle",
    "/ 127.5 - 1)  #": "/ 127.5 - 1, 2)  #",
    'split="val")': 'split="val", size=(128, 128))',
    "batch.image1, batch.image2)": 'batch.image1, batch.image2, 1, finish="none")',
    "pairs=20": "pairs=1, num_updates=1",
    'optim={"steps": 200}': 'optim={"steps": 1, "batch": 1}, num_updates=1, validation_updates=1, data={'
    '"world": {"size": (64, 96)}, "crop": (64, 64), "validation_pairs": 1, "workers": 0}',
}
"""Text of the page and its replacement in the test, which does the same on less data."""


@pytest.mark.extended
def test_the_page_on_python_runs_from_top_to_bottom(tmp_path, monkeypatch):
    page = DOCS / "how-to" / "use-from-python.md"
    blocks = re.findall(r"```python\n(.*?)```", page.read_text("utf-8"), re.DOTALL)
    assert blocks[0].count("\n") <= 15
    code = "\n".join(blocks)
    for printed, shorter in SHORTER.items():
        assert printed in code
        code = code.replace(printed, shorter)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    for name, text in files_of(DOCS / "how-to" / "add-a-loss.md").items():
        Path(name).write_text(text)
    names = {}
    exec(code, names)
    assert all(parameter.grad.isfinite().all() for parameter in names["model"].parameters())
    assert names["colors"].shape == names["warped"].shape == (2, 3, 128, 128)
    assert "edge_loss" in Path("runs/edge/metrics.jsonl").read_text("utf-8")


@pytest.mark.parametrize("page", ["how-to/add-a-loss.md", "how-to/add-a-dataset.md", "reference/plugins.md"])
def test_a_page_shows_the_tested_example(page):
    shown = files_of(DOCS / page)
    assert shown
    assert shown == {name: (ROOT / "examples" / name).read_text("utf-8") for name in shown}
