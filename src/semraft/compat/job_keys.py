"""Recognize the jobs of the releases 0.3.0 and 0.4.0, which stored no request.

Their keys are digests that include the source files of the network. This module computes the key that each
release would have given to the present call, so its formulas and constants must never change.
"""

import hashlib
from collections.abc import Iterator
from dataclasses import asdict, make_dataclass
from itertools import chain, permutations, product
from pathlib import Path
from typing import Any, NamedTuple

import torch

from semraft.inference.identity.digests import digest
from semraft.inference.identity.networks import NetworkIdentity
from semraft.inference.objects import ObjectOptions, ObjectSource
from semraft.inference.objects.readers.file_source import FileSource
from semraft.inference.settings import Settings
from semraft.storage.hashes import hash_file
from semraft.video.sequence.jobs.clips import Clip
from semraft.video.sequence.jobs.identity import Description, JobKey
from semraft.video.sequence.jobs.job_options import JobOptions

_BOTH_SOURCES = {
    "conditioning.py": "ab266ecbc861a1dfe9033d5ca2f8f6798107a0e2adc067f988b20a81ac2870fa",
    "heads.py": "2ca361665e5b2c7312009fc98321c4ce1b0f9d731183e265a4ed9549aec848bb",
    "update.py": "0b7744aeb1df1cd1884efe41ecdb219a040d13b68101dcb977f92feb82c29180",
}
SOURCES = {
    "0.3.0": _BOTH_SOURCES
    | {
        "conv2d.py": "7d0267526861127947f0b8e13235c6dffd6fdae22e81ea3518df4870e02aa5af",
        "custom.py": "9b7e354b63f517a33cc289374edc0676d11e0f6f234f5e6edfb80c584f1e3dff",
        "encoder.py": "0f6482c98b9c171db9345652e330f48fdf0bd8bb0bdb3ea5c1cf4692f773310f",
        "raft.py": "d99d6d5350341fe4c6ae02c882f56bf68d70ec404a04e10892da463e6b44563d",
    },
    "0.4.0": _BOTH_SOURCES
    | {
        "conv2d.py": "25021c0234548d385ebecf9f65a44d93142dac097b60f7727fa16c2bbf85d117",
        "custom.py": "504e1fb928be574457390db0bcab827f6cc4088bfb449a1ca591e069de5453f4",
        "encoder.py": "c9d23d2a7cda87076a2164a8143f0ad76e16fa10b4897371400b2df0e6d7bd15",
        "raft.py": "dcadf947fcc970d27982a1e593ff8ff6094c2a5ff5318f40ae89ec0ae5c5e298",
    },
}
"""The SHA-256 of each of semraft's files that defines modules of a network."""
_READING = {"object_classes": (), "min_score": None, "detect_every": 4, "label_table": None}
OBJECT_DEFAULTS: dict[str, dict[str, Any]] = {
    "0.3.0": {
        "objects_format": "auto",
        "objects_start": None,
        **_READING,
        "model": "facebook/detr-resnet-50",
        "mask_model": "facebook/sam-vit-base",
    },
    "0.4.0": {
        "objects_format": "auto",
        "objects_start": None,
        "objects_step": None,
        **_READING,
        "model": "facebook/detr-resnet-50",
        "mask_model": "facebook/sam2.1-hiera-tiny",
    },
}
"""The fields of `ObjectOptions` in their order, with their defaults."""
_RESOLVED = ("num_updates", "precision", "start", "finish", "fast", "max_side", "network_pixels")
"""The fields of `Settings`."""
_STATED = ("start", "fast", "max_side", "independent", "mask", "intrinsics")
"""The options that the key of 0.3.0 holds as they were stated."""
_CAMERA = ("frames_per_s", "field_of_view", "camera_height")


class OlderJob(NamedTuple):
    """A job of an earlier release that matches the present call."""

    version: str
    is_certain: bool
    """False if its weights, and for 0.3.0 its settings, could not be compared."""


def match_older_job(
    key: JobKey,
    stored: Description,
    finished_s: float,
    now: Description,
    identity: NetworkIdentity,
    clip: Clip,
    options: JobOptions,
    settings: Settings,
    source: ObjectSource | None,
) -> OlderJob | None:
    """Compare a finished job with the present call, and return None if they differ.

    Args:
        key: The key of the finished job.
        stored: Its description, which is empty for 0.3.0.
        finished_s: The Unix time at which it ended.
    """
    # The digest of the network includes files of torch, which a new installation may have changed.
    has_new_torch = Path(torch.__file__).stat().st_ctime > finished_s
    if stored:
        values = stored.get("settings", {})
        if stored.get("outputs") != now["outputs"] or not has_options_of_0_4(values, now, options, source):
            return None
        is_certain = has_network_of_0_4(values, identity)
        return OlderJob("0.4.0", is_certain) if is_certain or has_new_torch else None
    if not has_outputs_of_0_3(key, clip, options):
        return None
    is_certain = has_key_of_0_3(key, now, identity, clip, options, settings, source)
    is_unchanged = all(file.stat().st_mtime < finished_s for file in clip.files if file.exists())
    return OlderJob("0.3.0", is_certain) if is_certain or (has_new_torch and is_unchanged) else None


