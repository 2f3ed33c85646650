"""Scored frames are known by their content."""

from pathlib import Path

import numpy as np
import pytest
from PIL import Image

import semraft
from semraft.cli.main import run


@pytest.mark.parametrize("suffix", ["ppm", "png"])
def test_other_frames_of_the_same_size_do_not_replace_the_scores(suffix, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for folder, brightness in (("dark", 10), ("copy", 10), ("bright", 200)):
        Path(folder).mkdir()
        for name in "ab":
            frame = Image.fromarray(np.full((64, 72, 3), brightness, np.uint8))
            frame.save(f"{folder}/{name}.{suffix}", compress_level=0)
        semraft.write_flow(f"{folder}/a.flo", np.ones((64, 72, 2), np.float32))
        rows = f"image1,image2,flow,split\na.{suffix},b.{suffix},a.flo,val\n"
        Path(folder, "pairs.csv").write_text(rows, "utf-8")
    command = ["evaluate", "zero", "--dataset", "files", "--json", "scores.json", "--root"]
    assert [run([*command, folder]) for folder in ("dark", "copy", "bright")] == [0, 0, 2]
