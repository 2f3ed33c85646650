"""The implementation of `semraft predict`, which writes the flow of two images, a folder or a video."""

import os
from collections.abc import Sequence
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import Literal, NamedTuple

from torch import nn

from semraft.config.data import IdTable
from semraft.config.label_models import DETECTOR, MASK_MODEL
from semraft.data.frames import WHOLE, Cut, FramePairs, frame_pairs, spread_pairs
from semraft.inference.api import estimate
from semraft.inference.settings import Finish, NamedStart, require_one_of, resolve_settings
from semraft.models.custom import as_network
from semraft.models.network import FlowNetwork, reference_tensor
from semraft.objects.object_sources import open_object_source
from semraft.sequence import outputs
from semraft.sequence.outputs import Format
from semraft.sequence.overlay import Overlay

PathName = str | os.PathLike[str]


class PredictedFiles(NamedTuple):
    """The result of `predict_files`."""

    written: int
    """The number of pairs that were predicted."""
    frames: FramePairs
    """The input, with the frames that were left out and the notices about it."""
    objects: str
    """A description of the objects that were used; empty if none were."""
    overlay: Overlay | None


def predict_files(
    model: nn.Module,
    inputs: PathName | Sequence[PathName],
    out: PathName | None = None,
    *,
    formats: Sequence[Format] | None = None,
    overlay: PathName | None = None,
    cut: Cut = WHOLE,
    num_updates: int | None = None,
    precision: str = "as-validated",
    start: NamedStart | Literal["previous"] = "as-validated",
    finish: Finish = "as-validated",
    fast: bool = False,
    objects: PathName = "",
    label_table: IdTable | None = None,
    label_model: str = DETECTOR,
    mask_model: str | None = MASK_MODEL,
) -> PredictedFiles:
    """Predict the flow of two images, a folder of frames or a video, as `semraft predict` does.

    Args:
        model: A network, as for `predict`.
        inputs: Two image files, a folder, or a video.
        out: The folder to write to. It is created if necessary.
        formats: The files to write for each pair. Default: flo, kitti and color; for one pair also sheet.
        overlay: For a video, a video file that shows the flow over the frames.
        cut: For a video, the frames to use.
        num_updates: Number of flow update iterations. Default: the value stored with the weights.
        precision: The precision of the network. Default: the value stored with the weights.
        start: The initial flow as for `predict`, or "previous" for the flow of the preceding pair.
        finish: The post-processing, as for `predict`.
        fast: Use the fast pipeline, as for `predict`.
        objects: "detect", a label image, or a folder of label images that are named after the frames.
        label_table: The table of the class ids in the label images. By default it is recognized.
        label_model: The model of "detect": a name on the Hugging Face Hub, or a folder.
        mask_model: The model that turns a detector's boxes into masks, or None to use the boxes.

    Raises:
        ValueError: The input or an option is invalid, or a file that semraft did not write would be
            overwritten.

    Examples:
        >>> import cv2
        >>> sample = semraft.open_dataset("world", split="val", size=(64, 96))[0]
        >>> cv2.imwrite("1.png", sample.image1) and cv2.imwrite("2.png", sample.image2)
        True
        >>> semraft.predict_files(semraft.load(), ["1.png", "2.png"], "flow", formats=["flo"]).written
        1
    """
    paths = [Path(path) for path in ([inputs] if isinstance(inputs, str | os.PathLike) else inputs)]
    if out is None and overlay is None:
        raise ValueError("pass --out DIR to write files, or --overlay FILE.mp4 to write a video")
    found = frame_pairs(paths, cut)
    if overlay is not None and found.frames_per_s is None:
        raise ValueError("--overlay needs a video as input: for images, pass --out DIR")
    if overlay is not None and Path(overlay).exists() and Path(overlay).samefile(paths[0]):
        raise ValueError(f"--overlay {overlay} is the video itself: give it another name")
    formats = formats or ("flo", "kitti", "color", *(("sheet",) if found.count == 1 else ()))
    network = as_network(model)
    _require_formats(network, formats, fast)
    settings = resolve_settings(
        network,
        num_updates,
        precision,
        "as-validated" if start == "previous" else start,
        finish,
        fast=fast,
        needs_geometry="--objects" if objects else "--formats moving" if "moving" in formats else "",
    )
    source = None
    if objects:
        by_path = open_object_source(
            os.fspath(objects),
            reference_tensor(network).device,
            label_table=label_table,
            model=label_model,
            mask_model=mask_model,
            many_frames=found.count > 1,
        )
        # The folder of the frames tells which sequence of the label images they belong to.
        folder = Path(os.path.abspath(paths[0] if paths[0].is_dir() else paths[0].parent))
        source = by_path._replace(
            objects_of=lambda name, image: by_path.objects_of(str(folder / name), image)
        )
    predict = partial(
        estimate,
        network,
        num_updates=settings.num_updates,
        precision=settings.precision,
        start=settings.start,
        finish=settings.finish,
        fast=fast,
    )
    video = None
    if overlay is not None and found.frames_per_s is not None:
        video = Overlay(
            Path(overlay), found.frames_per_s, outputs.fastest_px(predict, spread_pairs(paths[0], cut, 5))
        )
    with video or nullcontext():
        written = outputs.predict_pairs(
            predict,
            found,
            None if out is None else Path(out),
            () if out is None else formats,
            video,
            start == "previous",
            objects=source,
            expects_geometry=settings.finish == "rigid",
        )
    return PredictedFiles(written, found, source.description if source else "", video)


def _require_formats(network: FlowNetwork, formats: Sequence[Format], fast: bool) -> None:
    """Raise a ValueError if the network cannot predict these formats from images only."""
    for name in formats:
        require_one_of("formats", name, Format)
    if network.conditioning == "truth":
        raise ValueError(
            "the network is conditioned on ground-truth labels (--model.conditioning truth), which frames do "
            "not have: score it with `semraft evaluate` on a dataset with labels"
        )
    if "labels" in formats and (fast or not {"decoder", "decoder-down"} & set(network.heads)):
        raise ValueError(
            "--formats labels needs a network with a decoder (--model.heads decoder in training), and does "
            "not work with --fast: use `semraft label` instead"
        )
