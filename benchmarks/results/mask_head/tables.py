"""The tables of benchmarks/results/divergence.md on the mask head."""

from benchmarks.results.mask_head.curves import Curve, find_best, find_collapse, load_runs
from benchmarks.results.mask_head.runs import SEEDS
from benchmarks.results.tables import Table

QUICK_TITLES = {
    **{f"v1-seed{seed}": "none" for seed in SEEDS},
    "float32": "softmax in float32",
    "no-v1": "no V1",
    "factor": "with the factor 0.25",
    "half-motion": "half the motion",
    "whole-error": "rougher coarse flow",
    "published": "the published head",
    "published-whole-error": "the same with rougher coarse flow",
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


def build_quick_table(runs: dict[str, Curve]) -> Table:
    """Give the collapse of each quick run, and its error before and after it."""
    rows = []
    for name, title in QUICK_TITLES.items():
        curve = runs[name]
        last = curve[-1]
        collapse = find_collapse(curve)
        rates = (collapse["summed_rate"] if collapse else "no collapse", last["summed_rate"])
        mask = (last["upsampling_mean_logit"], last["upsampling_top_weight"])
        rows.append([f"`{name}`", title, *rates, find_best(curve)["epe"], last["epe"], *mask])
    columns = {
        "run": "",
        "change": "",
        "summed rate at the collapse": ".1f",
        "summed rate at the end": ".1f",
        "best EPE, px": ".2f",
        "final EPE, px": ".2f",
        "final mean logit": ".1f",
        "final top weight": ".2f",
    }
    return Table(columns, rows)


def build_tables() -> dict[str, Table]:
    """Return the tables of the stored runs, by name."""
    runs = load_runs()
    return {
        "mask-head-long": build_long_table(runs["original"]),
        "mask-head-quick": build_quick_table(runs),
    }
