"""The options of `--objects`. They are defined here so that `--help` need not import torch."""

from collections.abc import Collection
from dataclasses import dataclass, field, fields
from typing import Annotated, Literal, get_args

from tyro.conf import arg

from semraft.config.data import IdTable
from semraft.config.values import plain_value
from semraft.storage.pickles import accepts_old_pickles
from semraft.system.notices import option, warn

DETECTOR = "facebook/detr-resnet-50"
"""The detector that finds the bounding boxes of people and vehicles."""
MASK_MODEL = "facebook/sam2.1-hiera-tiny"
"""The model that turns the bounding boxes into masks."""

MaskFormat = Literal["mask", "inverted-mask", "instances", "classes"]
TextFormat = Literal["yolo", "mot", "kitti", "yolo-pose", "yolo-polygons", "corners", "centers", "boxes"]
LabelTable = Annotated[
    IdTable | None, arg(help="The table of the ids in the label files. Default: the dataset's usual table.")
]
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
ObjectClasses = Annotated[
    tuple[str, ...],
    arg(help="Use only the objects of these classes, by name or number.", metavar="CLASS ..."),
]
MinScore = Annotated[
    float | None,
    arg(help="Ignore detections with a lower score. Default: a value that suits the model or the files."),
]


def class_names(classes: object) -> tuple[str, ...]:
    """Convert one name of a class, or several names or numbers."""
    return tuple(map(str, plain_value(classes, like=()) or ()))


@accepts_old_pickles
@dataclass(frozen=True)
class ObjectOptions:
    """How objects are read or detected. Each field is the option of `semraft predict` with the same name.

    Examples:
        >>> semraft.ObjectOptions(objects_start=1, object_classes=("car", "truck")).object_classes
        ('car', 'truck')
    """

    objects_format: Literal["auto", MaskFormat, TextFormat] = "auto"
    """What the images or text files of --objects hold. auto: recognize it from their content. corners and
    centers: what the columns x and y of a table are. boxes: read the boxes as their format defines them,
    also if they may be misread."""
    objects_start: int | None = None
    """The number that the files of --objects give to the first frame. Default: found from the files."""
    objects_step: Annotated[int | None, arg(metavar="N")] = field(default=None, kw_only=True)
    """The files of --objects label only every Nth frame, as with Ultralytics' vid_stride. The objects are
    carried along the flow in between."""
    object_classes: ObjectClasses = ()
    min_score: MinScore = None
    detect_every: Annotated[int | None, arg(metavar="N")] = None
    """With --objects detect on a video or folder, run the models on the whole of every Nth frame, and carry
    the objects along in between. Default: about twice per second, and mainly near the horizon."""
    label_table: LabelTable = None
    model: LabelModel = DETECTOR
    mask_model: MaskModel = MASK_MODEL

    def __post_init__(self) -> None:
        classes = class_names(self.object_classes)
        # Stored requests hold the text of a list of names, so such a list stays as it is.
        if repr(self.object_classes) != repr(list(classes)):
            object.__setattr__(self, "object_classes", classes)
        formats = ("auto", *get_args(MaskFormat), *get_args(TextFormat))
        if self.objects_format not in formats:
            raise ValueError(
                f"{option('objects_format', self.objects_format)} is unknown: use {', '.join(formats)}"
            )
        for name in ("detect_every", "objects_step"):
            if (value := getattr(self, name)) is not None and value < 1:
                raise ValueError(f"{option(name)} is {value}: expected 1 or more")


def stated_fields(options: ObjectOptions) -> list[str]:
    """Return the names of the fields that differ from their defaults."""
    known = fields(ObjectOptions)
    return [field.name for field in known if getattr(options, field.name) not in (field.default, [])]


_OF_SELECTION = ("object_classes", "min_score")
_OF_FILES = ("objects_format", "objects_start", "objects_step", "label_table", *_OF_SELECTION)
_OF_SOURCES = {"": (), "dataset": (), "detect": ("model", "mask_model", "detect_every", *_OF_SELECTION)}
"""The options that each value of `--objects` reads. Any other value names files."""


def warn_of_unused(options: ObjectOptions, *sources: str, is_tracked: bool = False) -> None:
    """Warn of each stated option that none of the values of `--objects` reads.

    `is_tracked` states that the objects are carried from frame to frame.
    """
    if "decoder" in sources:  # It refuses the options that it does not read.
        return
    used = {name for source in sources for name in _OF_SOURCES.get(source, _OF_FILES)}
    source_names = " ".join(map(str, sources))
    case = f"with {option('objects', source_names)}" if source_names else f"without {option('objects')}"
    for name in stated_fields(options):
        if name not in used:
            warn(f"{option(name)} has no effect {case}")
        elif name == "detect_every" and not is_tracked:
            warn(f"{option(name)} has no effect, because each frame that is used is labeled by itself")


def warn_of_untracked(skipped: Collection[object], used: Collection[object]) -> None:
    """Warn if labels skip some of the used frames, and no tracker carries the objects to them."""
    if count := sum(frame in skipped for frame in used):
        warn(
            f"{count} of {len(used)} frames get no objects, because the labels skip them and each pair is "
            "solved independently: pass labels for every frame"
        )
