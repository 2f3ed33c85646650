"""Print the results of benchmarks/results/divergence.md from the folder of a divergence study.

    semraft study run divergence        # 35 variants with 3 seeds, 2.5 hours on two cores
    semraft study run divergence-seeds  # the main variants with 8 seeds
    python -m benchmarks.results.divergence FOLDER

Runs with the same seed see the same batches, so their training errors are compared batch by batch. This is
several times more sensitive than 200 held-out scenes. Intervals are 95 % t intervals over seeds.

On the held-out scenes, V1 at half its original strength changes the EPE by -0.014 px (-0.030 to +0.003), and
`gradient-matching` at weight 5 by -0.002 px (-0.022 to +0.018).

On the last 50 training batches, V1 at weight 5 raises the EPE by 0.089 px (0.078 to 0.099). Its mask causes
about a quarter of that, because it compares the labels at the same pixel of both frames and is no occlusion
test. Its constant weight keeps the bias while the flow loss falls. `--loss.combine gate`, `schedule=decay`
and `schedule=learning-rate` seem to remove most of the harm. `--loss.combine project` removes little, because
the two gradients are nearly orthogonal.

`AS_IT_WAS` in src/semraft/training/faults/fault_config.py lists the bugs of the original code.
None makes V1 significantly worse, although `broadcast-flow-mask` harms even without V1. Their combination and
`v1-mean-all` ran at V1's original strength, and the others at half of it.

Replacing V1 with `motion-model:0.25,where=static` and `boundary-weight:0.02,where=things` gave no significant
gain on moving objects, with eight seeds on the world of seed 7. The runs of 6,000 steps are
`semraft study run late --weights raft-small.pth`, without its base. Their curves are in
benchmarks/results/stored/late.json.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any

import numpy as np
import tyro
from jaxtyping import Float64

from semraft.results.analysis.statistics import paired_t
from semraft.results.diagnosis.record import Record, read_record

HARMED = "v1-5"
"""The harmful variant, with which the suspected causes and the safeguards are compared."""
WINDOW = 50
"""The number of batches at the end of a run that are averaged."""
STRATA = {
    "epe": "all pixels",
    "epe_occluded": "occluded",
    "epe_moving": "moving objects",
    "epe_interior": "class interiors",
    "fl_moving": "Fl on moving objects",
}
"""The held-out metrics to print, with their names."""
Over = Float64[np.ndarray, " S"]
"""One value per seed."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Late:
    """Statistics of the last training batches of a variant's runs."""

    epe_px: Over
    length: Over
    """The ratio of predicted to true flow length."""


def late(records: list[Record]) -> Late:
    def length(record: Record) -> float:
        predicted, true = (record.pulse.get(name)[-WINDOW:] for name in ("length_px", "true_length_px"))
        return float(predicted.sum() / true.sum())

    return Late(
        epe_px=np.array([record.pulse.get("epe_px")[-WINDOW:].mean() for record in records]),
        length=np.array([length(record) for record in records]),
    )


def interval(mean: float, low: float, high: float) -> str:
    return f"{mean:+.3f} ({low:+.3f} to {high:+.3f})"


def over_seeds(differences: Over) -> str:
    mean, low, high = map(float, paired_t(differences)[:3])
    return interval(mean, low, high)


def compared(row: Mapping[str, Any]) -> str:
    """Format a comparison of summary.json, in bold if its uncorrected interval excludes zero."""
    text = interval(row["difference"], row["low"], row["high"])
    return f"**{text}**" if row["low"] > 0 or row["high"] < 0 else text


def print_table(header: Iterable[str], rows: Iterable[Iterable[str]]) -> None:
    cells = [list(header), *map(list, rows)]
    cells.insert(1, ["---"] * len(cells[0]))
    print("\n".join(f"| {' | '.join(line)} |" for line in cells), end="\n\n")


def main(folder: Annotated[Path, tyro.conf.Positional]) -> None:
    study = json.loads((folder / "summary.json").read_text())
    (split,) = study["splits"]
    base, seeds = study["base"], sorted({row["seed"] for row in study["runs"]})
    against = {name: study["against"].get(name, base) for name in study["variants"] if name != base}
    means = {row["variant"]: row["metrics"] for row in study["means"] if row["split"] == split}
    held_out = {
        name: {
            row["metric"]: row
            for row in study["comparisons"]
            if (row["variant"], row["split"]) == (name, split)
        }
        for name in against
    }
    lates = {
        name: late([read_record(folder / "runs" / f"{name}-seed{seed}") for seed in seeds])
        for name in (base, *against)
    }
    harm = {name: lates[name].epe_px - lates[other].epe_px for name, other in against.items()}

    print_table(
        ("variant", "EPE, last batches", "flow length / true length (base)"),
        (
            (
                f"`{name}`",
                over_seeds(harm[name]),
                f"{lates[name].length.mean():.2f} ({lates[other].length.mean():.2f})",
            )
            for name, other in against.items()
        ),
    )
    if HARMED in against:
        others = [name for name in against if name != HARMED and "base" not in name]
        print_table(
            ("variant", f"harm minus the harm of `{HARMED}`"),
            ((f"`{name}`", over_seeds(harm[name] - harm[HARMED])) for name in others),
        )
    print_table(
        ("held out", f"`{base}`", *(f"`{name}`" for name in against)),
        (
            (words, f"{means[base][metric]:.3f}", *(compared(held_out[name][metric]) for name in against))
            for metric, words in STRATA.items()
        ),
    )
    print_table(
        ("variant", "metrics", "better", "worse", "p-value of EPE", "Holm-corrected p-value"),
        (
            (
                f"`{name}`",
                str(len(rows)),
                *(str(sum(row["state"] == state for row in rows.values())) for state in ("better", "worse")),
                f"{rows['epe']['p']:.3f}",
                f"{rows['epe']['p_holm']:.3f}",
            )
            for name, rows in held_out.items()
        ),
    )


if __name__ == "__main__":
    tyro.cli(main)
