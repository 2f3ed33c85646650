"""Kill and stop training runs and studies at random times, and compare them with uninterrupted ones.

    python -m benchmarks.tools.soak kills --count 100     # SIGKILL; one and two processes
    python -m benchmarks.tools.soak stops --count 50      # SIGTERM and Ctrl-C
    python -m benchmarks.tools.soak workers --count 10    # SIGKILL to a loader worker
    python -m benchmarks.tools.soak disks --count 10      # full disks; mounting them needs root
    python -m benchmarks.tools.soak studies --count 30    # ten failures per study; needs root

Trials are deterministic except for the machine's timing. Each result is a line of OUT/KIND.jsonl, and
finished trials are skipped, so repeating the command resumes it. The exit code is 1 if a trial failed.
"""

import argparse
import json
import multiprocessing
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from multiprocessing.context import ForkProcess
from pathlib import Path
from typing import Any

import cv2
import torch
import torch._dynamo  # Import what every training run needs once, so that all trials inherit it.

from semraft.cli import main as command_line
from semraft.data.synthetic.world.textures import texture_bank
from semraft.runs.directory import has_results
from semraft.training import loop as loop

STEPS = 16
OPTIONS = (
    f"world-base --optim.steps {STEPS} --optim.batch 2 --num-updates 2 --validation-updates 2 "
    "--saved-pairs 0 --data.world.size 64 96 --data.world.scenes 32 --data.crop 64 64 "
    "--data.validation-pairs 4 --device cpu --precision float32 "
    "--log-every 2 --validate-every 6 --checkpoint-every 4"
).split()
STUDY = '''"""Two variants and two seeds, on files."""
from dataclasses import replace
from semraft.config import LossConfig, TermConfig
from semraft.config.recipes import RECIPES
from semraft.studies import Study
base = RECIPES["world-base"].config
data = replace(base.data, train="viper", validation=("viper",), root={root!r}, crop=(64, 64), workers=2,
    validation_pairs=4, missing="refuse")
base = replace(base, num_updates=2, validation_updates=2, log_every=2, validate_every=6, checkpoint_every=4,
    saved_pairs=0, device="cpu", precision="float32", data=data, optim=replace(base.optim, steps=16, batch=2))
v1 = replace(base, loss=LossConfig(terms=(TermConfig(name="semantic-v1", weight=0.1),)))
study = Study(name="two", about="", variants={{"base": base, "v1": v1}}, base="base", seeds=(0, 1))
'''
TROUBLES = 10
"""The number of failures that are injected into a study, one after another."""
PATIENCE_S = 900
ROOM_KB = 2**20
RECORDS = ("metrics.jsonl", "pulse.jsonl", "per_sample.csv", "verdict.json")
FORK = multiprocessing.get_context("fork")
Record = dict[str, Any]


def start(arguments: Sequence[str], log: Path, count: int = 1) -> list[ForkProcess]:
    """Start `semraft ARGUMENTS` as `count` processes that train together, each in a separate process group.

    The processes are forked from this process, which has imported torch but not used it, so they start
    instantly.
    """
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = str(probe.getsockname()[1])
    log.unlink(missing_ok=True)
    started = []
    for rank in range(count):
        together = {
            "RANK": str(rank),
            "WORLD_SIZE": str(count),
            "MASTER_ADDR": "127.0.0.1",
            "MASTER_PORT": port,
        }
        process = FORK.Process(target=_run, args=(arguments, log, together if count > 1 else {}))
        process.start()
        started.append(process)
    return started


def _run(arguments: Sequence[str], log: Path, together: dict[str, str]) -> None:
    os.setsid()
    with open(log, "ab", buffering=0) as file:
        os.dup2(file.fileno(), 1)
        os.dup2(file.fileno(), 2)
    os.environ.update(together, TQDM_MININTERVAL="0")
    sys.argv = ["semraft", *arguments]
    command_line.main()


def wait(started: Sequence[ForkProcess]) -> list[int | None]:
    """Wait for the processes to end, kill any that hangs, and return their exit codes."""
    for process in started:
        process.join(PATIENCE_S)
        process.kill()
        process.join()
    return [process.exitcode for process in started]


def finish(arguments: Sequence[str], log: Path, count: int = 1) -> str:
    """Run a command to completion, and return a description of its failure, or "" if it succeeded."""
    codes = wait(start(arguments, log, count))
    return f"{arguments[:2]} exited with codes {codes}: {last_line(log)}" if any(codes) else ""


