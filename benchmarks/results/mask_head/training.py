"""Pretrain and train the mask head."""

import time
from pathlib import Path

import numpy as np
import torch
from benchmarks.results.mask_head.crops import Crop, load_crops, save
from benchmarks.results.mask_head.curves import Curve, find_collapse
from benchmarks.results.mask_head.gradient import Objective, set_gradient
from benchmarks.results.mask_head.runs import Run
from benchmarks.results.mask_head.scores import score

import semraft
from semraft.config.recipes import STUDY
from semraft.models.fast.attach import attach_fast_paths
from semraft.models.update import MaskHead

PRETRAINING = Objective(v1_weight=0, is_half=False, factor=0.25)
PRETRAINING_STEPS = 500
SCORED_TRAINING_CROPS = 10


def pretrain(file: Path, crops: list[Crop]) -> MaskHead:
    """Return a head of RAFT large's width that has learned with the factor, in float32 and without V1."""
    torch.manual_seed(0)
    head = attach_fast_paths(MaskHead(crops[0].hidden.shape[1], 256))
    if not file.exists():
        optimizer = torch.optim.AdamW(head.parameters())
        for step in range(PRETRAINING_STEPS):
            optimizer.param_groups[0]["lr"] = 3e-3 * (1 - step / PRETRAINING_STEPS)
            set_gradient(head, draw_batch(crops, 1, seed=0, step=step), PRETRAINING)
            optimizer.step()
        save(head.state_dict(), file)
    head.load_state_dict(torch.load(file))
    return head


def draw_batch(crops: list[Crop], size: int, seed: int, step: int) -> list[Crop]:
    """Draw the crops of a step, which do not depend on where a run was resumed."""
    return [
        crops[index] for index in np.random.default_rng([seed, step]).choice(len(crops), size, replace=False)
    ]


def is_finished(run: Run, curve: Curve) -> bool:
    """Return whether a run has reached its last step, its time limit, or the end of its collapse."""
    collapse = find_collapse(curve)
    end = min(run.steps, collapse["step"] + run.steps_after_collapse) if collapse else run.steps
    return curve[-1]["step"] >= end or curve[-1]["cpu_s"] >= 3600 * run.max_cpu_hours


def train(name: str, run: Run, folder: Path, weights: str, threads: int = 1) -> Curve:
    """Train a run until it is finished, and resume it if `folder` has its state."""
    crop_folder = folder / "published" if run.is_published else folder
    training = load_crops(crop_folder, weights, "train", run.interval_s, run.error_frac)
    held_out = load_crops(crop_folder, weights, "val", run.interval_s, run.error_frac)
    scored = training[:: len(training) // SCORED_TRAINING_CROPS]
    if run.is_published:
        head = semraft.load(weights, device="cpu").mask_head.requires_grad_()
    else:
        head = pretrain(folder / f"pretrained-{run.interval_s:g}-{run.error_frac:g}.pt", training)
    optimizer = torch.optim.AdamW(head.parameters(), weight_decay=STUDY.optim.weight_decay)
    curve: Curve = []
    file = folder / "runs" / name / "state.pt"
    if file.exists():
        head_state, optimizer_state, curve = torch.load(file)
        head.load_state_dict(head_state)
        optimizer.load_state_dict(optimizer_state)

    while not (curve and is_finished(run, curve)):
        began_s = time.process_time()
        last = curve[-1] if curve else {"step": 0, "cpu_s": 0}
        stop = last["step"] + run.score_every if curve else 0
        for step in range(last["step"], stop):
            optimizer.param_groups[0]["lr"] = run.rate_at(step)
            set_gradient(
                head, draw_batch(training, STUDY.optim.batch, run.seed, step), run.objective, threads
            )
            optimizer.step()
        on_training = score(head, scored, run.objective.factor)
        curve.append(
            {
                "step": stop,
                "summed_rate": round(sum(map(run.rate_at, range(stop))), 4),
                "train_epe": on_training["epe"],
                "train_1px": on_training["1px"],
                **score(head, held_out, run.objective.factor),
                "cpu_s": round(last["cpu_s"] + time.process_time() - began_s, 1),
            }
        )
        save(head.state_dict(), file.with_name(f"head-{stop}.pt"))
        save((head.state_dict(), optimizer.state_dict(), curve), file)
        print(name, ", ".join(f"{key} {value:g}" for key, value in curve[-1].items()), flush=True)
    return curve
