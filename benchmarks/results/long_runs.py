"""Count the false positives and detections of the diagnosis on simulated runs of 100 000 steps.

    python -m benchmarks.results.long_runs [--runs N] [--seed N]

The script prints the rows of a Markdown table for outcomes.md. The noise of single batches is
taken from the study `answer` and from runs of 6,000 steps. A harmful run changes halfway through, and counts
as detected only if its first half is not flagged.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

import numpy as np
import tyro

from semraft.config import OptimConfig, RunConfig, with_terms
from semraft.results.diagnosis.record import Record, Series, series
from semraft.results.diagnosis.verdict import judge
from semraft.training.monitor.gradient_stats import STEPS_PER_TERM

STEPS, TERM = 100_000, "semantic-v1"
EMPTY = Record(
    config=with_terms(RunConfig(optim=OptimConfig(steps=STEPS)), f"{TERM}:0.5"),
    pulse=series(()),
    health=series(()),
)
Case = Callable[[np.random.Generator], Record]


class Gradient(NamedTuple):
    """Typical statistics of a loss term.

    `cosine` is the cosine between the term's gradient and the flow loss's gradient, `share_pct` is their norm
    ratio, and `pull` is the term's floor divided by its value.
    """

    cosine: float
    cosine_spread: float
    share_pct: float
    pull: float
    pull_spread: float


V1 = Gradient(-0.05, 0.26, 5.2, 1.03, 0.2)
ORIGINAL_V1 = Gradient(-0.09, 0.27, 8.6, 1.22, 0.2)
SIGNED_DISTANCE = Gradient(0.0, 0.43, 16.7, 0.98, 0.02)


def term(early: Gradient, late: Gradient | None = None) -> Case:
    """Return a generator of runs whose term has the `early` statistics in the first half, then `late`."""

    def draw(rng: np.random.Generator) -> Record:
        steps = np.arange(STEPS_PER_TERM, STEPS, STEPS_PER_TERM)
        typical = np.where(steps[:, None] > STEPS / 2, late or early, early)
        cosine, cosine_spread, share_pct, pull, pull_spread = typical.T
        values = {
            f"cosine_{TERM}_update": rng.normal(cosine, cosine_spread).clip(-1, 1),
            f"share_pct_{TERM}": rng.lognormal(np.log(share_pct), 0.3),
            f"floor_{TERM}": rng.lognormal(np.log(pull), pull_spread),
            f"value_{TERM}": np.ones(len(steps)),
        }
        return replace(EMPTY, health=Series(steps=steps, values=values))

    return draw


def validations(count: int, spread: float, rise: float = 0.0) -> Case:
    """Return a generator of runs whose error reaches a plateau, then rises by the fraction `rise`.

    The rise is spread over the second half of the run.
    """

    def draw(rng: np.random.Generator) -> Record:
        done = np.arange(1, count + 1) / count
        epe_px = (1 + np.exp(-20 * done) + rise * (2 * done - 1).clip(0)) * rng.lognormal(0, spread, count)
        scores = Series(steps=np.rint(STEPS * done).astype(np.int64), values={"epe": epe_px})
        return replace(EMPTY, validation={"val": scores})

    return draw


SOUND = {
    "V1": term(V1),
    "V1 of the original code": term(ORIGINAL_V1),
    "signed distance": term(SIGNED_DISTANCE),
    "20 validations, noise of 5 %": validations(20, 0.05),
    "100 validations, noise of 2 %": validations(100, 0.02),
    "100 validations, noise of 5 %": validations(100, 0.05),
}
HARMFUL = {
    "the cosine falls to -0.4": term(SIGNED_DISTANCE, SIGNED_DISTANCE._replace(cosine=-0.4)),
    "V1 grows to 15 % of the gradient, with a floor of 1.5 times its value": term(
        V1, V1._replace(share_pct=15, pull=1.5)
    ),
    "20 validations, noise of 2 %, a rise of 20 %": validations(20, 0.02, 0.2),
    "20 validations, noise of 5 %, a rise of 50 %": validations(20, 0.05, 0.5),
    "100 validations, noise of 2 %, a rise of 20 %": validations(100, 0.02, 0.2),
}


def is_accused(record: Record) -> bool:
    """Return whether the verdict has a finding."""
    return judge(record).state != "healthy"


def is_detected(record: Record) -> bool:
    """Return whether the verdict has a finding at the end of the run, but none halfway through."""
    validation = {name: scores.between(0, STEPS // 2) for name, scores in record.validation.items()}
    half = replace(record, health=record.health.between(0, STEPS // 2), validation=validation)
    return is_accused(record) and not is_accused(half)


def main(runs: int = 500, seed: int = 1) -> None:
    for title, cases, counts in (("sound", SOUND, is_accused), ("harmful", HARMFUL, is_detected)):
        for name, draw in cases.items():
            rng = np.random.default_rng(seed)
            print(f"| {title}: {name} | {sum(counts(draw(rng)) for _ in range(runs))} of {runs} |")


if __name__ == "__main__":
    tyro.cli(main, description=__doc__)
