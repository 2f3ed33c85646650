"""Check that a killed and resumed run ends with the same weights as an uninterrupted one.

A second uninterrupted run shows whether the device is repeatable at all. The three runs train at the same
time with --deterministic, and operations without a deterministic implementation are reported.
"""

import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import torch
from benchmarks.tools.gpu_check.setting import Row, Setting, guarded, precisions

ON_STAND_IN = """
import sys
from tests import stand_in
with stand_in.pretended(stand_in.correlation_numba):
    sys.exit(stand_in.main.run(sys.argv[1:]))
"""
RUNS = {
    "semantic-v1": ("world-semantic-v1",),
    "census, signed-distance": ("world-base", "--loss.terms", "census:0.1", "signed-distance:0.1"),
}
"""The command's arguments for each set of loss terms. The second set samples frames along the flow."""


def measure(setting: Setting) -> Iterator[Row]:
    for terms, arguments in list(RUNS.items())[: 1 if setting.small else None]:
        if setting.seconds_left < 20 and not setting.small:
            yield {"terms": terms, "skipped": "time is up"}
            continue
        yield from guarded(
            {"terms": terms}, lambda terms=terms, arguments=arguments: of_run(terms, arguments, setting)
        )


def of_run(terms: str, arguments: tuple[str, ...], setting: Setting) -> Iterator[Row]:
    place = setting.out / "runs" / re.sub(r"\W+", "-", terms)
    shutil.rmtree(place, ignore_errors=True)  # Remove the runs of an earlier check.
    folders = {name: place / name for name in ("alone", "again", "killed")}
    begin = ["train", *arguments, *options_of(setting)]
    running = {
        name: started([*begin, "--output", str(folder)], folder, setting) for name, folder in folders.items()
    }
    stopped_at = kill_after(running["killed"], folders["killed"], steps_of(setting) // 2)
    running["killed"].wait()
    running["killed"] = started(["train", "--resume", str(folders["killed"])], folders["killed"], setting)
    for name, process in running.items():
        if process.wait() != 0:
            raise RuntimeError(
                f"run '{name}' exited with code {process.returncode}: {last_line(log_of(folders[name]))}"
            )
    left_alone = weights(folders["alone"])
    yield {
        "terms": terms,
        "steps": f"{steps_of(setting)}, {precisions(setting)[0]}",
        "killed after step": stopped_at,
        "repeated bit for bit": difference(left_alone, weights(folders["again"])),
        "resumed bit for bit": difference(left_alone, weights(folders["killed"])),
        "nondeterministic operations": ", ".join(sorted(without_deterministic(log_of(folders["alone"])))),
    }


def options_of(setting: Setting) -> list[str]:
    frame, batch, updates = (("64", "64"), "1", "1") if setting.small else (("288", "480"), "2", "6")
    return [
        *("--data.world.size", *frame, "--data.crop", *frame, "--data.world.scenes", "12"),
        *("--data.workers", "0" if setting.small else "2"),
        *("--model.arch", "tiny" if setting.small else "large"),
        *("--data.validation-pairs", "1", "--validation-updates", "1", "--saved-pairs", "1"),
        *("--optim.batch", batch, "--optim.steps", str(steps_of(setting)), "--num-updates", updates),
        *("--validate-every", str(steps_of(setting)), "--log-every", "1", "--checkpoint-every", "1"),
        *("--health-every", "3", "--device", str(setting.device), "--precision", precisions(setting)[0]),
        "--deterministic",
    ]


def steps_of(setting: Setting) -> int:
    return 4 if setting.small else 10


def last_line(log: Path) -> str:
    return (log.read_text(errors="replace").strip().splitlines() or [""])[-1]


def log_of(folder: Path) -> Path:
    return folder.with_name(f"{folder.name}.log")


def started(arguments: list[str], folder: Path, setting: Setting) -> subprocess.Popen[bytes]:
    """Start a semraft command, and append its output to a log file next to the run folder."""
    folder.parent.mkdir(parents=True, exist_ok=True)
    launch = ["-c", ON_STAND_IN] if setting.device.type == "standin" else ["-m", "semraft"]
    with open(log_of(folder), "ab") as log:
        return subprocess.Popen([sys.executable, *launch, *arguments], stdout=log, stderr=subprocess.STDOUT)


def kill_after(process: subprocess.Popen[bytes], folder: Path, step: int) -> int:
    """Kill a run with SIGKILL once its last checkpoint has reached `step`, and return the checkpoint's step.

    Raises:
        RuntimeError: The run ended before it could be killed.
    """
    last = folder / "checkpoints" / "last.pt"
    while not (last.exists() and step_of(last) >= step):
        if process.poll() is not None:
            raise RuntimeError(f"the run ended before it was killed: {last_line(log_of(folder))}")
        time.sleep(0.02)
    process.send_signal(signal.SIGKILL)
    process.wait()
    return step_of(last)


def step_of(checkpoint: Path) -> int:
    return int(torch.load(checkpoint, map_location="cpu", weights_only=True)["step"])


def weights(run: Path) -> dict[str, torch.Tensor]:
    model: dict[str, torch.Tensor] = torch.load(
        run / "checkpoints" / "last.pt", map_location="cpu", weights_only=True
    )["model"]
    return model


def difference(expected: dict[str, torch.Tensor], actual: dict[str, torch.Tensor]) -> str:
    """Return `yes` if the weights are identical, or the number of differing tensors and the largest gap."""
    gaps = {
        name: float((actual[name].double() - value.double()).abs().max())
        for name, value in expected.items()
        if not torch.equal(actual[name], value)
    }
    return (
        f"no: {len(gaps)} of {len(expected)} tensors differ, by up to {max(gaps.values()):.1e}"
        if gaps
        else "yes"
    )


def without_deterministic(log: Path) -> set[str]:
    """Return the operations that have no deterministic implementation, according to torch's warnings."""
    return set(
        re.findall(r"(\w+) does not have a deterministic implementation", log.read_text(errors="replace"))
    )
