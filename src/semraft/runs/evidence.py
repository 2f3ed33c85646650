"""Collect the evidence for a run's outcome from its records."""

import math
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from semraft.config.json_files import read_settings
from semraft.runs.checkpoints import BEST, checkpoints_of, kept_checkpoints
from semraft.runs.course import PERCENTAGES, Curve, to_error
from semraft.runs.directory import CONFIG, FIXED_PAIRS, METRICS, VERDICT
from semraft.runs.outcome import BROKEN, TRAINING, Evidence, Halt, explain, find_outcome
from semraft.runs.schema import TRAIN_SUFFIX, MetricsLine, StepLine, VerdictFile
from semraft.runs.scores import EPE, PHOTOMETRIC, zero_flow_name
from semraft.storage.records import read_json, read_lines
from semraft.system.notices import join_some

type Rows = Mapping[int, Mapping[str, float]]
"""The logged values of one split by step, in ascending order. A value that was not finite is NaN."""

DIVERGENCE = "divergence"
"""The symptom by which verdict.json tells risen errors from a loss that was not finite."""
FAIR_STEPS = 200
"""The number of steps after which a run must beat zero flow, unless its warm-up is longer."""
TRIAL_STEPS, TUNING_TRIAL_STEPS = 50, 10
"""With fewer steps, a run from scratch or a fine-tuning only tries a setup, and its errors may rise."""
MIN_MOTION_PX = 0.5
"""With less mean motion, as from a static camera, a good network need not beat zero flow."""
ZERO_FLOW_TOLERANCE = 1e-3
"""The relative difference in the error of zero flow that is left to rendering on different processors."""
MAX_NAMED = 6


def read_evidence(run: Path) -> Evidence:
    """Read the evidence from a run's folder."""
    logged = group_by_split(read_lines(run / METRICS, MetricsLine).records)
    verdict = dict(read_json(run / VERDICT, VerdictFile)) if (run / VERDICT).is_file() else {}
    halt = find_halt(verdict, logged.get("train", {}))
    return collect_evidence(read_settings(run / CONFIG), logged, read_fixed_pairs(run), halt)


def read_fixed_pairs(run: Path) -> dict[int, dict[str, float]]:
    """Read the scores on a run's fixed training pairs. A run without that file has none."""
    return _group_by_step(read_lines(run / FIXED_PAIRS, StepLine).records)


def group_by_split(lines: Iterable[Mapping[str, Any]]) -> dict[str, dict[int, dict[str, float]]]:
    """Group the lines of metrics.jsonl by split and step."""
    by_split: dict[str, list[Mapping[str, Any]]] = {}
    for line in lines:
        by_split.setdefault(line["split"], []).append(line)
    return {split: _group_by_step(of_split) for split, of_split in by_split.items()}


def _group_by_step(lines: Iterable[Mapping[str, Any]]) -> dict[int, dict[str, float]]:
    """Let later lines win, because a resumed run logs some steps again."""
    rows: dict[int, dict[str, float]] = {}
    for line in lines:
        rows.setdefault(line["step"], {}).update(
            (name, math.nan if value is None else float(value))
            for name, value in line.items()
            if name != "step" and (value is None or isinstance(value, int | float))
        )
    return dict(sorted(rows.items()))


def collect_evidence(
    config: Mapping[str, Any],
    logged: Mapping[str, Rows],
    fixed_pairs: Rows,
    halt: Halt | None,
) -> Evidence:
    """Return the evidence, given a run's configuration with dotted keys."""
    if "flow" in config.get("model.freeze", ()):
        return Evidence(halt=halt)
    start = config.get("start_step", 0)
    scored = {split: rows for split, rows in logged.items() if split != "train"}
    curves = {split: of_split for split, rows in scored.items() if (of_split := _list_curves(rows, start))}
    held_out = {split: curves[split] for split in curves if not split.endswith(TRAIN_SUFFIX)}
    of_training = _list_curves(_on_same_pairs(fixed_pairs), start)
    validated = [step for main, *_ in curves.values() for step in main.steps if step > start]
    # A run that began with an earlier release lacks the scores of its first validations.
    if not of_training or of_training[0].steps[0] > min(validated, default=math.inf):
        of_training = next((curves[split] for split in curves if split not in held_out), [])
    training = next(iter(of_training), None)
    last_step = max([*validated, *(training.steps if training else ())], default=0)

    cycle_ends = [*(step for step, _ in config.get("optim.restarts", ())), config.get("optim.steps", 0)]
    warm_up_frac = config.get("optim.warm_up_frac", 0.0)
    motions_px = [row.get(zero_flow_name(EPE), 0) for rows in scored.values() for row in rows.values()]
    moves = max(motions_px or [training.zero_flow if training else 0]) >= MIN_MOTION_PX
    is_tuned = bool(config.get("model.weights")) or any(0 in rows for rows in (fixed_pairs, *scored.values()))
    is_old_enough = last_step >= find_fair_step(cycle_ends[0], warm_up_frac)
    return Evidence(
        training=training,
        validations={split: main for split, (main, *_) in held_out.items()},
        percentages={name: each[1:] for name, each in {TRAINING: of_training, **held_out}.items()},
        halt=halt,
        is_trial=last_step - start < (TUNING_TRIAL_STEPS if is_tuned else TRIAL_STEPS),
        is_young=not (is_tuned or is_old_enough),
        must_beat_zero_flow=is_old_enough and moves,
        settled_step=_find_settled_step(last_step, cycle_ends, warm_up_frac),
    )


