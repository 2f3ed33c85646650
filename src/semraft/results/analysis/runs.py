"""Load run directories: configuration, logged metrics, health and saved pairs.

This module only reads files and never imports torch. Runs are compared in comparability.py and
paired_effects.py.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import numpy as np
from jaxtyping import Bool, Float16, Float64, UInt8

from semraft.config.json_files import read_settings
from semraft.metrics import OBJECTS, metric_name, split_metric_name
from semraft.results.analysis.object_scores import add_objects
from semraft.results.analysis.records import RunOutcome
from semraft.runs.directory import CONFIG, ENVIRONMENT, METRICS, PAIRS, PER_SAMPLE, SKIPPED, VERDICT
from semraft.runs.evidence import group_by_split, read_fixed_pairs
from semraft.runs.pair_scores import read_pair_scores, scores_file
from semraft.runs.schema import (
    PAIR_LAYOUT,
    PAIR_MAY_LACK,
    Environment,
    MetricsLine,
    RunFields,
    SkippedLine,
    VerdictFile,
    condition_of,
)
from semraft.storage.checksums import is_whole
from semraft.storage.npz import read_npz
from semraft.storage.records import DamagedFile, read_json, read_lines, validate_schema
from semraft.storage.table_rows import read_table

type PairTables = tuple[dict[tuple[str, str], dict[str, float]], dict[tuple[str, str], str]]
"""The scores and the scene of each (split, pair id)."""

METRICS_BY_CONDITION = ("epe", "fl", "1px")
"""The metrics that are also pooled by scene condition, such as night, fog or rain."""
EPOCH_STEPS = 10
"""An epoch has at least this many steps."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Run:
    """The contents of a run directory. For an interrupted run, this is what was written before it stopped.

    Attributes:
        config: The configuration with dotted keys, such as `optim.batch`.
        logged: The logged values by split, step and metric, with the steps in ascending order.
        per_sample: The metrics of the last evaluation, by (split, pair id).
        scenes: The scene of each pair in `per_sample`.
        verdict: The content of verdict.json, or an empty dictionary if there is no such file.
        notes: Messages about files that could not be read.
        result_step: The step of the validation that counts as the result. By default, the last one counts.
    """

    path: Path
    recipe: str
    seed: int
    steps: int
    config: dict[str, Any]
    environment: dict[str, Any]
    logged: dict[str, dict[int, dict[str, float]]]
    per_sample: dict[tuple[str, str], dict[str, float]]
    scenes: dict[tuple[str, str], str]
    verdict: dict[str, Any]
    pair_files: dict[str, list[Path]]
    skipped: list[dict[str, Any]]
    notes: list[str]
    result_step: int | None = None
    _variant_outcomes: Sequence[RunOutcome] | None = None
    """The outcomes of this run and of the other planned runs of its variant. A comparison sets them."""
    _end_step: int | None = None
    """The step after which the run's records have been left out, if any."""
    fixed_pairs: dict[int, dict[str, float]] = field(default_factory=dict)
    """The scores on the fixed training pairs, by step."""
    other_curves: dict[int, dict[str, float]] = field(default_factory=dict)
    """The values of other code's tags that semraft does not know, by step."""
    earlier_attempts: Sequence[Run] = ()
    """What other code had logged before it started the run again."""
    _whole: Run | None = None
    _variant: str = ""
    """The name of the run's variant, if it is compared with the runs of another study."""
    _foreign_name: str = ""
    _step_scores: Mapping[int, PairTables] | None = None
    """The scores of the pairs by step, if they are not stored in the run's folder."""

    @property
    def is_foreign(self) -> bool:
        """Whether other code has trained the run, so that its settings and its data are unknown."""
        return bool(self._foreign_name)

    @property
    def name(self) -> str:
        """The name of the run directory. It begins with the study's if that is needed to tell runs apart."""
        if self.is_foreign:
            return self._foreign_name
        return f"{self._variant}-seed{self.seed}" if self._variant else unquote(self.path.resolve().name)

    @property
    def whole(self) -> Run:
        """The run with the records that follow a selected step. Outcomes and curves come only from this."""
        return self._whole or self

    @property
    def splits(self) -> tuple[str, ...]:
        """The validation sets that were evaluated at least once."""
        return tuple(split for split in self.logged if split != "train")

    @property
    def start_step(self) -> int:
        """The step of the initial weights, after which the run has entered its schedule."""
        return int(self.config.get("start_step", 0))

    @property
    def last_step(self) -> int:
        """The last logged step, or 0 if nothing has been logged."""
        return max((step for rows in self.logged.values() for step in rows), default=0)

    @property
    def fingerprints(self) -> dict[str, str]:
        """The recorded fingerprints of the initial weights, the sample order and the first batches."""
        return dict(self.environment.get("fingerprints", {}))

    @property
    def is_flow_frozen(self) -> bool:
        """Whether the run trains only its heads."""
        return "flow" in self.config.get("model.freeze", ())

    def final(self, split: str) -> tuple[int, dict[str, float]]:
        """Return the step and metrics of the run's result on a split, or (0, {}) if there was none."""
        rows = self.logged.get(split)
        if rows and self.result_step is not None and self.result_step in rows:
            return self.result_step, rows[self.result_step]
        return next(reversed(rows.items())) if rows else (0, {})

    def curve(
        self, split: str, metric: str
    ) -> tuple[Float64[np.ndarray, " points"], Float64[np.ndarray, " points"]]:
        """Return the steps at which a metric was logged, and its values at these steps."""
        points = [(step, row[metric]) for step, row in self.logged.get(split, {}).items() if metric in row]
        steps, values = zip(*points, strict=True) if points else ((), ())
        return np.array(steps, dtype=np.float64), np.array(values, dtype=np.float64)

    def has_own_axis(self, split: str) -> bool:
        """Return whether other code's steps on a split end so early that they may count epochs."""
        return self.is_foreign and EPOCH_STEPS * max(self.logged.get(split, [math.inf])) < self.last_step

    def validation(self, split: str) -> dict[str, Any]:
        """Return the `ids` and the `fingerprint` of the pairs that a split was validated on."""
        draw = self.environment.get("data", {}).get("validation", {}).get(split, {})
        return {name: value for name, value in draw.items() if name in ("ids", "fingerprint")}


