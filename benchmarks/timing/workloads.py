"""The frames and the weights on which the networks are timed. The correlation's cost depends on the flow."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import torch
from torch import Tensor, nn
from torch.nn import functional as F

import semraft
from semraft.losses import sequence_loss


@dataclass(frozen=True)
class Work:
    """A workload: one training step or one prediction."""

    arch: str
    size: tuple[int, int]
    num_updates: int
    trains: bool = False

    @property
    def name(self) -> str:
        kind = "training step" if self.trains else "inference"
        return f"{kind} {self.arch} {self.size[0]}x{self.size[1]}, {self.num_updates} iterations"


def images(size: tuple[int, int], data: Path | None = None) -> tuple[Tensor, Tensor]:
    """Return the first pair of KITTI 2015 in the folder of real data, at this size.

    Without data, the pair is a smooth random image and a copy shifted by (5, 3) pixels.
    """
    if data is not None:
        files = sorted((data / "kitti2015/training/image_2").glob("*_1[01].png"))[:2]
        if len(files) < 2:
            raise SystemExit(f"--data {data}: there is no pair in kitti2015/training/image_2")
        frames = torch.from_numpy(np.stack([semraft.read_image(file) for file in files])).permute(0, 3, 1, 2)
        first, second = F.interpolate(frames.float(), size, mode="bilinear").contiguous().split(1)
        return first, second
    generator = torch.Generator().manual_seed(1)
    coarse = torch.rand(1, 3, size[0] // 8 + 3, size[1] // 8 + 3, generator=generator)
    image = F.interpolate(coarse, scale_factor=8, mode="bicubic").clamp(0, 1) * 255
    height, width = size
    return image[..., 3 : 3 + height, 5 : 5 + width].contiguous(), image[..., :height, :width].contiguous()


def build_network(arch: str, data: Path | None) -> nn.Module:
    """Return RAFT small with its authors' or the included weights, or another network with random ones."""
    if arch == "small":
        return semraft.load("small" if data is None else data / "weights/raft-small.pth", device="cpu")
    torch.manual_seed(0)
    return {"large": semraft.raft_large, "sea-raft-s": semraft.sea_raft_s}[arch]()


def prepare_semraft(work: Work, data: Path | None, bfloat16: bool = False) -> Callable[[], Tensor]:
    """Return a function that runs a workload once, and returns its flow."""
    model = build_network(work.arch, data).train(work.trains)
    pair = images(work.size, data)
    truth = torch.ones(1, 2, *work.size)

    def run() -> Tensor:
        with torch.set_grad_enabled(work.trains), torch.autocast("cpu", torch.bfloat16, bfloat16):
            flows = model(*pair, work.num_updates, keep="all" if work.trains else "last").flows
        if work.trains:
            model.zero_grad()
            sequence_loss(flows, truth, truth[:, 0] > 0).backward()
        return flows[-1].detach()

    return run
