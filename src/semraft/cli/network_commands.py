"""The commands `semraft evaluate`, `semraft predict` and `semraft weights`."""

import sys
from pathlib import Path
from typing import Annotated, Literal

import tyro
from tyro.conf import Positional

from semraft.cli import fast_imports
from semraft.cli.frame_options import (
    MAX_LINES,
    Every,
    Fast,
    FrameRange,
    LabelModel,
    MaskModel,
    Objects,
    model_or_none,
    print_left_out,
    require_detection,
    video_cut,
)
from semraft.cli.options import (
    DatasetName,
    Device,
    Finish,
    Json,
    Kernels,
    LabelTable,
    NumUpdates,
    PrecisionName,
    Weights,
    print_table,
    require_output_folder,
    require_writable,
    selects_kernels,
)
from semraft.config import ShapesConfig, WorldConfig
from semraft.config.label_models import DETECTOR, MASK_MODEL
from semraft.runs.find import is_run


@selects_kernels
def evaluate(
    checkpoints: Positional[tuple[str, ...]],
    /,
    dataset: DatasetName,
    root: str = "",
    split: Literal["train", "val"] = "val",
    pairs: int | None = None,
    num_updates: NumUpdates = None,
    start: Literal["as-validated", "zero", "coarse"] = "as-validated",
    finish: Finish = "as-validated",
    device: Device = "auto",
    precision: PrecisionName = "as-validated",
    json: Annotated[str, tyro.conf.arg(metavar="FILE")] = "",
    per_sample: Annotated[str, tyro.conf.arg(metavar="FILE")] = "",
    damaged: Literal["refuse", "skip"] = "refuse",
    missing: Literal["skip", "refuse"] = "skip",
    held_out: str = "",
    label_table: LabelTable = None,
    size: tuple[int, int] | None = None,
    photographs: bool = False,
    flow: Path | None = None,
    *,
    objects: Annotated[str, tyro.conf.arg(metavar="PATH|dataset|detect")] = "",
    fast: Fast = False,
    model: LabelModel = DETECTOR,
    mask_model: MaskModel = MASK_MODEL,
    kernels: Kernels = "auto",
) -> None:
    """Score checkpoints, classical methods or existing flow files on a dataset.

    Args:
        checkpoints: Weights (a name, a file, or a run folder for its last checkpoint), or the baselines zero,
            constant, farneback and dis.
        root: The folder of the dataset.
        split: The split to score.
        pairs: Score a fixed random subset of this many pairs. Default: all pairs.
        start: The initial flow. coarse starts from the flow of the frames at half their size. Default: the
            value stored with the weights.
        json: Write all metrics to this file, or to standard output with `-`.
        per_sample: Write one row per pair to this CSV file.
        damaged: What to do with a corrupt pair: `refuse` exits with an error, `skip` lists and drops it.
        missing: What to do with a missing file: `skip` drops the pair, `refuse` exits with an error.
        held_out: Score the pairs that a training run held out. Pass the value of its --data.split.
        flow: A folder of flow files that are named after the first frames (.flo, .pfm, .npy, .npz or KITTI's
            PNG). They are refined only with --finish or --objects.
        size: Height and width of the scenes of `world` or `shapes`.
        photographs: Render the scenes of `world` with the blur, noise and exposure of a camera.
        objects: The objects that may move: `dataset` for the dataset's labels, a folder of class or instance
            images, or `detect` to label the frames with a pretrained model. Implies --finish rigid. By
            default no labels are used.
    """
    with fast_imports():
        from semraft.evaluation import evaluate_command
        from semraft.evaluation.evaluate import write_per_sample

    if not checkpoints and not flow:
        raise ValueError("pass a checkpoint, a baseline (zero, constant, farneback, dis), or --flow FOLDER")
    require_detection(objects, model, mask_model)
    for path in (json, per_sample):
        if path not in ("", "-"):
            require_writable(Path(path), *checkpoints)
    if json and json == per_sample:
        raise ValueError(f"--json and --per-sample both write to {json}: use different files")
    evaluations = evaluate_command.score(
        checkpoints,
        dataset,
        root=Path(root) if root else None,
        split=split,
        pairs=pairs,
        num_updates=num_updates,
        device=device,
        precision=precision,
        damaged=damaged,
        missing=missing,
        held_out=held_out,
        label_table=label_table,
        flow=flow,
        start=start,
        finish=finish,
        objects=objects,
        fast=fast,
        label_model=model,
        mask_model=model_or_none(mask_model),
        world=WorldConfig(size=size or WorldConfig().size, photographs=photographs),
        shapes=ShapesConfig(size=size or ShapesConfig().size),
    )
    if json != "-":
        print(evaluate_command.table(evaluations))
    if json:
        evaluate_command.write_json(json, evaluations)
    if per_sample:
        write_per_sample(Path(per_sample), evaluations)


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
        from semraft import inference, runtime, shipped
        from semraft.inference.predict_files import predict_files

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
    where = runtime.choose_device(device)
    runtime.keep_freed_memory()
    network = inference.load(weights or None).to(where)
    if warning := shipped.warning(weights):
        print(f"! {warning}", file=sys.stderr)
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


def weights(json: Json = False) -> None:
    """List the included weights and the public weights that are downloaded by name."""
    from semraft.shipped import weights_table

    rows = weights_table()
    short = {}
    for name, row in rows.items():
        source = "included" if row["shipped"] else "downloaded on first use" if row["url"] else row["source"]
        short[name] = f"RAFT {row['arch']}, {row['about']}; {source}; sha256 {row['sha256'][:8]}"
    print_table(rows if json else short, json)


# Names of release 0.1.0.
MOST_LINES = MAX_LINES
