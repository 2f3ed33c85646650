"""The configuration of a tiny run, and readers of its files."""

import json
from collections.abc import Generator
from dataclasses import replace
from pathlib import Path
from typing import Any

import torch

from semraft.config import (
    DataConfig,
    LossConfig,
    ModelConfig,
    OptimConfig,
    RunConfig,
    WorldConfig,
    parse_term,
)
from semraft.data.loader import TrainingBatch, training_batches

CONFIG = RunConfig(
    data=DataConfig(crop=(64, 64), workers=0, validation_pairs=1, world=WorldConfig(size=(64, 72), scenes=4)),
    model=ModelConfig(arch="tiny"),
    optim=OptimConfig(steps=4, batch=1, learning_rate=1e-3),
    num_updates=1,
    validation_updates=1,
    precision="float32",
    device="cpu",
    log_every=3,
    checkpoint_every=1,
    saved_pairs=0,
)
SHARED = replace(
    CONFIG,
    model=ModelConfig(arch="tiny", batch_norm="freeze"),
    loss=LossConfig(terms=(parse_term("semantic-v1:1"),)),
    # With this epsilon, an update is proportional to the gradient, so it does not amplify the rounding.
    optim=OptimConfig(steps=2, batch=2, learning_rate=0.01, epsilon=1.0, clip_norm=0.0, weight_decay=0.0),
    log_every=1,
)
"""A run that one process or two can train."""


class Killed(Exception):
    pass


def two_batches(*arguments: Any) -> Generator[TrainingBatch]:
    for number, batch in enumerate(training_batches(*arguments)):
        if number == 3:  # This batch is read before the third step.
            raise Killed
        yield batch


def last(run: Path) -> dict[str, Any]:
    saved: dict[str, Any] = torch.load(run / "checkpoints" / "last.pt", weights_only=True)
    return saved


def validated_at(run: Path) -> list[int]:
    lines = [json.loads(line) for line in (run / "metrics.jsonl").read_text("utf-8").splitlines()]
    return [line["step"] for line in lines if line["split"] != "train"]


def config_of(*terms: str, steps: int) -> RunConfig:
    loss = LossConfig(terms=tuple(map(parse_term, terms)))
    return replace(
        CONFIG, loss=loss, optim=OptimConfig(steps=steps, batch=1, learning_rate=1e-3), log_every=1
    )
