"""Write the dashcams' planes as a `files` dataset, for examples/dashcam_study.py.

    python -m benchmarks.tools.planes_dataset DATA OUT

DATA is the folder of real data. All pairs form the split `val`, and the kinds of regions are its classes.
Each pair is listed as a scene of its own, because a verdict needs more scenes than there are clips.
"""

import argparse
import csv
from collections.abc import Sequence
from pathlib import Path

import numpy as np
from benchmarks.results.planes import KINDS, PlanePair, read_pairs
from benchmarks.results.real_pairs import read_video

from semraft.data.files.formats import write_flow
from semraft.data.files.pictures import write_ids, write_image
from semraft.sample import IGNORE_LABEL

COMMON_CLASSES = {"road": "road", "sky": "sky"}
"""The kinds that are common classes. The others become the dataset's own classes."""
FILE_NAMES = {"image1": "image1.png", "image2": "image2.png", "flow": "flow.flo", "labels1": "labels1.png"}


def write_dataset(pairs: Sequence[PlanePair], out: Path) -> None:
    """Write the files of all pairs, and the two tables that list them."""
    rows = []
    for pair in pairs:
        write_pair(pair, out / pair.name)
        paths = {column: f"{pair.name}/{name}" for column, name in FILE_NAMES.items()}
        rows.append(paths | {"zeros": "valid", "scene": pair.name, "split": "val"})
    write_table(out / "pairs.csv", rows)
    classes = [
        {"name": kind, "id": class_id, "common": COMMON_CLASSES.get(kind, "")}
        for class_id, kind in enumerate(KINDS)
    ]
    write_table(out / "classes.csv", [*classes, {"name": "void", "id": IGNORE_LABEL, "common": "ignored"}])


def write_pair(pair: PlanePair, folder: Path) -> None:
    """Write a pair's frames, and the flow and the labels of its regions."""
    (image1, image2), _ = read_video(pair.clip, pair.frame, pair.frame + 2)
    size = image1.shape[:2]
    flow = np.zeros((*size, 2), np.float32)
    labels = np.full(size, IGNORE_LABEL, np.uint8)
    for region in pair.regions:
        region_flow, mask = region.ground_truth(size)
        flow[mask] = region_flow[mask]
        labels[mask] = KINDS.index(region.kind)
    folder.mkdir(parents=True, exist_ok=True)
    write_image(folder / FILE_NAMES["image1"], image1)
    write_image(folder / FILE_NAMES["image2"], image2)
    write_flow(folder / FILE_NAMES["flow"], flow, labels != IGNORE_LABEL)
    write_ids(folder / FILE_NAMES["labels1"], labels)


def write_table(path: Path, rows: Sequence[dict]) -> None:
    with path.open("w", encoding="utf-8", newline="") as file:
        table = csv.DictWriter(file, rows[0])
        table.writeheader()
        table.writerows(rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("data", type=Path)
    parser.add_argument("out", type=Path)
    options = parser.parse_args()
    pairs = read_pairs(options.data)
    write_dataset(pairs, options.out)
    print(f"wrote {len(pairs)} pairs to {options.out}")


if __name__ == "__main__":
    main()
