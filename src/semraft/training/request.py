"""The request that the training loop carries out."""

import math
import time
from collections.abc import Callable, Generator
from dataclasses import KW_ONLY, dataclass
from pathlib import Path

from semraft.config import RunConfig
from semraft.data.loader import TrainingBatch, training_batches
from semraft.training.step import StepResult, training_step

type OpenBatches = Callable[..., Generator[TrainingBatch]]
"""`training_batches`, or a function with the same arguments."""
type Step = Callable[..., StepResult]
"""`training_step`, or a function with the same arguments."""


@dataclass(frozen=True, slots=True)
class RunRequest:
    """Which run to train, and how far. Stopping and resuming do not change a run, so no field is stored."""

    config: RunConfig
    """With `resume`, this is the content of the run's config.json, which may be extended."""
    run: Path
    """The run's folder."""
    _: KW_ONLY
    resume: bool = False
    """Resume from checkpoints/last.pt."""
    max_minutes: float = math.inf
    """Save a checkpoint and stop after the first step that ends this long after the start."""
    stop_after: int | None = None
    """The step after which to return. The schedule is still that of the whole run."""
    validate_only: bool = False
    """Score the initial weights and return without training."""
    clock: Callable[[], float] = time.monotonic
    open_batches: OpenBatches = training_batches
    step: Step = training_step

    @property
    def last_step(self) -> int:
        return min(self.stop_after or self.config.optim.steps, self.config.optim.steps)

    @property
    def has_own_loop(self) -> bool:
        """Whether other code runs the steps or opens the loader. It gets all fields of the samples."""
        return self.step is not training_step or self.open_batches is not training_batches
