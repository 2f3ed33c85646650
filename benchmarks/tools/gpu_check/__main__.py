"""Check correctness and speed on a GPU in a few minutes.

    python -m benchmarks.tools.gpu_check --out FOLDER [--minutes 8] [--parts NAME ...] [--device cuda]
                                   [--weights FILE] [--pairs FOLDER] [--workers N] [--small]

Run this from the root of the checkout, with semraft installed or PYTHONPATH=src. Each part runs in a separate
process, so an error or a timeout affects only that part. FOLDER receives results.json and results.md after
every part, and each part's rows (PART.jsonl) and output (PART.log). `--pairs` is a folder in the layout of
KITTI 2015, and `--weights` names RAFT weights. The exit code is 1 if a part failed.
"""

import argparse
import contextlib
import importlib
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from benchmarks.tools.gpu_check.table import as_markdown


@dataclass(frozen=True, kw_only=True, slots=True)
class Part:
    """A part of the check, with the largest fraction of the total time that it may use."""

    module: str
    share: float
    about: str


PARTS = {
    "facts": Part(module="facts", share=0.08, about="Describes the device and checks its arithmetic."),
    "tests": Part(module="marked_tests", share=0.15, about="Runs the tests marked `gpu`."),
    "agreement": Part(
        module="agreement",
        share=0.15,
        about="Compares the flow on the device with the flow on the CPU in float32.",
    ),
    "lookups": Part(
        module="lookups",
        share=0.2,
        about="Checks the correlation lookup, and times it against alternatives and hardware limits.",
    ),
    "speed": Part(
        module="speed",
        share=0.25,
        about="Times semraft and torchvision with the same weights. Training uses only the flow loss.",
    ),
    "steps": Part(
        module="steps", share=0.25, about="Times complete training steps and the cost of each loss term."
    ),
    "layouts": Part(
        module="layouts",
        share=0.15,
        about="Times the ConvGRU's channels and the feature encoder's memory format against alternatives.",
    ),
    "resume": Part(
        module="resuming", share=0.15, about="Compares a killed and resumed run with an uninterrupted run."
    ),
    "adapt": Part(
        module="adapting", share=0.3, about="Makes the targets of a rendered drive, and trains on them."
    ),
    "feeding": Part(
        module="feeding",
        share=0.15,
        about="Measures the throughput of the loader and of training on 1080p files.",
    ),
    "compiled": Part(
        module="compiled",
        share=1.0,
        about="Repeats the first two cases of `speed` with torchvision under torch.compile.",
    ),
}
"""The parts in order of importance, because the time may run out."""
WITHOUT_TF32 = ("agreement", "lookups", "speed", "steps", "feeding", "compiled")
"""The parts whose whole process uses full float32. The others keep torch's default, as a user does."""
SHORTEST_S = 5.0
"""A part is skipped if less time than this remains."""


def main(arguments: Sequence[str]) -> int:
    options = parsed(arguments)
    if options.part:
        run_part(options)
        return 0
    if options.device.startswith("cuda") and not has_cuda():
        print(
            "no CUDA device was found; pass --device cpu --small to try the check on the CPU", file=sys.stderr
        )
        return 1
    options.out.mkdir(parents=True, exist_ok=True)
    # Exiting this way also ends the running part.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    began, limit_s = time.monotonic(), 60 * options.minutes
    results: dict[str, Any] = {
        "command": f"python -m benchmarks.tools.gpu_check {' '.join(arguments)}",
        "parts": {},
    }
    for name in options.parts:
        left_s = limit_s - (time.monotonic() - began)
        print(f"{name}: ", end="", file=sys.stderr, flush=True)
        report = outcome(name, min(PARTS[name].share * limit_s, left_s), options)
        print(f"{report['state']} {report['why']} ({report['seconds']:.0f} s)", file=sys.stderr, flush=True)
        results["parts"][name] = report
        results["minutes_taken"] = (time.monotonic() - began) / 60
        write(options.out / "results.json", json.dumps(results, indent=2) + "\n")
        write(options.out / "results.md", as_markdown(results))
    print((options.out / "results.md").read_text())
    return int(any(part["state"] == "failed" for part in results["parts"].values()))


def has_cuda() -> bool:
    import torch  # Imported here because it takes seconds, and the parts import it themselves.

    return torch.cuda.is_available()


