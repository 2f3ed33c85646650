"""Configuration of an auxiliary loss term, and its command-line syntax."""

import dataclasses
import math
import typing
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Literal

from semraft.config.ranges import require, require_range
from semraft.config.values import store_plain_values
from semraft.storage.pickles import accepts_old_pickles

LABEL_TERMS = (
    *("semantic-v1", "smoothness", "gradient-matching", "motion-model", "boundary-weight", "class-weight"),
    *("label-warp", "label-distance", "signed-distance", "segmentation", "temporal-consistency"),
)
"""The built-in terms that are computed from labels. Reports need this list without importing torch."""
ONLY_LABEL_TERMS = ("label-warp", "label-distance", "signed-distance", "segmentation", "temporal-consistency")
"""The terms that have nothing to teach if all pixels have one class. The others then still shape the flow."""
WITHOUT_CLASSES = ("all", "unsupervised")
"""The values of the option `where` that need no labels."""
_CLASS_OPTIONS = ("where", "classes")
"""The options whose value is a list of classes."""


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class TermConfig:
    """One auxiliary loss term, written as NAME:WEIGHT,OPTION=VALUE,... on the command line.

    Every term accepts the options up to `modulation`. `semraft losses --json` lists each term's other
    options.
    """

    name: str
    """The term's name, as listed by `semraft losses`."""
    weight: float = 1.0
    """The term's weight in the total loss."""
    share: float | None = None
    """Alternative to `weight`: the target ratio of the term's gradient norm to the flow loss's, on the
    parameters they share. The matching weight is measured over the first batches, then fixed, printed and
    recorded in weights.jsonl."""
    measure_after: int = 0
    """The step after which the weight for `share` is measured. Until then the weight is 0. With -1, it is
    measured in extra passes before the first step."""
    measure_again: int = 0
    """A later step after which the weight is measured again. 0 disables this."""
    ramp: int = 0
    """Number of steps over which the weight rises from 0 to its full value, starting once it is known."""
    schedule: Literal["constant", "decay", "learning-rate", "flow-loss"] = "constant"
    """How the weight changes: `decay` lowers it linearly to 0 at the last step, `learning-rate` scales it by
    the learning rate relative to its peak, and `flow-loss` by the flow loss relative to its initial value."""
    modulation: Literal["none", "uncertainty"] = "none"
    """With `uncertainty`, the weight is divided by a learned variance that starts at 1 (Kendall et al.
    2018)."""
    where: str = "all"
    """The pixels that the term applies to: `all`, `things`, `static`, `unsupervised` (no ground-truth flow),
    or a list of classes such as `car+person`."""
    mask: Literal["auto", "none", "exact", "flow", "forward-backward", "predicted", "same-label"] = "auto"
    """How occluded pixels are found: from the dataset's masks (`exact`), from its dense ground-truth flow
    (`flow`), by the forward-backward check, by the occlusion head (`predicted`), or by differing labels at
    the same position (`same-label`). `auto` is `exact` for terms that sample frame 2, `same-label` for V1,
    and `none` for the others."""
    labels: Literal["truth", "decoder", "none"] = "truth"
    """The source of the labels: the ground truth or the network's segmentation decoder. `none` treats all
    pixels as one class, which is the control that shows whether a term's effect comes from the labels. For
    `class-weight` it moves the weights to the pixels with the largest errors."""
    boundary: Literal["class", "instance"] = "class"
    """Whether segments are bounded by classes or by object instances."""
    options: dict[str, str | int | float] = field(default_factory=dict)
    """The term-specific options that differ from their defaults, by name (see `losses.terms`)."""

    def __post_init__(self) -> None:
        store_plain_values(self)
        option = f"loss.terms {self.name}"
        require(self.share is None or self.share > 0, f"{option} share", self.share, "above 0")
        for name, default in (("weight", 1), ("modulation", "none")):
            is_unset = self.share is None or getattr(self, name) == default
            require(is_unset, f"{option} {name}", getattr(self, name), "the default if share is set")
        require(math.isfinite(self.weight), f"{option} weight", self.weight, "a number")
        require_range(self, f"{option} ", 0, math.inf, "measure_again", "ramp")
        require_range(self, f"{option} ", -1, math.inf, "measure_after")
        if self.labels == "none":
            expected = "labels, because the term does nothing without them: its control is a run without it"
            require(self.name not in ONLY_LABEL_TERMS, f"{option} labels", self.labels, expected)
            expected = f"{' or '.join(WITHOUT_CLASSES)} with labels=none"
            require(self.where in WITHOUT_CLASSES, f"{option} where", self.where, expected)


