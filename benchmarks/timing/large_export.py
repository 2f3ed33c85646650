"""Measure how `data describe` scales with a COCO file: `python -m benchmarks.timing.large_export`.

The images have 128x96 pixels and three polygons each. Times are CPU times.
"""

import json
import tempfile
import time
from pathlib import Path

import numpy as np

from semraft.data.datasets import own_files
from semraft.data.files.pictures import encode
from semraft.describe.description import write
from semraft.describe.folder import describe

COUNTS = (5000, 20_000)
HEIGHT, WIDTH = 96, 128


def write_export(root: Path, count: int) -> None:
    """Write unrelated images and their annotations."""
    rng = np.random.default_rng(0)
    images = []
    annotations = []
    for number in range(count):
        name = f"{number:012}.jpg"
        (root / name).write_bytes(encode(".jpg", rng.integers(0, 256, (HEIGHT, WIDTH), np.uint8)))
        images.append({"id": number, "file_name": name, "height": HEIGHT, "width": WIDTH})
        for category in range(3):
            polygon = rng.integers(0, HEIGHT, 12).tolist()
            annotations.append({"image_id": number, "category_id": category, "segmentation": [polygon]})
    categories = [{"id": number, "name": name} for number, name in enumerate(("car", "cone", "pothole"))]
    content = {"images": images, "annotations": annotations, "categories": categories}
    (root / "instances.json").write_text(json.dumps(content))


def main() -> None:
    """Print the time to describe each export, and to open it for training."""
    for count in COUNTS:
        with tempfile.TemporaryDirectory() as folder:
            root = Path(folder)
            write_export(root, count)
            start = time.process_time()
            write(describe(root), root)
            described = time.process_time()
            own_files.index(root, "train")
            opened = time.process_time()
            print(f"{count} images: describe {described - start:.1f} s, open {opened - described:.1f} s")


if __name__ == "__main__":
    main()
