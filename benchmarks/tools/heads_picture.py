"""Draw the outputs of a network with both heads, for a synthetic validation scene.

    python -m benchmarks.tools.heads_picture RUN

benchmarks/results/heads.md has the commands that train RUN.
The scene has the median fraction of correct classes.
"""

import sys

import numpy as np
from benchmarks.tools.pictures import colors, save

import semraft
from semraft.ops.classes import CLASSES

SCENES = 15


def mark(image: np.ndarray, mask: np.ndarray) -> np.ndarray:
    return np.where(mask[..., None], np.array([255, 160, 0], np.uint8), image // 2)


def draw(weights: str) -> None:
    model = semraft.load(weights)
    dataset = semraft.open_dataset("world", split="val", size=(160, 320))
    samples = [dataset[index] for index in range(SCENES)]
    results = [(sample, semraft.estimate(model, sample.image1, sample.image2)) for sample in samples]
    accuracies = [np.mean(estimate.labels1 == sample.labels1) for sample, estimate in results]
    sample, estimate = results[np.argsort(accuracies)[SCENES // 2]]
    palette = np.zeros((256, 3), np.uint8)
    palette[: len(CLASSES)] = [entry.color for entry in CLASSES]
    tiles = {
        "image 1": sample.image1,
        "predicted flow": colors(estimate.flows[-1], sample),
        "predicted classes": palette[estimate.labels1],
        "predicted occlusion": mark(sample.image1, estimate.occluded1),
        "image 2": sample.image2,
        "ground-truth flow": colors(sample.flow, sample),
        "ground-truth classes": palette[sample.labels1],
        "ground-truth occlusion": mark(sample.image1, sample.occluded1),
    }
    save("heads.jpg", tiles, 4, 320)


if __name__ == "__main__":
    draw(sys.argv[1])
