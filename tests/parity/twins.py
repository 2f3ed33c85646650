"""torchvision's RAFT and semraft's with the same weights, and frames for both."""

import cv2
import numpy as np
import torch
from torch import Tensor, nn

from semraft.models.layouts import build_empty_model
from semraft.models.raft import RAFT
from semraft.models.weights import convert
from tests.helpers import REAL_DATA
from tests.parity import torchvision_shim

TORCHVISION = {"large": torchvision_shim.raft_large, "small": torchvision_shim.raft_small}


def make_pair(arch: str, flow_scale: float = 10.0, seed: int = 7) -> tuple[nn.Module, RAFT]:
    """Return torchvision's network and semraft's, with the same random weights and batch norm statistics.

    The flow head is scaled up, because an untrained network's flow stays within one feature pixel and would
    hide errors in the lookup.
    """
    torch.manual_seed(seed)
    theirs = TORCHVISION[arch](weights=None)
    for module in theirs.modules():
        if isinstance(module, nn.BatchNorm2d):
            nn.init.normal_(module.running_mean, std=0.2)
            nn.init.uniform_(module.running_var, 0.5, 2)
            nn.init.uniform_(module.weight, 0.5, 1.5)
            nn.init.normal_(module.bias, std=0.2)
    with torch.no_grad():
        theirs.update_block.flow_head.conv2.weight *= flow_scale
    found, state = convert(theirs.state_dict())
    assert found == arch
    ours = build_empty_model(arch)
    ours.load_state_dict(state)
    return theirs, ours


def textures(height: int, width: int, batch: int = 2) -> tuple[Tensor, Tensor]:
    """Return two smooth random images, of which the second is a shifted and noisy copy of the first."""
    generator = torch.Generator().manual_seed(3)
    coarse = torch.rand(batch, 3, height // 8 + 3, width // 8 + 3, generator=generator)
    image = nn.functional.interpolate(coarse, scale_factor=8, mode="bicubic").clamp(0, 1) * 255
    noise = 3 * torch.randn(batch, 3, height, width, generator=generator)
    return image[..., 3 : 3 + height, 5 : 5 + width], image[..., :height, :width] + noise


def real_frames(size: tuple[int, int] = (128, 256), scale: float = 0.4) -> tuple[Tensor, Tensor]:
    """Return a crop of KITTI's pair 000010, resized by `scale`, or textures if the pair is not available."""
    folder = REAL_DATA / "kitti2015" / "training" / "image_2"
    paths = [folder / "000010_10.png", folder / "000010_11.png"]
    if not all(path.is_file() for path in paths):
        return textures(*size, batch=1)
    frames = []
    for path in paths:
        image = cv2.resize(cv2.imread(str(path)), None, fx=scale, fy=scale, interpolation=cv2.INTER_AREA)
        image = np.ascontiguousarray(image[-size[0] :, : size[1], ::-1])
        frames.append(torch.from_numpy(image).permute(2, 0, 1)[None].float())
    return frames[0], frames[1]


def run_theirs(model: nn.Module, image1: Tensor, image2: Tensor, num_updates: int) -> list[Tensor]:
    flows: list[Tensor] = model(2 * (image1 / 255) - 1, 2 * (image2 / 255) - 1, num_flow_updates=num_updates)
    return flows
