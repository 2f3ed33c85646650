"""Runs of other training code, of which only the curves or the checkpoints are known."""

import math
from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from statistics import median

from semraft.results.analysis.runs import Run
from semraft.results.analysis.steps import validated_steps
from semraft.runs.course import PERCENTAGES
from semraft.runs.foreign.curves import Curves, read_curves
from semraft.runs.scores import EPE

WINDOWS, STEADY_WINDOWS = 20, 50
"""The number of parts of a training curve without validations, for errors and for steadier percentages."""


def load_curves(files: Sequence[Path], names: str = "") -> list[Run]:
    """Load the runs in event files and exports. `names` is the pattern of `rename_places`."""
    return list(map(make_run, read_curves(files, names)))


def make_run(curves: Curves) -> Run:
    """Return a run without settings, which ends with its last validation."""
    named = curves.run
    run = Run(
        path=named.places[0],
        recipe=named.variant,
        seed=named.seed,
        steps=0,
        config={},
        environment={},
        logged=curves.logged,
        per_sample={},
        scenes={},
        verdict={},
        pair_files={},
        skipped=[],
        notes=curves.notes,
        _variant=named.variant,
        _foreign_name=named.name,
        other_curves=curves.others,
    )
    scores: dict[int, dict[str, float]] = {}
    for metric in (EPE, *PERCENTAGES):
        for step, value in smooth_training(run, metric).items():
            scores.setdefault(step, {})[metric] = value
    return replace(
        run, steps=max(validated_steps(run), default=run.last_step), fixed_pairs=dict(sorted(scores.items()))
    )


def smooth_training(run: Run, metric: str) -> dict[int, float]:
    """Return the median of a training metric up to each validation, because single batches vary widely."""
    logged = {step: row[metric] for step, row in run.logged.get("train", {}).items() if metric in row}
    ends = sorted({step for split in run.splits for step in run.logged[split]} - {0})
    if not ends:
        windows = STEADY_WINDOWS if metric in PERCENTAGES else WINDOWS
        ends = sorted(list(logged)[:: -math.ceil(len(logged) / windows) or 1])
    medians = {}
    for begin, end in pairwise([-1, *ends]):
        if values := [value for step, value in logged.items() if begin < step <= end]:
            medians[end] = median(list(filter(math.isfinite, values)) or [math.nan])
    return medians


def find_shared_step(runs: Sequence[Run]) -> int | None:
    """Return the last step at which two variants were validated, or any run if there is only one variant."""
    variants: dict[int, set[str]] = {}
    for run in runs:
        for step in validated_steps(run):
            variants.setdefault(step, set()).add(run._variant)
    needed = min(2, len(set[str]().union(*variants.values())))
    return max((step for step in variants if len(variants[step]) >= needed), default=None)
