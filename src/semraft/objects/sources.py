"""The source that `--objects` names."""

import os

import torch

from semraft.config.label_models import ObjectOptions
from semraft.objects.instances import Instances
from semraft.objects.matching import FrameKey, InputFrames
from semraft.objects.object_sources import open_object_source
from semraft.sample import Image


class ObjectSource:
    """Provides the objects of each frame of one input."""

    def __init__(
        self, objects: str, frames: InputFrames | None, options: ObjectOptions, device: torch.device
    ) -> None:
        self.frames = frames
        self.source = open_object_source(
            objects,
            device,
            label_table=options.label_table,
            model=options.model,
            mask_model=None if options.mask_model == "none" else options.mask_model,
            many_frames=frames is None or len(frames.used) > 1,
        )
        self.description = self.fingerprint = self.source.description
        self.every = options.detect_every if objects == "detect" else 1

    def instances(self, frame: FrameKey, image: Image) -> Instances:
        """Return the objects of a frame."""
        return Instances(self.source.objects_of(self.frames.name_of(frame) if self.frames else "", image))

    def finish(self) -> None:
        """Report what is known only after the last frame."""


def open_objects(
    objects: str | os.PathLike[str],
    frames: InputFrames | None,
    options: ObjectOptions = ObjectOptions(),
    device: torch.device | str = "cpu",
) -> ObjectSource:
    """Open the source that the option `--objects` names."""
    return ObjectSource(os.fspath(objects), frames, options, torch.device(device))
