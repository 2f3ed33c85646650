"""Draw the outputs of a network with both heads, for a synthetic validation scene.

    python -m benchmarks.tools.heads_picture RUN

These commands train RUN in about six CPU minutes:

    semraft data synthesize viper --layout viper --train 150 --val 30 --size 160 320
    semraft train viper-heads --data.root viper --data.validation viper --weights raft-small.pth \\
        --data.crop 128 256 --optim.batch 2 --optim.steps 300 --num-updates 6 --validation-updates 12 \\
        --model.recompute nothing

The EPE falls from 1.81 to 1.11 px. The mIoU reaches 58.8 %, and the F1 of covered pixels 31.9 %.
"""

import sys

import numpy as np
from benchmarks.tools.pictures import colors, save

import semraft
from semraft.ops.classes import CLASSES


def mark(image: np.ndarray, mask: np.ndarray) -> np.ndarray:
    return np.where(mask[..., None], np.array([255, 160, 0], np.uint8), image // 2)


def draw(weights: str, index: int = 0) -> None:
    sample = semraft.open_dataset("world", split="val", size=(160, 320))[index]
    found = semraft.estimate(semraft.load(weights), sample.image1, sample.image2)
    palette = np.zeros((256, 3), np.uint8)
    palette[: len(CLASSES)] = [entry.color for entry in CLASSES]
    tiles = {
        "image 1": sample.image1,
        "predicted flow": colors(found.flows[-1], sample),
        "predicted classes": palette[found.labels1],
        "predicted occlusion": mark(sample.image1, found.occluded1),
        "image 2": sample.image2,
        "ground-truth flow": colors(sample.flow, sample),
        "ground-truth classes": palette[sample.labels1],
        "ground-truth occlusion": mark(sample.image1, sample.occluded1),
    }
    save("heads.jpg", tiles, 4, 320)


if __name__ == "__main__":
    draw(sys.argv[1])