def parsed(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.tools.gpu_check",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--out", type=Path, required=True)
    parser.add_argument("--minutes", type=float, default=8.0)
    parser.add_argument("--parts", nargs="+", choices=list(PARTS), default=list(PARTS), metavar="NAME")
    parser.add_argument("--device", default="cuda")
    parser.add_argument("--weights", type=Path)
    parser.add_argument("--pairs", type=Path)
    parser.add_argument("--workers", type=int, default=min(16, os.cpu_count() or 1))
    parser.add_argument("--small", action="store_true", help="use tiny sizes, to check that every part runs")
    parser.add_argument("--part", choices=list(PARTS), help=argparse.SUPPRESS)
    parser.add_argument("--seconds", type=float, help=argparse.SUPPRESS)
    return parser.parse_args(arguments)


def outcome(name: str, limit_s: float, options: argparse.Namespace) -> dict[str, Any]:
    """Run a part in a separate process group, and return its final state and the rows that it wrote."""
    about = {"about": PARTS[name].about}
    if limit_s < SHORTEST_S:
        return {**about, "state": "skipped", "why": "time is up", "seconds": 0.0, "rows": []}
    began, log = time.monotonic(), options.out / f"{name}.log"
    rows_file(options.out, name).unlink(missing_ok=True)
    with open(log, "w") as output:
        process = subprocess.Popen(
            command_of(name, limit_s, options),
            stdout=output,
            stderr=subprocess.STDOUT,
            env=environment_of(options.device),
            process_group=0,
        )
        timed_out = False
        try:
            process.wait(timeout=limit_s)
        except subprocess.TimeoutExpired:
            timed_out = True
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)  # This also kills the part's child processes.
    code = process.wait()
    file = rows_file(options.out, name)
    rows = [json.loads(line) for line in file.read_text().splitlines()] if file.exists() else []
    state, why = "done", ""
    if timed_out:
        state, why = "cut", f"timed out after {limit_s:.0f} s"
    elif code != 0:
        state, why = (
            "failed",
            (log.read_text(errors="replace").strip().splitlines() or [f"exit code {code}"])[-1],
        )
    elif any("error" in row for row in rows):
        state, why = "failed", "at least one row has an error"
    elif rows and all("skipped" in row for row in rows):
        state, why = "skipped", rows[0]["skipped"]
    return {**about, "state": state, "why": why, "seconds": time.monotonic() - began, "rows": rows}


def command_of(name: str, limit_s: float, options: argparse.Namespace) -> list[str]:
    command = [sys.executable, "-m", "benchmarks.tools.gpu_check", "--out", str(options.out), "--part", name]
    command += ["--seconds", str(limit_s), "--device", options.device, "--workers", str(options.workers)]
    for option in ("weights", "pairs"):
        if value := getattr(options, option):
            command += [f"--{option}", str(value)]
    return command + (["--small"] if options.small else [])


def environment_of(device: str) -> dict[str, str]:
    """Return the environment of a part, which enables Triton's interpreter if there is no GPU.

    Triton reads the variable when it is imported.
    """
    return {**os.environ} | ({"TRITON_INTERPRET": "1"} if device in ("cpu", "standin") else {})


def run_part(options: argparse.Namespace) -> None:
    """Measure one part, and write each row as soon as it is available."""
    with contextlib.ExitStack() as stack:
        if options.device == "standin":
            from tests import stand_in

            from semraft.ops.kernels.cpu import correlation_numba

            # The Numba kernels are faster than Triton's interpreter, which `lookups` selects itself.
            stack.enter_context(stand_in.pretended(correlation_numba))
        from benchmarks.tools.gpu_check.setting import Setting, full_float32

        if options.part in WITHOUT_TF32:
            full_float32()
        part = importlib.import_module(f"benchmarks.tools.gpu_check.{PARTS[options.part].module}")
        with open(rows_file(options.out, options.part), "w") as file:
            for row in part.measure(Setting.of(options)):
                file.write(json.dumps(row) + "\n")
                file.flush()


def rows_file(out: Path, name: str) -> Path:
    return out / f"{name}.jsonl"


def write(path: Path, text: str) -> None:
    """Write a file atomically, because the check may be killed at any time."""
    partial = path.with_suffix(path.suffix + ".partial")
    partial.write_text(text)
    partial.replace(path)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
