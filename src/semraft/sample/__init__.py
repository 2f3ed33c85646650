"""Data types shared by datasets, models and losses: samples, batches and predictions.

Flow is in pixels, from frame 1 to frame 2, on the grid of frame 1. Component 0 points right and component 1
points down. `valid` is always present and bool. Invalid flow is stored as 0 and is never read. Labels use
semraft's common classes, with 255 for ignored pixels. Instance id 0 means no instance.
docs/reference/conventions.md has the details.
"""

from semraft.sample.classes import ClassList, NamedClass
from semraft.sample.datasets import (
    AnyTable,
    Choose,
    FlowDataset,
    FramePart,
    LabelTable,
    OwnTable,
    Pair,
    Problem,
    SourceClass,
    WrongSize,
    require_size,
    unreadable_is_damaged,
)
from semraft.sample.origin import Origin
from semraft.sample.predictions import Estimate, Prediction, View, Viewed, join_predictions
from semraft.sample.samples import (
    IGNORE_LABEL,
    MAX_FLOW_PX,
    OPTIONAL_FIELDS,
    Flow,
    FlowBatch,
    FlowSample,
    Image,
    Labels,
    Mask,
    Window,
    required,
    spread,
    trusted_pixels,
)
from semraft.storage.records import DamagedFile

__all__ = [
    "IGNORE_LABEL",
    "MAX_FLOW_PX",
    "OPTIONAL_FIELDS",
    "AnyTable",
    "Choose",
    "ClassList",
    "DamagedFile",
    "Estimate",
    "Flow",
    "FlowBatch",
    "FlowDataset",
    "FlowSample",
    "FramePart",
    "Image",
    "LabelTable",
    "Labels",
    "Mask",
    "NamedClass",
    "Origin",
    "OwnTable",
    "Pair",
    "Prediction",
    "Problem",
    "SourceClass",
    "View",
    "Viewed",
    "Window",
    "WrongSize",
    "join_predictions",
    "require_size",
    "required",
    "spread",
    "trusted_pixels",
    "unreadable_is_damaged",
]
