"""Train RAFT with and without V1 and `half-softmax`, to watch the convex upsampling collapse.

    semraft study run benchmarks/results/collapse.py
    semraft study run benchmarks/results/collapse.py --only v1,v1-half-softmax --seeds 1

It needs no download. Two things make it faster than the original study: an added pan, and a higher learning
rate for the mask head. benchmarks/results/divergence.md has the results and their limits.
"""

from functools import cache

import cv2
import numpy as np
import torch
from torch import Tensor, nn
from torch.nn.utils.parametrize import register_parametrization

import semraft
from semraft.config import RunConfig, WorldConfig, changed
from semraft.config.recipes import STUDY
from semraft.data.synthetic.world import world_dataset
from semraft.models.raft import RAFT, Layer
from semraft.models.update import MaskHead
from semraft.studies.built_in.original import with_v1_and_half_softmax
from semraft.studies.study import Study

PAN_PX = (240.0, 0.0)
"""A motion that is added to the ground truth and to the network's coarse flow, but is not in the images."""
HEAD_RATE_TIMES = 8.0
"""The learning rate of the mask head, as a multiple of the other layers' rate."""
WORLD = WorldConfig(size=(192, 384), interval_s=0.03)
SCENES = {"train": 48, "val": 16}
WINDOWS = {"train": 16, "val": 2}
"""Number of pairs that are cut from each scene."""
HEIGHT, WIDTH = 80, 128
MAX_ROLL_DEG = 2.5
MAX_ZOOM = 1.04


@cache
def render(split: str, scene: int) -> semraft.FlowSample:
    """Render a scene of the procedural world."""
    return world_dataset.index(WORLD, split)[scene]


def read(pair: semraft.Pair) -> semraft.FlowSample:
    """Cut a window from a scene, with a camera that also rolls and zooms between the frames."""
    split, scene, window = pair.id.split("/")
    whole = render(split, int(scene))
    random = np.random.default_rng([int(scene), int(window)])
    top = random.integers(48, WORLD.size[0] - HEIGHT - 8)
    left = random.integers(16, WORLD.size[1] - WIDTH - 16)
    inside = np.s_[top : top + HEIGHT, left : left + WIDTH]
    center = (float(left + WIDTH / 2), float(top + HEIGHT / 2))
    roll_deg = random.uniform(-MAX_ROLL_DEG, MAX_ROLL_DEG)
    camera = cv2.getRotationMatrix2D(center, roll_deg, random.uniform(1, MAX_ZOOM))
    camera[:, 2] -= (left, top)

    def warp(image: np.ndarray, interpolation: int) -> np.ndarray:
        size = (WIDTH, HEIGHT)
        return cv2.warpAffine(image, camera, size, flags=interpolation, borderMode=cv2.BORDER_REFLECT)

    pixels = np.stack(np.meshgrid(np.arange(WIDTH), np.arange(HEIGHT)), axis=-1)
    matches = (pixels + (left, top) + whole.flow[inside]) @ camera[:, :2].T + camera[:, 2]
    # The outermost cells are a third of so small a window, and their neighbors are padding without the pan.
    is_inner = np.pad(np.ones((HEIGHT - 16, WIDTH - 16), bool), 8)
    return semraft.FlowSample(
        id=pair.id,
        scene=pair.scene,
        dataset="panned",
        image1=whole.image1[inside],
        image2=warp(whole.image2, cv2.INTER_LINEAR),
        flow=(matches - pixels + PAN_PX).astype(np.float32),
        valid=whole.valid[inside] & ~whole.occluded1[inside] & is_inner,
        labels1=whole.labels1[inside],
        labels2=warp(whole.labels2, cv2.INTER_NEAREST),
    )


def index(root: object, split: str) -> semraft.FlowDataset:
    """Windows of the procedural world, whose ground truth includes the added pan."""
    pairs = tuple(
        semraft.Pair(id=f"{split}/{scene}/{window}", scene=f"{split}/{scene}", files={})
        for scene in range(SCENES[split])
        for window in range(WINDOWS[split])
    )
    return semraft.FlowDataset(
        name="panned", split=split, pairs=pairs, read=read, provides=frozenset({"labels1", "labels2"})
    )


class Faster(nn.Module):
    """Stores a weight divided by `HEAD_RATE_TIMES`, so that Adam moves it that many times as fast."""

    def forward(self, stored: Tensor) -> Tensor:
        return HEAD_RATE_TIMES * stored

    def right_inverse(self, weight: Tensor) -> Tensor:
        return weight / HEAD_RATE_TIMES


class PannedRAFT(RAFT):
    """The included RAFT small with a new mask head, which upsamples the coarse flow plus the pan."""

    is_pretrained = True

    def __init__(self) -> None:
        small = semraft.load("small")
        mask_head = MaskHead(small.update_block.channels[0], 128)
        for layer in (mask_head.layers[0], mask_head.layers[2]):
            register_parametrization(layer, "weight", Faster())
            register_parametrization(layer, "bias", Faster())
        super().__init__(
            arch="panned-raft",
            feature_encoder=small.feature_encoder,
            context_encoder=small.context_encoder,
            update_block=small.update_block,
            mask_head=mask_head,
            levels=small.levels,
            radius=small.radius,
        )

    def upsample(self, cells: Tensor, hidden: Tensor, mask_head: Layer | None) -> Tensor:
        pan = torch.tensor(PAN_PX, device=cells.device).view(2, 1, 1)
        return super().upsample(cells + pan, hidden, mask_head)


DATASETS = {"panned": index}
ARCHITECTURES = {"panned-raft": PannedRAFT}

BASE: RunConfig = changed(
    STUDY,
    data={
        "train": "panned",
        "validation": ("panned",),
        "validation_pairs": 32,
        "validate_on_train": True,
        "crop": (HEIGHT, WIDTH),
        "augment": {"enabled": False},
        "workers": 0,
    },
    model={"arch": "panned-raft", "recompute": "nothing"},
    optim={"steps": 240, "batch": 2, "learning_rate": 2e-4, "ema": 0.9},
    precision="float32",
    num_updates=3,
    validation_updates=3,
    log_every=12,
    validate_every=24,
)

study = Study(
    name="collapse",
    about="base and V1, each with and without the original code's softmax in float16",
    question="Does V1 make the flow worse if the upsampling's softmax is computed in float16?",
    variants=with_v1_and_half_softmax(BASE),
    base="base",
    seeds=(1, 2, 3),  # The settings were chosen with seed 0.
    may_differ=("loss", "altered"),
    against={"v1-half-softmax": "v1"},
    note=f"These runs are sped up. A pan of {PAN_PX[0]:g} px is added to the coarse flow and to its ground "
    f"truth, and the mask head learns {HEAD_RATE_TIMES:g} times as fast as the other layers.",
)
