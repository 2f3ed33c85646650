"""The steps of checkpoints, and the series that the checkpoints of one training run form."""

import re
from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from torch import Tensor

from semraft.models.tensor_files import read_tensors
from semraft.runs.checkpoints import UNTRAINED, kept_checkpoints
from semraft.runs.find import run_of
from semraft.storage.paths import absolute_path

STEP_KEYS = ("step", "global_step", "iteration", "iter")
"""The entries in which training code stores the step."""
NUMBER = re.compile(r"(\d+(?:\.\d+)?(?:k(?![a-z]))?)")
NOT_A_STEP = re.compile(
    r"(?<![a-z])(seed|s|run|rep|exp|fold|trial|rank|version|v|kitti|fp|bf|lr|bs|e-)[-_=]?$"
)
"""A number after one of these words distinguishes runs, and not the checkpoints of one run."""
STEP_WORD = re.compile(r"(?<![a-z])(step|it|iter|iteration|epoch|ep|e|ckpt|checkpoint|model)s?[-_=]?$")
MIN_NAMED_STEP = 500
USUAL_SEEDS = {42, 1234}
SCORE_OR_EPOCH = re.compile(r"(?<![a-z])(epoch|epe|fl|val|(val|train).loss)[-_=]?$|loss=$")
"""A number after one of these words changes with the step."""


@dataclass(frozen=True, kw_only=True, slots=True)
class CheckpointFile:
    """A file of weights, and its place in a training run."""

    name: str
    """The path or name by which the user knows it."""
    file: Path
    arch: str
    step: int | None

    @property
    def run(self) -> Path | None:
        """The run of semraft that has written the file, if it still lies there."""
        run = run_of(self.file)
        written = [run / UNTRAINED, *kept_checkpoints(run)] if run else []
        return run if self.file.resolve() in map(Path.resolve, written) else None


def read_step(content: Mapping[str, Any]) -> int | None:
    """Return the step that the content of a checkpoint states, if any."""
    for value in map(content.get, STEP_KEYS):
        step = value.item() if isinstance(value, Tensor) and value.numel() == 1 else value
        if isinstance(step, int) and 0 <= step < 2**63:
            return step
    return None


def step_of_file(file: Path) -> int | None:
    """Return the step that a checkpoint stores, or else one in its name that is too large for an epoch."""
    content = read_tensors(file)
    if isinstance(content, Mapping) and (stored := read_step(content)) is not None:
        return stored
    ((named,),) = group_series([CheckpointFile(name="", file=file, arch="", step=None)])
    return named.step if named.step and named.step >= MIN_NAMED_STEP else None


def group_series(checkpoints: Sequence[CheckpointFile]) -> list[list[CheckpointFile]]:
    """Group checkpoints into series, each in the order of its steps. One without a step stands alone.

    A series consists of a run's checkpoints, or of files of one architecture whose paths differ only in the
    step and in named scores. A file that stores no step gets the number that varies most between such paths.
    """
    parts = {checkpoint: _split_numbers(checkpoint.file) for checkpoint in checkpoints}
    groups: dict[Hashable, list[CheckpointFile]] = {}
    for checkpoint, path_parts in parts.items():
        place = _find_step([other for other in parts.values() if other[::2] == path_parts[::2]])
        step = checkpoint.step
        if step is None and place is not None:
            step = _parse_step(path_parts[place])
        key: Hashable = checkpoint
        if step is not None:
            key = checkpoint.run or (checkpoint.arch, _name_series(path_parts, place))
        groups.setdefault(key, []).append(replace(checkpoint, step=step))
    return [sorted(run, key=lambda checkpoint: checkpoint.step or 0) for run in groups.values()]


def order_by_step(names: Sequence[str]) -> list[str]:
    """Order the files of each series among some names by their step, which a shell's pattern does not."""
    named = [CheckpointFile(name=name, file=Path(name), arch="", step=None) for name in names]
    return [checkpoint.name for series in group_series(named) for checkpoint in series]


def _split_numbers(file: Path, fold: Callable[[str], str] = str.lower) -> list[str]:
    """Split a path into text and numbers in turn. Its folder counts only if the file's name has no number."""
    path = absolute_path(file)
    above = path.parent if NUMBER.search(path.name) else path.parent.parent
    text, *rest = NUMBER.split(fold(path.relative_to(above).as_posix()))
    return [f"{above}/{text}", *rest]


def _find_step(paths: Sequence[list[str]]) -> int | None:
    """Return the place of the step among the parts of paths that differ only in their numbers."""
    spans = {}
    for place in range(1, len(paths[0]), 2):
        steps = {_parse_step(parts[place]) for parts in paths}
        if _are_steps(steps, paths[0][place - 1]):
            known = [step or 0 for step in steps]
            spans[place] = max(known) - min(known), max(known)
    return max(spans, key=spans.__getitem__, default=None)


def _are_steps(numbers: set[int | None], before: str) -> bool:
    """Return whether the numbers at one place of some names may be steps. A single one must be round."""
    steps = {number for number in numbers if number is not None}
    if steps != numbers or NOT_A_STEP.search(before):
        return False
    if STEP_WORD.search(before):  # RAFT calls its flow updates `iters`.
        return max(steps) >= 100 or not re.search(r"iter(ation)?s[-_=]?$", before)
    if len(steps) == 1:
        return min(steps) % 500 == 0 and min(steps) > 0
    may_count_seeds = max(steps) <= 5 and re.search(r"[-_]$", before)
    return not (may_count_seeds or (USUAL_SEEDS & steps and len(steps) < 10))


def without_step(series: Sequence[CheckpointFile]) -> Path:
    """Return the path that the files of a series share, without their suffix, steps and scores."""
    file = absolute_path(series[0].file)
    paths = [_split_numbers(checkpoint.file, str) for checkpoint in series]
    parts = list(paths[0])
    for place in range(1, len(parts), 2):
        is_step = _parse_step(parts[place].lower()) == series[0].step and not NOT_A_STEP.search(
            parts[place - 1]
        )
        if is_step or any(other[place : place + 1] != [parts[place]] for other in paths):
            parts[place - 1] = SCORE_OR_EPOCH.sub("", STEP_WORD.sub("", parts[place - 1]))
            parts[place] = ""
    path = "".join(parts).removesuffix(file.suffix).removesuffix(".pth")
    return Path(re.sub(r"(?<=/)[-_. ]+(?=[^/]*$)|[-_. ]+$", "", path))


def _parse_step(number: str) -> int | None:
    """Read a number such as 5000 or 5k. A fraction or a long time stamp is not a step."""
    value = 1000 * float(number[:-1]) if number.endswith("k") else float(number)
    return round(value) if value < 1e9 and ("." not in number or number.endswith("k")) else None


def _name_series(parts: list[str], step_place: int | None) -> tuple[str, ...]:
    """Return the parts of a path that stay the same during a training run."""
    fixed = list(parts)
    for place in range(1, len(parts), 2):
        if place == step_place or SCORE_OR_EPOCH.search(parts[place - 1]):
            fixed[place] = ""
    return tuple(fixed)
