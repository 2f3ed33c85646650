"""The command `semraft adapt`."""

import math
from pathlib import Path
from typing import Annotated

from tyro.conf import Positional, arg

from semraft.cli import fast_imports
from semraft.cli.camera_options import CameraFlags, CameraOptions, Track
from semraft.cli.frame_options import (
    CarShape,
    Every,
    FrameRange,
    ObjectFlags,
    check_object_options,
    video_cut,
)
from semraft.cli.options import Device, StartAgain
from semraft.config.label_models import ObjectOptions
from semraft.system.quoting import shell_command


def adapt(
    drives: Positional[tuple[Path, ...]],
    /,
    out: Path,
    weights: str = "",
    *,
    steps: int | None = None,
    pairs: int | None = None,
    frames: FrameRange = None,
    every: Every = 1,
    seed: int = 0,
    device: Device = "auto",
    max_minutes: float = math.inf,
    objects: Annotated[tuple[str, ...], arg(metavar="PATH|detect ...")] = (),
    object_options: ObjectFlags = ObjectOptions(),
    camera: CameraFlags = CameraOptions(),
    track: Track = None,
    car_shape: CarShape = True,
    overwrite: StartAgain = False,
) -> None:
    """Fine-tune a network on your drives, without ground truth.

    The network learns the flow that scene geometry refines, and the result is an ordinary run. The same
    command resumes it. The mask and the camera apply to all drives.

    Args:
        drives: Videos, folders of frames, or folders of videos.
        out: The folder of the run.
        weights: The initial weights: a name from `semraft weights`, a file or a run. The public weights, such
            as raft-small, gain most. Default: the included weights.
        steps: Number of training steps. 0 only makes the targets. The default suits the device.
        pairs: Use about this many pairs, spread over the drives. Default: those that the folder already
            has, or else 600 on a CPU and 4000 on a GPU.
        seed: The seed of the training run.
        max_minutes: Save a checkpoint after this many minutes of training, and exit with code 75.
            Default: no limit.
        objects: The objects of all drives or of each, as for `semraft predict`. They are used in the targets
            and in the loss.
    """
    with fast_imports():
        from semraft.inference.drive_targets import TARGETS
        from semraft.training.adaptation import adapt as adapt_network

    check_object_options("detect" if "detect" in objects else max(objects, default=""), object_options)
    result = adapt_network(
        drives,
        out,
        weights,
        objects=objects,
        object_options=object_options,
        steps=steps,
        pairs=pairs,
        cut=video_cut(frames, every),
        seed=seed,
        device=device,
        max_minutes=max_minutes,
        track=track,
        car_shape=car_shape,
        overwrite=overwrite,
        **vars(camera),
    )
    if result.held_out_fl is None or result.synthetic_fl is None:
        print(f"targets: {out / TARGETS}")
        return
    print(
        "held-out pairs: Fl {:.1f}% before, {:.1f}% after. This is the distance from the targets, so it "
        "cannot show the errors that they share.".format(*result.held_out_fl),
        "synthetic scenes: Fl {:.1f}% before, {:.1f}% after. They have exact ground truth, but show only "
        "whether the network still works elsewhere.".format(*result.synthetic_fl),
        f"run: {out}",
        sep="\n",
    )
    if not result.doubt:
        command = shell_command("semraft", "predict", "FRAMES", "--weights", out, "--out", "flow")
        print(f"next: {command} (--finish none shows the network alone)")
