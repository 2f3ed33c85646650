"""The tables of docs/divergence.md and docs/answer.md on the mask head."""

import numpy as np
from benchmarks.results.mask_head.curves import Curve, Result, find_best, find_collapse, load_runs
from benchmarks.results.mask_head.runs import SEEDS
from benchmarks.results.tables import Table

from semraft.results.analysis.statistics import Sums, crossed_interval

QUICK_TITLES = {
    **{f"v1-seed{seed}": "none" for seed in SEEDS},
    "float32": "softmax in float32",
    "no-v1": "no V1",
    "factor": "with the factor 0.25",
    "half-motion": "half the motion",
    "whole-error": "rougher coarse flow",
}


def build_long_table(curve: Curve) -> Table:
    """Describe the start, the best step, the collapse and the end of a run."""
    moments = {
        "start": curve[0],
        "best": find_best(curve),
        "collapse": find_collapse(curve),
        "last step": curve[-1],
    }
    rows = []
    for title, row in moments.items():
        if row:
            errors = (row["train_epe"], row["epe"], 100 * row["1px"])
            mask = (row["upsampling_mean_logit"], row["upsampling_top_weight"])
            rows.append([title, row["step"], row["summed_rate"], *errors, *mask])
    columns = {
        "moment": "",
        "step": ",d",
        "summed rate": ".2f",
        "training EPE, px": ".2f",
        "held-out EPE, px": ".2f",
        "held-out within 1 px, %": ".1f",
        "mean logit": ".0f",
        "top weight": ".2f",
    }
    return Table(columns, rows)


def build_quick_table(runs: dict[str, Result]) -> Table:
    """Give the collapse of each quick run, and its error before and after it."""
    rows = []
    for name, title in QUICK_TITLES.items():
        curve = runs[name]["curve"]
        last = curve[-1]
        collapse = find_collapse(curve)
        rates = (collapse["summed_rate"] if collapse else "no collapse", last["summed_rate"])
        mask = (last["upsampling_mean_logit"], last["upsampling_top_weight"])
        rows.append([f"`{name}`", title, *rates, find_best(curve)["epe"], last["epe"], *mask])
    columns = {
        "run": "",
        "change": "",
        "summed rate at the collapse": ".1f",
        "at the end": ".1f",
        "best EPE, px": ".2f",
        "final EPE, px": ".2f",
        "final mean logit": ".1f",
        "final top weight": ".2f",
    }
    return Table(columns, rows)


def build_sound_table(runs: dict[str, Result]) -> Table:
    """Compare V1 with the base and with its control, with intervals over seeds and scenes."""
    rows = []
    for region in ("all pixels", "class boundaries"):
        base, control, v1 = (read_sums(runs, loss, region) for loss in ("base", "v1-no-labels", "v1"))
        rows += [
            [region, "base", pool(base), "", ""],
            ["", "V1's control", pool(control), describe_difference(control, base), ""],
            ["", "V1", pool(v1), describe_difference(v1, base), describe_difference(v1, control)],
        ]
    columns = ("scored on", "loss", "EPE, px", "against the base", "against its control")
    return Table(dict.fromkeys(columns, ".3f"), rows)


def read_sums(runs: dict[str, Result], loss: str, region: str) -> Sums:
    """Return the summed errors and the pixels of a loss, by seed and scene."""
    scenes = np.array([runs[f"sound-{loss}-seed{seed}"]["scenes"][region] for seed in SEEDS])
    return Sums(scenes[..., :1], scenes[..., 1:])


def pool(sums: Sums) -> float:
    return float(sums.totals.sum() / sums.weights.sum())


def describe_difference(variant: Sums, reference: Sums) -> str:
    """Format a difference with its 95 % interval, in bold if that excludes zero."""
    difference, low, high, *_ = (part.item() for part in crossed_interval(variant, reference, np.eye(1)))
    emphasis = "**" if low * high > 0 else ""
    return f"{emphasis}{difference:+.3f}{emphasis} ({low:+.3f} to {high:+.3f})"


def build_tables() -> dict[str, Table]:
    """Return the tables of the stored runs, by name."""
    runs = load_runs()
    return {
        "mask-head-long": build_long_table(runs["original"]["curve"]),
        "mask-head-quick": build_quick_table(runs),
        "mask-head-sound": build_sound_table(runs),
    }