def last_line(log: Path) -> str:
    log_lines = [
        line for line in log.read_text(errors="replace").replace("\r", "\n").splitlines() if line.strip()
    ]
    return next((line for line in reversed(log_lines) if line.startswith("semraft")), (log_lines or [""])[-1])


def train(run: Path, workers: int) -> list[str]:
    return ["train", *OPTIONS, "--data.workers", str(workers), "--output", str(run)]


def go_on(run: Path, workers: int) -> list[str]:
    """Return the arguments that resume a run, or that restart it if it has no checkpoint."""
    return ["train", "--resume", str(run)] if has_results(run) else train(run, workers)


def lines(path: Path) -> int:
    return path.read_bytes().count(b"\n") if path.exists() else 0


def instant(kind: str, rng: random.Random, run: Path, log: Path) -> Callable[[], bool]:
    """Choose a random moment of the given kind, and return a function that tests whether it has come."""
    if kind == "start":
        return after(rng.uniform(0, 3))
    if kind == "checkpoint":
        return lambda: any((run / "checkpoints").glob(".*.partial"))
    if kind == "validation":
        wanted = rng.randint(1, 2)
        seen = set[int]()

        def validates() -> bool:
            if log.exists() and "world val" in log.read_text(errors="replace")[-400:]:
                seen.add(lines(run / "pulse.jsonl"))
            return len(seen) >= wanted

        return validates
    step = rng.randint(1, STEPS - 1)
    return lambda: lines(run / "pulse.jsonl") >= step


def after(seconds: float) -> Callable[[], bool]:
    until_s = time.monotonic() + seconds
    return lambda: time.monotonic() > until_s


def family(pid: int) -> list[int]:
    """Return the ids of a process's descendants, starting with its children."""
    with suppress(OSError):
        children = [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]
        return children + [pid for child in children for pid in family(child)]
    return []


def wait_for(process: ForkProcess, is_due: Callable[[], bool]) -> bool:
    """Wait until `is_due` returns True. Return False if the process ends first."""
    while process.is_alive():
        if is_due():
            return True
        time.sleep(0.002)
    return False


def send(number: int, pid: int, group: bool = False) -> None:
    with suppress(ProcessLookupError):
        (os.killpg if group else os.kill)(pid, number)


def difference(run: Path, undisturbed: Path) -> str:
    """Describe the first difference between two runs' records or last checkpoints, or return ""."""
    for name in RECORDS:
        if (run / name).read_bytes() != (undisturbed / name).read_bytes():
            return f"{name} differs"
    last = [
        torch.load(folder / "checkpoints" / "last.pt", weights_only=True) for folder in (run, undisturbed)
    ]
    actual, expected = map(leaves, last)
    for name, value in expected.items():
        counterpart = actual.get(name)
        same = torch.equal(value, counterpart) if isinstance(value, torch.Tensor) else value == counterpart
        if not same:
            return f"{name} of last.pt differs"
    stray = [path.name for path in run.rglob(".*")]
    return f"left behind: {stray}" if stray else ""


def leaves(tree: Any, path: str = "") -> dict[str, Any]:
    if not isinstance(tree, dict | list | tuple):
        return {path: tree}
    items = tree.items() if isinstance(tree, dict) else enumerate(tree)
    return {name: leaf for key, value in items for name, leaf in leaves(value, f"{path}/{key}").items()}


def kill(trial: int, folder: Path) -> Record:
    """Kill a training run with SIGKILL, then resume it. If it has two processes, kill one of them."""
    rng = random.Random(trial)
    kind = ("step", "checkpoint", "validation", "start")[trial % 4]
    count, workers = (2 if trial % 5 == 4 else 1), rng.choice((0, 2))
    run, log = folder / f"kill-{trial}", folder / "kill.log"
    shutil.rmtree(run, ignore_errors=True)
    started = start(train(run, workers), log, count)
    due = wait_for(started[0], instant(kind, rng, run, log))
    rng.choice(started).kill()
    wait(started)
    step = lines(run / "pulse.jsonl")
    wrong = finish(go_on(run, workers), log, count) or difference(run, undisturbed(folder, count))
    phase = kind if due else "end"
    return {"at": phase, "processes": count, "workers": workers, "step": step, "wrong": wrong}


