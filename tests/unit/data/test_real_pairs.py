"""The search for real pairs in benchmarks/results/real_pairs.py."""

from pathlib import Path

import numpy as np
from benchmarks.results.real_pairs import real_pairs

from semraft.data.files.formats import write_flow
from semraft.data.files.pictures import write_image


def make_middlebury(folder: Path, rng: np.random.Generator) -> None:
    folder.mkdir(parents=True)
    for name in ("frame10.png", "frame11.png"):
        write_image(folder / name, rng.integers(0, 256, (70, 90, 3), dtype=np.uint8))
    write_flow(folder / "flow10.flo", np.full((70, 90, 2), 3, np.float32))


def test_pairs_are_found_once(tmp_path: Path, rng: np.random.Generator) -> None:
    for name in ("a/Urban9", "b/Grove9", "copy/Urban9"):
        make_middlebury(tmp_path / name, rng)
    samples = real_pairs(tmp_path, [""])
    assert [sample.id for sample in samples] == ["middlebury/Grove9", "middlebury/Urban9"]
    assert [sample.id for sample in real_pairs(tmp_path, ["Urban", "Grove8"])] == ["middlebury/Urban9"]
