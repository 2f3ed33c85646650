"""Loading of a run's .jsonl files as arrays indexed by step."""

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import numpy as np
from jaxtyping import Bool, Float64, Int64

from semraft.config import RunConfig, load_config
from semraft.runs.course import PERCENTAGES
from semraft.runs.directory import CONFIG, ENVIRONMENT, FIXED_PAIRS, HEALTH, METRICS, PULSE
from semraft.runs.evidence import Rows, collect_evidence, find_fair_step
from semraft.runs.outcome import Evidence, Halt
from semraft.runs.schema import Environment, MetricsLine, StepLine
from semraft.runs.scores import EPE, PHOTOMETRIC, zero_flow_name
from semraft.storage.records import DamagedFile, lines_of, read_json

type Line = dict[str, Any]
"""One line of a .jsonl file, with the key `step` and named values."""
type Values = Float64[np.ndarray, " N"]


@dataclass(frozen=True, kw_only=True, slots=True)
class Series:
    """The lines of one file as arrays, with one value per line and NaN where a line lacks the value."""

    steps: Int64[np.ndarray, " N"]
    values: Mapping[str, Values]

    def get(self, name: str) -> Values:
        """Return the values of a name, or only NaN if no line has it."""
        return self.values.get(name, np.full(len(self.steps), np.nan))

    def __add__(self, later: Series) -> Series:
        """Concatenate two series."""
        names = {**self.values, **later.values}
        values = {name: np.append(self.get(name), later.get(name)) for name in names}
        return Series(steps=np.append(self.steps, later.steps), values=values)

    def between(self, first: int, last: int) -> Series:
        """Select the lines from step `first` to step `last`, inclusive."""
        return self.where((self.steps >= first) & (self.steps <= last))

    def where(self, there: Bool[np.ndarray, " N"]) -> Series:
        """Select lines with a boolean mask."""
        return Series(steps=self.steps[there], values={name: v[there] for name, v in self.values.items()})

    def known(self, *names: str) -> tuple[np.ndarray, ...]:
        """Return the steps that have a value for every name, followed by the values of each name."""
        columns = [self.get(name) for name in names]
        is_known = ~np.isnan(columns).any(axis=0)
        return self.steps[is_known], *(values[is_known] for values in columns)

    def finite(self, *names: str) -> tuple[np.ndarray, ...]:
        """Return the result of `known`, without the steps at which a value is infinite."""
        steps, *columns = self.known(*names)
        is_finite = np.isfinite(columns).all(axis=0)
        return steps[is_finite], *(values[is_finite] for values in columns)


@dataclass(frozen=True, kw_only=True, slots=True)
class Record:
    """The configuration and the statistics that a run has written so far."""

    config: RunConfig
    pulse: Series
    """The cheap statistics that are recorded every few steps (pulse.jsonl)."""
    health: Series
    """The gradient statistics that are recorded less often (health.jsonl)."""
    validation: Mapping[str, Series] = field(default_factory=dict)
    """The metrics of each validation set."""
    begin: int = 0
    """The step after which the record of one cycle begins."""
    without_gradient: tuple[str, ...] = ()
    """The terms that had a value, but no gradient, in the trial before the first step."""
    has_own_network: bool = False
    """Whether a plugin defines the network, or the user has edited semraft's networks."""
    fixed_pairs: Series = field(default_factory=lambda: series(()))
    """The errors on the fixed training pairs at each validation."""

    @property
    def last_step(self) -> int:
        """The last step for which statistics or scores were recorded."""
        parts = (self.pulse, self.health, *self.validation.values())
        return max((int(part.steps[-1]) for part in parts if len(part.steps)), default=0)

    @property
    def first_step(self) -> int:
        """The first step that the run has trained."""
        return self.config.start_step + 1

    @property
    def is_later_cycle(self) -> bool:
        """Whether the record begins after an earlier cycle of the same run."""
        return self.begin > self.config.start_step

    @property
    def is_finished(self) -> bool:
        """Whether the run has completed its last step, and the validation of that step."""
        scored = [int(part.steps[-1]) for part in self.validation.values() if len(part.steps)]
        return max(scored, default=self.last_step) >= self.config.optim.steps

    @property
    def fair_step(self) -> int:
        """The step from which the run is expected to beat zero flow."""
        return find_fair_step(self.config.optim.cycles[0].end, self.config.optim.warm_up_frac)

    @property
    def lacks_ground_truth(self) -> bool:
        """Whether the run has recorded batches, and none of them had ground-truth flow."""
        _, fractions = self.pulse.known("trusted_frac")
        return len(fractions) > 0 and not fractions.any()


