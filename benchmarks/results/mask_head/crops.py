"""The data of the mask head: crops of synthetic drives, with what a RAFT would upsample in them."""

from pathlib import Path
from typing import Literal, NamedTuple

import numpy as np
import torch
from torch import Tensor
from torch.nn import functional as F

import semraft
from semraft.config.recipes import STUDY
from semraft.data.synthetic.world.driving_scene import scene
from semraft.models.encoder import STRIDE
from semraft.storage.atomic import atomic_write

VIPER_FRAME = (1080, 1920)
SCENES = {"train": 100, "val": 20}
CROPS_PER_SCENE = 2


class Crop(NamedTuple):
    """One crop, as batches of one sample. `cells` is the coarse flow, in pixels."""

    hidden: Tensor
    cells: Tensor
    truth: Tensor
    valid: Tensor
    labels1: Tensor
    labels2: Tensor


def load_crops(
    folder: Path, weights: str, split: Literal["train", "val"], interval_s: float, error_frac: float
) -> list[Crop]:
    """Return the crops of a split, which are computed once and kept in `folder`.

    The coarse flow keeps only `error_frac` of the network's error. The outermost 8 px are invalid, because
    their upsampling mixes in the padding, which a briefly pretrained head has not learned to avoid.
    """
    file = folder / f"crops-{split}-{interval_s:g}.pt"
    if not file.exists():
        save([tuple(crop) for crop in compute_crops(weights, split, interval_s)], file)
    crops = []
    for crop in map(Crop._make, torch.load(file, mmap=True)):
        cells = torch.lerp(coarse_truth(crop.truth, crop.valid), crop.cells, error_frac)
        valid = crop.valid & (torch.hypot(*crop.truth.unbind(1)) < STUDY.loss.max_flow_px)
        inner = F.pad(valid[:, STRIDE:-STRIDE, STRIDE:-STRIDE], (STRIDE,) * 4)
        crops.append(crop._replace(cells=cells.contiguous(), valid=inner))
    return crops


@torch.no_grad()
def compute_crops(weights: str, split: Literal["train", "val"], interval_s: float) -> list[Crop]:
    """Render scenes at the original's range of scales, and run a RAFT from their ground truth."""
    network = semraft.load(weights, device="cpu").eval()
    states = []
    network.update_block.register_forward_hook(lambda _, inputs, outputs: states.append((inputs, outputs)))
    random = np.random.default_rng(0)
    height, width = STUDY.data.crop
    crops = []
    for index in range(SCENES[split]):
        scale = 2 ** random.uniform(STUDY.data.augment.min_log2_scale, STUDY.data.augment.max_log2_scale)
        size = (round(VIPER_FRAME[0] * scale), round(VIPER_FRAME[1] * scale))
        pair = scene(0, index, size, split, interval_s=interval_s)
        for _ in range(CROPS_PER_SCENE):
            top = random.integers(size[0] - height)
            left = random.integers(size[1] - width)
            arrays = (pair.image1, pair.image2, pair.flow, pair.valid, pair.labels1, pair.labels2)
            parts = [torch.tensor(array[None, top : top + height, left : left + width]) for array in arrays]
            image1, image2, truth = (part.permute(0, 3, 1, 2).float().contiguous() for part in parts[:3])
            valid, labels1, labels2 = parts[3:]
            network(image1, image2, num_updates=4, flow_init=coarse_truth(truth, valid) / STRIDE, keep="last")
            (*_, flow), (hidden, change) = states[-1]
            states.clear()
            crops.append(Crop(hidden, STRIDE * (flow + change), truth, valid, labels1, labels2))
    return crops


def coarse_truth(truth: Tensor, valid: Tensor) -> Tensor:
    """Average the valid ground truth in each block of 8 x 8 pixels."""
    valid_frac = F.avg_pool2d(valid[None].float(), STRIDE)
    return F.avg_pool2d(truth * valid, STRIDE) / valid_frac.clamp(min=1 / STRIDE**2)


def save(value: object, file: Path) -> None:
    """Save a value, so that an interruption never leaves a partial file."""
    file.parent.mkdir(parents=True, exist_ok=True)
    with atomic_write(file) as opened:
        torch.save(value, opened)
