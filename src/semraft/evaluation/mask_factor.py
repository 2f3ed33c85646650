"""Checkpoints from code that lacks RAFT's factor 0.25 on the mask of the upsampling.

A file does not record the factor, and its tensors do not show it: a fine-tuning without the factor can begin
with the public weights. A trial can show it once the mask head has adapted to the missing factor.
"""

import os
from collections.abc import Collection, Iterable, Sequence
from functools import cache
from pathlib import Path
from statistics import geometric_mean
from typing import TypeGuard

import torch
from torch import Tensor

from semraft.config import WorldConfig
from semraft.data.synthetic.world import world_dataset
from semraft.models.iterative import IterativeNetwork
from semraft.models.kernel_choice import use_kernels
from semraft.models.network import FlowNetwork, reference_tensor
from semraft.models.update import MaskHead, upsample_convex
from semraft.ops.upsampling_stats import RAFT_FACTOR
from semraft.runs.find import run_of
from semraft.runs.foreign.files import is_own_run
from semraft.sample import FlowSample
from semraft.storage.paths import absolute_path, expand_home
from semraft.system.notices import option

TRIAL_SIZE = (128, 256)
TRIAL_PAIRS = 3
TRIAL_UPDATES = 6
MAX_RATIO = 0.99
"""A network gets a notice if the missing factor multiplies its error by less than this."""


def is_foreign_file(weights: object) -> bool:
    """Return whether weights are a file outside a run of semraft, so that its training code is unknown."""
    if not isinstance(weights, str) or not os.path.isfile(weights):
        return False
    run = run_of(Path(weights))
    return not (run and is_own_run(run))


def select_unscaled(weights: Iterable[object], patterns: Sequence[str] | None) -> set[str]:
    """Return the files that the option `unscaled_mask` selects. Without a pattern, it selects all of them.

    Raises:
        ValueError: A pattern selects no file.
    """
    if patterns is None:
        return set()
    files = [str(file) for file in weights if is_foreign_file(file)]
    selected = set()
    for pattern in patterns or ["*"]:
        if not (matches := _match(files, pattern)):
            raise ValueError(
                f"{option('unscaled_mask', pattern)} selects no checkpoint of other code: name files or "
                "folders among the weights, or a pattern such as 'v1*'"
            )
        selected.update(matches)
    return selected


def _match(files: Collection[str], pattern: str) -> list[str]:
    """Match a pattern with the files and their folders, but not with the folders that all of them share."""
    paths = {file: absolute_path(Path(file)) for file in files}
    named = Path(expand_home(pattern)).resolve()
    shared = set[Path]().union(*(path.parents for path in paths.values()))
    shared.intersection_update(*(path.parents for path in paths.values()))
    return [
        file
        for file, path in paths.items()
        for part in (path, *path.parents)
        if part.resolve() == named or (part not in shared and pattern and part.match(pattern))
    ]


@cache
def _trial_pairs() -> list[FlowSample]:
    world = world_dataset.index(WorldConfig(size=TRIAL_SIZE), "val")
    return [world[index] for index in range(TRIAL_PAIRS)]


@torch.no_grad()
def capture_upsampling(model: IterativeNetwork, pair: FlowSample) -> tuple[Tensor, Tensor]:
    """Run a network on a pair, and return the coarse flow and the mask of its last iteration."""
    captured = []

    def upsample(cells: Tensor, mask: Tensor) -> Tensor:
        captured.append((cells[:, :2], mask))
        return upsample_convex(cells, mask)

    device = reference_tensor(model).device
    images = (torch.tensor(image, device=device).movedim(-1, 0)[None] for image in (pair.image1, pair.image2))
    model._altered_upsampling = upsample
    try:
        with use_kernels("plain"):  # Compiling the kernels would take longer than these few passes.
            model(*images, TRIAL_UPDATES, keep="last", with_heads=False)
    finally:
        del model._altered_upsampling
    return captured[-1]


def can_try_factor(model: FlowNetwork) -> TypeGuard[IterativeNetwork]:
    """Return whether a network has RAFT's mask, and can run on the trial's pairs."""
    if model.plugin or not isinstance(model, IterativeNetwork):
        return False
    return isinstance(getattr(model, "mask_head", None), MaskHead) and model.conditioning == "none"


def measure_ratio(model: IterativeNetwork) -> float:
    """Return the EPE without the factor divided by the EPE with it, as a mean over a few synthetic pairs."""
    ratios = []
    for pair in _trial_pairs():
        cells, mask = capture_upsampling(model, pair)
        flows = upsample_convex(cells.repeat(2, 1, 1, 1), torch.cat([mask / RAFT_FACTOR, mask]))
        errors = (flows.cpu().movedim(1, -1) - torch.tensor(pair.flow)).norm(dim=-1)
        without, with_factor = errors[:, torch.tensor(pair.valid)].mean(dim=1)
        ratios.append((without / with_factor).nan_to_num(1, 1).item())
    return geometric_mean(ratios)


def describe_factor(model: FlowNetwork, weights: object, is_unscaled: bool) -> str:
    """Return a notice if a file is stated to lack the factor, or if a trial suggests that. Else return ""."""
    if is_unscaled:
        return f"taken as trained without RAFT's factor 0.25 ({option('unscaled_mask')})"
    if not (is_foreign_file(weights) and can_try_factor(model)) or measure_ratio(model) >= MAX_RATIO:
        return ""
    return (
        "a short test on synthetic pairs has a lower error without RAFT's factor 0.25 on the upsampling's "
        f"mask. If the training code lacked that factor, pass {option('unscaled_mask')}"
    )