def stop(trial: int, folder: Path) -> Record:
    """Send SIGTERM or SIGINT (Ctrl-C) to a training run or to its process group, then resume the run."""
    rng = random.Random(trial)
    number, group = (signal.SIGTERM, signal.SIGINT)[trial % 2], trial // 2 % 2 == 1
    kind = ("step", "validation", "step", "checkpoint")[trial // 4 % 4]
    workers = 2 if group else rng.choice((0, 2))
    run, log = folder / f"stop-{trial}", folder / "stop.log"
    shutil.rmtree(run, ignore_errors=True)
    (process,) = started = start(train(run, workers), log)
    due, sent_s = wait_for(process, instant(kind, rng, run, log)), time.monotonic()
    send(number, process.pid or 0, group)
    (code,) = wait(started)
    took_s, step = round(time.monotonic() - sent_s, 1), lines(run / "pulse.jsonl")
    # Exit code 0 means that the run had already finished.
    wrong = complaint(log, f"stopped after step {step}") if code else ""
    if code:
        saved = torch.load(run / "checkpoints" / "last.pt", weights_only=True)["step"]
        wrong = wrong or ("" if saved == step else f"step {step}, saved {saved}")
    wrong = wrong or finish(go_on(run, workers), log) or difference(run, undisturbed(folder, 1))
    record = {"signal": number.name, "group": group, "at": kind if due else "end", "workers": workers}
    return record | {"step": step, "took_s": took_s, "wrong": wrong}


def kill_worker(trial: int, folder: Path) -> Record:
    """Kill one of a run's two loader workers with SIGKILL, then resume the run."""
    rng = random.Random(trial)
    run, log = folder / f"worker-{trial}", folder / "worker.log"
    shutil.rmtree(run, ignore_errors=True)
    (process,) = started = start(train(run, 2), log)
    due = wait_for(process, instant("step", rng, run, log))
    send(signal.SIGKILL, rng.choice(family(process.pid or 0) or [process.pid or 0]))
    (code,) = wait(started)
    step = lines(run / "pulse.jsonl")
    wrong = complaint(log, "a loader process was killed", f"stopped after step {step}") if code else ""
    wrong = wrong or finish(go_on(run, 2), log) or difference(run, undisturbed(folder, 1))
    return {"at": "step" if due else "end", "step": step, "code": code, "wrong": wrong}


def fill(trial: int, folder: Path) -> Record:
    """Train on a disk of a random size until it is full, then enlarge the disk and resume the run."""
    rng = random.Random(trial)
    size_kb, workers = round(20 * 1500 ** rng.random()), rng.choice((0, 2))
    log = folder / "fill.log"
    with mounted(folder / "disk", size_kb) as disk:
        (code,) = wait(start(train(disk / "run", workers), log))
        wrong = complaint(log, str(disk)) if code else ""
        partial = [path.name for path in disk.rglob(".*")]
        resize(disk, ROOM_KB)
        wrong = wrong or (f"left on the full disk: {partial}" if partial else "")
        wrong = wrong or finish(go_on(disk / "run", workers), log)
        wrong = wrong or difference(disk / "run", undisturbed(folder, 1))
    return {"size_kb": size_kb, "workers": workers, "code": code, "wrong": wrong}


@contextmanager
def mounted(disk: Path, size_kb: int) -> Iterator[Path]:
    """Mount a temporary in-memory file system. This needs root."""
    disk.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size_kb}k", "tmpfs", str(disk)], check=True)
    try:
        yield disk
    finally:
        subprocess.run(["umount", "--lazy", str(disk)], check=True)


def resize(disk: Path, size_kb: int) -> bool:
    """Resize a disk. Return False if it holds more data than the new size allows."""
    command = ["mount", "-o", f"remount,size={size_kb}k", str(disk)]
    return subprocess.run(command, stderr=subprocess.DEVNULL).returncode == 0


def complaint(log: Path, *expected: str) -> str:
    """Check that a run's last line has the expected words and that its log has no traceback.

    Return "" if both hold, and the last line otherwise.
    """
    message = last_line(log)
    is_ok = all(words in message for words in expected) and "Traceback" not in log.read_text(errors="replace")
    return "" if is_ok else message or "no output"