def evidence_of(record: Record, halt: Halt | None = None) -> Evidence:
    """Return what the outcome of a run depends on."""
    model, optim = record.config.model, record.config.optim
    config = {f"model.{name}": getattr(model, name) for name in ("freeze", "weights")}
    config |= {f"optim.{name}": getattr(optim, name) for name in ("steps", "restarts", "warm_up_frac")}
    config["start_step"] = record.config.start_step
    logged = {split: _rows_of(scores) for split, scores in record.validation.items()}
    return collect_evidence(config, logged, _rows_of(record.fixed_pairs), halt)


def _rows_of(scores: Series) -> Rows:
    errors = (EPE, PHOTOMETRIC)
    names = (*errors, *map(zero_flow_name, errors), *PERCENTAGES, "valid", "non_finite")
    rows: dict[int, dict[str, float]] = {step: {} for step in sorted(scores.steps.tolist())}
    for name in names:
        for step, value in zip(*(column.tolist() for column in scores.known(name)), strict=True):
            rows[step][name] = value if math.isfinite(value) else math.nan
    return rows


def by_cycle(record: Record) -> Iterator[Record]:
    """Split a record into one record per learning-rate cycle.

    Each cycle is treated as a run that starts from the weights of the previous cycle, because the high rate
    of a new cycle raises the error for a while, which is not a symptom. The validation at the start of a
    cycle scores its initial weights.
    """
    optim = record.config.optim
    for number, (begin, end, _) in enumerate(optim.cycles):
        if end < record.first_step:
            continue
        begin = max(begin, record.config.start_step)
        plan = replace(optim, steps=end, restarts=optim.restarts[:number])
        yield replace(
            record,
            config=replace(record.config, optim=plan),
            pulse=record.pulse.between(begin + 1, end),
            health=record.health.between(begin + 1, end),
            validation={split: lines.between(begin, end) for split, lines in record.validation.items()},
            fixed_pairs=record.fixed_pairs.between(begin, end),
            begin=begin,
        )


def until_step(record: Record, step: int) -> Record:
    """Return the record that a run had after a step, without the extensions that followed."""
    optim = record.config.optim
    restarts = tuple(restart for restart in optim.restarts if restart[0] < step)
    plan = replace(optim, steps=optim.cycles[len(restarts)].end, restarts=restarts)
    return replace(
        record,
        config=replace(record.config, optim=plan),
        pulse=record.pulse.between(0, step),
        health=record.health.between(0, step),
        validation={split: lines.between(0, step) for split, lines in record.validation.items()},
        fixed_pairs=record.fixed_pairs.between(0, step),
    )


DENSE_FRAC = 0.5
"""Ground truth is dense if it covers at least this fraction of a typical batch."""


def lines_with_floor(health: Series, pulse: Series, term: str) -> Series:
    """Select the lines of health.jsonl in which a term's floor describes the ground truth.

    A line without `pixels_TERM` was measured with the prediction in the gaps of the ground truth, so it
    counts only if that was dense.
    """
    _, fractions = lines_with_truth(pulse).finite("trusted_frac")
    is_dense = not len(fractions) or bool(np.median(fractions) >= DENSE_FRAC)
    return health.where(np.isfinite(health.get(f"pixels_{term}")) | is_dense)


MIN_TRUTH_FRAC = 0.001
"""Batches with a smaller fraction of ground-truth pixels are left out of the error curves."""


