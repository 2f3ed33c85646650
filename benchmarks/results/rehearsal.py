r"""Summarize a small run with the original study's schedule, and test `--when-worse` on a copy of it.

    python -m benchmarks.results.rehearsal summarize RUN --root VIPER
    python -m benchmarks.results.rehearsal harm RUN COPY --when-worse stop

These commands train RUN in about seven hours on one core of a Xeon. They keep the original run's faults, its
100,000 steps, its optimizer, its loss ratio and its 45 epochs:

    semraft data synthesize long/viper --layout viper --train 4444 --val 100 --size 96 160
    semraft data synthesize long/kitti --layout kitti --train 20 --val 0 --size 96 160 --seed 1
    semraft study run viper --only as-it-was --seeds 0 --jobs 1 --data.root long --weights raft-small.pth \
        --data.crop 64 64 --data.augment.eraser-size-px 10 20 --optim.batch 2 --num-updates 2 \
        --validation-updates 2 --model.recompute nothing --data.workers 0 --out long/study
"""

import json
import shutil
from dataclasses import replace
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any, Literal

import numpy as np
import torch
import tyro
from torch.utils._python_dispatch import TorchDispatchMode

import semraft
from semraft.config import RunConfig, changed, load_config, to_json
from semraft.data.loader import training_batches
from semraft.distributed import TrainingStopped
from semraft.models.kernel_choice import use_kernels
from semraft.results.diagnosis.record import Series, read_record
from semraft.runs.checkpoints import BEST, numbered_checkpoints
from semraft.runs.directory import CONFIG
from semraft.training import loop
from semraft.training.faults.altered_training import altered_step
from semraft.training.faults.as_it_was import resize_as_it_was
from semraft.training.faults.fault_config import SOUND
from semraft.training.state import link_checkpoint

STORED = Path(__file__).with_name("stored") / "rehearsal.json"
ACTIVATION_PAIRS = 20


class LargestActivation(TorchDispatchMode):
    """Records the largest output of any convolution, which is what autocast would store in float16."""

    value = 0.0

    def __torch_dispatch__(self, operation: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        result = operation(*args, **(kwargs or {}))
        if operation is torch.ops.aten.convolution.default:
            self.value = max(self.value, float(result.abs().max()))
        return result


def measure_activation(checkpoint: Path, images: list[torch.Tensor], num_updates: int) -> float:
    model = semraft.load(checkpoint, device="cpu")
    with use_kernels("plain"), torch.no_grad(), LargestActivation() as largest:
        model(*images, num_updates=num_updates)
    return largest.value


def by_interval(lines: Series, name: str, steps: list[int]) -> list[np.ndarray]:
    """Return the values of a statistic between each two consecutive validations."""
    return [lines.between(begin + 1, end).finite(name)[1] for begin, end in pairwise(steps)]


def summarize(run: Path, /, root: Path) -> None:
    """Write the run's curves to benchmarks/results/stored/rehearsal.json."""
    record = read_record(run)
    steps, epe_px = (values.tolist() for values in record.validation["viper-val"].finite("epe"))
    dataset = semraft.open_dataset("viper", root, split="val")
    batch = semraft.collate([dataset[index] for index in range(ACTIVATION_PAIRS)])
    checkpoints = numbered_checkpoints(run, "step")
    images = [batch.image1, batch.image2]
    curves = {
        "step": steps,
        "epe_px": epe_px,
        "training_epe_px": [part.mean() for part in by_interval(record.pulse, "epe_px", steps)],
        "share_pct": [np.median(part) for part in by_interval(record.health, "share_pct_semantic-v1", steps)],
        "correlation": [part.max() for part in by_interval(record.pulse, "correlation_abs_max", steps)],
        "activation": [
            measure_activation(checkpoints[step], images, record.config.num_updates) for step in steps
        ],
    }
    rounded = {name: np.round(values, 4).tolist() for name, values in curves.items()}
    STORED.write_text(json.dumps(rounded, indent=1) + "\n", "utf-8")


def harm(
    run: Path,
    copy: Path,
    /,
    when_worse: Literal["stop", "drop-term"],
    start: int = 50_000,
    doubling_steps: int = 1000,
) -> None:
    """Continue a copy of the run from the step `start`, while the weight of V1 doubles again and again.

    The same command resumes the copy.
    """
    config = replace(load_config(run / CONFIG), when_worse=when_worse, output=str(copy))
    if not copy.exists():
        shutil.copytree(run, copy, ignore=shutil.ignore_patterns(Path(BEST).name))
        for step, path in numbered_checkpoints(copy, "step").items():
            if step == start:
                link_checkpoint(path, "last.pt")
            elif step > start:
                path.unlink()
    (copy / CONFIG).write_text(to_json(config), "utf-8")
    altered = frozenset(config.altered)

    def harmful_step(state: Any, batch: Any, config: RunConfig, *arguments: Any) -> Any:
        factor = 2 ** (max(state.step - start, 0) / doubling_steps)
        terms = tuple(replace(term, weight=factor * term.weight) for term in config.loss.terms)
        return altered_step(altered, SOUND, state, batch, changed(config, loss={"terms": terms}), *arguments)

    batches = partial(training_batches, resized=partial(resize_as_it_was, altered))
    try:
        loop.train(config, copy, resume=True, open_batches=batches, step=harmful_step)
    except TrainingStopped as reason:
        print(reason)


if __name__ == "__main__":
    tyro.extras.subcommand_cli_from_dict({"summarize": summarize, "harm": harm}, description=__doc__)