def parse_term(text: str) -> TermConfig:
    """Parse a loss term from NAME:WEIGHT, NAME:share=0.4 or NAME:WEIGHT,OPTION=VALUE,...

    Term-specific options are validated later by `losses.auxiliary_term`, before the first training step.

    Raises:
        ValueError: The text is malformed, repeats an option, or gives a common option an invalid value.

    Examples:
        >>> parse_term("census:0.5,where=things").where
        'things'
    """
    name, colon, rest = text.partition(":")
    if not (name and colon and rest):
        raise ValueError(
            f"a loss term is written NAME:WEIGHT or NAME:OPTION=VALUE,..., for example semantic-v1:0.5 or "
            f"signed-distance:share=0.4,where=things; got {text!r}"
        )
    hints = typing.get_type_hints(TermConfig)
    fields: dict[str, Any] = {}
    options: dict[str, str | int | float] = {}
    parts = rest.split(",")
    field = ""
    for number, part in enumerate(parts):
        option, equals, value = part.partition("=")
        if not equals and number == 0:
            option, value = "weight", part
        elif part and not equals and field in _CLASS_OPTIONS:
            raise ValueError(
                f"loss term {text!r}: {part!r} is not OPTION=VALUE; join classes with a plus sign, as in "
                f"{parts[number - 1]}+{part.strip()}"
            )
        field = option.replace("-", "_")
        if not (field and value) or field in ("name", "options") or field in fields or field in options:
            raise ValueError(f"loss term {text!r}: {part!r} is not OPTION=VALUE, or given twice")
        if field in hints:
            fields[field] = _from_text(hints[field], value, f"loss term {text!r}: {option}")
        else:
            options[field] = _plain(value)
    return TermConfig(name=name, **fields, options=options)


def term_text(term: TermConfig) -> str:
    """Format a term in the syntax of `parse_term`, omitting the options that have their default value.

    Examples:
        >>> term_text(TermConfig(name="census", weight=0.5, ramp=100))
        'census:0.5,ramp=100'
    """
    changed = {
        field.name: getattr(term, field.name)
        for field in dataclasses.fields(TermConfig)
        if field.name not in ("name", "weight", "options") and getattr(term, field.name) != field.default
    }
    options = [
        f"{name.replace('_', '-')}={_to_text(value)}" for name, value in (changed | term.options).items()
    ]
    weight = [] if term.share is not None else [_to_text(term.weight)]
    return f"{term.name}:{','.join(weight + options)}"


def _to_text(value: object) -> str:
    return f"{value:g}" if isinstance(value, float) and float(f"{value:g}") == value else str(value)


def _from_text(kind: Any, text: str, setting: str) -> Any:
    """Convert text to the type of a `TermConfig` field."""
    if typing.get_origin(kind) is Literal:
        known = {str(value): value for value in typing.get_args(kind)}
        if text not in known:
            raise ValueError(f"{setting} is {text!r}: choose from {', '.join(known)}")
        return known[text]
    if kind is str:
        return text
    try:
        return int(text) if kind is int else float(text)
    except ValueError:
        raise ValueError(f"{setting} is {text!r}: expected a number") from None


def _plain(text: str) -> str | int | float:
    """Convert text to an int or a float if possible, and otherwise return it unchanged."""
    for number in (int, float):
        with suppress(ValueError):
            return number(text)
    return text
