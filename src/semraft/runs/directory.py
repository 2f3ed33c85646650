"""The files of a run directory. Training writes them, and reports and diagnoses read nothing else."""

import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing, nullcontext, suppress
from pathlib import Path
from typing import Any, Protocol

from semraft.config import flat, load_config, to_json
from semraft.config.resumable import RESUMABLE_FIELDS, with_settings
from semraft.runs.checkpoints import CHECKPOINTS, UNTRAINED, kept_checkpoints
from semraft.runs.event_file import CURVES, EventFile
from semraft.runs.schema import StepLine
from semraft.storage.atomic import append_line, write_text
from semraft.storage.output_tree import OutputExists
from semraft.storage.records import DamagedFile, read_lines
from semraft.system.files import remove_file
from semraft.system.notices import option
from semraft.system.quoting import shell_command

CONFIG = "config.json"
ENVIRONMENT = "environment.json"
METRICS = "metrics.jsonl"
PER_SAMPLE = "per_sample.csv"
SKIPPED = "skipped.jsonl"
HEALTH = "health.jsonl"
PULSE = "pulse.jsonl"
FIXED_PAIRS = "fixed_pairs.jsonl"
"""The file with the error on the fixed training pairs at each validation."""
VERDICT = "verdict.json"
TIMES = "times.json"
ROLLBACKS = "rollbacks.jsonl"
WEIGHTS = "weights.jsonl"
"""The file with the measured weights of the loss terms that are given as a gradient-norm ratio (`share`)."""
PAIRS = "pairs"
SAVING = "saving.flag"
"""An empty file that exists from the first score of a validation until its checkpoints are complete. It
distinguishes a run that was killed in between from a run whose checkpoints the user has removed."""
INTERRUPTED = "interrupted.flag"
"""An empty file that exists if a signal ended the latest attempt to train a study's run."""


def create_run(run: Path, config: str) -> None:
    """Create the folder of a new run and write its config.json.

    If the folder holds a run with the same configuration that ended before its first checkpoint, its records
    are removed and the run starts again.
    """
    require_new_run(run, config)
    (run / CHECKPOINTS).mkdir(parents=True, exist_ok=True)
    clear_records(run)
    write_text(run / CONFIG, config)


def clear_records(run: Path) -> None:
    """Remove the records of an attempt that is repeated. Trained weights and the user's files stay."""
    from semraft.runs.pair_scores import forget_pair_scores  # NumPy would slow down `semraft --help`.

    forget_pair_scores(run)
    # In this order, an interrupted call leaves a run that can still start again.
    for path in (*_records_of(run), run / SAVING, run / CONFIG):
        remove_file(path)


def _records_of(run: Path) -> list[Path]:
    logs = (METRICS, PER_SAMPLE, FIXED_PAIRS, SKIPPED, HEALTH, PULSE)
    names = (*logs, VERDICT, TIMES, WEIGHTS, ENVIRONMENT, UNTRAINED)
    return [*(run / name for name in names if (run / name).exists()), *run.glob(CURVES)]


def has_results(run: Path) -> bool:
    """Return whether a run has a checkpoint or the scores of a validation. Such a run never starts again."""
    from semraft.runs.pair_scores import scored_steps

    if kept_checkpoints(run):
        return True
    lines = read_lines(run / METRICS, StepLine).records
    validated = {line["step"] for line in lines if line.get("split", "train") != "train"}
    validated.update(scored_steps(run))
    if (run / SAVING).exists():  # The latest validation is incomplete.
        return len(validated) > 1
    return bool(validated) or (run / PER_SAMPLE).exists()


def require_new_run(run: Path, config: str) -> None:
    """Raise a ValueError if a new run would replace results, another run, or files of another program."""
    resume = shell_command("semraft", "train", "--resume", run)
    elsewhere = f"choose another {option('output')}"
    if not (run / CONFIG).exists():
        run_files = [*kept_checkpoints(run), *_records_of(run)]
        if run_files or has_results(run):
            leftover = run_files[0].name if run_files else "scores"
            raise OutputExists(
                f"{run} holds {leftover}, but no {CONFIG}: restore that file, move the folder, {elsewhere}"
            )
    elif has_results(run):
        raise OutputExists(
            f"{run} already holds a run: resume it with `{resume}`, also with {option('extend')} for more "
            f"steps, {elsewhere}"
        )
    elif not _holds_config(run / CONFIG, config):
        raise OutputExists(
            f"{run} holds a run of another configuration, without a checkpoint: restart that run with "
            f"`{resume}`, delete it, {elsewhere}"
        )