def has_key_of_0_3(
    key: JobKey,
    now: Description,
    identity: NetworkIdentity,
    clip: Clip,
    options: JobOptions,
    settings: Settings,
    source: ObjectSource | None,
) -> bool:
    """Return whether 0.3.0 would have given the present call the same digest of its settings."""
    known = {*_RESOLVED, *_STATED, "frames_per_s", *OBJECT_DEFAULTS["0.3.0"]}
    if now["request"]["options"].keys() - known:
        return False
    stated = {name: getattr(options, name) for name in _STATED}
    resolved = {name: getattr(settings, name) for name in _RESOLVED}
    frames = clip.content, list(map(Path, clip.frame_pairs.names.values())), options.cut.every
    device = now["settings"]["device"]
    track = now["settings"]["track"]
    for network, of_objects in product(
        _network_digests("0.3.0", identity), _object_options("0.3.0", options)
    ):
        values = stated | {"object_options": of_objects}, resolved, _fingerprint("0.3.0", source, of_objects)
        if key.settings == digest("0.3.0", network, device, *values, *frames, track):
            return True
    return False


def has_outputs_of_0_3(key: JobKey, clip: Clip, options: JobOptions) -> bool:
    """Return whether 0.3.0 would have given the present call the same digest of its outputs."""
    overlay = None if options.overlay is None else (options.overlay.name, options.overlay_scale)
    outputs = Path(clip.name), options.cut, sorted(options.formats), overlay, options.frames_per_s
    return key.outputs == digest(*outputs)


def has_options_of_0_4(
    stored: dict[str, Any], now: Description, options: JobOptions, source: ObjectSource | None
) -> bool:
    """Return whether the settings that 0.4.0 has stored match the present call, except for the network."""
    compared = {*_RESOLVED, *_STATED, *_CAMERA, "input_content", "every", "track"}
    if now["request"]["options"].keys() - compared - OBJECT_DEFAULTS["0.4.0"].keys():
        return False
    if any(stored.get(name) != now["settings"][name] for name in compared):
        return False
    if source is None:
        return stored.get("objects") is None
    fingerprints = (
        _fingerprint("0.4.0", source, object_options) for object_options in _object_options("0.4.0", options)
    )
    return stored.get("objects", "") in map(digest, fingerprints)


def has_network_of_0_4(stored: dict[str, Any], identity: NetworkIdentity) -> bool:
    """Return whether the settings that 0.4.0 has stored name the present network."""
    return stored.get("weights", "") in _network_digests("0.4.0", identity)


def _network_digests(version: str, identity: NetworkIdentity) -> Iterator[str]:
    """Yield the digests that a release may have computed. They depend on the order of the paths."""
    packages: dict[str, list[bytes]] = {}
    for file in sorted(identity.sources, key=_path_in_release):
        package = identity.sources[file]
        old_hash = SOURCES[version].get(file.name) if package == "semraft" else None
        packages.setdefault(package, []).append(
            hash_file(file) if old_hash is None else bytes.fromhex(old_hash)
        )
    # The ReLUs of the built-in networks worked in place, but a user's ReLUs may not have.
    in_place = [text.replace("'inplace': False", "'inplace': True") for text in identity.attributes]
    for order in permutations(packages.values()):
        total = hashlib.sha256(b"".join(file_hash + b"/" for hashes in order for file_hash in hashes))
        for attributes in (in_place, identity.attributes):
            yield digest(identity.weights, attributes, total.hexdigest()[:16])


def _path_in_release(file: Path) -> Path:
    """Return the path of a source file in those releases, which had the kernels at the top level."""
    return Path(file.as_posix().replace("/semraft/ops/kernels/", "/semraft/kernels/"))


def _object_options(version: str, options: JobOptions) -> Iterator[Any]:
    """Yield a release's `ObjectOptions`, with its own defaults and with the present ones."""
    then = OBJECT_DEFAULTS[version]
    kind = make_dataclass("ObjectOptions", list(then))
    now = asdict(options.object_options)
    stated = {name: now[name] for name in then if now[name] != getattr(ObjectOptions(), name)}
    yield kind(**then | stated)
    yield kind(**{name: now[name] for name in then})


def _fingerprint(version: str, source: ObjectSource | None, options: Any) -> str | None:
    if source is None:
        return None
    if isinstance(source, FileSource):
        classes: Any = getattr(source.files, "classes", 0)
        if version == "0.3.0" and isinstance(classes, dict):
            classes = list(classes.values())
        names = list(source.labels.values())
        total = hashlib.sha256(repr((options, names, classes)).encode())
        for file in dict.fromkeys(source.files.files[name] for name in chain(*names)):
            total.update(file.read_bytes())
        return total.hexdigest()
    files = [file for name in (options.model, options.mask_model) if name for file in Path(name).glob("*")]
    return repr((options, sorted((file.name, file.stat().st_mtime_ns) for file in files)))
