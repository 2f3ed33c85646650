"""The script examples/train_v1.py as a module, and files in the layouts that it reads."""

import benchmarks.tools.torchvision_here  # noqa: F401
import numpy as np
import pytest
from examples import train_v1 as script
from PIL import Image

from semraft.cli.main import run

__all__ = ["reads_kitti", "script", "synthesize", "write_labels"]

reads_kitti = pytest.mark.filterwarnings("ignore:The image decoding and encoding:DeprecationWarning")
"""torchvision's `KittiFlow` calls a decoder that torchvision itself has deprecated."""


def synthesize(root, layout, pairs, height, width):
    options = f"--layout {layout} --train {pairs} --val 0 --size {height} {width}"
    assert run(["data", "synthesize", str(root), *options.split()]) == 0
    return root


def write_labels(path, ids, palette=bytes(range(96))):
    image = Image.fromarray(np.asarray(ids, np.uint8))
    image.putpalette(palette)
    image.save(path)
