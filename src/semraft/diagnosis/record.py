"""The record of a run: its .jsonl files as arrays over steps."""

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import numpy as np
from jaxtyping import Bool, Float64, Int64

from semraft.config import RunConfig, load_config
from semraft.runs.directory import CONFIG, HEALTH, METRICS, PULSE
from semraft.runs.schema import MetricsLine, StepLine
from semraft.storage.records import DamagedFile, lines_of

Line = dict[str, Any]
"""A line of a .jsonl file: `step`, and numbers by name."""
Values = Float64[np.ndarray, " N"]


@dataclass(frozen=True, kw_only=True, slots=True)
class Series:
    """Lines of one file as arrays: a number a line for each name, NaN where a line lacks it."""

    steps: Int64[np.ndarray, " N"]
    values: Mapping[str, Values]

    def get(self, name: str) -> Values:
        """The values of a name; NaN everywhere if no line has it."""
        return self.values.get(name, np.full(len(self.steps), np.nan))

    def __add__(self, later: "Series") -> "Series":
        """The lines of both."""
        return Series(
            steps=np.concatenate([self.steps, later.steps]),
            values={
                name: np.concatenate([self.get(name), later.get(name)])
                for name in {**self.values, **later.values}
            },
        )

    def between(self, first: int, last: int) -> "Series":
        """The lines of these steps."""
        return self.where((self.steps >= first) & (self.steps <= last))

    def where(self, there: Bool[np.ndarray, " N"]) -> "Series":
        """The lines at these places."""
        return Series(steps=self.steps[there], values={name: v[there] for name, v in self.values.items()})

    def known(self, *names: str) -> tuple[np.ndarray, ...]:
        """The steps that have values of all these names, and the values of each."""
        found = [self.get(name) for name in names]
        there = ~np.isnan(found).any(axis=0)
        return self.steps[there], *(values[there] for values in found)

    def finite(self, *names: str) -> tuple[np.ndarray, ...]:
        """As `known`, without NaN and infinity."""
        steps, *found = self.known(*names)
        there = np.isfinite(found).all(axis=0)
        return steps[there], *(values[there] for values in found)


@dataclass(frozen=True, kw_only=True, slots=True)
class Record:
    """The files of a run as far as it has come."""

    config: RunConfig
    pulse: Series
    """Every few steps, cheap (pulse.jsonl)."""
    health: Series
    """Rarely, with gradients (health.jsonl)."""
    validation: Mapping[str, Series] = field(default_factory=dict)
    """Split -> its metrics."""
    begin: int = 0
    """The step that it begins after: later than 0 for a cycle of an extended run."""

    @property
    def last_step(self) -> int:
        """The last step it has a line of."""
        return max((int(part.steps[-1]) for part in (self.pulse, self.health) if len(part.steps)), default=0)

    @property
    def lacks_ground_truth(self) -> bool:
        """Whether the run has recorded batches, and none of them had ground-truth flow."""
        _, fractions = self.pulse.known("trusted_frac")
        return len(fractions) > 0 and not fractions.any()


def by_cycle(record: Record) -> Iterator[Record]:
    """The record of each cycle of the learning rate, as of a run from the weights of the one before.

    A new cycle's high rate costs at first what the end of the last one had won: within a cycle that is no
    worsening. The validation at a cycle's begin is that of the weights it starts from.
    """
    optim = record.config.optim
    for number, (begin, end, _) in enumerate(optim.cycles):
        plan = replace(optim, steps=end, restarts=optim.restarts[:number])
        yield Record(
            config=replace(record.config, optim=plan),
            pulse=record.pulse.between(begin + 1, end),
            health=record.health.between(begin + 1, end),
            validation={split: found.between(begin, end) for split, found in record.validation.items()},
            begin=begin,
        )


MIN_TRUTH_FRAC = 0.001
"""Lines of batches with less flow truth are left out of series of errors."""


def with_truth(pulse: Series, *names: str) -> tuple[np.ndarray, ...]:
    """`Series.finite` of the lines that have flow truth; of all lines where it was not counted."""
    return pulse.where(~(pulse.get("trusted_frac") < MIN_TRUTH_FRAC)).finite(*names)


class RecordReader:
    """Reads a run as far as it has come, and each time only what was written since.

    Raises:
        ValueError: No run lies there, or its configuration can't be read.
    """

    def __init__(self, run: Path) -> None:
        if not (run / CONFIG).is_file():
            raise ValueError(f"{run} is not a run: it has no {CONFIG}")
        self._run, self._read_bytes = run, Counter[str]()
        self._record = Record(config=load_config(run / CONFIG), pulse=series(()), health=series(()))

    def read(self) -> Record:
        """The record so far; files that are not there are empty."""
        known = self._record
        scored = [line for line in self._new(METRICS, MetricsLine) if line["split"] != "train"]
        validation = dict(known.validation)
        for split in dict.fromkeys(line["split"] for line in scored):
            new = series(line for line in scored if line["split"] == split)
            validation[split] = validation[split] + new if split in validation else new
        self._record = Record(
            config=known.config,
            pulse=known.pulse + series(self._new(PULSE, StepLine)),
            health=known.health + series(self._new(HEALTH, StepLine)),
            validation=validation,
        )
        return self._record

    def _new(self, name: str, shape: type) -> list[Line]:
        lines, size = _whole_lines(self._run / name, shape, self._read_bytes[name])
        self._read_bytes[name] += size
        return lines


def read_record(run: Path) -> Record:
    """The record of a run directory; files that are not there are empty.

    Raises:
        ValueError: No run lies there, or its configuration can't be read.
    """
    return RecordReader(run).read()


def series(lines: Iterable[Line]) -> Series:
    """Lines as arrays. JSON null becomes infinite."""
    lines = list(lines)
    names = dict.fromkeys(name for line in lines for name in line if name not in ("step", "split"))
    return Series(
        steps=np.array([line["step"] for line in lines], np.int64),
        values={
            name: np.array([_number(line[name]) if name in line else math.nan for line in lines])
            for name in names
        },
    )


def _number(value: Any) -> float:
    return float(value) if isinstance(value, int | float) and not math.isnan(value) else math.inf


def read_whole_lines(path: Path, shape: type) -> list[Any]:
    """The records of a .jsonl file in their order, without a last line that is torn; none without a file.

    Raises:
        DamagedFile: A whole line is no JSON, or of another shape.
    """
    return _whole_lines(path, shape)[0]


def _whole_lines(path: Path, shape: type, begin: int = 0) -> tuple[list[Any], int]:
    """As `read_whole_lines`, from a byte of the file on; and the number of bytes that the lines have."""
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


# Names of release 0.1.0.
LEAST_TRUTH_FRAC = MIN_TRUTH_FRAC
