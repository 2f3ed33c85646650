"""What makes two jobs the same: their input, their settings and their outputs."""

import json
from collections.abc import Iterable
from dataclasses import asdict, fields
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import torch

import semraft
from semraft.data.objects.files.file_source import FileSource
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.clips import Clip
from semraft.inference.lens.measuring.kitti import find_kitti_camera
from semraft.inference.objects.sources import ObjectSource
from semraft.inference.requests import EDITS, USER_PARTS, Request, as_stored
from semraft.inference.revision import METHOD_REVISION
from semraft.inference.stream.options import StreamOptions
from semraft.models.network import FlowNetwork, reference_tensor
from semraft.models.running.identity import NetworkIdentity
from semraft.models.running.settings import Settings
from semraft.storage.digests import digest
from semraft.storage.identity import Identity, Inputs, locate_input, state_request

type Description = dict[str, Any]
"""The content of a job's file of settings."""
DIGESTED = {
    "input_times": "other times of the frames",
    USER_PARTS: "other code or settings of the network",
    "objects": "other objects",
    "mask": "another mask",
    "camera": "another camera",
    "calibration": "another calibration beside the frames",
}
"""How a job's `Identity` names the settings that are digests of further inputs."""


class JobKey(NamedTuple):
    """Three digests that identify a job."""

    input: str
    """Where the input is."""
    settings: str
    """All that changes the flow: the content of the input, the weights, the objects and the options."""
    outputs: str
    """The range of frames, and the files to write."""


def describe_job(
    network: FlowNetwork,
    identity: NetworkIdentity,
    clip: Clip,
    options: JobOptions,
    settings: Settings,
    source: ObjectSource | None,
    against: Request | None = None,
) -> tuple[JobKey, Description]:
    """Return the key of a job, and the values that it covers. Large values are given by their digests.

    The key holds the revision of the method and no version, so a job outlasts an upgrade of torch. `against`
    describes a second network. It counts as an output, because it does not change the first network's flow.
    """
    values = {
        "method_revision": METHOD_REVISION,
        "input_content": digest(clip.content, list(map(Path, clip.frame_pairs.names.values()))),
        "input_times": digest(list(clip.frame_pairs.times_s.values())),
        "every": options.cut.every,
        "track": None if clip.frame_pairs.video is None else clip.frame_pairs.video.track,
        "calibration": "" if options.lens.focal_options else digest_calibration(clip),
        "weights": identity.weights,
        USER_PARTS: digest(identity.own_code, identity.user_parts),
        EDITS: dict(identity.edits),
        "device": reference_tensor(network).device.type,
        "objects": None if source is None else digest(_identify_objects(source, clip, options)),
        **stated_options(options, source is not None),
        **asdict(settings),
        "start": "previous" if options.start == "previous" else settings.start,
    }
    outputs = {
        "name": clip.name,
        "frames": (options.cut.first, options.cut.last),
        "formats": sorted(options.formats),
        "overlay": None if options.overlay is None else options.overlay.name,
        "overlay_scale": options.overlay_scale,
        **(against or {}),
    }
    inputs = [path.resolve() for path in clip.inputs]
    versions = {"semraft": semraft.__version__, "torch": torch.__version__}
    plain = as_stored({"input": inputs, "settings": values, "outputs": outputs, **versions})
    # A stored flow can be drawn again, so its drawing does not make another job.
    drawing = dict.fromkeys(["overlay", "overlay_scale"] if options.stored_flow else [])
    parts = plain["settings"], plain["outputs"] | drawing
    return JobKey(digest(inputs), *(digest(json.dumps(part)) for part in parts)), plain


def digest_calibration(clip: Clip) -> str:
    """Hash the cameras that files beside the frames describe. Return "" if there are none."""
    frames = {file.parent: file for file in clip.frame_pairs.names}.values()
    cameras = [camera for camera, _ in filter(None, map(find_kitti_camera, frames))]
    return (
        digest([(camera.size, camera.intrinsics, camera.distortion) for camera in cameras]) if cameras else ""
    )