def _holds_config(path: Path, config: str) -> bool:
    """Check whether a config.json equals `config`, apart from the fields that a resumed run may change."""
    try:
        if path.read_text(encoding="utf-8") == config:
            return True
        wanted = flat(json.loads(config))
        settings = {name: wanted[name] for name in (*RESUMABLE_FIELDS, "output")}
        return to_json(with_settings(load_config(path), settings)) == config
    except DamagedFile, ValueError, KeyError:
        return False


def forget_after(path: Path, step: int) -> None:
    """Remove the lines after `step` from a .jsonl file, along with any incomplete last line."""
    _keep_lines(path, lambda line: line["step"] <= step)


def forget_validation(path: Path, step: int) -> None:
    """Remove the lines of a validation that will be repeated from one of a run's logs."""
    _keep_lines(
        path, lambda line: line["step"] != step or line.get("split") == "train" or "sample_number" in line
    )


def _keep_lines(path: Path, is_kept: Callable[[dict[str, Any]], bool]) -> None:
    if path.exists():
        kept = filter(is_kept, read_lines(path, StepLine).records)
        write_text(path, "".join(f"{json.dumps(line)}\n" for line in kept))


def scalar_name(split: str, metric: str) -> str:
    """Return a metric's name in the trackers, such as `kitti-epe` or `viper-val-1px`.

    `kitti-epe` follows RAFT's convention and is the mean over pairs. The mean over all pixels is
    `kitti-epe-pooled`.
    """
    if split == "train":
        return metric
    if split.startswith("kitti"):
        metric = {"epe_image_mean": "epe", "epe": "epe-pooled", "fl": "f1"}.get(metric, metric)
    return f"{split}-{metric}"


class GroupedWriter(Protocol):
    """A further tracker, which arranges the scalars by their split or their group of statistics."""

    def add_to_group(self, group: str, name: str, value: float, step: int, /) -> None:
        """Record one scalar."""

    def close(self) -> None:
        """Flush any pending scalars and close the writer."""


class Tracker:
    """Writes the metrics of one run to metrics.jsonl, TensorBoard and any additional trackers."""

    def __init__(self, run: Path, first_step: int, others: Sequence[GroupedWriter] = ()) -> None:
        self._metrics, self._health = run / METRICS, run / HEALTH
        self._events = EventFile(run, first_step)
        self._others = others

    def log(self, step: int, split: str, values: Mapping[str, float]) -> None:
        """Write one split's metrics at one step to metrics.jsonl and to all trackers."""
        append_line(self._metrics, {"step": step, "split": split, **values})
        self._send(step, split, {scalar_name(split, name): value for name, value in values.items()})

    def log_health(self, step: int, values: Mapping[str, float]) -> None:
        """Write the monitor's statistics at one step to health.jsonl and to all trackers."""
        append_line(self._health, {"step": step, **values})
        self.draw(step, "health", values)

    def draw(self, step: int, group: str, values: Mapping[str, float]) -> None:
        """Send scalars to the trackers as GROUP-NAME, without writing them to a .jsonl file."""
        self._send(step, group, {f"{group}-{name}": value for name, value in values.items()})

    def _send(self, step: int, group: str, scalars: Mapping[str, float]) -> None:
        for name, value in scalars.items():
            self._events.add_scalar(name, value, step)
            for writer in self._others:
                writer.add_to_group(group, name, value, step)
        self._events.flush()

    def __enter__(self) -> Tracker:
        return self

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        # On a full disk, closing fails too. That must not hide the error that ended training.
        with suppress(OSError) if error else nullcontext(), ExitStack() as writers:
            writers.enter_context(closing(self._events))
            for writer in self._others:
                writers.enter_context(closing(writer))
