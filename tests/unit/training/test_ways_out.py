"""A run that ends early saves its last complete step, and resumes as if it had not been interrupted.

Its weights, optimizer state, logs and verdict are compared with an uninterrupted run.
"""

import os
import re
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Generator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import torch

from semraft.cli import main
from semraft.config import ModelConfig, RunConfig, to_json
from semraft.data.loader import TrainingBatch, training_batches
from semraft.distributed import Processes, TrainingFailed, TrainingStopped, lost_processes_named
from semraft.runs import directory
from semraft.runs.lock import LOCK, lock_run
from semraft.sample import DamagedFile
from semraft.system.notices import SemraftWarning
from semraft.training import loop, session, state, step
from semraft.training.monitor import step_stats
from semraft.training.request import RunRequest
from semraft.training.step import StepResult
from tests.patience import PATIENCE_S
from tests.systems import limit_files, needs_signals
from tests.unit.training.tiny_run import CONFIG as ONE_CHECKPOINT_A_STEP
from tests.unit.training.tiny_run import last

pytestmark = pytest.mark.extended

CONFIG = replace(ONE_CHECKPOINT_A_STEP, checkpoint_every=100, validate_every=2, log_every=4)
"""Four steps with validations after two and four. The logging window spans all four steps."""
GLOO = "[../third_party/gloo/gloo/transport/tcp/pair.cc:553] Connection closed by peer [127.0.0.1]:12011"
RECORDS = ("config.json", "metrics.jsonl", "pulse.jsonl", "per_sample.csv", "verdict.json")


