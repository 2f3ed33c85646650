"""The settings of every run of the mask head."""

from dataclasses import dataclass, replace

from benchmarks.results.mask_head.gradient import Objective

from semraft.config.recipes import STUDY

SEEDS = (1, 2, 3)


@dataclass(frozen=True, kw_only=True)
class Run:
    """One run. The defaults follow the original study's runs that diverged."""

    objective: Objective = Objective()  # noqa: RUF009 (A tuple is immutable.)
    interval_s: float = 0.2
    """The time between two frames. This value gives the drives the estimated speed of VIPER."""
    error_frac: float = 0.25
    """The part of its error that the coarse flow keeps, to imitate a network that knows its data."""
    is_published: bool = False
    """Whether the head, the hidden states and the coarse flow come from the trained RAFT large.

    Otherwise a briefly pretrained head on RAFT small stands in for them.
    """
    seed: int = 1
    is_quick: bool = False
    """Whether the learning rate stays at 20 times the peak of the original's schedule."""
    steps: int = STUDY.optim.steps
    steps_after_collapse: int = 3000
    score_every: int = 250
    max_cpu_hours: float = 12.0

    def rate_at(self, step: int) -> float:
        """Return the learning rate of a zero-based step."""
        if not self.is_quick:
            return STUDY.optim.rate_at(step)
        return 20 * STUDY.optim.learning_rate * min(1, (step + 1) / 30)


# These steps have the summed rate of the original's whole schedule.
QUICK = Run(is_quick=True, steps=2525, steps_after_collapse=150, score_every=25)
INGREDIENTS = {
    **{f"v1-seed{seed}": replace(QUICK, seed=seed) for seed in SEEDS},
    # The logits of these two runs do not rise, so they end well after the collapses above.
    "float32": replace(QUICK, objective=Objective(is_half=False), steps=1500),
    "no-v1": replace(QUICK, objective=Objective(v1_weight=0), steps=1500),
    "factor": replace(QUICK, objective=Objective(factor=0.25)),
    "half-motion": replace(QUICK, interval_s=0.1),
    "whole-error": replace(QUICK, error_frac=1),
}
"""V1 as it was, and five runs that each change one thing."""

PUBLISHED = {
    "published": replace(QUICK, is_published=True, score_every=100),
    "published-whole-error": replace(QUICK, is_published=True, score_every=100, error_frac=1),
}

RUNS = {"original": Run(), **INGREDIENTS, **PUBLISHED}
