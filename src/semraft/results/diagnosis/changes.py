"""The changes with which the experiments repeat a stretch of a run."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

from semraft.config import RunConfig, TermConfig, changed
from semraft.config.loss_warmup import is_idle
from semraft.results.diagnosis.stretch import Stretch
from semraft.runs.outcome import TRAINING

OTHER_BATCHES = "other-batches"
FIXED_DRAWS = "fixed-draws"
"""The alteration that keeps the seed from choosing the batches."""

MIN_DECAY_FRAC = 1e-3
"""A weight decay that shrinks the weights by less than this during a stretch has no effect."""


@dataclass(frozen=True, slots=True)
class Change:
    """The difference between a repetition and its run."""

    name: str
    """The name of the repetition's folder, without its seed."""
    text: str
    cause: str = ""
    """What is to blame if only this change cures the run."""
    settings: dict[str, Any] = field(default_factory=dict)
    """The new values of fields of the `RunConfig`."""
    dropped: Sequence[str] = ()
    """The loss terms that are removed."""
    rate_frac: float = 1.0
    advice: str = ""
    """What to do if this change cures the run, where its text does not tell."""

    def settings_for(self, config: RunConfig) -> RunConfig:
        """Apply `settings`. AdamW multiplies the decay by the rate, so a lower rate needs a higher decay."""
        config = changed(config, **self.settings)
        return changed(config, optim={"weight_decay": config.optim.weight_decay / self.rate_frac})


UNCHANGED = Change("unchanged", "unchanged")
RATE_FRACS = (0.1, 0.01, 0.001, 0.0001)


def list_lower_rates(config: RunConfig, stretch: Stretch) -> Iterator[Change]:
    """Yield the lower learning rates, from the highest to the lowest."""
    peak = config.optim.cycle_at(stretch.end - 1).peak
    for frac in RATE_FRACS:
        text = f"at {frac:g} times the learning rate"
        advice = f"train with `--optim.learning-rate {frac * peak:g}` instead of {peak:g}"
        yield Change(f"rate-{frac:g}", text, "the learning rate", rate_frac=frac, advice=advice)


def list_changes(config: RunConfig, stretch: Stretch, has_ground_truth: bool) -> Iterator[Change]:
    """Yield the single changes that apply to a stretch, apart from the lower rates."""
    terms = _find_active_terms(config, stretch)
    if has_ground_truth or len(terms) > 1:  # Otherwise nothing would be left to train on.
        yield from (_without_terms([term]) for term in terms)
    yield from (_without_alterations(config, [part]) for part in _find_active_alterations(config, stretch))
    if has_decay(config, stretch):
        yield Change("no-decay", "without weight decay", "the weight decay", {"optim": {"weight_decay": 0.0}})
    if config.precision != "float32":
        yield Change("float32", "in float32", "half precision", {"precision": "float32"})
    trained = config.num_updates
    for count in (trained // 2, max(2 * trained, config.validation_updates)):
        if count:
            text = f"with {count} instead of {trained} iterations"
            yield Change(f"iterations-{count}", text, "the number of iterations", {"num_updates": count})
    if stretch.split != TRAINING:  # Another seed has other fixed training pairs.
        has_same_weights = stretch.checkpoint or config.model.weights
        chance = "batches" if has_same_weights else "batches and random weights"
        altered = tuple(part for part in config.altered if part != FIXED_DRAWS)
        settings = {"seed": config.seed + 1, "altered": altered}
        yield Change(OTHER_BATCHES, f"with other {chance}", f"the choice of {chance}", settings)


def list_joint_changes(config: RunConfig, stretch: Stretch, has_ground_truth: bool) -> Iterator[Change]:
    """Yield the removal of all terms and of all alterations, because two of them can each ruin a run."""
    if len(terms := _find_active_terms(config, stretch)) > 1 and has_ground_truth:
        yield _without_terms(terms)
    if len(parts := _find_active_alterations(config, stretch)) > 1:
        yield _without_alterations(config, parts)


def has_decay(config: RunConfig, stretch: Stretch) -> bool:
    """Return whether the weight decay can act on a stretch."""
    peak = max(cycle.peak for cycle in config.optim.cycles)
    return peak * config.optim.weight_decay * (stretch.end - stretch.start) >= MIN_DECAY_FRAC


def _find_active_terms(config: RunConfig, stretch: Stretch) -> list[TermConfig]:
    return [term for term in config.loss.terms if term.weight and not is_idle(term, stretch.end)]


def _find_active_alterations(config: RunConfig, stretch: Stretch) -> list[str]:
    """Return the alterations that have begun by the end. Other batches already test FIXED_DRAWS."""
    begun = (part for part in config.altered if int(part.partition("@")[2] or 0) <= stretch.end)
    return [part for part in begun if part != FIXED_DRAWS]


def _without_terms(terms: Sequence[TermConfig]) -> Change:
    names = [term.name for term in terms]
    folder = re.sub(r"[^\w.-]", "-", names[0]) if len(terms) == 1 else "terms"
    listed = " and ".join(names)
    cause = f"the loss term {listed}" if len(terms) == 1 else f"more than one of the loss terms {listed}"
    weights = " and ".join(f"the {describe_weight(term)} of {term.name}" for term in terms)
    advice = f"lower {weights} in `--loss.terms`, or train without {'it' if len(terms) == 1 else 'them'}"
    return Change(f"without-{folder}", f"without {listed}", cause, dropped=names, advice=advice)


def describe_weight(term: TermConfig) -> str:
    """State the strength of a term as the user has set it."""
    return f"weight {term.weight:g}" if term.share is None else f"share {term.share:g}"


def _without_alterations(config: RunConfig, parts: Sequence[str]) -> Change:
    name = parts[0].partition("@")[0] if len(parts) == 1 else "all"
    option = f"--altered {' '.join(parts)}"
    cause = option if len(parts) == 1 else f"more than one part of {option}"
    kept = tuple(part for part in config.altered if part not in parts)
    return Change(f"unaltered-{name}", f"without {option}", cause, {"altered": kept})
