"""The records of a summary, which are also the keys of summary.json.

They are dictionaries at run time, so a stored summary has the same type as a new one. Undefined values are
None, and a difference is always the variant minus its reference.
"""

from typing import Any, Literal, NotRequired, TypedDict

from semraft.runs.outcome import Kind

State = Literal["better", "worse", "undecided", "trade"]
"""The result of a test. Only several metrics together can be a `trade`."""

Reason = Literal[
    "too-few-seeds",
    "no-scene-scores",
    "too-few-scenes",
    "no-variation",
    "not-significant",
    "one-scene",
    "idle-loss",
    "broken-runs",
]
"""Why a comparison is undecided."""

Claim = Literal["better", "partly better", "trade", "no gain", "worse", "undecided"]
"""What the comparison with a control shows about labels, in the order of the answer."""

Direction = Literal["better", "worse", "no different", "trade"]
"""How a variant ends, compared with its initial weights."""

Basis = Literal["all", "corrected", "without-best-scene"]
"""What an interval covers. See `conclusion.deciding_interval`."""

RunKind = Kind | Literal["unfinished", "missing"] | None
"""The outcome of a planned run. A `missing` run has not begun, or its folder is gone. Other code's runs have
no outcome."""


class Backing(TypedDict, total=False):
    """The runs behind a mean or a comparison. Summaries of releases up to 0.18.0 lack these fields."""

    run_outcomes: dict[str, list[RunKind]]
    """The outcomes of all planned runs of each variant, in the order of the summary's `run_outcomes`."""
    remark: str
    """Which of these runs are not healthy or are missing. It is empty if all are healthy and counted."""


class Ends(TypedDict):
    """The ends of a 95 % interval."""

    low: float | None
    high: float | None


class Scenes(TypedDict):
    """The scenes that have pixels for a metric."""

    count: int


class CrossedTest(Ends):
    """The test over seeds and scenes together, with its standard error and degrees of freedom."""

    p: float | None
    error: float | None
    freedom: float | None


class WithoutScene(Ends):
    """The test without the most favorable scene."""

    scene: str
    difference: float | None
    p: float | None


class OverScenes(TypedDict):
    """The statistics that need scores per scene. `smallest_visible` is the minimum detectable difference."""

    scenes: Scenes | None
    crossed: CrossedTest | None
    smallest_visible: float | None
    without_best_scene: WithoutScene | None


class Difference(TypedDict):
    """The means of the reference and the variant in one metric, and their difference."""

    metric: str
    means: list[float]
    difference: float


class Effect(Difference, Ends, OverScenes, Backing):
    """All statistics of a variant's difference. `low`, `high` and the fields below cover only the seeds."""

    variant: str
    against: str
    split: str
    seeds: int
    by_seed: dict[str, float]
    relative_pct: list[float | None]
    """`difference`, `low` and `high` in percent of the reference's mean."""
    spread: float | None
    p: float | None
    seeds_for_pct: dict[str, int | None]
    """The number of seeds that would detect a change, by its size in percent."""
    idle_terms: list[str]
    """The loss terms that set the variant and its reference apart, but that never acted."""
    broken_runs: list[str]
    """The runs of both variants that had broken by this validation, including those that are left out."""


class DecidingInterval(TypedDict):
    """The interval that a verdict rests on."""

    low: float
    high: float
    confidence: float
    basis: Basis


class Change(Difference):
    """A difference with its verdict, and the reason if it is undecided."""

    state: State
    reason: Reason | None
    interval: DecidingInterval | None


class Comparison(Effect, Change):
    """An effect that has been judged. `p_holm` is the corrected p-value of the `crossed` test."""

    p_holm: float | None


class JointComparison(Comparison):
    """The comparison in the deciding metric, joined with the same measure on all pixels and on objects.

    The state is `trade` if one of them is better and another is worse. Otherwise it is the state of the
    deciding metric.
    """

    outcome: str
    """The decision in words."""
    better_in: list[str]
    worse_in: list[str]
    not_measured: list[str]
    changes: list[Change]
    """The change in each of these metrics, with the deciding metric first."""
    text: str
    """The sentence of this row. The answer has only some of them."""


class Result(JointComparison):
    """The verdict on one variant and validation set."""

    differs: str
    """How the variant differs from its reference."""
    control: str | None
    """The variant that repeats this one without any labels."""
    untested_control: str | None
    """The variant of the study that would do so, but has no finished run."""
    is_control: bool
    """Whether this variant only serves as the control of another one."""
    from_initial: Direction | None


class ControlResult(JointComparison):
    """The comparison of a variant with its control."""

    claim: Claim
    control_does: str
    """How the control differs from the variant."""


class CurveResult(TypedDict):
    """What one curve of a run shows. An error that is not finite is None."""

    start: float
    start_step: int
    best: float
    best_step: int
    last: float
    last_step: int
    onset: int | None
    """The first step of a rise that has not passed."""
    zero_flow_ratio: float | None
    worsened: bool
    """Whether the curve has a rise that overfitting does not explain."""
    stays_high: bool
    """Whether the error is still above a large rise."""


class WorseScore(TypedDict):
    """A score that has got worse. Its `best` and `last` are errors, so for `1px` the percentage beyond."""

    curve: str
    metric: str
    healthy_step: int | None
    first_step: int
    best: float
    last: float


