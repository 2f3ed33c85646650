"""Time each decoder of benchmarks/results/heads.md on a KITTI frame, with the default threads.

    python -m benchmarks.timing.decoders --data FOLDER

The decoders are untrained, because their cost does not depend on their weights. The times exclude the
refinement, whose cost depends on the objects that a decoder finds.
"""

from functools import partial
from pathlib import Path
from statistics import median

import tyro
from benchmarks.timing.peers import time_in_turn
from benchmarks.timing.workloads import images

import semraft
from semraft.models.backbone import load_backbone
from semraft.models.network import FlowNetwork
from semraft.models.running.segmentation import class_probabilities
from semraft.models.running.settings import resolve_settings

CAMVID_HEIGHT = 360
DECODERS = {
    "none": (None, CAMVID_HEIGHT),
    "ResNet-18": ("timm/resnet18.a1_in1k", CAMVID_HEIGHT),
    "DINOv2": ("facebook/dinov2-small", CAMVID_HEIGHT),
    "DINOv2 at half the size": ("facebook/dinov2-small", CAMVID_HEIGHT // 2),
}
"""The backbone of each decoder, and the height of its training frames."""


def build_segmenter(backbone: str | None, training_height: int) -> FlowNetwork:
    """Add a decoder to the included weights."""
    model = semraft.load(device="cpu")
    model.add_heads(["segmentation"], 0, load_backbone(backbone) if backbone else None)
    model.decoder.frame_height.fill_(training_height)
    return model.eval()


def main(data: Path, size: tuple[int, int] = (375, 1242), rounds: int = 3) -> None:
    """Print the median wall time of each decoder in float32."""
    frame = images(size, data)[0][0].permute(1, 2, 0).byte().contiguous().numpy()
    settings = resolve_settings(semraft.load(device="cpu"), precision="float32")
    runs = {
        name: partial(class_probabilities, build_segmenter(*decoder), frame, settings)
        for name, decoder in DECODERS.items()
    }
    time_in_turn(runs, 1)  # This loads the kernels.
    for name, times_s in time_in_turn(runs, rounds).items():
        print(f"{name}: {median(times_s):.2f} s")


if __name__ == "__main__":
    tyro.cli(main)
