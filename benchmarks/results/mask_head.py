"""Test whether V1 and `half-softmax` collapse a mask head with the original study's batch and crop.

    python -m benchmarks.results.mask_head FOLDER --weights raft-small.pth --store
    python -m benchmarks.results.mask_head FOLDER --weights raft-small.pth --batch 1 --pan-px 60 --store

Only a head of RAFT large's width is trained, on the hidden states and the coarse flow of a RAFT small in
the procedural world. FOLDER keeps these. The learning rate is constant, and the run ends when the
sum of its rates equals the original study's at step 55,000, or when the weights have collapsed.
`--store` adds the curves to docs/results/mask_head.json, and docs/divergence.md has the conclusions.
"""

import argparse
import json
import math
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

import numpy as np
import torch
from torch import Tensor

import semraft
from semraft.config.recipes import STUDY
from semraft.losses.smoothness import semantic_smoothness_v1
from semraft.models.update import MaskHead, upsample_convex
from semraft.ops.upsampling_stats import sample_logits, upsampling_statistics
from semraft.results.diagnosis.upsampling import COLLAPSED_WEIGHT, TOP_WEIGHT
from semraft.runtime import keep_freed_memory
from semraft.studies.experiments.faults.half_softmax import upsample_with_half_softmax

RESULTS = Path(__file__).parents[2] / "docs/results/mask_head.json"
SUMMED_RATE = sum(STUDY.optim.rate_at(step) for step in range(55_000))
FRAME = (720, 1280)
TRAINING_SCENES = 30
HELD_OUT_SCENES = 4
WARM_UP_STEPS = 300
SCORES = 20
"""Number of times that a run is scored."""

Upsample = Callable[[Tensor, Tensor], Tensor]


class Crop(NamedTuple):
    """The input of the upsampling and the ground truth of one crop, as batches of one sample."""

    hidden: Tensor
    cells: Tensor
    truth: Tensor
    valid: Tensor
    labels1: Tensor
    labels2: Tensor


@torch.no_grad()
def compute_crops(weights: str, split: str, scenes: int) -> list[Crop]:
    """Run a RAFT small on two crops of each scene, and keep what it would upsample."""
    network = semraft.load(weights).eval()
    states = []
    network.update_block.register_forward_hook(lambda _, inputs, outputs: states.append((inputs, outputs)))
    world = semraft.open_dataset("world", split=split, size=FRAME)
    random = np.random.default_rng(0)
    height, width = STUDY.data.crop
    crops = []
    for pair in map(world.__getitem__, range(scenes)):
        for _ in range(2):
            top = random.integers(100, FRAME[0] - height)
            left = random.integers(FRAME[1] - width)
            arrays = (pair.image1, pair.image2, pair.flow, pair.valid, pair.labels1, pair.labels2)
            parts = [torch.tensor(array[None, top : top + height, left : left + width]) for array in arrays]
            image1, image2, truth = (part.permute(0, 3, 1, 2).float().contiguous() for part in parts[:3])
            network(image1, image2, num_updates=8, keep="last")
            (*_, flow), (hidden, change) = states[-1]
            states.clear()
            valid = parts[3] & (truth.norm(dim=1) < STUDY.loss.max_flow_px)
            crops.append(Crop(hidden, 8 * (flow + change), truth, valid, parts[4].long(), parts[5].long()))
    return crops


def with_pan(crop: Crop, deviation_px: float) -> Crop:
    """Add one random motion, which is mostly horizontal, to the coarse flow and to the ground truth."""
    pan = deviation_px * torch.randn(1, 2, 1, 1) * torch.tensor([1.0, 0.3]).view(2, 1, 1)
    return crop._replace(cells=crop.cells + pan, truth=crop.truth + pan)


def take_step(
    head: MaskHead, optimizer: torch.optim.Optimizer, batch: Sequence[Crop], upsample: Upsample, v1: float
) -> None:
    """Update the head with the flow loss and V1, which are both averaged over all pixels of the batch."""
    optimizer.zero_grad()
    for crop in batch:
        flow = upsample(crop.cells, head(crop.hidden, {}))
        loss = ((flow - crop.truth).abs().sum(dim=1) * crop.valid).mean()
        if v1:
            counted_frac = (crop.valid & (crop.labels1 == crop.labels2)).float().mean()
            loss = loss + v1 * counted_frac * semantic_smoothness_v1(flow, *crop[-2:], crop.valid)
        (loss / len(batch)).backward()
    optimizer.step()


