"""What makes two jobs the same: their input, their settings and their outputs."""

import hashlib
import inspect
import json
import os
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import asdict, fields
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import numpy as np

import semraft
from semraft.inference.loading import fingerprint_of
from semraft.inference.revision import METHOD_REVISION
from semraft.inference.settings import Settings
from semraft.models.network import FlowNetwork, reference_tensor
from semraft.notices import inform, warn
from semraft.objects import ObjectSource
from semraft.sequence.clips import Clip
from semraft.sequence.job_options import JobOptions
from semraft.sequence.options import StreamOptions

Description = dict[str, Any]
"""The content of a job's file of settings."""


class JobKey(NamedTuple):
    """Three digests that identify a job."""

    input: str
    """Where the input is."""
    settings: str
    """All that changes the flow: the content of the input, the weights, the objects and the options."""
    outputs: str
    """The range of frames, and the files to write."""


class NetworkIdentity(NamedTuple):
    """What makes two networks the same."""

    weights: str
    """A digest of the weights, and of the plugin that defines the network."""
    attributes: list[str]
    """The plain attributes of each module."""
    sources: str
    """A digest of the source files of the modules."""


def describe_job(
    network: FlowNetwork,
    identity: NetworkIdentity,
    clip: Clip,
    options: JobOptions,
    settings: Settings,
    source: ObjectSource | None,
) -> tuple[JobKey, Description]:
    """Return the key of a job, and all that the key stands for. Large values are given by their digests."""
    if sum(path.stat().st_size for path in clip.files if path.exists()) > 10**9:
        inform(f"reading {clip.name} once, to recognize it when the job is resumed")
    stated = {field.name: getattr(options, field.name) for field in fields(StreamOptions)}
    of_objects = asdict(stated.pop("object_options"))
    values = {
        "semraft": semraft.__version__,
        "method_revision": METHOD_REVISION,
        "input_content": digest(digest_files(clip.files), list(map(Path, clip.found.names.values()))),
        "input_times": digest(list(clip.found.times_s.values())),
        "weights": digest(*identity),
        "device": reference_tensor(network).device.type,
        **stated,
        **asdict(settings),
        "start": "previous" if options.start == "previous" else settings.start,
        "mask": None if options.mask is None else digest(options.mask),
        "intrinsics": None if options.intrinsics is None else options.intrinsics.tolist(),
        "objects": None if source is None else digest(source.fingerprint),
        **(of_objects if source else {}),
        "every": options.cut.every,
        "track": None if clip.found.video is None else clip.found.video.track,
    }
    outputs = {
        "name": clip.name,
        "frames": (options.cut.first, options.cut.last),
        "formats": sorted(options.formats),
        "overlay": None if options.overlay is None else options.overlay.name,
        "overlay_scale": options.overlay_scale,
    }
    inputs = [path.resolve() for path in clip.inputs]
    whole = {"input": inputs, "assumed": options.assumed, "settings": values, "outputs": outputs}
    # As JSON, the values equal those that are read back, also for names that are not valid UTF-8.
    plain: Description = json.loads(json.dumps(whole, default=str))
    return JobKey(digest(inputs), *(digest(json.dumps(plain[part])) for part in JobKey._fields[1:])), plain


def report_change(name: str, earlier: Description, now: Description) -> None:
    """Say why a job does not continue an earlier job on its input, whose description may be empty."""
    old, new = (one.get("settings", {}) | one.get("outputs", {}) for one in (earlier, now))
    changed = [key for key in new if key in old and old[key] != new[key]]
    if not old or {"semraft", "method_revision"} & set(changed):
        warn(f"{name}: starting again, because another version of semraft made the earlier results")
    elif changed:
        changes = (f"{key} from {json.dumps(old[key])} to {json.dumps(new[key])}" for key in changed)
        inform(f"{name}: starting again, because these settings have changed: {', '.join(changes)}")


def digest(*values: object) -> str:
    """Return a short hash of plain values, dataclasses, paths and arrays."""
    return hashlib.sha256(msgspec.msgpack.encode(values, enc_hook=from_array)).hexdigest()[:16]


def digest_files(paths: Iterable[Path]) -> str:
    """Return a hash of the contents of files. A file that cannot be read counts as empty."""
    total = hashlib.sha256()
    for path in paths:
        with suppress(OSError), path.open("rb") as file:
            total.update(hashlib.file_digest(file, "sha256").digest())
        total.update(b"/")
    return total.hexdigest()[:16]


def identify_network(network: FlowNetwork) -> NetworkIdentity:
    """Describe a network. Only the process that has defined its classes can find their source files."""
    attributes = []
    sources = set()
    for module in network.modules():
        plain = {name: value for name, value in vars(module).items() if isinstance(value, str | int | float)}
        attributes.append(repr(plain | {"training": False, "source": ""}))
        with suppress(TypeError, OSError):  # A class that was typed into a console has no file.
            sources.add(Path(inspect.getfile(type(module))))
    return NetworkIdentity(fingerprint_of(network), attributes, digest_files(sorted(sources)))


def from_array(value: object) -> object:
    """Convert what MessagePack does not have to what it has."""
    if isinstance(value, np.ndarray):
        return value.dtype.str, value.shape, value.tobytes()
    return value.item() if isinstance(value, np.generic) else os.fsencode(str(value))
