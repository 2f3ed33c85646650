"""Run directories as values: configuration, logged metrics, health and saved pairs.

Reads files only and never imports torch. Runs are compared in comparability.py and paired_effects.py.
"""

import math
import zipfile
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from jaxtyping import Bool, Float16, Float64, UInt8

from semraft.config import flat
from semraft.config.earlier_versions import read_upgraded
from semraft.runs.directory import CONFIG, ENVIRONMENT, METRICS, PAIRS, PER_SAMPLE, SKIPPED, VERDICT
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
from semraft.storage.npz import read_npz
from semraft.storage.records import DamagedFile, read_json, read_lines, read_table, validate_schema

METRICS_BY_CONDITION = ("epe", "fl", "1px")
"""Metrics that are pooled by the condition of the scene: night, fog, rain."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Run:
    """The contents of one run directory; of an interrupted run, those written before it stopped.

    `config` is flat ("optim.batch" -> 6). `logged` is split -> step -> metric -> value, in order of steps.
    `per_sample` is (split, pair id) -> metric -> value, of the last evaluation, and `scenes` each such pair's
    scene. `verdict` is the content of verdict.json, empty without that file. `notes` are sentences on files
    that could not be read.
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

    @property
    def name(self) -> str:
        """The folder's own name."""
        return self.path.resolve().name

    @property
    def splits(self) -> tuple[str, ...]:
        """The validation splits that were scored at least once."""
        return tuple(split for split in self.logged if split != "train")

    @property
    def last_step(self) -> int:
        """The last step that anything was logged at, 0 before the first."""
        return max((step for rows in self.logged.values() for step in rows), default=0)

    @property
    def fingerprints(self) -> dict[str, str]:
        """Fingerprints of the weights, the order of samples and the first batches, where recorded."""
        return dict(self.environment.get("fingerprints", {}))

    def final(self, split: str) -> tuple[int, dict[str, float]]:
        """The step and the numbers of the last evaluation of a split; (0, {}) if there was none."""
        rows = self.logged.get(split)
        return next(reversed(rows.items())) if rows else (0, {})

    def curve(
        self, split: str, metric: str
    ) -> tuple[Float64[np.ndarray, " points"], Float64[np.ndarray, " points"]]:
        """Steps and values of one metric, where it was logged."""
        points = [(step, row[metric]) for step, row in self.logged.get(split, {}).items() if metric in row]
        steps, values = zip(*points, strict=True) if points else ((), ())
        return np.array(steps, dtype=np.float64), np.array(values, dtype=np.float64)

    def validation(self, split: str) -> dict[str, Any]:
        """The record of a split's validation draw: `ids` and `fingerprint`."""
        draw = self.environment.get("data", {}).get("validation", {}).get(split, {})
        return {name: value for name, value in draw.items() if name != "trained_on"}  # That is the run's own.


@dataclass(frozen=True, kw_only=True, slots=True)
class SavedPair:
    """A validation pair as one run saved it: the data and this run's flow. None: not known to the data."""

    id: str
    image1: UInt8[np.ndarray, "H W 3"]
    image2: UInt8[np.ndarray, "H W 3"]
    flow_gt: Float16[np.ndarray, "H W 2"]
    valid: Bool[np.ndarray, "H W"]
    flow: Float16[np.ndarray, "H W 2"]
    labels1: UInt8[np.ndarray, "H W"] | None = None
    occluded1: Bool[np.ndarray, "H W"] | None = None
    found_labels1: UInt8[np.ndarray, "H W"] | None = None
    """Labels decoded by the network, and its occlusion; None without such a head."""
    found_occluded1: Bool[np.ndarray, "H W"] | None = None


def load_run(path: Path) -> Run:
    """Reads one run directory.

    Raises:
        ValueError: A file that a run directory has is missing.
        DamagedFile: One does not hold what it should.
    """
    for name in (CONFIG, ENVIRONMENT):
        if not (path / name).is_file():
            raise ValueError(f"{path} is not a run directory: {name} is missing")
    config = validate_schema(path / CONFIG, flat(read_upgraded(path / CONFIG)), RunFields)
    shapes = {METRICS: MetricsLine, SKIPPED: SkippedLine}
    lines = {name: read_lines(path / name, shape) for name, shape in shapes.items()}
    torn = [f"line {number} of {name}" for name, found in lines.items() for number in found.torn]
    pair_files: dict[str, list[Path]] = {}
    for file in sorted(path.glob(f"{PAIRS}/*/*.npz")):
        if zipfile.is_zipfile(file):
            pair_files.setdefault(file.parent.name, []).append(file)
        else:
            torn.append(str(file.relative_to(path)))
    notes = [f"{part} is torn and was ignored" for part in torn]
    per_sample, scenes = _read_per_sample(path / PER_SAMPLE)
    logged = _by_split(lines[METRICS].records)
    for split, steps in logged.items():
        if split != "train":
            rows = {pair_id: row for (found, pair_id), row in per_sample.items() if found == split}
            _add_conditions(rows, next(reversed(steps.values())))
    return Run(
        path=path,
        recipe=config["recipe"],
        seed=config["seed"],
        steps=config["optim.steps"],
        config=dict(config),
        environment=dict(read_json(path / ENVIRONMENT, Environment)),
        logged=logged,
        per_sample=per_sample,
        scenes=scenes,
        verdict=dict(read_json(path / VERDICT, VerdictFile)) if (path / VERDICT).is_file() else {},
        pair_files=pair_files,
        skipped=lines[SKIPPED].records,
        notes=notes if logged else [*notes, "nothing was logged yet"],
    )


