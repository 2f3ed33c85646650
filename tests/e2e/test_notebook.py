"""The notebook runs in an empty folder, here with two steps on smaller images."""

import json
import re
import sys
import tempfile
from pathlib import Path
from types import SimpleNamespace

import cv2
import numpy as np
import pytest

NOTEBOOK = Path(__file__).parents[2] / "docs" / "notebooks" / "two-images.ipynb"
SMALLER = {"SIZE": (64, 96), "STEPS": 2, "PAIRS": 1}


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_the_notebook_trains_and_shows_three_versions(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    shown = []
    monkeypatch.setitem(sys.modules, "IPython.display", SimpleNamespace(Image=shown.append))
    cells = json.loads(NOTEBOOK.read_text("utf-8"))["cells"]
    source = "\n".join("".join(cell["source"]) for cell in cells if cell["cell_type"] == "code")
    for name, value in SMALLER.items():
        source = re.sub(rf"(?m)^{name} = .*", f"{name} = {value}", source)
    names = {}
    exec(source, names)
    images = [cv2.imdecode(np.frombuffer(data, np.uint8), cv2.IMREAD_COLOR) for data in shown]
    assert [image.shape for image in images] == [(64, 96 * panels, 3) for panels in (2, 4, 4)]
    assert not np.array_equal(names["flows"]["base"], names["flows"]["v1"])
