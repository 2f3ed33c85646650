"""The implementation of `semraft adapt`, which fine-tunes a network on drives without ground truth.

The result is a moving average that keeps 30 % of the initial weights.
"""

import math
import os
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple, Unpack

import numpy as np
import torch

from semraft import runtime
from semraft.config import RunConfig, changed, with_terms
from semraft.config.label_models import ObjectOptions
from semraft.config.recipes import ADAPT_LABELS, RECIPES, retaining_start
from semraft.data.frames import WHOLE, Cut
from semraft.datasets import open_dataset
from semraft.inference.arguments import CameraArguments, read_arguments
from semraft.inference.drive_targets import MIN_PAIRS, TARGETS, choose_pairs, open_clips, prepare_targets
from semraft.inference.job_options import JobOptions
from semraft.loading import load
from semraft.models.network import FlowNetwork
from semraft.ops.kernels.backends import cpu_by_default
from semraft.runs.find import resolve_checkpoint, spell_weights
from semraft.runs.scores import read_scores
from semraft.sample import spread
from semraft.storage import shipped
from semraft.storage.output_places import require_output_folder
from semraft.storage.output_tree import replace_if_asked
from semraft.storage.paths import PathName, expand_home, user_path
from semraft.storage.protected import RUN_ENTRIES
from semraft.system.full_memory import naming_memory_remedies
from semraft.system.notices import option, warn
from semraft.training import api

MIN_GAIN = 0.1
"""Both scores must fall by this fraction. A network that lost accuracy on real scenes can keep either one."""


class Adaptation(NamedTuple):
    """The result of `adapt`. Each score is the network's Fl in percent, before and after the training."""

    run: Path
    held_out_fl: tuple[float, float] | None = None
    """The outliers against the targets of the held-out pairs. None if nothing was trained."""
    synthetic_fl: tuple[float, float] | None = None
    """The outliers on synthetic driving scenes, which have exact ground truth."""
    doubt: str = ""
    """Why the result may be no better than the initial weights. It is empty if both scores are good."""


@cpu_by_default()
@naming_memory_remedies("", "the adaptation")  # It lacks the options of a prediction and of a run.
def adapt(
    drives: PathName | Sequence[PathName],
    out: PathName,
    weights: PathName = shipped.DEFAULT,
    *,
    objects: PathName | Sequence[PathName] = (),
    object_options: ObjectOptions | None = None,
    steps: int | None = None,
    pairs: int | None = None,
    cut: Cut = WHOLE,
    seed: int = 0,
    device: str = "auto",
    max_minutes: float = math.inf,
    track: int | None = None,
    car_shape: bool = True,
    overwrite: bool = False,
    **arguments: Unpack[CameraArguments],
) -> Adaptation:
    """Fine-tune a network on drives without ground truth, as `semraft adapt` does.

    The targets are the flow that scene geometry refines. They are kept in OUT/targets as a `files` dataset.
    The same call resumes an interrupted one. A result that is no better raises a `SemraftWarning`.

    Args:
        drives: Videos, folders of frames, or folders of videos.
        out: The folder of the run.
        weights: The initial weights, as for `load`. The public weights, such as "raft-small", gain most.
        objects: "detect", or a file or folder with the objects of all drives, or one for each drive. They
            are used in the targets and in the loss.
        object_options: How the objects are read or detected.
        steps: Number of training steps. 0 only makes the targets. The default suits the device.
        pairs: Use about this many pairs, spread over the drives. Default: those that `out` already has, or
            else 600 on a CPU and 4000 on a GPU.
        cut: The frames to use, as for `predict_files`.
        seed: The seed of the training run.
        device: "auto", "cpu", "cuda" or "cuda:N".
        max_minutes: Save a checkpoint and raise `OutOfTime` after this many minutes of training.
        track: The video track, counted from 0. Default: the main track.
        car_shape: In the targets, give each near car among the objects the flow of a car's shape.
        overwrite: Start again if `out` holds another run, which is moved to a hidden subfolder.
        **arguments: The `CameraArguments` of all drives. By default each drive finds its own camera.

    Raises:
        ValueError: The drives have too few usable pairs, or `out` holds something else.
        TrainingStopped: The training was interrupted, ran out of time or diverged.

    Examples:
        >>> result = semraft.adapt("drive.mp4", "runs/mine", "raft-small")  # doctest: +SKIP
        >>> model = semraft.load(result.run)  # doctest: +SKIP
    """
    for name, value, least in (("steps", steps, 0), ("pairs", pairs, MIN_PAIRS), ("seed", seed, 0)):
        if value is not None and value < least:
            raise ValueError(f"{option(name)} is {value}: expected {least} or more")
    run = user_path(out)
    require_output_folder(run)
    options = JobOptions(
        **read_arguments(arguments),
        cut=cut,
        track=track,
        device=device,
        object_options=object_options or ObjectOptions(),
        car_shape=car_shape,
        out=run,
    )
    where = runtime.choose_training_device(device)
    weights = spell_weights(weights) or shipped.DEFAULT
    clips = open_clips(_as_list(drives), _as_list(objects), options)
    network = load(weights, device=where)

    def adapt_in_folder() -> Adaptation:
        prepare_targets(network, choose_pairs(clips, run, pairs, options, where), run, options)
        if steps == 0:
            return Adaptation(run)
        config = _configure(network, run / TARGETS, where, steps)
        # A run's last checkpoint may change later, but the record must name what this run started from.
        start = str(resolve_checkpoint(Path(weights))) if Path(weights).is_dir() else weights
        changes = {"model": {"weights": start}, "seed": seed, "device": device}
        api.train(config, run, resume=True, max_minutes=max_minutes, **changes)  # type: ignore[arg-type]
        return _judge(run)

    read = [weights, *_as_list(drives), *_as_list(objects)]
    return replace_if_asked(adapt_in_folder, run, f"{RUN_ENTRIES}|{TARGETS}", overwrite, read)


