"""Commands of trained networks: `semraft evaluate`, `semraft predict`, `semraft weights`."""

import sys
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import Annotated, Literal

import tyro
from tyro.conf import Positional

from semraft.cli import fast_imports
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
    require_writable,
    require_writable_folder,
    selects_kernels,
)
from semraft.config import ShapesConfig, WorldConfig
from semraft.runs.find import is_run

MAX_LINES = 10
"""Frames that form no pair and are named; the others are counted."""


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
    kernels: Kernels = "auto",
) -> None:
    """Score checkpoints, or flow files that exist, on a data set.

    Args:
        checkpoints: Weights (a name, a file, or a run folder for its last checkpoint), or the baselines zero,
            constant, farneback and dis.
        root: The data set's folder.
        split: Which part of it.
        pairs: Score a random draw of so many pairs, the same every time; all without it.
        start: First flow of the refinements: that of the weights' validation; zero; or coarse, that of the
            frames at half, a quarter ... of their size.
        json: Write all metrics to this file; - is standard output.
        per_sample: Write one row a pair to this .csv file.
        damaged: A damaged pair stops the work, or is skipped, named and counted.
        missing: A file that a pair lacks costs that pair, or stops the work.
        held_out: Score the pairs that the data.split of a training held out: the same share, or file.
        flow: A folder of flow files named after the first frames: .flo, .pfm, .npy, .npz, KITTI's png.
        size: Height and width of the scenes of `world` or `shapes`, if not the data set's own.
        photographs: Take the scenes of `world` as a camera does (data.world.photographs of a training).
    """
    with fast_imports():
        from semraft.evaluation import evaluate_command
        from semraft.evaluation.evaluate import write_per_sample

    if not checkpoints and not flow:
        raise ValueError("give a checkpoint, one of zero, constant, farneback, dis, or --flow FOLDER")
    for path in (json, per_sample):
        if path not in ("", "-"):
            require_writable(Path(path), *checkpoints)
    if json and json == per_sample:
        raise ValueError(f"--json and --per-sample both name {json}: give two names")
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
    formats: tuple[Literal["flo", "kitti", "color", "sheet", "labels", "backward", "untrusted"], ...]
    | None = None,
    overlay: Annotated[Path | None, tyro.conf.arg(metavar="FILE.mp4")] = None,
    frames: tuple[int, int] | None = None,
    every: int = 1,
    start: Literal["as-validated", "zero", "coarse", "previous"] = "as-validated",
    finish: Finish = "as-validated",
    device: Device = "auto",
    precision: PrecisionName = "as-validated",
    *,
    kernels: Kernels = "auto",
) -> int:
    """Flow for two images, a folder of frames, or a video; classes of each frame with --formats labels.

    Heads have outputs of their own: NAME_labels.png, NAME_occlusion.png. Frames that form no
    pair are named; the exit code is 1 if a frame was damaged or nothing was written.

    Args:
        inputs: Two images, one folder, or one video. In a folder the numbers in the file names give the
            order of the frames. A weights file or a run folder may come first.
        out: The folder to write into; not needed with an overlay.
        formats: What to write: .flo, KITTI 16-bit png, colour picture, contact sheet (frames, flow, and where
            it can't be trusted; twice the work), labels (of both frames, by a decoder), backward flow (.flo),
            mask of untrusted pixels. The first four of a single pair, the first three of several.
        overlay: Of a video: write it with the flow over its frames, in one colour scale and at its frame
            rate; .mp4, .webm or .avi.
        frames: Of a video: numbers of the first and last frame, from 0 on.
        every: Of a video: use every so many frames; flow leads from one used frame to the next.
        start: First flow of the refinements: as the weights were validated; zero; coarse, that of the frames
            at half, a quarter ... of their size, for fast motion and large frames; previous, that of the pair
            before (RAFT's warm start).
    """
    with fast_imports():
        from semraft import inference, runtime, shipped
        from semraft.data.frames import Cut, frame_pairs, spread_pairs
        from semraft.inference import outputs
        from semraft.inference.overlay import Overlay

    if out is None and overlay is None:
        raise ValueError("give --out DIR for files, or --overlay FILE.mp4 for a video")
    if every < 1:
        raise ValueError(f"--every is {every}: expected 1 or more")
    if overlay is not None:
        require_writable(overlay)
        if any(path.exists() and overlay.exists() and overlay.samefile(path) for path in inputs):
            raise ValueError(f"--overlay {overlay} is the video itself: give it another name")
    if inputs and (inputs[0].suffix in (".pt", ".pth", ".safetensors") or is_run(inputs[0])):
        if weights:
            raise ValueError(f"two weights are named, {inputs[0]} and --weights {weights}: take one out")
        weights, inputs = str(inputs[0]), inputs[1:]
    where = runtime.choose_device(device)
    runtime.keep_freed_memory()
    first, last = frames or (0, None)
    cut = Cut(first, last, every)
    found = frame_pairs(inputs, cut)
    if overlay is not None and found.frames_per_s is None:
        raise ValueError("--overlay is for a video: of pictures take --out DIR")
    model = inference.load(weights or None).to(where)
    if said := shipped.warning(weights):
        print(f"! {said}", file=sys.stderr)
    if model.conditioning == "truth":
        raise ValueError(
            f"{weights}: the network is conditioned on true labels (--model.conditioning truth), and frames "
            "alone have none: score it with `semraft evaluate` on data that has them"
        )
    if formats and "labels" in formats and not {"decoder", "decoder-down"} & set(model.heads):
        raise ValueError(
            "--formats labels needs a network with a decoder (--model.heads decoder in training)"
        )
    if out is not None:
        if not out.exists():
            out.mkdir(parents=True)
        require_writable_folder(out)
    estimate = partial(
        inference.estimate,
        model,
        num_updates=model.validation_updates if num_updates is None else num_updates,
        precision=inference.precision_of(model, precision),
        start="as-validated" if start == "previous" else start,
        finish=finish,
    )
    asked = formats or (("flo", "kitti", "color", "sheet") if found.count == 1 else ("flo", "kitti", "color"))
    video = None
    if overlay is not None and found.frames_per_s is not None:
        scale_px = outputs.fastest_px(estimate, spread_pairs(inputs[0], cut, 5))
        video = Overlay(overlay, found.frames_per_s, scale_px)
    with video or nullcontext():
        written = outputs.predict_pairs(
            estimate, found, out, asked if out else (), video, start == "previous"
        )
    if video is not None and written:
        print(
            f"overlay: {overlay} ({found.frames_per_s:.5g} frames/s, full colour {video.fastest_px:.1f} px)"
        )
    lines = found.left_out[:MAX_LINES]
    if more := len(found.left_out) - len(lines):
        lines.append(f"and {more} more")
    for line in (found.gaps, *lines):
        if line:
            print(f"! {line}", file=sys.stderr)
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
