"""The record by which a submission resumes its own flow, and never the flow of another request."""

import json
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path

from semraft.evaluation.export.benchmark_files import Wanted
from semraft.inference.requests import USER_PARTS, Request, digest_frames, other_request, require_same
from semraft.inference.revision import METHOD_REVISION
from semraft.models.network import FlowNetwork
from semraft.models.running.settings import Settings
from semraft.storage.atomic import write_text
from semraft.storage.digests import digest
from semraft.storage.output_places import require_empty_folder
from semraft.storage.records import DamagedFile, parse_json

RECORD = ".semraft.json"
"""The file that identifies the request which has written a folder."""


def method_entries(model: FlowNetwork, settings: Settings, is_warm: bool) -> Request:
    """Describe how the flow is predicted."""
    return {
        "options": {
            "num_updates": settings.num_updates,
            "start": "previous" if is_warm else settings.start,
            "finish": settings.finish,
            "max_side": settings.max_side,
            **({} if settings.car_shape else {"car_shape": False}),  # Earlier releases lack this entry.
        },
        "settings of the weights": [model.validation_precision, settings.start, settings.network_pixels],
        "number of iterations": "short pass" if settings.short_pass else "full",
        "version of the refinement": METHOD_REVISION if settings.finish == "rigid" else None,
    }


def digest_pairs(wanted: Sequence[Wanted], started_from: Mapping[str, str]) -> dict[str, str]:
    """Hash the frames of each flow file, together with those of the file from whose flow it starts."""
    of_frame = cache(lambda frame: digest_frames([frame]))
    pairs: dict[str, str] = {}
    for file, image1, image2 in wanted:
        pairs[file] = digest(of_frame(image1), of_frame(image2), pairs.get(started_from.get(file, "")))
    return pairs


def require_resumable(folder: Path, request: Request, pairs: Mapping[str, str]) -> None:
    """Raise a ValueError if a folder holds anything but flow that this request would write.

    Frames may be added or repaired as long as they have no flow.
    """
    path = folder / RECORD
    if not path.exists():
        require_empty_folder(folder)
        return
    if not any(file.is_file() for file in folder.rglob("[!.]*")):
        return
    recorded = parse_json(path, path.read_bytes())
    try:
        earlier_pairs = dict(recorded["pairs"])
    except (KeyError, TypeError, ValueError) as error:
        raise DamagedFile(
            path, "is not a record that `semraft submit` can resume: choose another folder"
        ) from error
    if earlier_pairs:  # Their digests identify the test set, also after it has moved.
        recorded.pop("test set", None)
    require_same(folder, recorded, request)
    for file, frames in earlier_pairs.items():
        if pairs.get(file) != frames and (folder / file).exists():
            raise other_request(folder, f"other frames for {file}")
    if request[USER_PARTS] and USER_PARTS not in recorded:
        raise other_request(folder, "a version of semraft that did not record the network's code")


def write_record(folder: Path, request: Request, pairs: Mapping[str, str]) -> None:
    """Create the folder of a submission with its record."""
    folder.mkdir(parents=True, exist_ok=True)
    write_text(folder / RECORD, json.dumps(request | {"pairs": pairs}))