class CurveFacts(TypedDict):
    """What a curve of other code shows by itself. A field is missing if it does not apply."""

    curve: str
    """The validation set, or `train`."""
    metric: str
    levels: NotRequired[dict[str, tuple[int, float]]]
    """The step and the logged value of the `first`, `best` and `last` finite level, and of a `peak`."""
    width: NotRequired[int]
    """The number of consecutive values of which a level is the median."""
    skipped: NotRequired[int]
    """The number of values that are not finite, but have a finite one after them."""
    healthy_step: NotRequired[int]
    worse_step: NotRequired[int]
    """The step from which the curve is clearly worse than its best level."""
    passed_step: NotRequired[int]
    """The first step of the largest rise that has passed."""
    back_step: NotRequired[int]
    """The first step after that rise."""
    not_finite_step: NotRequired[int]
    """The step from which no value is finite."""


class RunOutcome(TypedDict):
    """The outcome of a planned run."""

    run: str
    variant: str
    seed: int
    kind: RunKind
    first_step: int | None
    healthy_step: int | None
    """The last validation before the rise that `first_step` dates, or before a healthy run's severe rise."""
    splits: list[str]
    """The validation sets that show the harm, if only some of them do."""
    finished: bool
    counted: bool
    """Whether the run's scores enter the differences."""
    matched: bool
    """Whether the run is in its variant's means. See `means.match_runs`."""
    curves: dict[str, CurveResult]
    """The error on the fixed training pairs, under the key `training pairs`, and on each validation set."""
    worse_scores: list[WorseScore]
    """The scores with a rise that is severe or significant, even if the run only overfits."""
    facts: NotRequired[list[CurveFacts]]
    """The known curves of other code, whose runs have no `kind` and no `curves`."""
    earlier_attempts: NotRequired[list[list[CurveFacts]]]
    """The known curves of each attempt that a later start of other code has replaced."""
    reason: str
    """The measured values behind a `kind` that is not healthy."""
    cause: dict[str, str] | None
    """The `name` and the `evidence` of the cause that an invariant or an experiment has measured."""
    findings: list[str]
    """The symptoms, each term's share of the loss, and the conclusion of experiments that show no cause."""
    awaits_experiments: bool
    """Whether `semraft diagnose --experiments` has experiments left to run."""


class BeforeBreak(TypedDict):
    """The comparisons at the last validation before any run broke or got worse."""

    step: int
    """The outcome has determined this step, so its tests are not fair."""
    results: list[JointComparison]


class Verdict(TypedDict):
    """The answer to a study's question."""

    metric: str
    """The metric that was chosen to decide. Each result names the metric that did."""
    results: list[Result]
    checks_fit: bool
    """Whether the study only checks that the variants fit their training pairs."""
    headline: str
    """The sentences of the answer."""


class InitialScores(TypedDict):
    """The scores of the initial weights."""

    means: list[dict[str, Any]]
    comparisons: list[Comparison]
    """Their comparisons with the base."""
    changes: list[JointComparison]
    """The change of each variant from them."""
    missing: list[str]
    """The variants whose initial weights were not scored."""


class ValidationSet(TypedDict):
    """A validation set. The number of pairs is None if it is unknown or differs between runs."""

    pairs: int | None
    comparable: bool


class Summary(TypedDict):
    """The content of summary.json. Only the summary of a study has `note` and `missing`."""

    question: str
    setup: str
    note: NotRequired[str]
    protocol: dict[str, Any]
    """The settings that all runs share."""
    base: str
    against: dict[str, str]
    """The reference of each variant."""
    variants: dict[str, list[int]]
    """The seeds of each variant."""
    splits: dict[str, ValidationSet]
    split_titles: dict[str, str]
    """The words for the validation sets whose names would mislead, because their frames are generated."""
    verdict: Verdict
    runs: list[dict[str, Any]]
    """The final metrics of each run, with its path relative to the study and the `kind` of its outcome."""
    means: list[dict[str, Any]]
    """The mean and the standard deviation (`spread`) of each variant's metrics over its `matched` runs.
    An entry also has the fields of `Backing`, and `best_in` lists the metrics in which it is the best."""
    seeds_of_means: list[int]
    """The seeds that every mean covers. A variant that lacks one of them has no means."""
    comparisons: list[Comparison]
    """An entry per variant, validation set and metric."""
    initial: InitialScores
    duplicate_seeds: list[dict[str, Any]]
    unpaired_runs: list[dict[str, Any]]
    without_fingerprints: list[str]
    missing: NotRequired[list[str]]
    """The runs that are unfinished."""
    cut_files: NotRequired[list[str]]
    """The files that are truncated, and whose content is left out."""
    step: int | None
    """The step of the scores, or None for the end of training."""
    controls: list[ControlResult]
    further: list[JointComparison]
    """The comparisons with the base of the variants that have another reference, and the comparisons with
    controls that still use other labels."""
    versions: list[str]
    """A sentence for each file of code or of initial weights that differs between the runs."""
    changes: NotRequired[list[str]]
    """How the files of a study differed from those of its runs at its last command."""
    outdated: NotRequired[str]
    """Which runs of a study had trained with other code at its last command. It then has no answer."""
    dead_terms: list[str]
    """A line for each run and each of its loss terms that trains nothing."""
    broken: list[dict[str, Any]]
    """The main fields of the `run_outcomes` that broke."""
    before_break: BeforeBreak | None
    run_outcomes: list[RunOutcome]
    warnings: NotRequired[list[dict[str, str]]]
    """The `level` and the `text` of each limit of the comparison. The level `stop` means an invalid test."""
