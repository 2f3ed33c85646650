"""Build run folders and records with predictable numbers, without training."""

import json
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from semraft.config import LossConfig, OptimConfig, RunConfig, TermConfig, to_json
from semraft.results.diagnosis.record import Line, Record, read_record, series

STEPS = 120
ONSET = 61

CONFIG = RunConfig(
    recipe="made",
    loss=LossConfig(terms=(TermConfig(name="matching", weight=0.5),)),
    optim=OptimConfig(steps=STEPS, learning_rate=2e-3),
    precision="float32",
)


def pulse(changes: Mapping[str, float] | None = None, onset: int = ONSET, noise: int = 0) -> list[Line]:
    """Return one line per step of a healthy run. From `onset` on, `changes` multiplies the named values.

    `noise` seeds only the run's errors. The motion and difficulty of the batches do not depend on it.
    """
    batches, own = np.random.default_rng(5), np.random.default_rng(noise)
    lines = []
    for step in range(1, STEPS + 1):
        motion = float(batches.uniform(2, 6))
        error = 0.3 * motion * float(batches.uniform(0.7, 1.5)) * float(own.uniform(0.9, 1.1))
        line: Line = {
            "true_length_px": motion,
            "trusted_frac": 0.8,
            "length_px": 0.9 * motion,
            "epe_px": error,
            "first_epe_px": 1.4 * error,
            "l1_px": 1.3 * error,
            "flow_loss": 1.3 * error,
            "total_loss": 4 * error,
            "gradient_norm": 10.0,
            "rate_ratio": 1.0,
            "optimizer_steps_missing": 0.0,
            "clipped_ratio_max": 1.0,
            "seen_samples": 4.0,
            "swapped_samples": 0.0,
            "scaled_samples": 0.0,
            "false_still_samples": 0.0,
            "between_classes_frac": 0.01,
            "correlation_abs_max": 8.0,
            "upsampling_top_logit": 2.0,
            "upsampling_mean_logit": 0.1,
            "upsampling_top_weight": 0.4,
        }
        if step >= onset:
            line |= {name: line[name] * times for name, times in (changes or {}).items() if name in line}
        lines.append({"step": step, **line})
    return lines


def set_from(lines: Iterable[Line], onset: int = ONSET, **values: float) -> list[Line]:
    """Return the lines with the given values set from step `onset` on."""
    return [line | (values if line["step"] >= onset else {}) for line in lines]


def health(moved: float = 1.0, share_pct: float = 4.0, onset: int = ONSET) -> list[Line]:
    """Return a health line for every tenth step. From `onset` on, `moved` scales the weight updates."""
    return [
        {
            "step": step,
            "moved_update": 1e-3 * (moved if step >= onset else 1.0),
            "share_pct_matching": share_pct,
            "cosine_matching_update": 0.3,
            "gradient_norm_matching": 0.2,
            "learning_rate": 2e-3,
            "loss_scale": 1.0,
        }
        for step in [1, *range(10, STEPS + 1, 10)]
    ]


def fixed_pairs(epe_px: Iterable[float], zero_flow_px: float = 4.0) -> list[Line]:
    """Return the given errors on the fixed training pairs, one every 20 steps from the start."""
    return [{"step": 20 * at, "epe": value, "zero_flow_epe": zero_flow_px} for at, value in enumerate(epe_px)]


def made(
    pulses: Iterable[Line] | None = None,
    healths: Iterable[Line] | None = None,
    config: RunConfig = CONFIG,
    fixed: Iterable[Line] = (),
) -> Record:
    """Build a record in memory. The parts that are not given come from a healthy run."""
    pulses, healths = pulse() if pulses is None else pulses, health() if healths is None else healths
    return Record(config=config, pulse=series(pulses), health=series(healths), fixed_pairs=series(fixed))


def validation(epe_px: Iterable[float], split: str = "world-val") -> list[dict[str, Any]]:
    """Return validation lines with the given errors, one every 20 steps."""
    return [{"step": 20 * number, "split": split, "epe": value} for number, value in enumerate(epe_px, 1)]


def write_run(
    folder: Path,
    *,
    config: RunConfig = CONFIG,
    pulses: Iterable[Line] = (),
    healths: Iterable[Line] = (),
    metrics: Iterable[Line] = (),
    fixed: Iterable[Line] = (),
) -> Path:
    """Write a run folder and return its path. Files that would have no lines are omitted."""
    folder.mkdir(parents=True)
    (folder / "config.json").write_text(to_json(replace(config, output=str(folder))))
    for name, lines in (("pulse", pulses), ("health", healths), ("metrics", metrics), ("fixed_pairs", fixed)):
        text = "".join(json.dumps(line) + "\n" for line in lines)
        if text:
            (folder / f"{name}.jsonl").write_text(text)
    return folder


def record_of(folder: Path, **parts: Any) -> Record:
    """Write a run folder with `write_run`, and read its record."""
    return read_record(write_run(folder, **parts))
