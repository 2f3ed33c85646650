"""What a folder of `adapt` was started with, so that the same command resumes it and another is refused."""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from semraft.compat.adaptation import upgrade_request
from semraft.config.label_models import ObjectOptions
from semraft.inference.loading import fingerprint_of
from semraft.inference.objects.file_source import FileSource
from semraft.models.network import FlowNetwork
from semraft.notices import inform, option
from semraft.storage.atomic import write_text
from semraft.storage.hashes import digest_files
from semraft.storage.paths import user_path
from semraft.storage.records import DamagedFile, read_json
from semraft.video.adaptation.frames import Drive, Stretch
from semraft.video.sequence.jobs.identity import stated_options
from semraft.video.sequence.jobs.job_options import JobOptions

REQUEST = "request.json"
"""The file that records what the copied frames and labels depend on, and the initial weights."""
REFINEMENT = "refinement.json"
"""The file that records the options that change only the flow, such as the mask and the camera."""

Request = dict[str, Any]


def describe_request(network: FlowNetwork, drives: Sequence[Drive], options: JobOptions) -> Request:
    """Describe the inputs, without the content of their objects. Nothing depends on the machine."""
    request = {
        "drives": [[[file.name, file.stat().st_size] for file in drive.clip.files] for drive in drives],
        "frames": options.cut,
        "track": options.track,
        "frame rate": options.frames_per_s,
        "pairs": [drive.stretches for drive in drives],
        "weights": fingerprint_of(network),
    }
    return dict(json.loads(json.dumps(request)))


def read_request(root: Path) -> Request | None:
    """Return the request of a folder of targets, or None if it has none."""
    if not (root / REQUEST).exists():
        return None
    recorded = read_json(root / REQUEST, dict)
    try:
        if isinstance(recorded["pairs"], str):
            recorded = upgrade_request(recorded)
        recorded_stretches(recorded)
    except (KeyError, TypeError, ValueError, SyntaxError) as error:
        raise DamagedFile(root / REQUEST, "is not a request of `semraft adapt`") from error
    return recorded


def recorded_stretches(recorded: Request) -> list[list[Stretch]]:
    """Return the stretches of each drive that a request has chosen."""
    return [[Stretch(*stretch) for stretch in of_drive] for of_drive in recorded["pairs"]]


def describe_objects(drives: Sequence[Drive]) -> list[dict[str, str] | None]:
    """Describe each drive's objects by the content of their files or models, and by the stated options."""
    return [
        {"content": _digest_objects(drive), **_stated(drive.object_options)}
        if drive.objects and drive.stretches
        else None
        for drive in drives
    ]


def _digest_objects(drive: Drive) -> str:
    if drive.objects == "detect":
        models = filter(None, (drive.object_options.model, drive.object_options.mask_model))
        return digest_files(file for model in models for file in sorted(user_path(model).glob("*")))
    return drive.source.digest_labels() if isinstance(drive.source, FileSource) else ""


def _stated(options: ObjectOptions) -> dict[str, str]:
    """Leave out the defaults, so that a later release may add options and change their defaults."""
    defaults = vars(ObjectOptions())
    return {name: repr(value) for name, value in vars(options).items() if value != defaults[name]}


def require_same(run: Path, recorded: Request, wanted: Request) -> None:
    """Raise a ValueError that names the first input or option that is not the recorded one."""
    for name, value in wanted.items():
        if recorded.get(name) != value:
            raise _refuse(run, f"other {name}" if name.endswith("s") else f"another {name}")


def require_same_objects(run: Path, recorded: Request, drives: Sequence[Drive]) -> None:
    """Raise a ValueError if the objects differ from those that the folder has copied."""
    if "names of objects" not in recorded:
        require_same(run, recorded, {"objects": describe_objects(drives)})
        return
    for text, drive in zip(recorded["names of objects"], drives, strict=True):
        name, _, options = text.rpartition(" ObjectOptions(")
        stated = _stated(drive.object_options) if drive.objects else {}
        has_options = all(f"{key}={value}" in options for key, value in stated.items())
        if name != Path(drive.objects).name or not has_options:
            raise _refuse(run, "other objects")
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
    wanted = stated_options(options, has_objects=False)
    for name in recorded | wanted:
        if recorded.get(name) != wanted.get(name):
            raise _refuse(run, f"another value of {option(name)}")


def _refuse(run: Path, what: str) -> ValueError:
    return ValueError(f"{run} was started with {what}: delete it, or choose another {option('out')}")
