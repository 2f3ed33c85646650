"""A plugin with small networks that have the habits of research code."""

import torch
from torch import nn
from torch.nn import functional as F

import semraft

TINY = {
    "data": {"world": {"size": (64, 96)}, "crop": (64, 64), "validation_pairs": 1, "workers": 0},
    "num_updates": 1,
    "validation_updates": 1,
    "saved_pairs": 0,
    "precision": "float32",
}
"""Options of `semraft.train` for the smallest run."""


def block(inputs, outputs, stride=1):
    return nn.Sequential(nn.Conv2d(inputs, outputs, 3, stride, 1), nn.BatchNorm2d(outputs), nn.ReLU())


class WithBatchNorm(semraft.IterativeNetwork):
    levels = 2

    def __init__(self):
        super().__init__()
        self.feature_encoder = nn.Sequential(block(3, 4, 4), block(4, 8, 2))
        self.update_block = nn.Sequential(block(2 * 9 + 2, 8), nn.Conv2d(8, 2, 3, padding=1))

    def features(self, image):
        return self.feature_encoder(image)

    def first_flow(self, pair):
        return pair.initial_flow()

    def refine(self, pair):
        lookup = pair.lookup(self.levels, 1)
        flow = self.first_flow(pair)
        for _ in range(pair.num_updates):
            flow = flow + self.update_block(torch.cat([lookup(flow), flow], dim=1))
            yield semraft.Refinement(8 * F.interpolate(flow, scale_factor=8, mode="bilinear"))


class Pyramid(nn.Module):
    """A plain module whose skip connection needs sides that are multiples of 32."""

    def __init__(self):
        super().__init__()
        self.fine = block(6, 4, 8)
        self.coarse = nn.Sequential(block(4, 4, 4), nn.ConvTranspose2d(4, 4, 4, 4))
        self.head = nn.Conv2d(8, 2, 3, padding=1)

    def forward(self, image1, image2, num_updates):
        fine = self.fine(torch.cat([image1, image2], dim=1) / 255)
        flow = self.head(torch.cat([fine, self.coarse(fine)], dim=1))
        return [8 * F.interpolate(flow, scale_factor=8, mode="bilinear")]


def loaded(network, prefix=""):
    """Overwrite the tensors whose names have this prefix, as loading a file would."""
    generator = torch.Generator().manual_seed(3)
    for name, value in network.state_dict().items():
        if name.startswith(prefix) and value.is_floating_point():
            value.copy_(torch.rand(value.shape, generator=generator) - 0.5 + name.endswith("running_var"))
    return network


def self_seeded():
    torch.manual_seed(0)
    return WithBatchNorm()


def self_frozen():
    network = loaded(WithBatchNorm(), "feature_encoder.")
    network.feature_encoder.requires_grad_(False)
    return network


ARCHITECTURES = {
    "random": WithBatchNorm,
    "self-seeded": self_seeded,
    "pretrained": lambda: loaded(WithBatchNorm()),
    "pretrained-plain": lambda: loaded(Pyramid()),
    "pretrained-encoder": lambda: loaded(WithBatchNorm(), "feature_encoder."),
    "new-encoder": lambda: loaded(WithBatchNorm(), "update_block."),
    "self-frozen": self_frozen,
    "my-raft": semraft.raft_tiny,
    "raft-with-head": lambda: semraft.raft_tiny().add_heads(["decoder"], 0),
}
