"""Pre-train RAFT small in resumable stages (`make weights` and `make weights-gpu`).

    python -m benchmarks.tools.pretrain --out FOLDER --minutes M [--chain cpu|gpu] [--device auto]
                                  [--carry FILE] [--stage NAME --weights FILE] [OPTION OF semraft train ...]

FOLDER holds one run per stage, and each stage starts from the previous stage's last weights. Repeating the
command resumes the chain. Every --milestone-minutes and on exit, the script writes the weights to
FOLDER/milestone.safetensors, in half precision and the public layout, and their model card to milestone.json.
--stage and --weights start a new chain at that stage from that file.

--carry FILE is for machines without persistent storage. The script writes this file (under 16 MB) on exit,
and resumes from it if FOLDER is empty. It stores AdamW's moments in bfloat16, so such a resume is not
bit-identical.
"""

import argparse
import json
import math
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from types import FrameType
from typing import Any

import safetensors.torch
import torch
from torch import Tensor

from semraft.cli.main import OUT_OF_TIME
from semraft.config import load_config
from semraft.config.pretraining import CHAINS
from semraft.config.tensor_names import Layout
from semraft.models.layouts import revert
from semraft.models.state_dicts import shorten
from semraft.runs import directory
from semraft.runs.checkpoints import CHECKPOINTS
from semraft.runs.schema import MetricsLine
from semraft.storage.atomic import atomic_write, write_text
from semraft.storage.records import read_lines

CARD, MILESTONE = "milestone.json", "milestone.safetensors"
CARRIED_FILES = (directory.CONFIG, directory.ENVIRONMENT, directory.METRICS)
"""The text files of a run that the --carry file stores with the checkpoint."""
MOMENTS = ("exp_avg", "exp_avg_sq")
SPARE_S = 20.0
"""No training run is started if fewer seconds than this remain."""


def last_checkpoint(run: Path) -> Path:
    return run / CHECKPOINTS / "last.pt"


def is_finished(run: Path) -> bool:
    step = torch.load(last_checkpoint(run), weights_only=True, map_location="cpu")["step"]
    return bool(step >= load_config(run / directory.CONFIG).optim.steps)


def latest_stage(out: Path, stages: list[str]) -> str | None:
    """Return the last stage that has a checkpoint, or None if there is none."""
    begun = [stage for stage in stages if last_checkpoint(out / stage).exists()]
    return begun[-1] if begun else None


def next_command(out: Path, stages: list[str], first: str, weights: str, options: list[str]) -> list[str]:
    """Return the `semraft` arguments that continue the chain, or an empty list if all stages are finished."""
    latest = latest_stage(out, stages)
    if latest is not None and not is_finished(out / latest):
        return ["train", "--resume", str(out / latest)]
    if latest is not None:
        following = stages[stages.index(latest) + 1 :]
        if not following:
            return []
        first, weights = following[0], str(last_checkpoint(out / latest))
    if (out / first / directory.CONFIG).exists() and not directory.has_results(out / first):
        directory.clear_records(out / first)  # The run ended before its first checkpoint.
    start = ["--model.weights", weights] if weights else []
    return ["train", first, *start, "--output", str(out / first), *options]


def train(command: list[str], minutes: float, every_minutes: float, keep: Callable[[], None]) -> int:
    """Run a training command for at most `minutes`, call `keep` periodically, and return the exit code.

    On SIGTERM or Ctrl-C, the run saves a checkpoint and ends. It runs in a separate process session, because
    it would otherwise receive Ctrl-C twice, and a second signal stops it immediately.
    """
    called = [sys.executable, "-m", "semraft", *command, "--max-minutes", f"{minutes:.2f}"]
    process = subprocess.Popen(called, start_new_session=True)
    try:
        while True:
            try:
                return process.wait(60 * every_minutes if math.isfinite(every_minutes) else None)
            except subprocess.TimeoutExpired:
                keep()
    except KeyboardInterrupt:
        process.terminate()
        return process.wait()


def write_milestone(out: Path, stages: list[str], sitting: dict[str, float]) -> dict[str, Any]:
    """Write the latest weights in half precision and their model card, and return the card."""
    stage = latest_stage(out, stages)
    assert stage is not None
    run = out / stage
    saved = torch.load(last_checkpoint(run), weights_only=True, map_location="cpu")
    with atomic_write(out / MILESTONE) as file:
        file.write(half_precision(saved["model"], "princeton", saved["arch"]))
    config, environment = (
        load_config(run / directory.CONFIG),
        json.loads((run / directory.ENVIRONMENT).read_text()),
    )
    metrics = read_lines(run / directory.METRICS, MetricsLine).records
    scored = {line["split"]: line for line in metrics if line["split"] != "train"}
    score_keys = ("step", "epe", "1px", "fl")
    card = {
        "about": f"{config.data.train}; {stage}, step {saved['step']} of {config.optim.steps}",
        "recipe": stage,
        "step": saved["step"],
        "steps": config.optim.steps,
        "seed": config.seed,
        "arch": saved["arch"],
        "refinements": saved["validation_updates"],
        "layout": "princeton",
        **{name: round(hours, 3) for name, hours in sitting.items()},
        "commit": environment["commit"],
        "data": environment["data"]["train"],
        "scores": {split: {name: line[name] for name in score_keys} for split, line in scored.items()},
    }
    card["limits"] = "Unknown: evaluated only on synthetic scenes. `semraft evaluate` scores real frames."
    point = {name: card[name] for name in ("recipe", "step", "scores")}
    before = [earlier for earlier in read_card(out).get("curve", []) if earlier != point]
    card["curve"] = [*before, point]
    write_text(out / CARD, json.dumps(card, indent=1) + "\n")
    return card


