"""The parts that the requests of `predict`, `adapt` and `submit` share, and their comparison.

A request is stored with its results. It has an entry for every input, even one that is not given, so a
missing entry means that an earlier release did not record it.
"""

import json
import os
from collections.abc import Iterable, Set
from pathlib import Path
from typing import Any

from semraft.config.label_models import ObjectOptions
from semraft.data.objects.files.file_source import FileSource
from semraft.inference.objects.sources import ObjectSource
from semraft.models.running.identity import NetworkIdentity
from semraft.storage.checksums import file_checksum
from semraft.storage.digests import digest
from semraft.storage.hashes import digest_files
from semraft.storage.identity import Identity, find_differences
from semraft.storage.output_tree import OutputExists
from semraft.storage.paths import user_path
from semraft.system.notices import option

type Request = dict[str, Any]
USER_PARTS = "network code or settings"
"""The entry for `NetworkIdentity.user_parts`."""
EDITS = "edits of semraft's networks"
"""The entry for `NetworkIdentity.edits`."""


def as_stored(request: Request) -> Request:
    """Return the values that would be read back from JSON, also for names that are not valid UTF-8."""
    return dict(json.loads(json.dumps(request, default=str)))


def network_entries(identity: NetworkIdentity) -> Request:
    """Describe a network without the versions of the libraries and without the device."""
    return {"weights": identity.weights, USER_PARTS: identity.user_parts, EDITS: dict(identity.edits)}


def object_entries(objects: str, options: ObjectOptions, source: ObjectSource | None) -> dict[str, str]:
    """Describe objects by the content of their files or models, and by the options that are stated.

    The defaults are left out, so that a later release may add options. "detect" needs no `source`.
    """
    content = source.digest_labels() if isinstance(source, FileSource) else ""
    if objects == "detect":
        models = filter(None, (options.model, options.mask_model))
        content = digest_files(file for model in models for file in sorted(user_path(model).glob("*")))
    return {"content": content, **stated_object_options(options)}


def stated_object_options(options: ObjectOptions) -> dict[str, str]:
    """Return the text of each option that differs from its default."""
    defaults = vars(ObjectOptions())
    return {name: repr(value) for name, value in vars(options).items() if value != defaults[name]}


def digest_frames(files: Iterable[Path]) -> str:
    """Hash the content of images or videos. A long video is only sampled, and a lost file counts as empty."""
    return digest([file_checksum(file) if os.access(file, os.R_OK) else "" for file in files])


def _as_identity(request: Request, names: Set[str]) -> Identity:
    """Convert the entries of these names."""
    inputs = {
        f"other {name}" if name.endswith("s") else f"another {name}": [
            json.dumps([name, value], sort_keys=True)
        ]
        for name, value in request.items()
        if name in names - {EDITS, "options"}
    }
    edits, options = (request.get(name) for name in (EDITS, "options"))
    return Identity(
        edits=edits if isinstance(edits, dict) else {},
        data=inputs,
        request=options if "options" in names and isinstance(options, dict) else None,
    )


def require_same(folder: Path, recorded: Request, wanted: Request) -> None:
    """Raise a ValueError that names the first input that differs from the one that a folder has recorded.

    The entry "options" holds values by the names of their arguments, and may omit defaults.
    """
    names = recorded.keys() & wanted.keys()
    if EDITS not in wanted:
        recorded = recorded | {EDITS: {}}
    for difference in find_differences(_as_identity(recorded, names), _as_identity(wanted, names)):
        raise other_request(folder, difference.text)


def other_request(folder: Path, difference: str) -> ValueError:
    """Return the error for a folder that holds the results of another request."""
    return OutputExists(f"{folder} was started with {difference}: choose another {option('out')}")
