"""Options and messages of the commands that read a user's frames or take objects."""

import sys
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Literal

from tyro.conf import arg

from semraft.cli.options import Device, Finish, MaxSide, NumUpdates
from semraft.config.label_models import DETECTOR, MASK_MODEL, ObjectOptions, stated_fields
from semraft.system.notices import flag_of, limit_lines

if TYPE_CHECKING:
    from semraft.data.frames import Cut

MAX_LINES = 10
"""The number of left-out frames that are listed. The others are counted."""

FrameRange = Annotated[
    tuple[int, int] | None,
    arg(help="For a video or a folder: the first and last frame, counted from 0.", metavar="FIRST LAST"),
]
Every = Annotated[int, arg(help="For a video or a folder: use only every Nth frame.", metavar="N")]
Objects = Annotated[
    str,
    arg(
        help="The objects that may move, as a file or a folder: masks, class or instance images, YOLO, COCO, "
        "MOT, KITTI or labelme files. `detect` finds them with a pretrained model, and `decoder` with the "
        "network's own decoder. Implies --finish rigid. Default: none.",
        metavar="PATH|detect|decoder",
    ),
]
CarShape = Annotated[
    bool,
    arg(
        help="Each near car among --objects gets the flow of a car's shape. --no-car-shape uses only the "
        "objects' outlines."
    ),
]
ObjectFlags = Annotated[ObjectOptions, arg(name="")]


@dataclass(frozen=True)
class FlowOptions:
    """The options with which `predict` and `evaluate` compute a flow."""

    num_updates: NumUpdates = None
    finish: Finish = "as-validated"
    device: Device = "auto"
    precision: Literal["as-validated", "auto", "float32", "bfloat16", "float16"] = "as-validated"
    """The precision of the network. Default: the value stored with the weights if this device supports it,
    otherwise float32."""
    fast: bool = False
    """Refine OpenCV's DIS flow with the scene's geometry, and run the network only for scenes that are not
    rigid. In a video, solve about six pairs per second, and carry their scene to the others. On driving
    scenes this is nearly as accurate."""
    max_side: MaxSide = None
    car_shape: CarShape = True


FlowFlags = Annotated[FlowOptions, arg(name="")]


def check_object_options(objects: str, options: ObjectOptions) -> None:
    """Raise a ValueError if an option that belongs to `--objects` would not be used."""
    if objects != "detect" and (options.model, options.mask_model) != (DETECTOR, MASK_MODEL):
        raise ValueError(
            "--model and --mask-model name the models of --objects detect, not the weights of the flow "
            "network: add --objects detect, or omit them"
        )
    stated = [name for name in stated_fields(options) if name != "label_table"]  # A dataset reads that too.
    if stated and not objects:
        raise ValueError(f"{flag_of(stated[0])} has no effect without --objects")


def video_cut(frames: tuple[int, int] | None, every: int) -> Cut:
    """Convert the options `--frames` and `--every`."""
    from semraft.data.frames import Cut

    if every < 1:
        raise ValueError(f"--every is {every}: expected 1 or more")
    first, last = frames or (0, None)
    return Cut(first, last, every)


def print_left_out(left_out: Sequence[str], notices: Sequence[str]) -> None:
    """Print the notices and the first of the frames that were left out, to standard error."""
    for line in filter(None, [*notices, *limit_lines(left_out, MAX_LINES)]):
        print(f"! {line}", file=sys.stderr)
