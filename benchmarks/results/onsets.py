"""Measure how well the onset of a divergence is dated, and how often healthy curves raise an alarm.

    python -m benchmarks.results.onsets [--studies 1000] [--seed 0] [--noise normal] [--validations 20]

A simulated study has three seeds. Each logs the EPE and the share within 1 px of its training pairs, and the
EPE and Fl of a validation set, all with independent noise. The study's date is the earliest of its seeds.
benchmarks/results/outcomes.md has the results.
"""

from typing import Literal, NamedTuple

import numpy as np
import tyro
from scipy.signal import lfilter

from semraft.runs.evidence import collect_evidence
from semraft.runs.outcome import Outcome, find_outcome

type Noise = Literal["normal", "heavy-tailed", "correlated"]

STEPS = 100_000
ONSET = 55_000
SEEDS = 3
RISES = {
    "jump by 50 %": lambda progress: 0.5 * (progress > 0),
    "linear to 4 times": lambda progress: 3 * progress,
    "linear by 50 %": lambda progress: 0.5 * progress,
    "quadratic to 2 times": lambda progress: progress**2,
}
"""The relative rise of all errors, by the progress from ONSET to the end."""
SHARE, SHARE_LOSS = 0.82, 0.12
"""The share within 1 px at the end of a healthy run, and what a collapse takes from it."""
VISIBLE_NOISES = 2
"""A rise is visible from the validation at which it exceeds this many standard deviations of the noise."""


class Simulation(NamedTuple):
    """The settings of simulated studies. `spread` is the relative standard deviation of each value."""

    spread: float
    noise: Noise = "normal"
    validations: int = 20

    @property
    def steps(self) -> np.ndarray:
        """The validated steps."""
        return np.arange(1, self.validations + 1) * (STEPS // self.validations)

    def judge_study(self, rise: np.ndarray, rng: np.random.Generator) -> list[Outcome]:
        """Draw the curves of a study's runs, and return their outcomes."""
        level = (1 + np.exp(-self.steps / 10_000)) * (1 + rise)
        outcomes = []
        for _ in range(SEEDS):
            training_px, beyond_pct, error_px, fl_pct = level * np.exp(self.spread * self._draw_noise(rng))
            training = self._to_rows({"epe": 1.5 * training_px, "1px": 1 - (1 - SHARE) * beyond_pct})
            logged = {"kitti": self._to_rows({"epe": 2.15 * error_px, "fl": 7.7 * fl_pct})}
            outcomes.append(find_outcome(collect_evidence({}, logged, training, None)))
        return outcomes

    def count_misdated(self, name: str, studies: int, rng: np.random.Generator) -> tuple[int, int]:
        """Count the studies that are dated too early, and those that are dated too late or not at all."""
        rise = RISES[name]((self.steps - ONSET).clip(0) / (STEPS - ONSET))
        visible = np.argmax(rise >= VISIBLE_NOISES * self.spread)
        latest = self.steps[min(visible + 2, self.validations - 1)]
        dates = np.array([_find_date(self.judge_study(rise, rng)) for _ in range(studies)])
        return int((dates <= ONSET).sum()), int((dates > latest).sum())

    def count_alarms(self, studies: int, rng: np.random.Generator) -> int:
        """Count the studies without a rise in which a run is not sound."""
        judged = (self.judge_study(np.zeros(self.validations), rng) for _ in range(studies))
        return sum(any(outcome.kind != "sound" for outcome in outcomes) for outcomes in judged)

    def count_worse_shares(self, loss: float, runs: int, rng: np.random.Generator) -> int:
        """Count the runs that are not sound, if only the share within 1 px scatters and falls by `loss`."""
        fall = loss * ((self.steps - ONSET) / 10_000).clip(0, 1)
        decay = np.exp(-self.steps / 10_000)
        count = 0
        for _ in range(runs):
            share = (SHARE - 0.1 * decay - fall) * (1 + self.spread * self._draw_noise(rng)[0])
            training = self._to_rows({"epe": 1.5 * (1 + decay), "1px": share.clip(max=1)})
            count += find_outcome(collect_evidence({}, {}, training, None)).kind != "sound"
        return count

    def _draw_noise(self, rng: np.random.Generator) -> np.ndarray:
        shape = 4, self.validations
        if self.noise == "heavy-tailed":
            return rng.standard_t(3, shape) / np.sqrt(3)
        correlation = 0.6 if self.noise == "correlated" else 0
        return np.asarray(lfilter([np.sqrt(1 - correlation**2)], [1, -correlation], rng.normal(size=shape)))

    def _to_rows(self, columns: dict[str, np.ndarray]) -> dict[int, dict[str, float]]:
        steps = enumerate(self.steps.tolist())
        return {step: {name: float(values[at]) for name, values in columns.items()} for at, step in steps}


def _find_date(outcomes: list[Outcome]) -> float:
    return min((outcome.first_step or np.inf for outcome in outcomes if outcome.worsened), default=np.inf)


def main(
    studies: int = 1000,
    seed: int = 0,
    noise: Noise = "normal",
    validations: int = 20,
    spreads_pct: tuple[int, ...] = (1, 2, 3, 4, 5),
) -> None:
    rng = np.random.default_rng(seed)
    print("The percentages of the studies that are dated too early / too late, or have a false alarm:")
    print(f"| noise | {' | '.join(RISES)} | no rise |", "| --- " * (len(RISES) + 2) + "|", sep="\n")
    for spread_pct in spreads_pct:
        simulation = Simulation(spread_pct / 100, noise, validations)
        counts = [simulation.count_misdated(name, studies, rng) for name in RISES]
        cells = [f"{100 * early / studies:.1f} / {100 * late / studies:.1f}" for early, late in counts]
        alarms_pct = 100 * simulation.count_alarms(studies, np.random.default_rng(seed)) / studies
        print(f"| {spread_pct} % | {' | '.join(cells)} | {alarms_pct:.1f} |", flush=True)
    print("\nThe percentages of the runs that are not sound, if the share within 1 px itself has the noise:")
    print("| noise | healthy | collapsed |", "| --- | --- | --- |", sep="\n")
    for spread_pct in spreads_pct:
        simulation = Simulation(spread_pct / 100, noise, validations)
        healthy, collapsed = (
            simulation.count_worse_shares(loss, studies, np.random.default_rng(seed))
            for loss in (0, SHARE_LOSS)
        )
        print(f"| {spread_pct} % | {100 * healthy / studies:.1f} | {100 * collapsed / studies:.1f} |")


if __name__ == "__main__":
    tyro.cli(main, description=__doc__)
