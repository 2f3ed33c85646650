"""Train the selector of the scene estimation on synthetic scenes, on one core.

    python -m benchmarks.tools.train_selector [--out FILE] [--scenes 470] [--steps 6200]

By default it overwrites the included weights. It needs about 6 GB of memory. Run it after a change to the
proposals or to the evidence, and keep the new weights only if they also win on drives. A selector that is
better on single pairs can mark a freeway as moving, which `benchmarks.results.depth --parts road lane` shows.
For that reason, the included weights come from release 0.8.0.
"""

import argparse
import os
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from semraft.inference.estimator.scene.picture.quality import measure_picture

os.environ.setdefault("OMP_NUM_THREADS", "1")

import cv2
import numpy as np
import torch
from benchmarks.tools import selector_inputs
from safetensors.torch import save_file
from torch.nn import functional as F
from tqdm import tqdm

import semraft
from semraft import runtime
from semraft.inference.estimator.imaging.levels import standardize
from semraft.inference.estimator.scene.choice.evidence import (
    CHANNELS,
    COUNT,
    PER_PROPOSAL,
    collect_evidence,
    describe_pair,
)
from semraft.inference.estimator.scene.choice.proposals import (
    add_labels,
    match_pair,
    propose,
    rate_candidates,
)
from semraft.inference.estimator.scene.choice.ratings import to_cells
from semraft.inference.estimator.scene.choice.selector import CONFIDENCE, MOVING, WEIGHTS, Selector
from semraft.inference.estimator.scene.correspondence.matching import HALF, length
from semraft.inference.estimator.scene.inputs import SceneInputs
from semraft.sample.geometry.types import SceneOptions

BATCH, CROP = 4, (56, 136)
STAGES = "dis", "road", "near_objects", "unlabeled_objects", "static_scene"


class Example(NamedTuple):
    """The evidence of one input and its training targets, on the cells, in half precision."""

    evidence: torch.Tensor
    costs: torch.Tensor
    outliers: torch.Tensor
    moving: torch.Tensor
    weights: torch.Tensor


def make_example(case: selector_inputs.Input, rng: np.random.Generator) -> Example:
    """Compute the proposals of an input, and compare each with the ground truth."""
    sample = case.sample
    # The selector must also work with a stage turned off.
    options = SceneOptions(**({str(rng.choice(STAGES)): False} if rng.random() < 0.08 else {}))
    levels = measure_picture(sample.image1, sample.image2)
    images = [standardize(image, levels) for image in (sample.image1, sample.image2)]
    inputs = SceneInputs(*images, case.flow, case.objects, replace(case.hints, levels=levels))
    proposals = propose(match_pair(inputs, options), inputs.hints, options)
    if case.objects is not None:
        proposals = add_labels(proposals, case.objects, case.hints, options)
    if (road := proposals.geometry.road) is not None:  # Real ground has a camber, curbs and slopes.
        relief = rng.uniform(0, 0.05) * selector_inputs.smooth_noise(rng, road.shape, 4)[..., 0]
        uneven = proposals.geometry.camera.targets((road * (1 + relief)).clip(0).astype(np.float32))
        proposals = proposals._replace(candidates=proposals.candidates._replace(road=uneven))
    flow_gt = sample.flow[HALF].transpose(2, 0, 1)
    valid = sample.valid[HALF] & (True if case.hints.fixed is None else ~case.hints.fixed[HALF])
    errors = np.stack([length(targets - proposals.pair.pixels - flow_gt) for targets in proposals.candidates])
    relative = errors / np.maximum(3, 0.05 * length(flow_gt))
    # The three terms stand for the outlier rate, the endpoint error and subpixel accuracy.
    costs = relative**3 / (1 + relative**3) + 0.015 * errors.clip(0, 40) + 0.3 * errors / (errors + 0.5)
    # Without this weight, the few scenes in which the geometry fails would make the selector too cautious.
    weight = 0.5 / (0.2 + costs[1:].min(axis=0)[valid].mean())
    maps = (
        costs * valid,
        relative > 1,
        sample.moving1[HALF][None],
        (weight * valid * (1 + sample.moving1[HALF]))[None],
    )
    evidence = collect_evidence(rate_candidates(proposals), describe_pair(proposals))
    arrays = [evidence, *(np.stack([to_cells(plane) for plane in planes]) for planes in maps)]
    return Example(*(torch.from_numpy(array).half() for array in arrays))


def make_examples(indices: range, split: str) -> list[Example]:
    """Render scenes, and make an example of each of their inputs."""
    network, examples = semraft.load(), []
    for index in tqdm(indices, desc=f"{split} scenes", mininterval=10):
        sample, pair = selector_inputs.render(index, split)
        flow, rng = selector_inputs.network_flow(network, sample, index), np.random.default_rng(index)
        examples += [make_example(case, rng) for case in selector_inputs.inputs(sample, pair, flow, index)]
    return examples


