"""Both ranks of a training run end at the same step, whatever happens to one of them (see endings.py)."""

import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import pytest
import torch

from semraft.models.weights import build_model
from semraft.training import loop
from semraft.training.request import RunRequest
from tests.e2e.commands import lines, on_two_processes, weights
from tests.e2e.running import WHOLE, family, logged
from tests.patience import PATIENCE_S
from tests.preloaded import start_python, wait_for_exit
from tests.systems import KILLED
from tests.unit.training.tiny_run import SHARED

pytestmark = pytest.mark.extended

SAVED = "semraft train --resume"


@pytest.fixture(scope="module")
def endings(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Run two processes through all cases, and return the folder of the runs."""
    folder = tmp_path_factory.mktemp("endings")
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = str(probe.getsockname()[1])
    launched = {"WORLD_SIZE": "2", "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": port}
    logs = {rank: folder / f"rank-{rank}.log" for rank in ("0", "1")}
    processes = [
        start_python(["-m", "tests.e2e.endings", str(folder)], log, launched | {"RANK": rank})
        for rank, log in logs.items()
    ]
    codes = [wait_for_exit(process) for process in processes]
    said = [log.read_text("utf-8", errors="replace") for log in logs.values()]
    # The last case kills rank 1.
    assert codes == [0, KILLED], "\n".join(said)
    return folder


def ended(folder: Path, case: str) -> list[str]:
    return [(folder / f"{case}-{rank}.txt").read_text("utf-8") for rank in (0, 1)]


def last_step(folder: Path, case: str) -> int:
    return int(torch.load(folder / case / "checkpoints" / "last.pt", weights_only=True)["step"])


def test_two_processes_train_as_one(endings: Path, tmp_path: Path) -> None:
    assert ended(endings, "shared") == ["together: done"] * 2
    runs = endings / "shared", loop.train(RunRequest(SHARED, tmp_path))
    for name in ("flow_loss", "total_loss", "gradient_norm"):
        two, one = ([line[name] for line in lines(run) if line["split"] == "train"] for run in runs)
        assert two == pytest.approx(one, rel=1e-3)
    initial = build_model(SHARED.model, SHARED.seed).state_dict()
    two, one = (
        torch.cat([(w - initial[name]).flatten() for name, w in weights(run).items()]) for run in runs
    )
    assert (two - one).norm() < 0.01 * one.norm()


def test_both_ranks_stop_when_one_is_signaled_and_resume_exactly(endings: Path) -> None:
    assert ended(endings, "sound") == ["together: done"] * 2
    for said in ended(endings, "asked"):
        assert re.match(f"together: TrainingStopped: .*step 2.*{SAVED}", said)
    assert ended(endings, "resumed") == ["together: done"] * 2
    whole, resumed = lines(endings / "sound"), lines(endings / "asked")
    assert [line["step"] for line in whole] == [3, 4, 4]
    assert resumed == whole


@pytest.mark.parametrize("case", ["not_finite", "not_finite_scaled"])
def test_both_refuse_a_loss_that_is_not_finite_in_one(endings: Path, case: str) -> None:
    first, second = ended(endings, case)
    assert re.match("together: TrainingFailed: .*another process.*finite.*step 3.*samples", first)
    assert re.match("together: TrainingFailed: .*flow_loss.*finite.*step 3.*samples", second)
    assert last_step(endings, case) == 2


def test_both_ranks_roll_back_to_a_healthy_checkpoint(endings: Path) -> None:
    assert ended(endings, "gone_back") == ["together: done"] * 2
    assert len((endings / "gone_back" / "rollbacks.jsonl").read_text("utf-8").splitlines()) == 1
    assert last_step(endings, "gone_back") == 4


def test_both_stop_where_one_cannot_read_its_next_batch(endings: Path) -> None:
    first, second = ended(endings, "damaged")
    assert re.match("together: TrainingStopped: .*step 2.*another process", first)
    assert re.match(f"together: TrainingStopped: /data/003.png.*truncated.*step 2.*{SAVED}", second)
    assert last_step(endings, "damaged") == 2


def test_both_end_before_the_first_step_where_one_has_no_data(endings: Path) -> None:
    first, second = ended(endings, "no_data")
    assert first.startswith("together: TrainingStopped: another process failed")
    assert second == "together: ValueError: the root /data is no folder"


def test_both_end_where_the_first_cannot_write(endings: Path) -> None:
    first, second = ended(endings, "disk_full")
    assert first == "together: OSError: [Errno 28] No space left on device"
    assert second.startswith("together: TrainingStopped: another process failed")


def test_both_refuse_a_share_that_cannot_be_measured(endings: Path) -> None:
    for said in ended(endings, "no_gradient"):
        assert re.match("together: TrainingFailed: .*'smoothness'", said)


def test_a_rank_reports_that_the_other_was_killed(endings: Path) -> None:
    said = (endings / "killed-0.txt").read_text("utf-8")
    assert re.match("alone: TrainingStopped: .*0 of 2.*lost", said)
    assert SAVED in said
    assert last_step(endings, "killed") == 3


# ---- runs under torchrun that are signaled at random times -------------------------------------------------

TORCHRUN = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--nproc-per-node", "2"]


def interrupted(command: list[str], run: Path, number: signal.Signals, whom: str) -> tuple[int, str, float]:
    """Signal a training run after some steps, and return its exit code, its output and its time to exit.

    `whom` is `one` of its two processes, `both`, `torchrun`, or `all`, which includes the loader workers.
    """
    due, environment = logged(run) + random.randrange(1, 4), {**os.environ, "OMP_NUM_THREADS": "1"}
    with open(run.with_suffix(".log"), "w+") as log:
        launcher = subprocess.Popen(
            [*TORCHRUN, "-m", "semraft", *command], env=environment, stdout=log, stderr=log
        )
        while logged(run) < due:
            assert launcher.poll() is None, "ended before it was interrupted"
            time.sleep(0.01)
        # The pause ends with the next step, or a fast machine would finish the run before its last signal.
        resume_s = time.monotonic() + random.random() / 2
        while time.monotonic() < resume_s and logged(run) <= due:
            time.sleep(0.005)
        everyone = family(launcher.pid)
        of = {"one": [random.choice(everyone[:2])], "both": everyone[:2], "torchrun": [launcher.pid]}
        for pid in of.get(whom, [launcher.pid, *everyone]):
            with suppress(ProcessLookupError):
                os.kill(pid, number)
        began_s = time.monotonic()
        code = launcher.wait(timeout=PATIENCE_S)
        took_s = time.monotonic() - began_s
        for pid in everyone:
            # The workers of a killed process need a moment to notice it, and init must then reap them.
            while Path(f"/proc/{pid}").exists():
                assert time.monotonic() - began_s < PATIENCE_S, f"{pid} outlived the training"
                time.sleep(0.05)
        log.seek(0)
        return code, log.read(), took_s


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="looks for processes in /proc")
def test_killed_ten_times_and_stopped_ten_times_it_ends_with_the_same_weights(tmp_path: Path) -> None:
    whole, run = tmp_path / "whole", tmp_path / "run"
    on_two_processes(*WHOLE, "--output", str(whole))
    command = [*WHOLE, "--output", str(run)]
    for trial in range(10):
        code, said, took_s = interrupted(command, run, signal.SIGKILL, "one")
        print(f"killed {trial + 1}: ended after {took_s:.1f} s at step {logged(run)}")
        assert code != 0
        assert "semraft train --resume" in said
        if (run / "checkpoints" / "last.pt").exists():
            command = ["train", "--resume", str(run)]
        else:
            shutil.rmtree(run)
        number = (signal.SIGTERM, signal.SIGINT)[trial // 4 % 2]
        whom = ("one", "both", "torchrun", "all")[trial % 4]
        code, said, took_s = interrupted(command, run, number, whom)
        print(f"{number.name} to {whom} {trial + 1}: ended after {took_s:.1f} s at step {logged(run)}")
        assert code != 0
        assert re.search(rf"step {logged(run)}\b.*`semraft train --resume {run}`", said)
        assert "training/loop.py" not in said  # torchrun prints a traceback, but the training must not.
        command = ["train", "--resume", str(run)]
        assert last_step(tmp_path, "run") == logged(run)
    on_two_processes(*command)
    torch.testing.assert_close(weights(run), weights(whole), rtol=0, atol=0)
    assert lines(run) == lines(whole)