def stated_options(options: StreamOptions, has_objects: bool) -> dict[str, Any]:
    """Return the options that differ from their defaults, as plain values."""
    defaults = _plain_options(StreamOptions(), has_objects)
    return {
        name: value for name, value in _plain_options(options, has_objects).items() if value != defaults[name]
    }


def _plain_options(options: StreamOptions, has_objects: bool) -> dict[str, Any]:
    """Return the options of a stream as values that JSON can hold. The objects themselves are left out."""
    values = {field.name: getattr(options, field.name) for field in fields(StreamOptions)}
    del values["objects"]
    of_objects = asdict(values.pop("object_options"))
    values["mask"] = None if options.mask is None else digest(options.mask)
    values["camera"] = None if options.camera is None else digest(options.camera)
    values["intrinsics"] = None if options.intrinsics is None else options.intrinsics.tolist()
    return values | of_objects if has_objects else values


def _identify_objects(source: ObjectSource, clip: Clip, options: JobOptions) -> str:
    """Identify the objects of the whole input."""
    if isinstance(source, FileSource):
        # Only the backward flow of images reads the labels of the last frame.
        if clip.frame_pairs.video is not None:
            return source.digest_all_labels(without=clip.frame_pairs.video.frames - 1)
        numbers = clip.frame_pairs.frame_numbers
        last = max(numbers, key=lambda file: numbers[file])
        return source.digest_all_labels(without=None if options.needs_backward else last)
    return source.fingerprint


def identify_job(network: FlowNetwork, options: JobOptions, description: Description) -> Identity:
    """Return the identity of a job's files apart from their frames, which each file names itself."""
    values = description["settings"]
    stated = _state_options(options.as_stated())
    stated |= {"known_speed": options.known_speed, "every": options.cut.every}
    resolved = {name: values[name] for name in ("num_updates", "precision", "start", "finish", "track")}
    inputs = {text: [values[name]] for name, text in DIGESTED.items() if values.get(name)}
    return Identity(
        edits=values[EDITS],
        weights=place_weights(network, values["weights"], options),
        data=inputs,
        request=state_request(stated | resolved),
    )


def place_weights(network: FlowNetwork, fingerprint: str, options: JobOptions) -> Inputs:
    """Describe a network's weights by the place of their file, and by the tensors that it has now."""
    return {locate_input(network.source or "a module", options.home / "file"): [fingerprint]}


def identify_overlay(job: Identity, clip: Clip, options: JobOptions, description: Description) -> Identity:
    """Add what only the overlay depends on to the result of `identify_job`."""
    against = description["outputs"].get("against")
    first = options.cut.first
    return msgspec.structs.replace(
        job,
        weights=job.weights | ({"other compared weights": [against]} if against else {}),
        data=job.data | clip.digests | {"another scale of the colors": [repr(options.overlay_scale)]},
        request=state_request({**(job.request or {}), "against": bool(against)}),
        ranges={"frames": (first, first + clip.frame_pairs.count * options.cut.every)},
    )


def identify_calibration(
    clips: Iterable[Clip], options: JobOptions, known_speed: tuple[float, float] | None
) -> Identity:
    """Return the identity of a camera that is measured from some inputs."""
    stated = stated_options(options, bool(options.objects))
    data = {text: [stated[name]] for name, text in DIGESTED.items() if name in stated}
    data |= {place: digests for clip in clips for place, digests in clip.digests.items()}
    return Identity(data=data, request=state_request(_state_options(options) | {"known_speed": known_speed}))


def _state_options(options: StreamOptions) -> dict[str, Any]:
    """Return the `stated_options`, with only the presence of those that name inputs."""
    # An option that was turned off must not pass for an unset one.
    stated = {
        name: value or repr(value) for name, value in stated_options(options, bool(options.objects)).items()
    }
    return stated | {name: True for name in DIGESTED if name in stated} | {"objects": bool(options.objects)}