def _as_list(paths: PathName | Sequence[PathName]) -> list[str]:
    return [
        expand_home(path) for path in ([paths] if isinstance(paths, str | os.PathLike) else paths) if path
    ]


def _configure(network: FlowNetwork, root: Path, device: torch.device, steps: int | None) -> RunConfig:
    """Fit the recipe `files-adapt` to the device, the network and the size of the frames."""
    config = RECIPES["files-adapt"].config
    dataset = open_dataset("files", root)
    if device.type != "cpu":
        config = changed(
            config, optim={"steps": 3000, "batch": 4}, model={"recompute": "auto"}, num_updates=12
        )
    elif not network.architecture.is_light:
        config = changed(config, optim={"steps": config.optim.steps // 2})
    size = np.median([dataset[at].valid.shape for at in spread(range(len(dataset)), 9)], axis=0)
    crop = np.minimum(config.data.crop, np.maximum(size // 8 * 8, 64)).astype(int).tolist()
    config = changed(
        retaining_start(config, steps or config.optim.steps),
        data={"root": str(root.absolute()), "crop": tuple(crop)},
        model={"heads": tuple(network.heads), "conditioning": network.conditioning},
    )
    return with_terms(config, ADAPT_LABELS) if "labels1" in dataset.provides else config


def _judge(run: Path) -> Adaptation:
    """Compare the first and the last validation of a run, and warn if the network may be no better."""
    scores = read_scores(run)
    first, last = ({score.split: score.fl_pct for score in scores[step]} for step in (0, max(scores)))
    held_out, synthetic = ((first[split], last[split]) for split in ("files-val", "world-val"))
    doubt = ""
    if not held_out[1] < (1 - MIN_GAIN) * held_out[0]:
        doubt = "the adapted network is no better on the held-out pairs, and may be worse elsewhere"
    elif not synthetic[1] < (1 - MIN_GAIN) * synthetic[0]:
        doubt = "the adapted network is closer to its targets, but may be worse on other scenes"
    if doubt:
        doubt += ": keep the initial weights, or add drives in daylight and with large motion"
        warn(doubt)
    return Adaptation(run, held_out, synthetic, doubt)