def lines_with_truth(pulse: Series) -> Series:
    """Select the lines with ground truth, or all lines if that was not recorded. The others hold zeros."""
    return pulse.where(~(pulse.get("trusted_frac") < MIN_TRUTH_FRAC))


def with_truth(pulse: Series, *names: str) -> tuple[np.ndarray, ...]:
    """Apply `Series.finite` to the lines with ground truth."""
    return lines_with_truth(pulse).finite(*names)


class RecordReader:
    """Reads the record of a run incrementally. Each call parses only the newly written lines.

    Raises:
        ValueError: If the folder is not a run, or its configuration cannot be read.
    """

    def __init__(self, run: Path) -> None:
        if not (run / CONFIG).is_file():
            raise ValueError(f"{run} is not a run: it has no {CONFIG}")
        self._run, self._read_bytes = run, Counter[str]()
        environment = read_json(run / ENVIRONMENT, Environment) if (run / ENVIRONMENT).is_file() else {}
        self._record = Record(
            config=load_config(run / CONFIG),
            pulse=series(()),
            health=series(()),
            without_gradient=tuple(environment.get("terms_without_gradient", ())),
            has_own_network=_has_own_network(environment),
        )

    def read(self) -> Record:
        """Return the record so far. A missing file counts as empty."""
        known = self._record
        scored = [line for line in self._new(METRICS, MetricsLine) if line["split"] != "train"]
        validation = dict(known.validation)
        for split in dict.fromkeys(line["split"] for line in scored):
            new = series(line for line in scored if line["split"] == split)
            validation[split] = validation[split] + new if split in validation else new
        self._record = replace(
            known,
            pulse=known.pulse + series(self._new(PULSE, StepLine)),
            health=known.health + series(self._new(HEALTH, StepLine)),
            validation=validation,
            fixed_pairs=known.fixed_pairs + series(self._new(FIXED_PAIRS, StepLine)),
        )
        return self._record

    def _new(self, name: str, shape: type) -> list[Line]:
        lines, size = _whole_lines(self._run / name, shape, self._read_bytes[name])
        self._read_bytes[name] += size
        return lines


def _has_own_network(environment: Mapping[str, Any]) -> bool:
    parts = [part for plugin in environment.get("plugins", ()) for part in plugin["parts"]]
    edited = [file for version in environment.get("edits", ()) for file in version["files"]]
    is_edited = any(file.startswith(("models/", "ops/")) for file in edited)
    return is_edited or any(part.startswith("architecture ") for part in parts)


def read_record(run: Path) -> Record:
    """Read the record of a run directory. A missing file counts as empty."""
    return RecordReader(run).read()


def series(lines: Iterable[Line]) -> Series:
    """Convert lines to arrays. A JSON null becomes infinity."""
    lines = list(lines)
    names = dict.fromkeys(name for line in lines for name in line if name not in ("step", "split"))
    values = {name: np.array([_number(line, name) for line in lines]) for name in names}
    return Series(steps=np.array([line["step"] for line in lines], np.int64), values=values)


def _number(line: Line, name: str) -> float:
    if name not in line:
        return math.nan
    value = line[name]
    return float(value) if isinstance(value, int | float) and not math.isnan(value) else math.inf


def read_whole_lines(path: Path, shape: type) -> list[Any]:
    """Read the records of a .jsonl file in order, ignoring an incomplete last line.

    A missing file gives an empty list.

    Raises:
        DamagedFile: If a complete line is not valid JSON or does not match the schema.
    """
    return _whole_lines(path, shape)[0]


def _whole_lines(path: Path, shape: type, begin: int = 0) -> tuple[list[Any], int]:
    """Read the complete lines from a byte offset on, and return them with their size in bytes."""
    content = b""
    if path.exists():
        with path.open("rb") as file:
            file.seek(begin)
            content = file.read()
    whole = content[: content.rfind(b"\n") + 1]
    lines = lines_of(path, whole, shape)
    if lines.torn:
        raise DamagedFile(path, f"line {lines.torn[0]} is not valid JSON")
    return lines.records, len(whole)
