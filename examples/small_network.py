"""A complete small iterative network as a plugin.

semraft train world-base --plugin small_network.py --model.arch small-net
"""

import torch
from torch import nn
from torch.nn import functional as F

import semraft


def block(inputs, outputs, stride=1):
    return nn.Sequential(nn.Conv2d(inputs, outputs, 3, stride, 1), nn.GroupNorm(4, outputs), nn.ReLU())


class SmallNetwork(semraft.IterativeNetwork):
    """Three strided convolutions, a correlation lookup and a convolutional update."""

    levels = 2
    radius = 3

    def __init__(self):
        super().__init__()
        self.feature_encoder = nn.Sequential(
            block(3, 16, 2), block(16, 32, 2), block(32, 48, 2), nn.Conv2d(48, 48, 1)
        )
        window = self.levels * (2 * self.radius + 1) ** 2
        self.update_block = nn.Sequential(block(window + 48 + 2, 64), nn.Conv2d(64, 2, 3, padding=1))

    def features(self, image):
        return self.feature_encoder(image)

    def refine(self, pair):
        lookup = pair.lookup(self.levels, self.radius)
        flow = pair.initial_flow()  # It has 1/8 of the size, and its unit is 8 pixels.
        for _ in range(pair.num_updates):
            flow = flow.detach()
            flow = flow + self.update_block(torch.cat([lookup(flow), pair.features1, flow], dim=1))
            yield semraft.Refinement(8 * F.interpolate(flow, scale_factor=8, mode="bilinear"))


ARCHITECTURES = {"small-net": SmallNetwork}