@pytest.fixture(autouse=True)
def one_line_of_pulse(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(step_stats, "LINES", 1)


@pytest.fixture(scope="module")
def undisturbed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(step_stats, "LINES", 1)
        return loop.train(RunRequest(CONFIG, tmp_path_factory.mktemp("ways-out") / "run"))


def assert_same(run: Path, undisturbed: Path) -> None:
    """Check that two runs are bit-identical."""
    for name in RECORDS:
        assert (run / name).read_text("utf-8") == (undisturbed / name).read_text("utf-8"), name
    assert leaves(last(run)) == leaves(last(undisturbed))
    names = [
        sorted(path.name for path in (folder / "checkpoints").iterdir()) for folder in (run, undisturbed)
    ]
    assert names[0] == names[1]


def leaves(tree: Any) -> Any:
    """Return a checkpoint with each tensor replaced by its type, shape and bytes."""
    if isinstance(tree, torch.Tensor):
        return tree.dtype, tree.shape, tree.numpy().tobytes()
    if isinstance(tree, dict):
        return {name: leaves(value) for name, value in tree.items()}
    return [leaves(value) for value in tree] if isinstance(tree, list) else tree


Disturb = Callable[[pytest.MonkeyPatch], dict[str, Any]]
"""Installs a disturbance, and returns any extra arguments for `train`."""


def in_step(number: int, act: Callable[[], None], place: str) -> Disturb:
    """Call `act` in the given step, after the function `place`."""

    def disturb(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
        calls, function = iter(range(1, 100)), getattr(step, place)

        def disturbed(*arguments: Any) -> Any:
            result = function(*arguments)
            if next(calls) == number:
                act()
            return result

        monkeypatch.setattr(step, place, disturbed)
        return {}

    return disturb


def raising(error: BaseException) -> Callable[..., Any]:
    def act(*arguments: Any) -> None:
        raise error

    return act


def ask() -> None:
    signal.raise_signal(signal.SIGTERM)


def lost_worker(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """Make the fourth batch unreadable."""

    def batches(*arguments: Any) -> Generator[TrainingBatch]:
        for number, batch in enumerate(training_batches(*arguments), start=1):
            if number == 4:
                raise ChildProcessError("a loader process was killed")
            yield batch

    return {"open_batches": batches}


def stuck_reading(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """Request a stop while the fourth batch never arrives."""

    def batches(*arguments: Any) -> Generator[TrainingBatch]:
        for number, batch in enumerate(training_batches(*arguments), start=1):
            if number == 4:
                monkeypatch.setattr("semraft.system.stop_requests.STUCK_S", 0.1)
                ask()
                threading.Event().wait(PATIENCE_S)
            yield batch

    return {"open_batches": batches}


def asked_in_validation(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """Request a stop during the validation after the second step."""
    validate = session.validate

    def disturbed(*arguments: Any) -> Any:
        ask()
        return validate(*arguments)

    monkeypatch.setattr(session, "validate", disturbed)
    return {}


@pytest.mark.parametrize(
    ("disturb", "saved", "says"),
    [
        (in_step(3, ask, "predict"), 3, "step 3: .*`semraft train --resume"),
        (asked_in_validation, 2, "step 2.*validation.*--resume"),
        pytest.param(stuck_reading, 3, "next batch.*step 3.*--resume", marks=needs_signals),
        (in_step(4, raising(RuntimeError(GLOO)), "add_losses"), 3, "has lost another"),
        pytest.param(
            lost_worker,
            3,
            "loader.*killed.*step 3.*--resume",
            marks=pytest.mark.slow,
        ),
        pytest.param(
            in_step(4, raising(KeyboardInterrupt()), "predict"),
            3,
            "step 3: .*--resume",
            marks=pytest.mark.slow,
        ),
    ],
    ids=["asked", "asked in validation", "stuck", "lost process", "lost worker", "interrupted"],
)
def test_the_last_whole_step_is_saved_whatever_ends_the_training(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    undisturbed: Path,
    disturb: Disturb,
    saved: int,
    says: str,
) -> None:
    run = tmp_path / "run"
    with monkeypatch.context() as patch:
        options = disturb(patch)
        with pytest.raises(TrainingStopped) as told, lost_processes_named(Processes(count=2), run):
            loop.train(RunRequest(CONFIG, run, **options))
    assert re.search(says, str(told.value))
    assert last(run)["step"] == saved
    loop.train(RunRequest(CONFIG, run, resume=True))
    assert_same(run, undisturbed)


@pytest.mark.slow
def test_a_validation_that_left_lines_but_no_checkpoint_is_repeated(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, undisturbed: Path
) -> None:
    run = tmp_path / "run"
    with monkeypatch.context() as patch:
        asked_in_validation(patch)
        with pytest.raises(TrainingStopped):
            loop.train(RunRequest(CONFIG, run))
    with monkeypatch.context() as patch:
        patch.setattr(session, "link_checkpoint", raising(TrainingFailed("killed")))
        with pytest.raises(TrainingFailed):
            loop.train(RunRequest(CONFIG, run, resume=True))
    assert last(run)["step"] == 2
    assert '"step": 2, "split": "world-val"' in (run / "metrics.jsonl").read_text("utf-8")
    loop.train(RunRequest(CONFIG, run, resume=True))
    assert_same(run, undisturbed)


def test_a_viewer_does_not_hold_up_the_training(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, undisturbed: Path
) -> None:
    monkeypatch.setattr(session, "stays_open", lambda path: True)
    with pytest.warns(SemraftWarning, match="is open in another program.* step 2") as said:
        assert_same(loop.train(RunRequest(CONFIG, tmp_path / "run")), undisturbed)
    assert re.findall(r"per_sample\.csv|last\.pt", str([one.message for one in said])) == [
        "per_sample.csv",
        "last.pt",
    ]


def test_a_failed_step_restores_the_state() -> None:
    config = RunConfig(model=ModelConfig(arch="large"), precision="float32", device="cpu")
    found = state.initial_state(config, torch.device("cpu"))
    found.end_step()
    before = [buffer.clone() for buffer in found.model.buffers()]
    assert before
    for buffer in found.model.buffers():
        buffer.add_(1)
    found.best = 1.0
    assert found.go_back()
    assert found.best == float("inf")
    assert all(torch.equal(*pair) for pair in zip(before, found.model.buffers(), strict=True))
    found.step += 1
    assert not found.go_back()


def test_a_checkpoint_that_the_disk_has_no_room_for_is_named_and_leaves_nothing(tmp_path: Path) -> None:
    says = r"step-000002\.pt can't be written: .* \(the disk at .* MB free\)"
    with limit_files(100_000), pytest.raises(OSError, match=says):
        loop.train(RunRequest(CONFIG, tmp_path / "run"))
    assert list((tmp_path / "run" / "checkpoints").iterdir()) == []


def test_loader_processes_end_where_a_training_fails_before_its_first_step(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The exception keeps the loader alive, and Python would wait for its workers at exit."""
    ended: list[bool] = []

    def batches(*arguments: Any) -> Generator[TrainingBatch]:
        try:
            yield from training_batches(*arguments)
        finally:
            ended.append(True)

    monkeypatch.setattr(directory, "Tracker", raising(OSError("no room")))
    with pytest.raises(OSError, match="no room") as told:
        loop.train(RunRequest(CONFIG, tmp_path / "run", open_batches=batches))
    assert ended
    assert told.tb


def killed_before_a_checkpoint(run: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        in_step(2, raising(TrainingFailed("killed")), "predict")(patch)
        with pytest.raises(TrainingFailed):
            loop.train(RunRequest(CONFIG, run))
    assert (run / "config.json").exists()
    assert not list((run / "checkpoints").iterdir())


def test_a_run_without_a_checkpoint_begins_again(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    undisturbed: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    run = tmp_path / "run"
    killed_before_a_checkpoint(run, monkeypatch)
    other = replace(CONFIG, optim=replace(CONFIG.optim, learning_rate=2e-3))
    with pytest.raises(ValueError, match=r"another configuration.*without"):
        loop.train(RunRequest(other, run))
    assert main.run(["train", "--resume", str(run)]) == 0
    assert "has no checkpoint" in capsys.readouterr().err
    assert_same(run, undisturbed)
    with pytest.raises(ValueError, match="`semraft train --resume"):
        loop.train(RunRequest(CONFIG, run))


def test_a_second_training_of_a_run_is_refused(tmp_path: Path) -> None:
    holder = (
        "import os, sys; from pathlib import Path; from semraft.runs.lock import lock_run; "
        "lock = lock_run(Path(sys.argv[1])); print(os.getpid(), flush=True); sys.stdin.read()"
    )
    process = subprocess.Popen(
        [sys.executable, "-c", holder, str(tmp_path)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    assert process.stdout is not None
    pid = int(process.stdout.readline())
    (tmp_path / "config.json").write_text(to_json(CONFIG))
    with pytest.raises(ValueError, match=f"process {pid} on"):
        loop.train(RunRequest(CONFIG, tmp_path))
    process.kill()
    process.communicate(timeout=PATIENCE_S)
    lock_run(tmp_path).close()
    assert (tmp_path / LOCK).read_text("utf-8").strip().startswith(f"process {os.getpid()} on ")


def test_a_damaged_last_checkpoint_names_the_sound_one_before(tmp_path: Path, undisturbed: Path) -> None:
    checkpoints = tmp_path / "run" / "checkpoints"
    checkpoints.mkdir(parents=True)
    sound = (undisturbed / "checkpoints" / "step-000002.pt").read_bytes()
    (checkpoints / "step-000002.pt").write_bytes(sound)
    for name in ("step-000004.pt", "last.pt"):
        for damaged in (sound[:1000], b"", b"junk" * 99):
            (checkpoints / name).write_bytes(damaged)
    with pytest.raises(DamagedFile, match=r"last\.pt: .*step 2 is intact.*copy .*step-000002\.pt to"):
        state.load_last_checkpoint(tmp_path / "run")
    (checkpoints / "step-000002.pt").unlink()
    with pytest.raises(DamagedFile, match="no other checkpoint"):
        state.load_last_checkpoint(tmp_path / "run")


def test_training_without_a_gradient_stops_with_an_error(tmp_path: Path) -> None:
    config = replace(CONFIG, log_every=1, loss=replace(CONFIG.loss, max_flow_px=1e-6))
    seen: list[StepResult] = []
    with pytest.raises(TrainingFailed, match=r"gradient.* 4 steps.*step 4.* 0"):
        loop.train(
            RunRequest(
                config,
                tmp_path / "run",
                step=lambda *given: seen.append(step.training_step(*given)) or seen[-1],
            )
        )
    assert len(seen) == 4


def test_a_run_whose_output_is_closed_saves_its_step(tmp_path, monkeypatch):
    monkeypatch.setattr("tqdm.tqdm.update", raising(BrokenPipeError()))
    with pytest.raises(BrokenPipeError):
        loop.train(RunRequest(CONFIG, tmp_path))
    assert last(tmp_path)["step"] == 1
