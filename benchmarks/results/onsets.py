"""Measure how well `semraft diagnose` dates a divergence, and how often it lists a healthy curve as worse.

    python -m benchmarks.results.onsets [--studies 100] [--seed 0] [--noise normal] [--rise linear]

Each simulated run is an event file with the tags of RAFT's training script. Every value has its own relative
noise, also the share within 1 px. benchmarks/results/outcomes.md has the results.
"""

import io
import json
from contextlib import redirect_stdout
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Literal, NamedTuple

import numpy as np
import tyro
from scipy.signal import lfilter

from semraft.cli.main import run
from semraft.results.analysis.records import WorseScore
from semraft.runs.event_file import EventFile

type Noise = Literal["normal", "heavy-tailed", "correlated"]
type Rise = Literal["linear", "jump", "slow", "quadratic"]

STEPS = 100_000
ONSET = 55_000
VALIDATE_EVERY = 5000
SEEDS = 3
RISES = {
    "linear": lambda progress: 3 * progress,
    "jump": lambda progress: 0.5 * (progress > 0),
    "slow": lambda progress: 0.5 * progress,
    "quadratic": lambda progress: progress**2,
}
"""The relative rise of all errors, by the progress from ONSET to the end."""
LEVELS = {"epe": 1.2, "1px": 0.15, "kitti-epe": 2.15, "kitti-f1": 7.7}
"""The errors at the end of a healthy run. That of `1px` is the share beyond 1 px."""
VISIBLE_NOISES = 2
"""A rise is visible from the validation at which it exceeds this many standard deviations of the noise."""


class Simulation(NamedTuple):
    """The settings of simulated studies. `spread` is the relative standard deviation of each value."""

    spread: float
    train_every: int
    noise: Noise = "normal"

    def draw_curves(self, rise: Rise | None, rng: np.random.Generator) -> dict[str, dict[int, float]]:
        """Return the values of a run by tag and step."""
        curves = {}
        for tag, level in LEVELS.items():
            every = VALIDATE_EVERY if tag.startswith("kitti") else self.train_every
            steps = np.arange(every, STEPS + 1, every)
            errors = level * (1 + np.exp(-steps / 10_000)) * (1 + (_rise_at(steps, rise) if rise else 0))
            values = (1 - errors if tag == "1px" else errors) * (
                1 + self.spread * self._draw_noise(steps, rng)
            )
            curves[tag] = dict(zip(steps.tolist(), values.tolist(), strict=True))
        return curves

    def find_worse(self, variants: dict[str, Rise | None], rng: np.random.Generator) -> list[WorseScore]:
        """Write the event files of a study, and return the curves that its diagnosis lists as worse."""
        with TemporaryDirectory() as scratch:
            for (variant, rise), seed in product(variants.items(), range(SEEDS)):
                _write_events(Path(scratch, f"{variant}-seed{seed}"), self.draw_curves(rise, rng))
            with redirect_stdout(io.StringIO()) as printed:
                if run(["diagnose", scratch, "--json"]):
                    raise RuntimeError("the diagnosis has failed")
        return [score for entry in json.loads(printed.getvalue())["runs"] for score in entry["worse_scores"]]

    def count_misdated(self, rise: Rise, studies: int, rng: np.random.Generator) -> tuple[int, int]:
        """Count the studies that are dated over one validation too early, and those that are dated late.

        The earliest step that the diagnosis gives for any curve of any seed counts.
        """
        validations = np.arange(0, STEPS + 1, VALIDATE_EVERY)
        visible = validations[_rise_at(validations, rise) >= VISIBLE_NOISES * self.spread][0]
        early = late = 0
        for _ in range(studies):
            scores = self.find_worse({"v1": rise}, rng)
            first = min((score["first_step"] for score in scores), default=np.inf)
            healthy = min((score["healthy_step"] or 0 for score in scores), default=np.inf)
            early += first <= ONSET - VALIDATE_EVERY or healthy < ONSET - VALIDATE_EVERY
            late += first > visible + 2 * VALIDATE_EVERY
        return early, late

    def count_alarms(self, studies: int, rng: np.random.Generator) -> int:
        """Count the studies of two healthy variants in which a curve is listed as worse."""
        return sum(bool(self.find_worse({"base": None, "v1": None}, rng)) for _ in range(studies))

    def _draw_noise(self, steps: np.ndarray, rng: np.random.Generator) -> np.ndarray:
        if self.noise == "heavy-tailed":
            return rng.standard_t(3, len(steps)) / np.sqrt(3)
        correlation = 0.6 if self.noise == "correlated" else 0
        return np.asarray(
            lfilter([np.sqrt(1 - correlation**2)], [1, -correlation], rng.normal(size=len(steps)))
        )


def _rise_at(steps: np.ndarray, rise: Rise) -> np.ndarray:
    return np.asarray(RISES[rise]((steps - ONSET).clip(0) / (STEPS - ONSET)))


def _write_events(folder: Path, curves: dict[str, dict[int, float]]) -> None:
    folder.mkdir(parents=True)
    file = EventFile(folder, first_step=0)
    for tag, values in curves.items():
        for step, value in values.items():
            file.add_scalar(tag, value, step)
    file.close()


def main(
    studies: int = 100,
    seed: int = 0,
    noise: Noise = "normal",
    rise: Rise = "linear",
    spreads_pct: tuple[int, ...] = (1, 3, 5),
    train_every: tuple[int, ...] = (100, 1000, 5000),
) -> None:
    print("| training tags every | noise, % | too early, % | late, % | false alarm, % |")
    print("| --- " * 5 + "|")
    for every, spread_pct in product(train_every, spreads_pct):
        rng = np.random.default_rng([seed, every, spread_pct])
        simulation = Simulation(spread_pct / 100, every, noise)
        counts = *simulation.count_misdated(rise, studies, rng), simulation.count_alarms(studies, rng)
        cells = " | ".join(f"{100 * count / studies:.0f}" for count in counts)
        print(f"| {every} | {spread_pct} | {cells} |", flush=True)


if __name__ == "__main__":
    tyro.cli(main, description=__doc__)
