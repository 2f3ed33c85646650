"""The small network that chooses among the proposals."""

from functools import cache
from pathlib import Path
from typing import Any

import torch
from jaxtyping import Float
from safetensors.torch import load_file
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.inference.estimator.scene.choice.evidence import CHANNELS, COUNT

WEIGHTS = Path(__file__).with_name("selector.safetensors")
"""The included weights, which `python -m benchmarks.tools.train_selector` writes."""
CONFIDENCE = COUNT
"""The output channel that follows the logits of the proposals."""
MOVING = COUNT + 1
"""The last output channel."""


def _convolution(inputs: int, outputs: int, size: int = 3, stride: int = 1) -> nn.Module:
    return nn.Sequential(nn.Conv2d(inputs, outputs, size, stride, size // 2), nn.ReLU(inplace=True))


class Selector(nn.Module):
    """A U-Net over the evidence, with a global branch that rates the overall quality of the input flow."""

    def __init__(self, width: int = 32) -> None:
        super().__init__()
        self.stem = nn.Sequential(_convolution(CHANNELS, width, 1), _convolution(width, width, 1))
        self.down = nn.ModuleList(
            nn.Sequential(_convolution(width, width, stride=2), _convolution(width, width)) for _ in range(3)
        )
        self.overall = nn.Sequential(nn.Linear(2 * width, width), nn.ReLU(), nn.Linear(width, width))
        self.up = nn.ModuleList(_convolution(width, width, size) for size in (3, 3, 1))
        self.head = nn.Conv2d(width, COUNT + 2, 1)

    def forward(self, evidence: Float[Tensor, "B C h w"]) -> Float[Tensor, "B outputs h w"]:
        """Return the logits of the proposals, of the confidence and of the moving mask."""
        # As a product of matrices, the first layer also converts to channels_last, without a copy.
        first: Any = self.stem.get_submodule("0.0")
        cells = F.linear(evidence.flatten(2).mT, first.weight.flatten(1), first.bias).relu_()
        levels = [self.stem[1](cells.view(len(cells), *evidence.shape[2:], -1).permute(0, 3, 1, 2))]
        for block in self.down:
            levels.append(block(levels[-1]))
        means = torch.cat([levels[1].mean(dim=(2, 3)), levels[-1].mean(dim=(2, 3))], dim=1)
        features = levels.pop() + self.overall(means)[..., None, None]
        for block, skip in zip(self.up, levels[::-1], strict=True):
            features = block(F.interpolate(features, skip.shape[2:], mode="bilinear") + skip)
        # The rounding of this convolution would depend on the number of threads.
        logits = F.linear(features.movedim(1, -1), self.head.weight.flatten(1), self.head.bias)
        return logits.movedim(-1, 1)


@cache
def load_selector() -> Selector:
    """Load the included selector on the CPU, without drawing from the caller's random generator."""
    with torch.device("meta"):
        selector = Selector()
    weights = {name: values.float() for name, values in load_file(WEIGHTS).items()}
    selector.load_state_dict(weights, assign=True)
    return selector.to(memory_format=torch.channels_last).requires_grad_(False)
