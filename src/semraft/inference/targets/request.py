"""What a folder of `adapt` was started with, so that the same command resumes it and another is refused."""

import ast
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.identity import digest_calibration, stated_options
from semraft.inference.requests import (
    Request,
    as_stored,
    digest_frames,
    network_entries,
    object_entries,
    other_request,
    require_same,
    stated_object_options,
)
from semraft.inference.targets.frames import Drive, Stretch
from semraft.models.network import FlowNetwork
from semraft.models.running.identity import identify_network
from semraft.storage.atomic import write_text
from semraft.storage.digests import digest
from semraft.storage.records import DamagedFile, read_json
from semraft.system.notices import inform

REQUEST = "request.json"
"""The file that records what the copied frames and labels depend on, and the initial weights."""
REFINEMENT = "refinement.json"
"""The file that records the options that change only the flow, such as the mask and the camera."""


def describe_request(network: FlowNetwork, drives: Sequence[Drive], options: JobOptions) -> Request:
    """Describe the inputs, without the content of their objects. Nothing depends on the machine."""
    request = {
        "drives": [[_name_and_size(file) for file in drive.clip.files] for drive in drives],
        "frames": options.cut,
        "track": options.track,
        "frame rate": options.frames_per_s,
        "pairs": [drive.stretches for drive in drives],
        **network_entries(identify_network(network)),
        "calibration files": [digest_calibration(drive.clip) for drive in drives],
        "content of the drives": [_digest_drive(drive) for drive in drives],
    }
    return as_stored(request)


def _name_and_size(file: Path) -> tuple[str, int]:
    return file.name, file.stat().st_size if file.exists() else 0  # A broken link is only a lost frame.


def _digest_drive(drive: Drive) -> str:
    """Hash a video, or the chosen frames of a folder and their times."""
    frame_pairs = drive.clip.frame_pairs
    if frame_pairs.video is not None:
        return digest_frames(drive.clip.files)
    pairs = (pair for _, start, stop in drive.stretches for pair in frame_pairs.files[start:stop])
    files = dict.fromkeys(file for pair in pairs for file in pair)
    return digest(digest_frames(files), [frame_pairs.times_s.get(file) for file in files])


def read_request(root: Path) -> Request | None:
    """Return the request of a folder of targets, or None if it has none."""
    if not (root / REQUEST).exists():
        return None
    recorded = read_json(root / REQUEST, dict)
    try:
        if isinstance(recorded["pairs"], str):
            recorded = _upgrade_request(recorded)
        recorded_stretches(recorded)
    except (KeyError, TypeError, ValueError, SyntaxError) as error:
        raise DamagedFile(root / REQUEST, "is not a request of `semraft adapt`") from error
    return {"track": None, "frame rate": None} | recorded  # Not every release had these options.


def recorded_stretches(recorded: Request) -> list[list[Stretch]]:
    """Return the stretches of each drive that a request has chosen."""
    return [[Stretch(*stretch) for stretch in of_drive] for of_drive in recorded["pairs"]]


def describe_objects(drives: Sequence[Drive]) -> list[dict[str, str] | None]:
    """Describe each drive's objects by the content of their files or models, and by the stated options."""
    return [
        object_entries(
            drive.objects, drive.object_options, None if drive.objects == "detect" else drive.source
        )
        if drive.objects and drive.stretches
        else None
        for drive in drives
    ]


def require_same_objects(run: Path, recorded: Request, drives: Sequence[Drive]) -> None:
    """Raise a ValueError if the objects differ from those that the folder has copied."""
    if "names of objects" not in recorded:
        require_same(run, recorded, {"objects": describe_objects(drives)})
        return
    for text, drive in zip(recorded["names of objects"], drives, strict=True):
        name, _, options = text.rpartition(" ObjectOptions(")
        stated = stated_object_options(drive.object_options) if drive.objects else {}
        has_options = all(f"{key}={value}" in options for key, value in stated.items())
        if name != Path(drive.objects).name or not has_options:
            raise other_request(run, "other objects")
    if any(drive.objects for drive in drives):
        inform(f"{run} has not recorded the content of its objects, so it keeps those that it has copied")


def write_request(root: Path, request: Request) -> None:
    """Record a request, unless the folder has one."""
    if not (root / REQUEST).exists():
        write_text(root / REQUEST, json.dumps(request))


def write_refinement(root: Path, options: JobOptions) -> None:
    """Record the options with which the flow of the targets is refined."""
    write_text(root / REFINEMENT, json.dumps(stated_options(options, has_objects=False)))


def require_same_refinement(run: Path, root: Path, options: JobOptions) -> None:
    """Raise a ValueError if the finished targets were made with another mask or camera."""
    recorded = read_json(root / REFINEMENT, dict) if (root / REFINEMENT).exists() else {}
    require_same(run, {"options": recorded}, {"options": stated_options(options, has_objects=False)})


def _upgrade_request(old: dict[str, Any]) -> dict[str, Any]:
    """Convert a request of release 0.4.0, which stored Python's text of its values."""
    stretches, _, cut = old["pairs"][1:-1].partition(", Cut")
    nested = ast.literal_eval(stretches.replace("range", ""))
    return {
        "drives": old["drives"],
        "frames": [ast.literal_eval(part.partition("=")[2]) for part in cut[1:-1].split(", ")],
        "pairs": [[[sequence, *pairs] for sequence, pairs in of_drive] for of_drive in nested],
        "weights": old["weights"],
        "names of objects": old["objects"],
    }