@dataclass(frozen=True, kw_only=True, slots=True)
class SavedPair:
    """A validation pair with the flow that one run predicted. Fields that the dataset lacks are None."""

    id: str
    image1: UInt8[np.ndarray, "H W 3"]
    image2: UInt8[np.ndarray, "H W 3"]
    flow_gt: Float16[np.ndarray, "H W 2"]
    valid: Bool[np.ndarray, "H W"]
    flow: Float16[np.ndarray, "H W 2"]
    labels1: UInt8[np.ndarray, "H W"] | None = None
    occluded1: Bool[np.ndarray, "H W"] | None = None
    found_labels1: UInt8[np.ndarray, "H W"] | None = None
    """The labels that the network predicted. This and `found_occluded1` are None without the matching head.
    """
    found_occluded1: Bool[np.ndarray, "H W"] | None = None

    @property
    def is_still(self) -> bool:
        """Whether this is a labeled still image, which has no flow."""
        return not self.valid.any() and np.array_equal(self.image1, self.image2)

    def shows_same(self, other: SavedPair) -> bool:
        """Return whether both have the same frame, up to rounding. Different data can share an id."""
        if (self.id, self.image1.shape) != (other.id, other.image1.shape):
            return False
        return bool(np.abs(self.image1[::8].astype(np.int16) - other.image1[::8]).mean() <= 1)


def load_run(path: Path) -> Run:
    """Load a run directory, without the content of the files that are truncated."""
    run = load_without_pairs(path)
    for file in filter(is_whole, sorted(path.glob(f"{PAIRS}/*/*.npz"))):
        run.pair_files.setdefault(file.parent.name, []).append(file)
    last = max((run.final(split)[0] for split in run.splits), default=0)
    if is_whole(path / PER_SAMPLE):
        per_sample, scenes = _read_per_sample(path / PER_SAMPLE)
    else:
        per_sample, scenes = load_step_scores(run, last) or ({}, {})
    for split in run.splits:
        add_conditions(per_sample, split, run.final(split)[1])
    return replace(run, per_sample=per_sample, scenes=scenes)


def load_without_pairs(path: Path) -> Run:
    """Load a run without the images and the scores of its single pairs, which take most of the time."""
    for name in (CONFIG, ENVIRONMENT):
        if not (path / name).is_file():
            raise ValueError(f"{path} is not a run directory: {name} is missing")
    config = validate_schema(path / CONFIG, read_settings(path / CONFIG), RunFields)
    shapes = {METRICS: MetricsLine, SKIPPED: SkippedLine}
    lines = {name: read_lines(path / name, shape) for name, shape in shapes.items()}
    torn = [
        f"line {number} of {name}" for name in lines if is_whole(path / name) for number in lines[name].torn
    ]
    notes = [f"{part} is incomplete and was ignored" for part in torn]
    logged = group_by_split(lines[METRICS].records)
    return Run(
        path=path,
        recipe=config["recipe"],
        seed=config["seed"],
        steps=config["optim.steps"],
        config=dict(config),
        environment=dict(read_json(path / ENVIRONMENT, Environment)),
        logged=logged,
        fixed_pairs=read_fixed_pairs(path),
        per_sample={},
        scenes={},
        verdict=dict(read_json(path / VERDICT, VerdictFile)) if is_whole(path / VERDICT) else {},
        pair_files={},
        skipped=lines[SKIPPED].records,
        notes=notes if logged else [*notes, "nothing has been logged yet"],
    )


