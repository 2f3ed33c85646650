"""The curves of the runs, as stored/mask_head.json holds them, and the collapse in a curve."""

import json
from pathlib import Path

import numpy as np

from semraft.results.diagnosis.upsampling import COLLAPSED_WEIGHT

STORED = Path(__file__).parents[1] / "stored" / "mask_head.json"

Row = dict[str, float]
Curve = list[Row]


def find_collapse(curve: Curve) -> Row | None:
    """Return the first row in which the top weight passes 0.9 from below.

    Without the factor, a head starts with sharp weights, which it softens at first.
    """
    is_sharp = np.array([row["upsampling_top_weight"] > COLLAPSED_WEIGHT for row in curve])
    (passes,) = np.nonzero(is_sharp[1:] & ~is_sharp[:-1])
    return curve[passes[0] + 1] if len(passes) else None


def find_best(curve: Curve) -> Row:
    """Return the row with the lowest held-out EPE."""
    return min(curve, key=lambda row: row["epe"])


def describe_outcome(curve: Curve) -> str:
    """State whether a run has collapsed, and what became of its error."""
    collapse = find_collapse(curve)
    outcome = f"collapsed at step {collapse['step']}" if collapse else "did not collapse"
    best_px = find_best(curve)["epe"]
    return (
        f"{outcome}. Its held-out EPE is {best_px:.2f} px at best, and {curve[-1]['epe']:.2f} px at the end."
    )


def load_runs() -> dict[str, Curve]:
    """Read the stored curves, by the name of the run."""
    return {
        name: [dict(zip(columns, row, strict=True)) for row in zip(*columns.values(), strict=True)]
        for name, columns in json.loads(STORED.read_text("utf-8")).items()
    }


def store_run(name: str, curve: Curve) -> None:
    """Replace the stored curve of a run. The file has one line per run, with its curve in columns."""
    runs = json.loads(STORED.read_text("utf-8"))
    runs[name] = {column: [row[column] for row in curve] for column in curve[0]}
    lines = ",\n".join(f"{json.dumps(key)}: {json.dumps(runs[key])}" for key in sorted(runs))
    STORED.write_text(f"{{\n{lines}\n}}\n", "utf-8")
