"""Turn drives without ground truth into the dataset that `adapt` trains on."""

import shutil
from contextlib import suppress
from pathlib import Path

import torch

from semraft.config.label_models import warn_of_unused
from semraft.data.objects.files.file_source import require_separate_labels
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.clips import Clip, find_videos, videos_below
from semraft.inference.requests import Request, require_same
from semraft.inference.targets.frames import Drive, choose_stretches, copy_frames, list_copies
from semraft.inference.targets.request import (
    describe_objects,
    describe_request,
    read_request,
    recorded_stretches,
    require_same_objects,
    require_same_refinement,
    write_refinement,
    write_request,
)
from semraft.inference.targets.targets import MIN_PAIRS as MIN_PAIRS
from semraft.inference.targets.targets import TABLE, refine_frames, write_tables
from semraft.models.network import FlowNetwork
from semraft.runs.lock import LOCK, lock_run
from semraft.storage.output_tree import OutputExists
from semraft.storage.protected import is_run
from semraft.system.files import replace_file
from semraft.system.notices import inform, option, warn

TARGETS = "targets"
CPU_PAIRS = 600
GPU_PAIRS = 4000


def open_clips(drives: list[str], objects: list[str], options: JobOptions) -> list[tuple[Clip, str]]:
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


def choose_pairs(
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


def prepare_targets(network: FlowNetwork, drives: list[Drive], run: Path, options: JobOptions) -> None:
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
