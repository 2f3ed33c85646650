"""Store the curves of the study `collapse`, and build its table in benchmarks/results/divergence.md.

semraft study run benchmarks/results/collapse.py
python -m benchmarks.results.collapse_tables studies/collapse
python -m benchmarks.tools.write_tables
"""

import argparse
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from benchmarks.results.tables import Table

from semraft.results.diagnosis.record import Record, read_record, until_step
from semraft.results.diagnosis.upsampling import COLLAPSE, RISING, TOP_LOGIT, TOP_WEIGHT
from semraft.results.diagnosis.verdict import judge
from semraft.training.monitor.monitor import is_judged

RESULTS = Path(__file__).with_name("stored")
VARIANTS = {
    "base": "base, float32",
    "v1": "V1, float32",
    "base-half-softmax": "base, float16",
    "v1-half-softmax": "V1, float16",
}
SPLITS = {"training": "panned-train", "validation": "panned-val"}
Run = dict[str, Any]


def find_warning(record: Record) -> int | None:
    """Return the step after which a run's monitor first warns of the collapse."""
    judged = (step for step in range(1, record.last_step + 1) if is_judged(step, record.config))
    for step in judged:
        verdict = judge(until_step(record, step))
        if verdict.symptoms_named(RISING) or COLLAPSE in [cause.name for cause in verdict.causes]:
            return step
    return None


def read_run(study: Path, variant: str, seed: int) -> Run:
    """Read the errors and the upsampling's figures of a run at each validation."""
    record = read_record(study / "runs" / f"{variant}-seed{seed}")
    run: Run = {"variant": variant, "seed": seed, "warned_at": find_warning(record)}
    for name, split in SPLITS.items():
        steps, errors_px = record.validation[split].finite("epe")
        run["steps"] = steps.tolist()
        run[name] = errors_px.round(4).tolist()
    for name in (TOP_LOGIT, TOP_WEIGHT):
        _, values = record.pulse.finite(name)
        run[name] = values.round(3).tolist()
    return run


def format_range(values: Sequence[float], number_format: str) -> str:
    ends = dict.fromkeys(format(end(values), number_format) for end in (min, max))
    return " to ".join(ends)


def build_study_table(runs: Sequence[Run]) -> Table:
    """Give the range over the seeds of each figure at the end of the runs."""
    figures = {"training": ".2f", "validation": ".2f", TOP_LOGIT: ".1f", TOP_WEIGHT: ".2f"}
    rows = []
    for variant, title in VARIANTS.items():
        variant_runs = [run for run in runs if run["variant"] == variant]
        cells = [
            format_range([run[name][-1] for run in variant_runs], form) for name, form in figures.items()
        ]
        rows.append(
            [
                title,
                *cells,
                f"{sum(run['warned_at'] is not None for run in variant_runs)} of {len(variant_runs)}",
            ]
        )
    columns = ("loss and softmax", "training EPE, px", "validation EPE, px", "top logit", "top weight")
    return Table(dict.fromkeys([*columns, "runs with a warning"], ""), rows)


def build_tables() -> dict[str, Table]:
    """Return the table of the stored runs, by name."""
    return {"collapse": build_study_table(json.loads((RESULTS / "collapse.json").read_text("utf-8")))}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("study", type=Path)
    study = parser.parse_args().study
    seeds = json.loads((study / "study.json").read_text("utf-8"))["seeds"]
    runs = [read_run(study, variant, seed) for variant in VARIANTS for seed in seeds]
    lines = ",\n".join(map(json.dumps, runs))
    (RESULTS / "collapse.json").write_text(f"[\n{lines}\n]\n", "utf-8")
    print(build_study_table(runs).to_markdown())


if __name__ == "__main__":
    main()
