"""The implementation of `semraft adapt`, which fine-tunes a network on drives without ground truth."""

import math
import os
import shutil
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple, Unpack

import numpy as np
import torch

from semraft import api, runtime
from semraft.config import RunConfig, changed, with_terms
from semraft.config.label_models import ObjectOptions, warn_of_unused
from semraft.config.recipes import ADAPT_LABELS, RECIPES, retaining_start
from semraft.data.frames import WHOLE, Cut
from semraft.inference.identity.requests import Request, require_same
from semraft.inference.loading import load
from semraft.labels.files.file_source import require_separate_labels
from semraft.models.network import FlowNetwork
from semraft.ops.kernels.backends import cpu_by_default
from semraft.runs.find import resolve_checkpoint, spell_weights
from semraft.runs.lock import LOCK, lock_run
from semraft.runs.scores import read_scores
from semraft.sample import spread
from semraft.storage import shipped
from semraft.storage.output_places import require_output_folder
from semraft.storage.output_tree import OutputExists, replace_if_asked
from semraft.storage.paths import PathName, expand_home, user_path
from semraft.storage.protected import RUN_ENTRIES, is_run
from semraft.system.files import replace_file
from semraft.system.full_memory import naming_memory_remedies
from semraft.system.notices import inform, option, warn
from semraft.video.adaptation.frames import (
    Drive,
    choose_stretches,
    copy_frames,
    list_copies,
)
from semraft.video.adaptation.request import (
    describe_objects,
    describe_request,
    read_request,
    recorded_stretches,
    require_same_objects,
    require_same_refinement,
    write_refinement,
    write_request,
)
from semraft.video.adaptation.targets import MIN_PAIRS, TABLE, refine_frames, write_tables
from semraft.video.sequence.arguments import CameraArguments, read_arguments
from semraft.video.sequence.jobs.clips import Clip, find_videos, videos_below
from semraft.video.sequence.jobs.job_options import JobOptions

TARGETS = "targets"
CPU_PAIRS = 600
GPU_PAIRS = 4000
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
    clips = _open_clips(_as_list(drives), _as_list(objects), options)
    network = load(weights, device=where)

    def adapt_in_folder() -> Adaptation:
        _prepare(network, _choose_pairs(clips, run, pairs, options, where), run, options)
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


def _open_clips(drives: list[str], objects: list[str], options: JobOptions) -> list[tuple[Clip, str]]:
    """Open each video or folder of frames, and return it with the source of its objects."""
    if len(objects) not in (0, 1, len(drives)):
        raise ValueError(f"{option('objects')} has {len(objects)} entries: give one, or one for each drive")
    warn_of_unused(options.object_options, *objects, is_tracked=True)
    clips = []
    for drive, source in zip(drives, (objects or [""]) * len(drives), strict=False):
        clips += [(Clip([path], options), source) for path in _list_inputs(Path(drive), options.home)]
    for source in dict.fromkeys(objects):
        inputs = [clip.frames(()) for clip, used in clips if used == source and objects.count(source) == 1]
        require_separate_labels(source, inputs, options.object_options)
    if (count := sum(clip.frame_pairs.count for clip, _ in clips)) < MIN_PAIRS:
        raise ValueError(
            f"the drives have {count} pairs of consecutive frames, and at least {MIN_PAIRS} are needed to "
            "train and to check the result: add videos or folders of frames"
        )
    return clips


def _list_inputs(drive: Path, run: Path) -> list[Path]:
    """Return the videos of a folder, or else the drive itself."""
    if not run.resolve().is_relative_to(drive.resolve()):
        return list(find_videos([drive])) or [drive]
    # The frames that the run has copied must not turn its folder of videos into a folder of frames.
    videos = videos_below(drive) if read_request(run / TARGETS) else list(find_videos([drive]))
    if not videos:
        raise ValueError(f"{option('out')} lies inside the drive {drive}: choose a folder beside it")
    return videos


def _choose_pairs(
    clips: list[tuple[Clip, str]], run: Path, pairs: int | None, options: JobOptions, device: torch.device
) -> list[Drive]:
    """Choose the pairs of each input. By default a folder keeps its own, so that it serves on any device."""
    recorded = read_request(run / TARGETS)
    if pairs is None and recorded is not None and len(recorded["pairs"]) == len(clips):
        stretches = recorded_stretches(recorded)
    else:
        default = CPU_PAIRS if device.type == "cpu" else GPU_PAIRS
        stretches = choose_stretches([clip.frame_pairs for clip, _ in clips], pairs or default)
    return [
        Drive(clip, chosen, objects, options.object_options, device)
        for (clip, objects), chosen in zip(clips, stretches, strict=True)
    ]


def _prepare(network: FlowNetwork, drives: list[Drive], run: Path, options: JobOptions) -> None:
    """Make the targets, or what an interrupted call with the same request has left to do."""
    root = run / TARGETS
    request = describe_request(network, drives, options)
    if (recorded := read_request(root)) is not None:
        require_same(run, recorded, request)
        require_same_objects(run, recorded, drives)
    elif is_run(run):
        raise OutputExists(f"{run} already holds a run: choose another {option('out')}")
    elif any(path.name not in (LOCK, TARGETS) or any(path.glob("[!.]*")) for path in run.glob("[!.]*")):
        raise ValueError(f"{run} is not empty: choose another {option('out')}")
    else:
        request["objects"] = describe_objects(drives)
    if (root / TABLE).exists():
        require_same_refinement(run, root, options)
        return
    created = [folder for folder in (run, *run.parents) if not folder.exists()]
    is_own = False
    try:
        with lock_run(run):
            is_own = read_request(root) is None
            _make_targets(network, drives, root, request, options)
    except ValueError:
        if is_own:  # The record of a refused request would refuse the corrected one.
            _remove_targets(run, created)
        raise


def _remove_targets(run: Path, created: list[Path]) -> None:
    """Remove what `_make_targets` has written, and the folders that were created for it."""
    shutil.rmtree(run / TARGETS, ignore_errors=True)
    with suppress(OSError):
        (run / LOCK).unlink()
        for folder in created:
            folder.rmdir()


def _make_targets(
    network: FlowNetwork, drives: list[Drive], root: Path, request: Request, options: JobOptions
) -> None:
    root.mkdir(exist_ok=True)
    for number, drive in enumerate(drives):
        if not (folder := root / f"{number:03d}").exists():
            _copy_drive(drive, folder, request)
    inform(f"making the targets in {root}")
    folders = []
    for number, drive in enumerate(drives):
        for folder in list_copies(root / f"{number:03d}"):
            refine_frames(network, drive, folder, options)
            folders.append(folder)
    # Until the tables are written, a wrong mask or camera can still be corrected.
    write_refinement(root, options)
    write_tables(root, folders)


def _copy_drive(drive: Drive, folder: Path, request: Request) -> None:
    """Copy a drive atomically, and record the request with the first one."""
    for notice in filter(None, (drive.clip.frame_pairs.gaps, *drive.clip.frame_pairs.notices)):
        warn(notice)
    unfinished = folder.with_name(".copying")
    shutil.rmtree(unfinished, ignore_errors=True)
    unfinished.mkdir()
    copy_frames(drive, unfinished)
    write_request(folder.parent, request)
    replace_file(unfinished, folder)


def _configure(network: FlowNetwork, root: Path, device: torch.device, steps: int | None) -> RunConfig:
    """Fit the recipe `files-adapt` to the device, the network and the size of the frames."""
    config = RECIPES["files-adapt"].config
    dataset = api.open_dataset("files", root)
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