def half_precision(state: Mapping[str, Tensor], layout: Layout, arch: str) -> bytes:
    """Convert a semraft state dict to another layout in float16, and serialize it as safetensors.

    Raises:
        ValueError: A weight exceeds 65504, the largest float16 value.
    """
    converted = revert(state, layout, arch)
    halved = {name: value.half() if value.is_floating_point() else value for name, value in converted.items()}
    too_large = [name for name, value in halved.items() if not value.isfinite().all()]
    if too_large:
        raise ValueError(f"these weights exceed the range of float16: {shorten(too_large)}")
    content: bytes = safetensors.torch.save(dict(halved))
    return content


def read_card(out: Path) -> dict[str, Any]:
    """Return the model card of the last milestone, or an empty dict if there is no milestone yet."""
    return json.loads((out / CARD).read_text()) if (out / CARD).exists() else {}


def pack(out: Path, stages: list[str], carried: Path) -> None:
    """Write the --carry file, from which the next invocation resumes."""
    stage = latest_stage(out, stages)
    assert stage is not None
    run = out / stage
    saved = torch.load(last_checkpoint(run), weights_only=True, map_location="cpu")
    for moments in saved["optimizer"]["state"].values():
        moments |= {name: moments[name].bfloat16() for name in MOMENTS}
    texts = {name: (run / name).read_text() for name in CARRIED_FILES if (run / name).exists()}
    content = {"stage": stage, "checkpoint": saved, "texts": texts, "card": json.dumps(read_card(out))}
    with atomic_write(carried) as file:
        torch.save(content, file)


def unpack(carried: Path, out: Path) -> None:
    """Restore the run folder and the model card from a --carry file."""
    content = torch.load(carried, weights_only=True, map_location="cpu")
    run = out / content["stage"]
    (run / CHECKPOINTS).mkdir(parents=True)
    for name, text in content["texts"].items():
        write_text(run / name, text)
    for moments in content["checkpoint"]["optimizer"]["state"].values():
        moments |= {name: moments[name].float() for name in MOMENTS}
    with atomic_write(last_checkpoint(run)) as file:
        torch.save(content["checkpoint"], file)
    write_text(out / CARD, content["card"])


def hours_so_far(before: dict[str, Any], began_s: float) -> dict[str, float]:
    """Return the wall-clock hours of all invocations, and the CPU-core hours of the runs that have ended."""
    used = os.times()  # Windows does not count the time of children.
    invocation_s = {
        "hours": time.monotonic() - began_s,
        "core_hours": used.children_user + used.children_system,
    }
    return {name: before.get(name, 0.0) + seconds / 3600 for name, seconds in invocation_s.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--out", type=Path, required=True)
    parser.add_argument("--minutes", type=float, default=math.inf)
    parser.add_argument("--milestone-minutes", type=float, default=math.inf)
    parser.add_argument("--chain", choices=sorted(CHAINS), default="cpu")
    parser.add_argument("--device", default="auto")
    parser.add_argument("--carry", type=Path)
    parser.add_argument("--stage", default="")
    parser.add_argument("--weights", default="")
    arguments, options = parser.parse_known_args()
    out, stages = arguments.out, list(CHAINS[arguments.chain])
    began_s = time.monotonic()
    if arguments.stage not in ("", *stages):
        parser.error(f"--stage {arguments.stage}: the stages are {', '.join(stages)}")
    out.mkdir(parents=True, exist_ok=True)
    if arguments.carry and arguments.carry.exists() and latest_stage(out, stages) is None:
        unpack(arguments.carry, out)
    before = read_card(out)
    options = ["--device", arguments.device, *options]

    def keep() -> None:
        if latest_stage(out, stages) is None:  # There is no checkpoint yet.
            return
        card = write_milestone(out, stages, hours_so_far(before, began_s))
        shown = {name: value for name, value in card.items() if name != "curve"}
        print(f"{out / MILESTONE}: {json.dumps(shown)}", flush=True)
        if arguments.carry:
            pack(out, stages, arguments.carry)

    def interrupt(number: int, frame: FrameType | None) -> None:
        raise KeyboardInterrupt

    signal.signal(signal.SIGTERM, interrupt)
    while True:
        left_s = 60 * arguments.minutes - (time.monotonic() - began_s)
        command = next_command(out, stages, arguments.stage or stages[0], arguments.weights, options)
        if not command or left_s < SPARE_S:
            break
        code = train(command, left_s / 60, arguments.milestone_minutes, keep)
        keep()  # The last checkpoint is valid even if the run failed.
        if code not in (0, OUT_OF_TIME):
            sys.exit(code)
    print("all stages are finished" if not command else "time is up; repeat the command to resume")


if __name__ == "__main__":
    main()
