"""Write a self-contained HTML page that compares runs.

The numbers come from the summary. The other modules of this package provide caveats, curves and images.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from semraft.analysis.comparability import FINGERPRINTS
from semraft.analysis.conclusion import OUTCOMES
from semraft.analysis.initial import NAME, initial_of, scored_starts
from semraft.analysis.metric_names import explain_metrics, metric_label
from semraft.analysis.runs import Run, health_of, load_run
from semraft.analysis.study_file import DEFAULT_METRIC, RUNS, STUDY
from semraft.analysis.summary import compare, summarize_study
from semraft.analysis.variants import differences, short_setting, variants
from semraft.metrics import BY_LABELS, METRICS, OF_HEADS, STRATA
from semraft.notices import option
from semraft.ops.color import color_wheel_legend
from semraft.report import forest
from semraft.report.caveats import caveats
from semraft.report.figures import (
    INITIAL_COLOR,
    Chart,
    Curve,
    Mark,
    iteration_charts,
    losses_by_iteration,
    make_chart,
    refinement_curves,
    step_curves,
)
from semraft.report.highlight import choose_highlight
from semraft.report.hover_data import STEPS_PER_PX, UNKNOWN
from semraft.report.page import write_html
from semraft.report.pair_pictures import MAX_PAIRS, change_colors, data_uri, error_colors, pair_pictures
from semraft.report.tables import Table, tables
from semraft.report.terminal import final_table, shown_results, unbroken
from semraft.runs.directory import scalar_name
from semraft.runs.find import find_runs

EXTREMES = 5
"""The number of pairs that are listed with the largest gains, and with the largest losses."""

MAX_COLUMNS = 5
"""A table with one column per variant is split after this many variants, so that it fits on the page."""

VALIDATION_CURVES = ("epe", "fl", "1px", "epe_moving", "epe_occluded", "epe_boundary")
"""The metrics that get a chart for every validation set, with the same title as in TensorBoard."""

TRAINING_CURVES = ("total_loss", "flow_loss", "epe", "1px", "gradient_norm", "learning_rate")
"""The training metrics that get a chart, in addition to all logged losses."""


def write_report(
    paths: Sequence[Path], out: Path, without_pictures: Sequence[str] = (), metric: str | None = None
) -> str:
    """Write the HTML page that compares runs, and return the text version of the report.

    The report of a study covers its finished runs and also rewrites its summary.json. Other runs are compared
    with the variant of the first run. In a folder of runs, variants with `base` in their name come first.

    Args:
        paths: Run directories, folders of runs, or the directory of one study.
        without_pictures: Validation sets whose scores are shown, but not their frames, labels or flow.
        metric: The deciding metric of runs that are not a study. Default: `epe`.

    Raises:
        ValueError: There are no runs, a study's runs are not comparable, `metric` is given for a study, or no
            run has a validation set in `without_pictures`.
    """
    if not paths:
        raise ValueError("a report needs at least one run directory")
    if len(paths) == 1 and (paths[0] / STUDY).is_file():
        if metric:
            raise ValueError(
                f"{option('metric')}: the study {paths[0]} sets its own deciding metric. To compare its runs "
                f"by another metric, pass the folder {paths[0] / RUNS}"
            )
        (runs, numbers), scored = summarize_study(paths[0]), scored_starts(paths[0])
    else:
        found = (sorted(find_runs(path), key=lambda run: "base" not in run.name) for path in paths)
        folders = [run for runs in found for run in runs]
        runs = [load_run(path) for path in {path.resolve(): path for path in folders}.values()]
        studies = {run.path.resolve().parents[1] for run in runs if run.path.resolve().parent.name == RUNS}
        scored = [start for study in sorted(studies) for start in scored_starts(study)]
        numbers = compare(runs, {}, next(iter(variants(runs))), None, metric or DEFAULT_METRIC, scored)
    shown = _without_pictures([*runs, *scored], without_pictures)
    write_page(shown[: len(runs)], numbers, out, shown[len(runs) :])
    return final_table(runs, numbers)


def _without_pictures(runs: Sequence[Run], splits: Sequence[str]) -> list[Run]:
    known = {split for run in runs for split in (*run.splits, *run.pair_files)}
    if unknown := set(splits) - known:  # A typo must not cause the images to be published.
        there = ", ".join(sorted(known)) or "none"
        raise ValueError(
            f"{option('without_pictures')}: no run has the split {min(unknown)!r}; the splits are {there}"
        )
    return [
        replace(run, pair_files={name: files for name, files in run.pair_files.items() if name not in splits})
        for run in runs
    ]


def write_page(runs: Sequence[Run], numbers: dict[str, Any], out: Path, scored: Sequence[Run] = ()) -> None:
    """Write the HTML page for runs and their summary. Every number in its tables comes from the summary.

    `scored` holds the runs that have only scored the initial weights.
    """
    ramp = np.linspace(0, 1, 256, dtype=np.float32)[None].repeat(8, 0)
    groups, found = variants(runs), tables(numbers)
    marks = [
        Mark(health.first_step, f"{name} seed {run.seed}: {health.state} from here", color)
        for color, (name, group) in enumerate(groups.items())
        for run in group
        if (health := health_of(run)).first_step is not None
    ]
    logs = {name: [run.logged.get("train", {}) for run in group] for name, group in groups.items()}
    values = {
        "setting": short_setting,
        "metric_label": metric_label,
        "unbroken": unbroken,
        "explain_metrics": explain_metrics,
        "initial": NAME,
        "colors": {NAME: INITIAL_COLOR} | {name: color for color, name in enumerate(groups)},
        "results": shown_results(numbers),
        "outcomes": OUTCOMES,
        "max_columns": MAX_COLUMNS,
        "forest": forest,
        "fingerprints": FINGERPRINTS,
        "coding": {"steps_per_px": STEPS_PER_PX, "unknown": UNKNOWN},
        "max_pairs": MAX_PAIRS,
        "short": _short,
        "metrics": METRICS,
        "strata": STRATA,
        "runs": runs,
        "groups": groups,
        "numbers": numbers,
        "tables": found,
        "forests": {split: forest.forests(numbers, split) for split in numbers["splits"]},
        "maps": [
            (split, metric, strata)
            for split in numbers["splits"]
            for metric in forest.MAP_METRICS
            if (strata := forest.map_groups(numbers, split, metric))
        ],
        "extremes": list(_extreme_pairs(numbers)),
        "caveats": caveats(runs, numbers),
        "training": list(_training_charts(groups, marks)),
        "validation": [
            (table.split, list(_validation_charts(groups, table, marks, scored))) for table in found
        ],
        "iterations": [
            (name, list(iteration_charts(losses_by_iteration(logs[name], color))))
            for color, name in enumerate(groups)
        ],
        "health": [health_of(run) for run in runs],
        "highlight": choose_highlight(runs, numbers, scored),
        "pairs": list(pair_pictures(runs, numbers, scored)),
        "error_scale": data_uri(error_colors(ramp), "flat"),
        "change_scale": data_uri(change_colors(2 * ramp - 1), "flat"),
        "wheel": data_uri(color_wheel_legend(96), "flat"),
        "settings": differences([group[0] for group in groups.values()]),
        "data_rows": _data_rows(runs),
    }
    write_html(out, "report.html.jinja", values, extra=("pairs.js", "pairs.css"))


def _extreme_pairs(numbers: dict[str, Any]) -> Iterator[tuple[str, str, list[dict[str, Any]]]]:
    """Yield the split, the variant, and the pairs with its largest gains and losses, largest gain first."""
    for split in numbers["splits"]:
        for variant in numbers["against"]:
            entries = [e for e in numbers["pairs"] if e["split"] == split and variant in e["difference"]]
            ordered = sorted(entries, key=lambda entry: entry["difference"][variant])
            if ordered:
                yield split, variant, ordered[:EXTREMES] + ordered[EXTREMES:][-EXTREMES:]


def _training_charts(groups: dict[str, list[Run]], marks: Sequence[Mark]) -> Iterator[Chart]:
    rows = [row for group in groups.values() for run in group for row in run.logged.get("train", {}).values()]
    losses = dict.fromkeys(metric for row in rows for metric in row if metric.endswith("_loss"))
    for metric in dict.fromkeys((*TRAINING_CURVES[:2], *losses, *TRAINING_CURVES[2:])):
        if chart := make_chart(metric, "step", metric, step_curves(groups, "train", metric), marks):
            yield chart


def _validation_charts(
    groups: dict[str, list[Run]], table: Table, marks: Sequence[Mark], scored: Sequence[Run]
) -> Iterator[Chart]:
    def from_start(run: Run) -> Run:
        start = initial_of(run, table.split, scored)
        logged = {table.split: start.logged[table.split] | run.logged[table.split]} if start else {}
        return replace(run, logged=run.logged | logged)

    groups = {
        name: [from_start(run) if table.split in run.splits else run for run in group]
        for name, group in groups.items()
    }
    ends = np.array([0, max(row.step for row in table.rows)])
    # `kitti-epe` is a mean over pairs, as in RAFT's evaluation.
    further = ("epe_image_mean",) if table.split.startswith("kitti") else ()
    for metric in dict.fromkeys((table.deciding, *further, *VALIDATION_CURVES, *OF_HEADS, BY_LABELS)):
        curves = step_curves(groups, table.split, metric)
        starts = [row for row in table.rows if row.is_initial and metric in row.metrics]
        curves += [Curve(row.variant, row.color, ends, np.full(2, row.metrics[metric])) for row in starts]
        if chart := make_chart(scalar_name(table.split, metric), "step", metric, curves, marks):
            yield chart
    final = refinement_curves([(row.variant, row.color, row.metrics) for row in table.variant_rows], "epe")
    if chart := make_chart("epe by iteration", "iteration", "epe", final):
        yield chart


def _short(value: Any) -> str:
    """Format an environment value for a table, abbreviating commit hashes and fingerprints."""
    text = "-" if value is None else str(value)
    return text if len(text) <= 30 else f"{text[:12]}…{text[-8:] if text.endswith('+changes') else ''}"


def _data_rows(runs: Sequence[Run]) -> list[tuple[str, ...]]:
    """Return one row per recorded dataset: its name, use, pairs, problems, fingerprint and runs."""
    rows: dict[tuple[str, ...], list[str]] = {}
    for run in runs:
        data = run.environment.get("data", {})
        for entry in data.get("train", []):
            recorded = (_short(entry.get(field)) for field in ("pairs", "problems", "fingerprint"))
            row = (str(entry.get("name")), "training", *recorded)
            rows.setdefault(row, []).append(run.name)
        for name, entry in data.get("validation", {}).items():
            pairs, fingerprint = str(len(entry.get("ids", []))), _short(entry.get("fingerprint"))
            row = (name, "validation", pairs, "-", fingerprint)
            rows.setdefault(row, []).append(run.name)
    return [(*row, "all" if len(names) == len(runs) else ", ".join(names)) for row, names in rows.items()]
