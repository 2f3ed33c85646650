"""Measure the time that the checksums of the ground truth add to the start of a run.

Usage: python -m benchmarks.timing.fingerprint

The dataset has 13,000 training pairs and 200 validation pairs. Each has an uncompressed flow of 1920 x 1080
pixels and two label files. These are hard links to one file of each kind, so they come from the page cache.
The size in gigabytes gives the time on a slower disk.
"""

import tempfile
import time
from pathlib import Path

import cv2
import numpy as np

import semraft
from semraft.data.datasets import own_files
from semraft.storage.checksums import FRAME_ROLES
from semraft.training.records.data_fingerprints import sampled_pairs, truth_checksums

PAIRS = {"train": 13_000, "val": 200}
SOURCES = {"image1": "a.jpg", "image2": "a.jpg", "flow": "a.flo", "labels1": "a.png", "labels2": "a.png"}


def write_dataset(root: Path) -> None:
    """Write the table and the links."""
    rng = np.random.default_rng(0)
    semraft.write_flow(root / "a.flo", rng.random((1080, 1920, 2), np.float32))
    labels = rng.integers(0, 12, (135, 240), np.uint8).repeat(8, axis=0).repeat(8, axis=1)
    cv2.imwrite(str(root / "a.png"), labels)
    cv2.imwrite(str(root / "a.jpg"), labels)
    lines = [",".join([*SOURCES, "scene", "split"])]
    for split, count in PAIRS.items():
        for number in range(count):
            links = {f"{split}-{number}-{role}-{source}": source for role, source in SOURCES.items()}
            for link, source in links.items():
                (root / link).hardlink_to(root / source)
            lines.append(",".join([*links, split, split]))
    classes = [f"{number},class {number}," for number in range(12)]
    (root / "classes.csv").write_text("\n".join(["id,name,common", *classes]), "utf-8")
    (root / "pairs.csv").write_text("\n".join(lines), "utf-8")


def main() -> None:
    """Print one line of figures for each split."""
    with tempfile.TemporaryDirectory() as folder:
        write_dataset(Path(folder))
        for split in PAIRS:
            dataset = own_files.index(Path(folder), split)
            start_s = time.process_time()
            indices = sampled_pairs(dataset) if split == "train" else list(range(len(dataset)))
            truth_checksums(dataset, indices)
            cpu_s = time.process_time() - start_s
            size = sum(size for role, size in dataset.pairs[0].sizes().items() if role not in FRAME_ROLES)
            print(
                f"{split}: {len(indices)} pairs, {len(indices) * size / 1e9:.2f} GB, {cpu_s:.2f} CPU seconds"
            )


if __name__ == "__main__":
    main()