def find_fair_step(first_cycle_steps: int, warm_up_frac: float) -> int:
    """Return the step from which a run is expected to beat zero flow."""
    return max(FAIR_STEPS, round(warm_up_frac * first_cycle_steps))


def find_halt(verdict: Mapping[str, Any], training_lines: Rows) -> Halt | None:
    """Return what has ended a run's training, according to its verdict, or else to its logged losses."""
    if not verdict:
        for step, row in training_lines.items():
            if not all(math.isfinite(value) for name, value in row.items() if name.endswith("loss")):
                return Halt("diverged", step)
        return None
    steps = {symptom["name"]: symptom.get("first_step") for symptom in verdict.get("symptoms") or ()}
    first_step = steps.get("non-finite") or verdict.get("first_step") or max(training_lines, default=1)
    if "non-finite" in steps or (verdict["state"] == "diverged" and DIVERGENCE not in steps):
        return Halt("diverged", first_step)
    return Halt("stopped", first_step) if verdict["state"] == "stopped" else None


def _on_same_pairs(rows: Rows) -> Rows:
    """Keep the scores of the latest pairs. A resumed run has other ones if a file has become corrupt."""
    motions_px = {step: row.get(zero_flow_name(EPE), 0) for step, row in rows.items()}
    latest_px = motions_px[max(rows)] if rows else 0
    return {
        step: rows[step]
        for step, motion_px in motions_px.items()
        if math.isclose(motion_px, latest_px, rel_tol=ZERO_FLOW_TOLERANCE)
    }


def _list_curves(rows: Rows, initial_step: int) -> list[Curve]:
    """Return the curves of the logged scores, with the main error first."""
    curves = [_read_main_error(rows), *(_read_percentage(rows, metric) for metric in PERCENTAGES)]
    return [curve._replace(initial_step=initial_step) for curve in curves if curve.steps]


def _read_percentage(rows: Rows, metric: str) -> Curve:
    scores = {step: row.get(metric, math.nan) for step, row in rows.items()}
    errors = {step: to_error(metric, score) for step, score in scores.items() if math.isfinite(score)}
    return Curve(list(errors), list(errors.values()), metric=metric)


def _read_main_error(rows: Rows) -> Curve:
    logged = {name for row in rows.values() for name in row}
    metric = PHOTOMETRIC if PHOTOMETRIC in logged else EPE
    errors = {}
    zero_flow = math.nan
    for step, row in rows.items():
        # An error is also undefined if a set has no pixels to score.
        has_pixels = row.get("valid", 1) > 0 or row.get("non_finite", 0) > 0
        if metric in row and (math.isfinite(row[metric]) or has_pixels):
            errors[step] = row[metric] if math.isfinite(row[metric]) else math.inf
            zero_flow = row.get(zero_flow_name(metric), math.nan)
    return Curve(list(errors), list(errors.values()), zero_flow, metric)


def _find_settled_step(last_step: int, cycle_ends: list[int], warm_up_frac: float) -> float:
    if last_step in cycle_ends or last_step > cycle_ends[-1]:
        return 0
    begin = max((end for end in cycle_ends if end < last_step), default=0)
    end = min(end for end in cycle_ends if end > last_step)
    return begin + max(1, warm_up_frac * (end - begin))


def describe_failure(run: Path) -> str:
    """State how a run has failed, and which checkpoints it has. Return "" if it has not failed."""
    outcome = find_outcome(read_evidence(run))
    if outcome.kind not in BROKEN:
        return ""
    failure = f"{run} has {outcome.kind} since step {outcome.first_step}: {explain(outcome)}"
    kept = kept_checkpoints(run)
    if not kept:
        return failure
    first = run / BEST if run / BEST in kept else next(iter(checkpoints_of(run, "step")), kept[0])
    others = join_some([path.name for path in kept if path != first], MAX_NAMED)
    return f"{failure}. As weights, pass one of its checkpoints: {first}{f' (or {others})' if others else ''}"