def disturb_study(trial: int, folder: Path) -> Record:
    """Run a study while injecting kills, stop signals, a full disk, and truncated or missing data files."""
    rng = random.Random(trial)
    root, description, log = folder / "viper", folder / "study.py", folder / "study.log"
    expected = folder / "undisturbed-study" / "summary.json"
    if not expected.exists():
        made = f"data synthesize {root} --layout viper --train 16 --val 4 --size 64 96".split()
        description.write_text(STUDY.format(root=str(root)))
        shutil.rmtree(root, ignore_errors=True)
        if wrong := finish(made, log) or finish(study(description, expected.parent), log):
            return {"wrong": wrong}
    done: list[str] = []
    wrong = ""
    with mounted(folder / "disk", ROOM_KB) as disk:
        command = study(description, disk / "study")
        (process,) = start(command, log)
        while len(done) < TROUBLES and not wrong:
            if wait_for(process, after(rng.uniform(0, 12))):
                done.append(disturb(process.pid or 0, disk, root, rng))
            else:
                wrong = "" if "Traceback" not in log.read_text(errors="replace") else "a traceback"
                (process,) = start(command, log)
        wait([process])
        wrong = wrong or finish(command, log)
        if "found different" in wrong:  # Remove the runs that started while a file was truncated.
            for run in (disk / "study" / "runs").iterdir():
                if data_of(run) != data_of(expected.parent / "runs" / run.name):
                    shutil.rmtree(run)
            wrong = finish(command, log)
        if not wrong and (disk / "study" / "summary.json").read_bytes() != expected.read_bytes():
            wrong = "summary.json differs"
        if wrong:
            shutil.copytree(disk / "study", folder / f"study-{trial}")
    return {"troubles": done, "wrong": wrong}


def data_of(run: Path) -> Any:
    """Return the description of the data that a run recorded."""
    return json.loads((run / "environment.json").read_text())["data"]


def study(description: Path, out: Path) -> list[str]:
    return ["study", "run", str(description), "--jobs", "1", "--out", str(out)]


def disturb(pid: int, disk: Path, root: Path, rng: random.Random) -> str:
    """Inject a random failure into a study, undo it if it is persistent, and return its name."""
    kind = rng.choice(("SIGKILL", "SIGTERM", "full disk", "cut file", "no file"))
    lasts_s = rng.uniform(1, 8)
    if kind.startswith("SIG"):
        send(signal.Signals[kind], rng.choice([pid, *family(pid)]))
    elif kind == "full disk":
        while not resize(disk, shutil.disk_usage(disk).used // 1024 + 4):
            pass  # The study wrote to the disk between the measurement and the resize.
        time.sleep(lasts_s)
        resize(disk, ROOM_KB)
    else:
        files = [path for path in sorted(root.rglob("*_*")) if path.is_file()]
        # Keep the flow files: without one the pair is not listed, which a starting run cannot detect.
        if kind == "no file":
            files = [path for path in files if "flow" not in path.parts]
        file = rng.choice(files)
        backup = root.parent / "kept"
        file.rename(backup)
        if kind == "cut file":
            content = backup.read_bytes()
            file.write_bytes(content[: rng.randrange(len(content))])
        time.sleep(lasts_s)
        backup.replace(file)
    return kind


def undisturbed(folder: Path, count: int) -> Path:
    """Return the uninterrupted reference run with `count` processes, and train it if it does not exist."""
    run = folder / f"undisturbed-{count}"
    if not (run / "checkpoints" / f"step-{STEPS:06d}.pt").exists():
        shutil.rmtree(run, ignore_errors=True)
        if wrong := finish(train(run, 0), folder / "undisturbed.log", count):
            raise SystemExit(wrong)
    return run


KINDS = {"kills": kill, "stops": stop, "workers": kill_worker, "disks": fill, "studies": disturb_study}


def main() -> None:
    """Run the trials that have no result yet."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("kind", choices=KINDS)
    parser.add_argument("--count", type=int, required=True)
    parser.add_argument("--out", type=Path, default=Path("soak"))
    options = parser.parse_args()
    options.out.mkdir(parents=True, exist_ok=True)
    signal.signal(signal.SIGINT, signal.default_int_handler)  # A shell makes background jobs ignore SIGINT.
    torch.set_num_threads(1)
    cv2.setNumThreads(0)  # OpenCV's threads would not survive the fork into a trial.
    texture_bank("train"), texture_bank("val")
    folder, results = options.out.resolve(), options.out / f"{options.kind}.jsonl"
    for trial in range(lines(results), options.count):
        record = {"trial": trial, **KINDS[options.kind](trial, folder)}
        print(json.dumps(record), flush=True)
        with open(results, "a") as file:
            file.write(json.dumps(record) + "\n")
        if not record["wrong"]:  # Keep the run of a failed trial.
            for run in folder.glob(f"*-{trial}"):
                if not run.name.startswith("undisturbed"):
                    shutil.rmtree(run)
    records = [json.loads(line) for line in results.read_text().splitlines()]
    wrong = [record for record in records if record["wrong"]]
    print(f"{options.kind}: {len(records) - len(wrong)} of {len(records)} trials match the uninterrupted run")
    sys.exit(1 if wrong else 0)


if __name__ == "__main__":
    main()
