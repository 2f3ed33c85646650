"""The options of `--objects`. They are defined here so that `--help` need not import torch."""

from dataclasses import dataclass
from typing import Annotated, Literal

from tyro.conf import arg

from semraft.config.data import IdTable

DETECTOR = "facebook/detr-resnet-50"
"""The detector that finds the bounding boxes of people and vehicles."""
MASK_MODEL = "facebook/sam-vit-base"
"""The model that turns the bounding boxes into masks."""

MaskFormat = Literal["mask", "inverted-mask", "instances", "classes"]
TextFormat = Literal["yolo", "mot", "kitti"]
LabelModel = Annotated[
    str,
    arg(
        help="The model that labels the frames: a name on Hugging Face or a folder. It may detect boxes, or "
        "do semantic or panoptic segmentation.",
        metavar="NAME|FOLDER",
    ),
]
MaskModel = Annotated[
    str | None,
    arg(
        help="The SAM or SAM 2 model that turns a detector's boxes into masks. With `none`, each object "
        "fills its box, which is faster and less accurate.",
        metavar="NAME|FOLDER|none",
    ),
]
MinScore = Annotated[
    float | None,
    arg(help="Ignore detections with a lower score. Default: a value that suits the model or the files."),
]


@dataclass(frozen=True)
class ObjectOptions:
    """How the objects are read or detected."""

    objects_format: Literal["auto", MaskFormat, TextFormat] = "auto"
    """What the images or text files of --objects hold. Default: recognized from their content."""
    objects_start: int | None = None
    """The number that the files of --objects give to the first frame. Default: found from the files."""
    object_classes: Annotated[tuple[str, ...], arg(metavar="CLASS ...")] = ()
    """Use only the objects of these classes, by name or number. Default: all that may move."""
    label_table: IdTable | None = None
    """The table of the ids in the label files. Default: the dataset's usual table, or recognized."""
    min_score: MinScore = None
    model: LabelModel = DETECTOR
    mask_model: MaskModel = MASK_MODEL
    detect_every: Annotated[int, arg(metavar="N")] = 4
    """In a sequence, run the models on every Nth frame, and carry the objects along the flow in between."""

    def __post_init__(self) -> None:
        if self.detect_every < 1:
            raise ValueError(f"--detect-every is {self.detect_every}: expected 1 or more")
