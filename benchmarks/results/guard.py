"""Count the runs that `--when-worse stop` would end, by replaying its decisions on their records.

    python -m benchmarks.results.guard [FOLDER ...] [--runs N] [--seed N]

The script replays the runs below each folder, the stored validations of runs of 6,000 steps, and `--runs`
simulated runs of 100,000 steps of each kind. benchmarks/results/outcomes.md has the results.
"""

import json
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import numpy as np
import tyro
from benchmarks.results.long_runs import EMPTY, ORIGINAL_V1, STEPS, term
from scipy.signal import lfilter
from tyro.conf import Positional

from semraft.config import changed
from semraft.results.diagnosis.record import Record, Series, read_record
from semraft.results.diagnosis.rollback import acted_on
from semraft.results.diagnosis.symptoms import Finding
from semraft.results.diagnosis.verdict import judge
from semraft.runs.directory import PULSE
from semraft.training.monitor.monitor import is_judged
from semraft.training.monitor.step_stats import LINES

LATE = Path(__file__).with_name("stored") / "late.json"
ONSET = 55_000
"""The step at which a simulated harm begins, as in the original study."""
BIASED_V1 = ORIGINAL_V1._replace(share_pct=20, pull=1.6)
CORRELATION = 0.3
"""The correlation between the noise of consecutive measurements."""


class Simulation(NamedTuple):
    """A run with a biased V1, whose errors reach a plateau. They rise by `rise` from ONSET to the end."""

    validations: int = 20
    noise: float = 0.03
    rise: float = 0.0

    def draw(self, rng: np.random.Generator) -> Record:
        """Return the record of one such run, with two validation sets and the fixed training pairs."""
        config = changed(EMPTY.config, validate_every=STEPS // self.validations)
        validated = np.arange(0, STEPS + 1, config.validate_every)
        validation = {
            split: Series(steps=validated, values={"epe": self._errors(validated, self.noise, rng)})
            for split in ("viper-val", "kitti")
        }
        logged = np.arange(1, LINES + 1) * (STEPS // LINES)
        values = {"epe_px": self._errors(logged, 0.1, rng), "true_length_px": np.full(LINES, 5.0)}
        pulse = Series(steps=logged, values=values)
        fixed_pairs = Series(steps=validated, values={"epe": self._errors(validated, self.noise, rng)})
        biased = term(BIASED_V1)(rng)
        return replace(biased, config=config, pulse=pulse, validation=validation, fixed_pairs=fixed_pairs)

    def _errors(self, steps: np.ndarray, spread: float, rng: np.random.Generator) -> np.ndarray:
        harm = self.rise * (steps - ONSET).clip(0) / (STEPS - ONSET)
        noise = lfilter([(1 - CORRELATION**2) ** 0.5], [1, -CORRELATION], rng.normal(0, spread, len(steps)))
        return (1 + np.exp(-20 * steps / STEPS) + harm) * np.exp(noise)


SIMULATIONS = (
    Simulation(noise=0.02),
    Simulation(noise=0.05),
    Simulation(validations=50),
    Simulation(rise=0.5),
)


def record_at(record: Record, step: int) -> Record:
    """Return what the monitor knows after a step, which is before that step's validation."""
    return replace(
        record,
        pulse=record.pulse.between(0, step),
        health=record.health.between(0, step),
        validation={split: series.between(0, step - 1) for split, series in record.validation.items()},
        fixed_pairs=record.fixed_pairs.between(0, step - 1),
    )


def find_stop(record: Record) -> tuple[int, Finding] | None:
    """Return the step at which the guard would act and its reason, or None if it lets the run finish."""
    config = replace(record.config, when_worse="stop")
    for step in range(1, (record.last_step or config.optim.steps) + 1):
        if is_judged(step, config) and (reason := acted_on(config, judge(record_at(record, step)))):
            return step, reason
    return None


def late_records() -> list[Record]:
    """Return the runs of 6,000 steps, of which only the validations are stored."""
    config = changed(EMPTY.config, optim={"steps": 6000}, validate_every=500)
    steps = np.arange(500, 6001, 500)
    curves = [np.array(run["validation EPE"]) for run in json.loads(LATE.read_text("utf-8"))["runs"]]
    return [
        replace(EMPTY, config=config, validation={"world-val": Series(steps=steps, values={"epe": curve})})
        for curve in curves
    ]


def print_row(title: str, records: list[Record]) -> None:
    stops = [stop[0] for stop in map(find_stop, records) if stop]
    median = f"{np.median(stops):.0f}" if stops else ""
    print(f"| {title} | {len(stops)} of {len(records)} | {median} |", flush=True)


def main(folders: Positional[tuple[Path, ...]] = (), runs: int = 200, seed: int = 1) -> None:
    print("| runs | stopped | median step |", "| --- | --- | --- |", sep="\n")
    for folder in folders:
        print_row(str(folder), [read_record(file.parent) for file in sorted(folder.rglob(PULSE))])
    print_row("the stored runs of 6,000 steps", late_records())
    rng = np.random.default_rng(seed)
    for simulation in SIMULATIONS:
        print_row(str(simulation), [simulation.draw(rng) for _ in range(runs)])


if __name__ == "__main__":
    tyro.cli(main, description=__doc__)