def draw_batch(examples: list[Example], rng: np.random.Generator) -> Example:
    """Crop and mirror random examples. No channel of the evidence depends on left and right."""
    crops = []
    for index in rng.integers(len(examples), size=BATCH):
        top, left = (
            rng.integers(side - crop + 1)
            for side, crop in zip(examples[index].costs.shape[1:], CROP, strict=True)
        )
        crop = [maps[:, top : top + CROP[0], left : left + CROP[1]] for maps in examples[index]]
        crops.append([maps.flip(2) for maps in crop] if rng.random() < 0.5 else crop)
    return Example(*(torch.stack(maps).float() for maps in zip(*crops, strict=True)))


def selector_loss(logits: torch.Tensor, batch: Example) -> torch.Tensor:
    """Return the expected regret of the choice, plus cross-entropies for the choice and the two ratings."""
    regret = batch.costs - batch.costs.amin(dim=1, keepdim=True)
    choice = logits[:, :COUNT].log_softmax(dim=1)
    # The expected regret alone has no gradient for a proposal that is never chosen.
    wanted = regret.amax(dim=1, keepdim=True) * (-12 * regret).softmax(dim=1)
    loss = (choice.exp() * regret - 0.05 * wanted * choice).sum(dim=1)
    is_right = 1 - (choice.detach().exp() * batch.outliers).sum(dim=1)
    for channel, target in ((CONFIDENCE, is_right.clamp(0, 1)), (MOVING, batch.moving[:, 0])):
        loss = loss + 0.08 * F.binary_cross_entropy_with_logits(logits[:, channel], target, reduction="none")
    return (loss * batch.weights[:, 0]).mean()


def train(examples: list[Example], steps: int) -> Selector:
    """Train a selector from random weights."""
    torch.manual_seed(0)
    selector, rng = Selector().to(memory_format=torch.channels_last), np.random.default_rng(0)
    optimizer = torch.optim.AdamW(selector.parameters(), weight_decay=0.1, fused=True)
    schedule = torch.optim.lr_scheduler.OneCycleLR(optimizer, 3e-3, total_steps=steps, pct_start=0.08)
    for _ in tqdm(range(steps), desc="steps", mininterval=10):
        batch = draw_batch(examples, rng)
        # Real images shift the evidence, so the selector must not rely on its level. The proposals share
        # their shifts, because small differences between them do matter.
        shifts = 0.12 * torch.randn(BATCH, CHANNELS, 1, 1)
        shifts[:, : COUNT * PER_PROPOSAL] = shifts[:, :PER_PROPOSAL].repeat(1, COUNT, 1, 1)
        shifts[:, COUNT * PER_PROPOSAL :] /= 2
        evidence = batch.evidence.add_(shifts)
        loss = selector_loss(selector(evidence.contiguous(memory_format=torch.channels_last)), batch)
        optimizer.zero_grad()
        loss.backward()
        torch.nn.utils.clip_grad_norm_(selector.parameters(), 0.5)
        optimizer.step()
        schedule.step()
    return selector


@torch.no_grad()
def print_outliers(selector: Selector, examples: list[Example]) -> None:
    """Print the outlier rate of the given flow, of the selection, and of the best choice in each cell."""
    rates = []
    for example in examples:
        choice = selector(example.evidence[None].float())[0, :COUNT].argmax(dim=0, keepdim=True)
        outliers, valid = example.outliers.float(), example.weights[0] > 0
        maps = outliers[0], outliers.gather(0, choice)[0], outliers.amin(dim=0)
        rates.append([100 * float(outlier_map[valid].mean()) for outlier_map in maps])
    for name, first in (("network", 0), ("stronger", 1), ("faulty", 3)):
        print(
            "{}: Fl {:.1f} % given, {:.1f} % selected, {:.1f} % best".format(
                name, *np.mean(rates[first::4], axis=0)
            )
        )


def save(selector: Selector, path: Path) -> None:
    """Write the weights in half precision."""
    save_file({name: values.half().contiguous() for name, values in selector.state_dict().items()}, path)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--out", type=Path, default=WEIGHTS)
    parser.add_argument("--scenes", type=int, default=470)
    parser.add_argument("--steps", type=int, default=6200)
    options = parser.parse_args()
    torch.set_num_threads(1)
    cv2.setNumThreads(1)
    runtime.keep_freed_memory()
    selector = train(make_examples(range(options.scenes), "train"), options.steps)
    save(selector, options.out)
    print_outliers(
        selector, make_examples(range(options.scenes, options.scenes + 1 + options.scenes // 25), "val")
    )


if __name__ == "__main__":
    main()