@torch.no_grad()
def score(head: MaskHead, crops: Sequence[Crop]) -> dict[str, float]:
    """Return the EPE and the statistics of the mask."""
    masks = [head(crop.hidden, {}) for crop in crops]
    errors_px = [
        (upsample_convex(crop.cells, mask) - crop.truth).norm(dim=1)[crop.valid]
        for crop, mask in zip(crops, masks, strict=True)
    ]
    found = upsampling_statistics(sample_logits(torch.cat(masks), stride=2))
    found["epe"] = torch.cat(errors_px).mean()
    return {name: round(value.item(), 4) for name, value in found.items()}


def prepare(folder: Path, weights: str) -> tuple[list[Crop], list[Crop], MaskHead]:
    """Return the training crops, the held-out crops, and a head that has learned in float32 without V1."""
    torch.manual_seed(0)
    head = MaskHead(96, 256)
    file = folder / "prepared.pt"
    if not file.exists():
        training = compute_crops(weights, "train", TRAINING_SCENES)
        held_out = compute_crops(weights, "val", HELD_OUT_SCENES)
        optimizer = torch.optim.AdamW(head.parameters())
        for step in range(WARM_UP_STEPS):
            optimizer.param_groups[0]["lr"] = 3e-3 * (1 - step / WARM_UP_STEPS)
            take_step(head, optimizer, [training[torch.randint(len(training), ())]], upsample_convex, v1=0)
        folder.mkdir(parents=True, exist_ok=True)
        torch.save(([*map(tuple, training)], [*map(tuple, held_out)], head.state_dict()), file)
    training, held_out, state = torch.load(file, mmap=True)
    head.load_state_dict(state)
    return [Crop(*crop) for crop in training], [Crop(*crop) for crop in held_out], head


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--weights", required=True, help="the RAFT small whose states a new FOLDER gets")
    parser.add_argument("--rate", type=float, default=2e-3, help="the learning rate")
    parser.add_argument("--batch", type=int, default=STUDY.optim.batch)
    parser.add_argument("--pan-px", type=float, default=0.0, help="the deviation of an added, random pan")
    parser.add_argument("--store", action="store_true")
    options = parser.parse_args()
    keep_freed_memory()
    torch.set_flush_denormal(True)  # Collapsed weights would otherwise be slow to compute.
    training, held_out, head = prepare(options.folder, options.weights)
    optimizer = torch.optim.AdamW(head.parameters(), options.rate, weight_decay=STUDY.optim.weight_decay)
    steps = math.ceil(SUMMED_RATE / options.rate / SCORES) * SCORES
    motion_px = torch.cat([crop.truth.norm(dim=1)[crop.valid] for crop in training]).mean().item()
    torch.manual_seed(1)
    began_s = time.process_time()
    curve = []
    for step in range(steps + 1):
        if step % (steps // SCORES) == 0:
            curve.append({"step": step, **score(head, held_out)})
            print(curve[-1], f"{time.process_time() - began_s:.0f} s", flush=True)
            if step == steps or curve[-1][TOP_WEIGHT] > COLLAPSED_WEIGHT:
                break
        drawn = torch.randint(len(training), (options.batch,)).tolist()
        batch = [with_pan(training[at], options.pan_px) for at in drawn]
        take_step(head, optimizer, batch, upsample_with_half_softmax, v1=1)
    if options.store:
        settings = {name: getattr(options, name) for name in ("rate", "batch", "pan_px")}
        stored = json.loads(RESULTS.read_text("utf-8")) if RESULTS.exists() else []
        runs = [run for run in stored if run["settings"] != settings]
        minutes = round((time.process_time() - began_s) / 60, 1)
        runs.append(
            {"settings": settings, "motion_px": round(motion_px, 1), "cpu_minutes": minutes, "curve": curve}
        )
        RESULTS.write_text(json.dumps(runs, indent=1) + "\n", "utf-8")


if __name__ == "__main__":
    main()
