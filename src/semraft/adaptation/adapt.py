"""The implementation of `semraft adapt`, which fine-tunes a network on drives without ground truth."""

import json
import math
import os
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import torch

from semraft import api, runtime, shipped
from semraft.adaptation.frames import choose_stretches, copy_frames
from semraft.adaptation.targets import MIN_PAIRS, TABLE, write_targets
from semraft.config import RunConfig, changed, with_terms
from semraft.config.label_models import ObjectOptions
from semraft.config.recipes import ADAPT_LABELS, RECIPES, retaining_start
from semraft.data.frames import WHOLE, Cut
from semraft.inference.loading import fingerprint_of, load
from semraft.models.network import FlowNetwork
from semraft.notices import inform, option, warn
from semraft.runs.find import resolve_checkpoint
from semraft.runs.lock import LOCK, lock_run
from semraft.runs.scores import read_scores
from semraft.sample import spread
from semraft.sequence.clips import Clip, find_videos
from semraft.sequence.job_options import JobOptions
from semraft.sequence.options import PathName
from semraft.storage.atomic import write_text
from semraft.storage.records import read_json

TARGETS, REQUEST = "targets", "request.json"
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
        pairs: Use about this many pairs, spread over the drives. Default: 600 on a CPU and 4000 on a GPU.
        cut: For videos, the frames to use.
        seed: The seed of the training run.
        device: "auto", "cpu", "cuda" or "cuda:N".
        max_minutes: Save a checkpoint and raise `OutOfTime` after this many minutes of training.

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
    run, where = Path(out).expanduser(), runtime.choose_training_device(device)
    weights = os.fspath(weights) or shipped.DEFAULT
    clips = _open_clips(_as_list(drives), _as_list(objects), JobOptions(out=run, cut=cut))
    network = load(weights, device=where)
    if weights in shipped.shipped_names():
        warn(
            f"the included weights gain little: the public ones gain most ({option('weights', 'raft-small')})"
        )
    pairs = pairs or (600 if where.type == "cpu" else 4000)
    _prepare(network, clips, run, pairs, object_options or ObjectOptions(), where)
    if steps == 0:
        return Adaptation(run)
    config = _configure(network, run / TARGETS, where, steps)
    # A run's last checkpoint may change later, but the record must name what this run started from.
    start = str(resolve_checkpoint(Path(weights))) if Path(weights).is_dir() else weights
    options = {"model": {"weights": start}, "seed": seed, "device": device}
    api.train(config, run, resume=True, max_minutes=max_minutes, **options)  # type: ignore[arg-type]
    return _judge(run)


def _as_list(paths: PathName | Sequence[PathName]) -> list[str]:
    return [os.fspath(path) for path in ([paths] if isinstance(paths, str | os.PathLike) else paths) if path]


def _open_clips(drives: list[str], objects: list[str], options: JobOptions) -> list[tuple[Clip, str]]:
    """Open each video or folder of frames, and return it with the source of its objects."""
    if len(objects) not in (0, 1, len(drives)):
        raise ValueError(f"{option('objects')} has {len(objects)} entries: give one, or one for each drive")
    clips = []
    for drive, source in zip(drives, (objects or [""]) * len(drives), strict=False):
        for path in find_videos([Path(drive)]) or [Path(drive)]:
            if options.out and options.out.resolve().is_relative_to(path.resolve()):
                raise ValueError(f"{option('out')} lies inside the drive {path}: choose a folder beside it")
            clips.append((Clip([path], options), source))
    if (count := sum(clip.found.count for clip, _ in clips)) < MIN_PAIRS:
        raise ValueError(
            f"the drives have {count} pairs of consecutive frames, and at least {MIN_PAIRS} are needed to "
            "train and to check the result: add videos or folders of frames"
        )
    return clips


def _prepare(
    network: FlowNetwork,
    clips: list[tuple[Clip, str]],
    run: Path,
    pairs: int,
    options: ObjectOptions,
    device: torch.device,
) -> None:
    """Make the targets, or what an interrupted call with the same request has left to do."""
    root = run / TARGETS
    stretches = choose_stretches([clip.found for clip, _ in clips], pairs)
    request: dict[str, Any] = {
        "drives": [[[file.name, file.stat().st_size] for file in clip.files] for clip, _ in clips],
        "pairs": repr((stretches, clips[0][0].cut)),
        "objects": [source and f"{Path(source).name} {options}" for _, source in clips],
        "weights": fingerprint_of(network),
    }
    if (root / REQUEST).exists():
        recorded = read_json(root / REQUEST, dict)
        if other := [name for name, value in request.items() if recorded.get(name) != value]:
            raise ValueError(
                f"{run} was started with other {other[0]}: delete it, or choose another {option('out')}"
            )
    elif any(path.name not in (LOCK, TARGETS) or any(path.glob("[!.]*")) for path in run.glob("*")):
        raise ValueError(f"{run} is not empty: choose another {option('out')}")
    if (root / TABLE).exists():
        return
    with lock_run(run):
        root.mkdir(exist_ok=True)
        for number, ((clip, source), chosen) in enumerate(zip(clips, stretches, strict=True)):
            folder, unfinished = root / f"{number:03d}", root / ".copying"
            if not folder.exists():
                for notice in filter(None, (clip.found.gaps, *clip.found.notices)):
                    warn(notice)
                shutil.rmtree(unfinished, ignore_errors=True)
                unfinished.mkdir()
                copy_frames(clip, chosen, unfinished, source, options, device)
                # Until a drive has been copied, a wrong option can still be corrected.
                write_text(root / REQUEST, json.dumps(request))
                unfinished.rename(folder)
        inform(f"making the targets in {root}")
        # DIS refines to as good a flow as a small network does. Larger networks must teach themselves.
        write_targets(network, root, fast=network.arch in ("small", "tiny"))


def _configure(network: FlowNetwork, root: Path, device: torch.device, steps: int | None) -> RunConfig:
    """Fit the recipe `files-adapt` to the device, the network and the size of the frames."""
    config, dataset = RECIPES["files-adapt"].config, api.open_dataset("files", root)
    if device.type != "cpu":
        config = changed(
            config, optim={"steps": 3000, "batch": 4}, model={"recompute": "auto"}, num_updates=12
        )
    elif network.arch not in ("small", "tiny"):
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
