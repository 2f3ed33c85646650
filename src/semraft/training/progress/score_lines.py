"""The validation scores that a training run prints: one line per validation, and a summary at the end."""

import math
from collections.abc import Mapping, Sequence
from pathlib import Path

from semraft.config.json_files import read_settings
from semraft.plugins.records import plugin_options_of
from semraft.runs.checkpoints import CHECKPOINTS
from semraft.runs.directory import CONFIG, VERDICT
from semraft.runs.schema import VerdictFile
from semraft.runs.scores import (
    EPE,
    HEAD_TITLES,
    ValidationScore,
    best_score,
    error_text,
    head_texts,
    read_scores,
)
from semraft.storage.records import read_json
from semraft.system.quoting import shell_command


def validation_line(scores: Mapping[int, Sequence[ValidationScore]], step: int) -> str:
    """Format the scores of all validation sets at a step, with their change since the first validation."""
    if step not in scores:
        return f"step {step}: not measured, because still images score only a decoder, on labeled pixels"
    first = {score.split: score for score in scores[min(scores)]}
    return f"step {step}: {' | '.join(_score_text(score, first.get(score.split)) for score in scores[step])}"


def summary_lines(run: Path) -> list[str]:
    """Summarize a finished run: its last and best scores, its checkpoints, and the command to run next."""
    scores = read_scores(run)
    best, last_file = best_score(scores.values()), run / CHECKPOINTS / "last.pt"
    checkpoint = str(last_file)
    lines = [f"last: {validation_line(scores, max(scores)) if scores else 'not validated'}"]
    if best is not None:
        lines.append(f"best: {validation_line(scores, best.step)}")
        if best.step == read_settings(run / CONFIG)["start_step"]:
            checkpoint += " (best.pt holds the initial weights: no validation was better)"
        elif best.step != max(scores):
            checkpoint += f" (best.pt holds step {best.step})"
    lines.append(f"checkpoint: {checkpoint}")
    return [*lines, f"next: {_next_command(run)}"]


def _score_text(score: ValidationScore, first: ValidationScore | None) -> str:
    of_flow = [] if score.metric in HEAD_TITLES else [_flow_text(score, first)]
    return f"{score.split} {'; '.join([*of_flow, *head_texts(score.heads)])}"


def _flow_text(score: ValidationScore, first: ValidationScore | None) -> str:
    text = error_text(score.metric, score.error)
    if first is not None and first.step < score.step and 0 < first.error < math.inf:
        text += f" ({score.error / first.error - 1:+.1%} since step {first.step})"
    if math.isfinite(score.fl_pct):
        text += f", Fl {score.fl_pct:.1f}%"
    if math.isfinite(score.zero_flow_error):
        text += f", zero flow {score.zero_flow_error:.2f}{' px' if score.metric == EPE else ''}"
    return text


def _next_command(run: Path) -> str:
    """Suggest `diagnose` for a run with a finding, or else `predict`."""
    if (run / VERDICT).is_file() and read_json(run / VERDICT, VerdictFile)["state"] != "healthy":
        return shell_command("semraft", "diagnose", run)
    return shell_command(
        "semraft", "predict", "FRAMES", "--weights", run, "--out", "flow", *plugin_options_of(run)
    )