def is_finished(run: Run) -> bool:
    """Return whether a run has completed its last step and its last validation."""
    if run.environment.get("data", {}).get("validation") and not run.splits:
        return False
    return run.last_step >= run.steps and all(run.final(split)[0] >= run.steps for split in run.splits)


def load_step_scores(run: Run, step: int) -> PairTables | None:
    """Load the scores of the pairs from the validation at a step, if they were kept."""
    if run.is_foreign:
        return (run._step_scores or {}).get(step)
    if not is_whole(scores_file(run.path, step)):
        return None
    stored = read_pair_scores(run.path, step)
    scores = stored.rows()
    for row in scores.values():
        add_objects(row)
    return scores, dict(zip(stored.pairs, stored.scenes, strict=True))


def complete_objects(runs: Sequence[Run], deciding: str) -> None:
    """Add the scores on people and vehicles in place, if one of the runs has them or they decide.

    A finished study of an earlier release is left as it is, because a second test would change its verdicts.
    """
    runs = [*runs, *(run._whole for run in runs if run._whole)]
    validations = [row for run in runs for split in run.splits for row in run.logged[split].values()]
    is_measured = any(metric_name("valid", OBJECTS) in row for row in validations)
    if is_measured or split_metric_name(deciding)[1] == OBJECTS:
        for scores in (*validations, *(row for run in runs for row in run.per_sample.values())):
            add_objects(scores)


def describe_dead_terms(run: Run) -> list[str]:
    """Return the evidence of each loss term that the run's verdict finds without a gradient."""
    # A term that has flattened the flow has no gradient either.
    heavy = {
        cause.get("term") for cause in run.verdict.get("causes") or () if cause["name"] == "term-too-heavy"
    }
    dead = (symptom for symptom in run.verdict.get("symptoms") or () if symptom["name"] == "dead-term")
    return [symptom.get("evidence", "") for symptom in dead if symptom.get("term") not in heavy]


def broken_losses(run: Run) -> Iterable[tuple[str, int, int]]:
    """Yield each training loss that was not finite, with the first such step and the number of such steps."""
    logged = run.logged.get("train", {})
    for loss in dict.fromkeys(name for row in logged.values() for name in row if name.endswith("loss")):
        if steps := [step for step, row in logged.items() if not math.isfinite(row.get(loss, 0.0))]:
            yield loss, steps[0], len(steps)


def load_pair(path: Path) -> SavedPair:
    """Load a saved validation pair, or raise DamagedFile if it is missing, incomplete or malformed."""
    arrays: dict[str, Any] = read_npz(path, PAIR_LAYOUT, may_lack=PAIR_MAY_LACK)
    arrays["id"] = str(arrays["id"])
    return SavedPair(**arrays)


def add_conditions(
    per_sample: Mapping[tuple[str, str], dict[str, float]], split: str, final: dict[str, float]
) -> None:
    """Add metrics by scene condition, such as `epe_condition_night`, to a split's rows and final metrics.

    Runs do not log these metrics, so they are pooled here. Nothing is added if the rows do not pool to the
    final EPE, which means that they come from another evaluation.
    """
    rows = {pair_id: row for (row_split, pair_id), row in per_sample.items() if row_split == split}
    if not math.isclose(_pooled(rows.values(), "epe"), final.get("epe", math.nan), rel_tol=1e-6):
        return
    for condition in sorted({condition for pair_id in rows if (condition := condition_of(pair_id))}):
        condition_rows = [row for pair_id, row in rows.items() if condition_of(pair_id) == condition]
        pooled = {name: _pooled(condition_rows, name) for name in METRICS_BY_CONDITION}
        final |= {f"{name}_condition_{condition}": v for name, v in pooled.items() if math.isfinite(v)}
        for row in condition_rows:
            names = [name for name in ("valid", *METRICS_BY_CONDITION) if name in row]
            row |= {f"{name}_condition_{condition}": row[name] for name in names}


def _pooled(rows: Iterable[Mapping[str, float]], metric: str) -> float:
    """Return the mean of a metric over all valid pixels, or NaN if there are none."""
    parts = [(row[metric], row["valid"]) for row in rows if metric in row and row.get("valid", 0) > 0]
    pixels = sum(count for _, count in parts)
    return math.fsum(value * count for value, count in parts) / pixels if pixels else math.nan


def _read_per_sample(path: Path) -> PairTables:
    """Read per_sample.csv, and return the scores and the scene of each (split, pair id)."""
    scores: dict[tuple[str, str], dict[str, float]] = {}
    scenes: dict[tuple[str, str], str] = {}
    for row in read_table(path):
        try:
            pair = row.pop("split"), row.pop("id")
            scenes[pair] = row.pop("scene", "")
            scores[pair] = {name: float(value) if value else math.nan for name, value in row.items()}
        except (KeyError, ValueError) as error:
            raise DamagedFile(path, f"is not a table of scores per pair: {error}") from error
    return scores, scenes
