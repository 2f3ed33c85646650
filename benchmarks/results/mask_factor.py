"""Measure how well the trial of `evaluate` tells a checkpoint that was trained without the factor 0.25.

    python -m benchmarks.results.mask_factor raft-kitti.pth FOLDER_OF_KITTI_2012

It fine-tunes only the mask head of the given weights, with and without the factor, on the frozen hidden
states of 16 pairs. A summed learning rate of 0.25 is the original study's at step 5,000.
"""

import sys
from dataclasses import replace

import torch

import semraft
from semraft.evaluation.mask_factor import capture_upsampling, measure_ratio
from semraft.models.update import upsample_convex
from semraft.ops.upsampling_stats import RAFT_FACTOR

PAIRS = 16
RATE = 1e-3
STEPS = (0, 25, 250, 750)
HEIGHT, WIDTH = 128, 192


def crop(pair: semraft.FlowSample) -> semraft.FlowSample:
    """Cut the middle of the lower part out of a pair without labels."""
    left = (pair.flow.shape[1] - WIDTH) // 2
    window = slice(-HEIGHT - 64, -64), slice(left, left + WIDTH)
    return replace(
        pair, **{name: getattr(pair, name)[window] for name in ("image1", "image2", "flow", "valid")}
    )


def loss_of(flow: torch.Tensor, pair: semraft.FlowSample, with_v1: bool) -> torch.Tensor:
    """Return the flow loss, and optionally V1 with the original study's weight."""
    loss = (flow - torch.tensor(pair.flow).movedim(-1, 0)).abs().sum(0)[torch.tensor(pair.valid)].mean()
    for dim in (-1, -2) if with_v1 else ():
        loss += (flow.diff(dim=dim).abs().sum(0) * (torch.tensor(pair.labels1).diff(dim=dim) == 0)).mean()
    return loss


def main(weights: str, kitti: str) -> None:
    """Print the ratio of the trial, and the norm of the last layer, after each of STEPS."""
    world = semraft.open_dataset("world", split="train", size=(HEIGHT, WIDTH))
    real = semraft.open_dataset("kitti-2012", kitti, split="val")
    data = {"world": [world[at] for at in range(PAIRS)], "kitti": [crop(real[at]) for at in range(PAIRS)]}
    for name, with_v1 in (("world", False), ("world", True), ("kitti", False)):
        model = semraft.load(weights)
        states: list[torch.Tensor] = []
        with model.mask_head.register_forward_pre_hook(lambda _, inputs, to=states: to.append(inputs[0])):
            cells = [capture_upsampling(model, pair)[0] for pair in data[name]]
        for factor in (RAFT_FACTOR, 1):
            model = semraft.load(weights)
            layers = model.mask_head.layers
            optimizer = torch.optim.AdamW(layers.parameters(), RATE, weight_decay=1e-5, fused=True)
            results = []
            for step in range(STEPS[-1] + 1):
                if step in STEPS:
                    results.append(f"{measure_ratio(model):.3f} ({layers[-1].weight.norm():.0f})")
                at = step % PAIRS
                flow = upsample_convex(cells[at], factor * layers(states[at]))[0]
                optimizer.zero_grad()
                loss_of(flow, data[name][at], with_v1).backward()
                torch.nn.utils.clip_grad_norm_(layers.parameters(), 1)
                optimizer.step()
            print(f"{name}{' with V1' * with_v1}, factor {factor}:", *results, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
