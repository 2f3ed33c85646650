"""The command `semraft predict`."""

from pathlib import Path
from typing import Annotated, Literal

import tyro
from tyro.conf import Positional

from semraft.cli import fast_imports
from semraft.cli.frame_options import (
    Every,
    Fast,
    FrameRange,
    Objects,
    model_or_none,
    print_left_out,
    require_detection,
    video_cut,
)
from semraft.cli.options import (
    Arch,
    Device,
    Finish,
    Kernels,
    LabelTable,
    NumUpdates,
    PrecisionName,
    Weights,
    require_output_folder,
    require_writable,
    selects_kernels,
)
from semraft.config.label_models import DETECTOR, MASK_MODEL, LabelModel, MaskModel
from semraft.notices import inform
from semraft.runs.find import is_run


@selects_kernels
def predict(
    inputs: Positional[tuple[Path, ...]],
    /,
    out: Path | None = None,
    weights: Weights = "",
    num_updates: NumUpdates = None,
    formats: tuple[
        Literal["flo", "kitti", "color", "sheet", "labels", "backward", "untrusted", "moving"], ...
    ]
    | None = None,
    overlay: Annotated[Path | None, tyro.conf.arg(metavar="FILE.mp4")] = None,
    frames: FrameRange = None,
    every: Every = 1,
    start: Literal["as-validated", "zero", "coarse", "previous"] = "as-validated",
    finish: Finish = "as-validated",
    device: Device = "auto",
    precision: PrecisionName = "as-validated",
    *,
    arch: Arch = "",
    objects: Objects = "",
    fast: Fast = False,
    label_table: LabelTable = None,
    model: LabelModel = DETECTOR,
    mask_model: MaskModel = MASK_MODEL,
    kernels: Kernels = "auto",
) -> int:
    """Predict the flow of two images, a folder of frames, or a video.

    Frames that form no pair are listed. The exit code is 1 if a frame is corrupt or nothing was written. A
    network with heads also writes NAME_labels.png and NAME_occlusion.png.

    Args:
        inputs: Two images, one folder, or one video. In a folder the numbers in the file names give the
            order of the frames. A weights file or a run folder may come first.
        out: The folder to write to. It is optional with --overlay.
        formats: The files to write. flo and kitti: the flow. color: the flow as an image. sheet: a contact
            sheet of the frames, objects, flow and unreliable pixels, which doubles the time. moving: a mask
            of the independently moving objects. backward: the backward flow. untrusted: a mask of the
            unreliable pixels. labels: the classes from the network's decoder. Default: flo, kitti and color;
            for a single pair also sheet.
        overlay: For a video: write a video (.mp4, .webm or .avi) that shows the flow over the frames.
        start: The initial flow. coarse starts from the flow of the frames at half their size, which helps
            with fast motion. previous starts from the preceding pair (RAFT's warm start). Default: the value
            stored with the weights.
    """
    with fast_imports():
        from semraft.inference.loading import choose_network, describe_network
        from semraft.sequence.predict_files import predict_files

    if inputs and (inputs[0].suffix in (".pt", ".pth", ".safetensors") or is_run(inputs[0])):
        if weights:
            raise ValueError(f"both {inputs[0]} and --weights {weights} name weights: remove one of them")
        weights, inputs = str(inputs[0]), inputs[1:]
    require_detection(objects, model, mask_model)
    cut = video_cut(frames, every)
    if overlay is not None:
        require_writable(overlay)
    if out is not None:
        require_output_folder(out)
    network = choose_network(weights, arch, device)
    inform(f"network: {describe_network(network)}")
    written, found, used_objects, video = predict_files(
        network,
        inputs,
        out,
        formats=formats,
        overlay=overlay,
        cut=cut,
        num_updates=num_updates,
        precision=precision,
        start=start,
        finish=finish,
        fast=fast,
        objects=objects,
        label_table=label_table,
        label_model=model,
        mask_model=model_or_none(mask_model),
    )
    if used_objects:
        print(f"objects: {used_objects}")
    if video is not None and written:
        print(f"overlay: {overlay} ({found.frames_per_s:.5g} frames/s, full color {video.fastest_px:.1f} px)")
    print_left_out(found.left_out, [found.gaps, *found.notices])
    left_out = f", {len(found.left_out)} left out" if found.left_out else ""
    scenes = f" in {found.sequences} sequences" if found.sequences > 1 else ""
    print(
        f"flow: {out or overlay} ({written} of {found.count} pairs, {found.frames} frames{scenes}{left_out})"
    )
    return 1 if found.damaged or not written else 0
