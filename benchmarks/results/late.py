"""Test whether the error rises late in training, from the folder of the study `late` (divergence.md).

    python -m benchmarks.results.late FOLDER [--json FILE]

The script prints the change of each variant's errors from the middle of training to the end, with the 95 %
interval over seeds. --json also writes the curves and verdicts of the runs.
"""

import json
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import tyro
from tyro.conf import Positional

from semraft.results.analysis.runs import Run
from semraft.results.analysis.statistics import paired_t
from semraft.results.analysis.summary import finished_runs
from semraft.results.analysis.variants import variants

CURVES = {"validation EPE": ("world-val", "epe"), "flow loss of training": ("train", "flow_loss")}
PARTS = 12
MIDDLE, END = slice(5, 7), slice(10, 12)
"""The compared twelfths of a run. The original study's runs began to get worse in the middle."""


def course(run: Run, split: str, metric: str) -> list[float]:
    """Return the mean of a metric in each twelfth of a run, without the validation before the first step."""
    steps, values = run.curve(split, metric)
    parts = (steps - 1) * PARTS // run.steps
    return [float(values[parts == part].mean()) for part in range(PARTS)]


def late_change(courses: list[list[float]]) -> str:
    """Format the middle, the end and the change with its interval, from the `course` of each seed."""
    middle, end = (np.array(courses)[:, part].mean(axis=1) for part in (MIDDLE, END))
    pct = paired_t(100 * (end / middle - 1))
    change = f"{pct.difference:+.1f} % ({pct.low:+.1f} to {pct.high:+.1f})"
    return f"{middle.mean():.3f} | {end.mean():.3f} | {change}"


@dataclass(frozen=True)
class Options:
    """The folder of the study, and the file for its curves."""

    folder: Positional[Path]
    json: Path | None = None


def main() -> None:
    options = tyro.cli(Options, description=__doc__)
    records = []
    print("| variant | seeds | error | middle | end | change |", "| --- " * 6 + "|", sep="\n")
    for variant, runs in variants(finished_runs(options.folder)).items():
        curves = [{name: course(run, *curve) for name, curve in CURVES.items()} for run in runs]
        for name in CURVES:
            print(
                f"| `{variant}` | {len(runs)} | {name} | {late_change([errors[name] for errors in curves])} |"
            )
        records += [
            {"variant": variant, "seed": run.seed, "verdict": run.verdict.get("state"), **errors}
            for run, errors in zip(runs, curves, strict=True)
        ]
    if options.json:
        options.json.write_text(json.dumps({"runs": records}, indent=1, allow_nan=False) + "\n")


if __name__ == "__main__":
    main()
