"""Run one rank of a two-process training run through cases in which a rank stops or fails.

    RANK=0 WORLD_SIZE=2 ... python -m tests.e2e.endings FOLDER

Start the same command with RANK=1 as well. Each rank writes how `loop.train` ended to FOLDER/CASE-RANK.txt.
The cases need separate processes, because they end them.
"""

import os
import signal
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import torch

from semraft import distributed
from semraft.config import (
    DataConfig,
    LossConfig,
    ModelConfig,
    OptimConfig,
    RunConfig,
    TermConfig,
    WorldConfig,
)
from semraft.config.loss_warmup import MEASURED_STEPS
from semraft.data.loader import TrainingBatch, training_batches
from semraft.losses.objective import Objective, objective
from semraft.results.diagnosis.symptoms import Finding
from semraft.results.diagnosis.verdict import Verdict
from semraft.sample import DamagedFile
from semraft.training import loop, run_data, step
from semraft.training.monitor import monitor
from semraft.training.request import RunRequest
from semraft.training.state import TrainingState
from tests.systems import kill_this_process
from tests.unit.training.tiny_run import SHARED

CONFIG = RunConfig(
    data=DataConfig(crop=(64, 64), workers=0, validation_pairs=1, world=WorldConfig(size=(64, 72), scenes=4)),
    model=ModelConfig(arch="tiny"),
    optim=OptimConfig(steps=4, batch=2, learning_rate=1e-3),
    num_updates=1,
    validation_updates=1,
    precision="float32",
    device="cpu",
    log_every=3,
    checkpoint_every=2,
    saved_pairs=0,
)
RANK = int(os.environ["RANK"])
Patch = pytest.MonkeyPatch


def at_call(number: int, act: Callable[[], None], function: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a function so that `act` runs before the call with the given number."""
    calls = iter(range(1, 1000))

    def counted(*arguments: Any, **options: Any) -> Any:
        if next(calls) == number:
            act()
        return function(*arguments, **options)

    return counted


def asked(patch: Patch) -> None:
    """Send SIGTERM to rank 1 during its second step."""
    if RANK == 1:
        ask = partial(signal.raise_signal, signal.SIGTERM)
        patch.setattr(step, "objective", at_call(2, ask, objective))


def not_finite(patch: Patch) -> None:
    """Make the loss of rank 1 NaN in its third step, while its gradient stays finite."""
    calls = iter(range(1, 1000))

    def broken(*arguments: Any) -> Objective:
        losses = objective(*arguments)
        bad = torch.tensor(torch.nan if RANK == 1 and next(calls) == 3 else 0.0)
        values = losses.values | {"flow_loss": losses.values["flow_loss"] + bad}
        return Objective(total=losses.total + bad, values=values)

    patch.setattr(step, "objective", broken)


def not_finite_scaled(patch: Patch) -> None:
    """Repeat `not_finite` with the float16 gradient scaler, which skips steps with non-finite gradients."""
    make = torch.amp.GradScaler
    patch.setattr(torch.amp, "GradScaler", lambda device, enabled: make(device, init_scale=2.0**8))
    not_finite(patch)


def gone_back(patch: Patch) -> None:
    """Repeat `not_finite` in a run that rolls back to a healthy checkpoint."""
    sign = Finding(name="learning-rate", first_step=3, evidence="it jumped")
    fine = Verdict(state="fine", first_step=None, causes=(), symptoms=())
    worse = Verdict(state="worse", first_step=3, causes=(sign,), symptoms=(sign,))
    patch.setattr(monitor, "judge", lambda record, stopped=False: worse if stopped else fine)
    not_finite(patch)


def damaged(patch: Patch) -> None:
    """Make the third batch of rank 1 unreadable."""

    def batches(*arguments: Any) -> Iterator[TrainingBatch]:
        for number, batch in enumerate(training_batches(*arguments), start=1):
            if RANK == 1 and number == 3:
                raise DamagedFile("/data/003.png", "is truncated")
            yield batch

    patch.setitem(RunRequest.__init__.__kwdefaults__, "open_batches", batches)


def no_data(patch: Patch) -> None:
    """Make the dataset missing on the machine of rank 1."""
    if RANK == 1:
        patch.setattr(run_data, "checked_training_data", refused)


def refused(*arguments: Any) -> Any:
    raise ValueError("the root /data is no folder")


def disk_full(patch: Patch) -> None:
    """Make rank 0 fail to write its checkpoint."""

    def full(*arguments: Any) -> None:
        raise OSError(28, "No space left on device")

    patch.setattr(TrainingState, "save", full)


def no_gradient(patch: Patch) -> None:
    """Patch nothing. The flow loss has no ground truth, so no gradient-norm ratio can be measured."""


def sound(patch: Patch) -> None:
    """Patch nothing, for a healthy run."""


def shared(patch: Patch) -> None:
    """Patch nothing, for the comparison with one process."""


def killed(patch: Patch) -> None:
    """Kill rank 1 in its fourth step. This must be the last case, because only rank 0 remains."""
    if RANK == 1:
        kill = kill_this_process
        patch.setattr(step, "objective", at_call(4, kill, objective))


def resumed(patch: Patch) -> None:
    """Patch nothing. This case resumes the run that `asked` stopped."""


AGREED = (not_finite, not_finite_scaled, gone_back, damaged, no_data, disk_full, no_gradient)
CASES = (sound, shared, asked, resumed, *AGREED, killed)


def config_of(case: Callable[[Patch], None]) -> RunConfig:
    if case is shared:
        return SHARED
    if case is gone_back:
        return replace(CONFIG, when_worse="lower-rate")
    if case is no_gradient:
        return replace(
            CONFIG,
            data=replace(CONFIG.data, truth_frac=0.0),
            loss=LossConfig(terms=(TermConfig(name="smoothness", share=0.1),)),
            optim=replace(CONFIG.optim, steps=MEASURED_STEPS + 2),
        )
    return CONFIG


def main() -> None:
    folder = Path(sys.argv[1])
    processes = distributed.join_processes(torch.device("cpu"))
    left: list[bool] = []

    def leave(processes: distributed.Processes) -> None:
        if not left:  # A process can leave the group only once.
            left.append(True)
            torch.distributed.barrier(processes.patient)  # Keep the group for the next case.

    for case in CASES:
        left.clear()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(distributed, "join_processes", lambda device: processes)
            patch.setattr(distributed, "leave_processes", leave)
            case(patch)
            try:
                run = folder / (asked if case is resumed else case).__name__
                loop.train(RunRequest(config_of(case), run, resume=case is resumed))
                ended = "done"
            except Exception as error:
                ended = f"{type(error).__name__}: {error}"
        how = "together" if left else "alone"
        (folder / f"{case.__name__}-{RANK}.txt").write_text(f"{how}: {ended}")


if __name__ == "__main__":
    main()
