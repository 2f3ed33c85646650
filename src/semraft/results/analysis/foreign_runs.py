"""Runs of other training code, of which only the curves or the checkpoints are known."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from pathlib import Path

from semraft.results.analysis.runs import Run
from semraft.results.analysis.steps import validated_steps
from semraft.runs.foreign.curves import Curves, read_curves


def load_curves(files: Sequence[Path], names: str = "", roots: Collection[Path] = ()) -> list[Run]:
    """Load the runs that `read_curves` finds."""
    return list(map(make_run, read_curves(files, names, roots)))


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
        earlier_attempts=list(map(make_run, curves.earlier)),
    )
    return replace(run, steps=max(validated_steps(run), default=run.last_step))


def find_shared_step(runs: Sequence[Run]) -> int | None:
    """Return the last step at which two variants were validated, or any run if there is only one variant."""
    variants: dict[int, set[str]] = {}
    for run in runs:
        for step in validated_steps(run):
            variants.setdefault(step, set()).add(run._variant)
    needed = min(2, len(set[str]().union(*variants.values())))
    return max((step for step in variants if len(variants[step]) >= needed), default=None)