class Cause(NamedTuple):
    """A cause in a run's verdict, with its evidence."""

    name: str
    evidence: str


class Health(NamedTuple):
    """The state of a run, the first step at which something was wrong, and likely causes."""

    run: str
    state: str
    first_step: int | None
    causes: tuple[Cause, ...]


def health_of(run: Run) -> Health:
    """The state in verdict.json; without one, whether losses were finite and the run came to its end."""
    if run.verdict:
        found = run.verdict.get("causes") or ()
        causes = [Cause(cause["name"].replace("-", " "), cause.get("evidence", "")) for cause in found]
        return Health(run.name, run.verdict["state"], run.verdict.get("first_step"), tuple(causes))
    broken = list(broken_losses(run))
    state = "diverged" if broken else "finished" if run.last_step >= run.steps else "unfinished"
    causes = [Cause(f"{loss} not finite", f"at {count} logged steps") for loss, _, count in broken]
    return Health(run.name, state, min((step for _, step, _ in broken), default=None), tuple(causes))


def broken_losses(run: Run) -> Iterable[tuple[str, int, int]]:
    """Losses of training that were not finite: name, first such step, and at how many logged steps."""
    logged = run.logged.get("train", {})
    for loss in dict.fromkeys(name for row in logged.values() for name in row if name.endswith("loss")):
        if steps := [step for step, row in logged.items() if not math.isfinite(row.get(loss, 0.0))]:
            yield loss, steps[0], len(steps)


def load_pair(path: Path) -> SavedPair:
    """Reads one saved validation pair.

    Raises:
        DamagedFile: No such file, or an array that is missing or of another kind.
    """
    arrays = read_npz(path, PAIR_LAYOUT, may_lack=PAIR_MAY_LACK)
    return SavedPair(**arrays | {"id": str(arrays["id"])})


def _by_split(rows: list[dict[str, Any]]) -> dict[str, dict[int, dict[str, float]]]:
    """Later lines win: a resumed run logs the steps after its last checkpoint a second time."""
    logged: dict[str, dict[int, dict[str, float]]] = {}
    for row in rows:
        values = {
            name: math.nan if value is None else float(value)
            for name, value in row.items()
            if name not in ("step", "split") and (value is None or isinstance(value, int | float))
        }
        logged.setdefault(row["split"], {}).setdefault(row["step"], {}).update(values)
    return {split: dict(sorted(steps.items())) for split, steps in logged.items()}


def _add_conditions(rows: Mapping[str, dict[str, float]], final: dict[str, float]) -> None:
    """Adds metrics by scene condition, as `epe_condition_night`, to the rows of a split and to its metrics.

    `rows` are by pair id. A run logs no such metrics: they are pooled here. Nothing is added where the rows
    do not pool to the final EPE: they are of another evaluation.
    """
    if not math.isclose(_pooled(rows.values(), "epe"), final.get("epe", math.nan), rel_tol=1e-6):
        return
    for condition in sorted({condition for pair_id in rows if (condition := condition_of(pair_id))}):
        own = [row for pair_id, row in rows.items() if condition_of(pair_id) == condition]
        pooled = {name: _pooled(own, name) for name in METRICS_BY_CONDITION}
        final |= {f"{name}_condition_{condition}": v for name, v in pooled.items() if math.isfinite(v)}
        for row in own:
            names = [name for name in ("valid", *METRICS_BY_CONDITION) if name in row]
            row |= {f"{name}_condition_{condition}": row[name] for name in names}


def _pooled(rows: Iterable[Mapping[str, float]], metric: str) -> float:
    """The mean over valid pixels; NaN without one."""
    parts = [(row[metric], row["valid"]) for row in rows if metric in row and row.get("valid", 0) > 0]
    pixels = sum(count for _, count in parts)
    return math.fsum(value * count for value, count in parts) / pixels if pixels else math.nan


def _read_per_sample(
    path: Path,
) -> tuple[dict[tuple[str, str], dict[str, float]], dict[tuple[str, str], str]]:
    """Scores and scene by (split, pair id)."""
    scores: dict[tuple[str, str], dict[str, float]] = {}
    scenes: dict[tuple[str, str], str] = {}
    for row in read_table(path) if path.is_file() else ():
        try:
            pair = row.pop("split"), row.pop("id")
            scenes[pair] = row.pop("scene", "")
            scores[pair] = {name: float(value) if value else math.nan for name, value in row.items()}
        except (KeyError, ValueError) as error:
            raise DamagedFile(path, f"is not a table of scores by pair: {error}") from error
    return scores, scenes
