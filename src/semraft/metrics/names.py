"""The metrics and the strata of pixels: their definitions, and their names in files."""

from functools import cache
from typing import Literal, NamedTuple


class Metric(NamedTuple):
    """The definition of a metric. In the formula, e is the endpoint error |flow - flow_gt| of a pixel."""

    formula: str
    unit: str
    better: Literal["lower", "higher", "neither"]


METRICS: dict[str, Metric] = {
    "epe": Metric("mean of e over the valid pixels of all pairs together", "px", "lower"),
    "epe_image_mean": Metric("mean over pairs of the pair's mean e (RAFT's KITTI EPE)", "px", "lower"),
    "1px": Metric("valid pixels with e < 1 px / valid pixels", "fraction", "higher"),
    "3px": Metric("valid pixels with e < 3 px / valid pixels", "fraction", "higher"),
    "5px": Metric("valid pixels with e < 5 px / valid pixels", "fraction", "higher"),
    "fl": Metric("valid pixels with e > 3 px and e > 0.05 |flow_gt| (KITTI 2015)", "per cent", "lower"),
    "outliers_1px_pct": Metric("valid pixels with e > 1 px (Spring's 1px)", "per cent", "lower"),
    "outliers_3px_pct": Metric("valid pixels with e > 3 px, of all pairs together", "per cent", "lower"),
    "outliers_3px_pct_image_mean": Metric(
        "mean over pairs of the pair's outliers_3px_pct (KITTI 2012 Out)", "per cent", "lower"
    ),
    "wauc": Metric("100 sum_i w_i mean(e <= i/20 px) / sum_i w_i, w_i = (101 - i)/100", "0..100", "higher"),
    "wauc_image_mean": Metric("mean over pairs of the pair's wauc", "0..100", "higher"),
    "flow_px": Metric("mean length of the predicted flow, where there is no ground truth", "px", "neither"),
    "miou_pct": Metric("mean of iou_pct over the classes in the ground truth", "per cent", "higher"),
    "iou_pct": Metric(
        "intersection over union of the predicted and the labeled class, in all labeled frames",
        "per cent",
        "higher",
    ),
    "temporal_consistency_pct": Metric(
        "visible pixels with the same predicted class at their match / visible pixels; the match follows "
        "the ground-truth flow, or the predicted flow in a pair without ground truth",
        "per cent",
        "higher",
    ),
    "covered_precision_pct": Metric(
        "mean over pairs of TP / (TP + FP) of covered pixels, on valid pixels that stay inside the frame",
        "per cent",
        "higher",
    ),
    "covered_recall_pct": Metric(
        "mean over pairs of TP / (TP + FN) of covered pixels, on valid pixels that stay inside the frame",
        "per cent",
        "higher",
    ),
    "covered_f1_pct": Metric(
        "mean over pairs of the F1 of covered pixels, on valid pixels that stay inside the frame",
        "per cent",
        "higher",
    ),
    "occlusion_f1_pct": Metric(
        "2 TP / (2 TP + FP + FN) of predicted occlusion, including pixels that leave the frame; for one "
        "kind, over that kind and visible pixels",
        "per cent",
        "higher",
    ),
    "valid": Metric("number of valid pixels", "pixels", "neither"),
    "non_finite": Metric("valid pixels with NaN or Inf predicted: counted as e = Inf", "pixels", "lower"),
}
"""The definition of each metric by its name without a stratum, in the order of the printed tables."""

IOU_PREFIX = "iou_pct_"
MIOU = "miou_pct"
CONSISTENCY = "temporal_consistency_pct"
COVERED_F1 = "covered_f1_pct"
COVERED = ("covered_precision_pct", "covered_recall_pct", COVERED_F1)
"""The main scores of an occlusion head. They exclude the pixels that leave the frame, which are easy."""
OF_HEADS = (MIOU, CONSISTENCY, *COVERED, "occlusion_f1_pct")
"""The metrics that score a network's heads."""

BY_LABELS = "occlusion_f1_pct_by_labels"
"""The score of an occlusion head on a dataset that has labels but no occlusion, such as VIPER."""

ALL = "all"
"""The stratum of all valid pixels. The names of its metrics have no suffix."""

OBJECTS = "objects"
"""The stratum of people and vehicles, which all labeled data has."""

STRATA: dict[str, str] = {
    "ground": "sidewalk or terrain, which some datasets do not distinguish",
    "boundary": "at most 5 px from a boundary between labels",
    "interior": "more than 5 px from any boundary between labels",
    "moving": "on an independently moving object",
    "static": "not on an independently moving object",
    "occluded": "not visible in frame 2: covered, or out of frame",
    "visible": "visible in frame 2",
    "out_of_frame": "the ground truth leads out of the image",
    "covered": "inside frame 2, but covered by a nearer surface",
    "noc": "non-occluded, as KITTI's ground truth marks it",
    "by_labels": "occlusion F1 only: a pixel is occluded if it leaves the frame or lands on another class",
    "foreground": "KITTI's object map (Fl-fg)",
    "background": "outside KITTI's object map (Fl-bg)",
    "invalid_as_zero": "VIPER only: all pixels, with zero flow as the ground truth of invalid pixels",
    "speed_0_10": "|flow_gt| below 10 px",
    "speed_10_40": "|flow_gt| from 10 to below 40 px",
    "speed_40": "|flow_gt| of 40 px and more",
    OBJECTS: "labeled as a person or a vehicle, whether it moves or not",
}
"""The pixels of each stratum. Each common class and each class of the dataset is also a stratum."""

CLASS_GROUPS = {
    "ground": ("sidewalk", "terrain"),
    OBJECTS: ("person", "two_wheeler", "car", "large_vehicle"),
}
"""The strata that join several classes. OBJECTS names `ops.classes.THINGS`, whose module imports torch."""

SPEEDS = ("speed_0_10", "speed_10_40", "speed_40")
SPEED_EDGES_PX = (10, 40)
"""The boundaries between the strata in SPEEDS."""

COMPLEMENTS = {"boundary": "interior", "moving": "static", "occluded": "visible", "foreground": "background"}
"""Pairs of strata that together cover all valid pixels."""

NATIVE_PREFIX = "native_"
"""It precedes the name of a dataset's class in a stratum if that name already means other pixels."""


def is_reserved(name: str) -> bool:
    """Return whether a name, as the suffix of a metric, means something other than a class."""
    return name in (ALL, *STRATA) or name.startswith(("iter_", "condition_", "image_mean", NATIVE_PREFIX))


def metric_name(metric: str, stratum: str) -> str:
    """Return a metric's name in files and trackers, with the stratum as a suffix unless it is ALL."""
    return metric if stratum == ALL else f"{metric}_{stratum}"


def display_name(class_name: str) -> str:
    """Return the name of a class for a page or a legend. A name that the user chose is not changed."""
    is_common = class_name in ("street_object", "two_wheeler", "large_vehicle")
    return class_name.replace("_", " ") if is_common else class_name


def pixels_name(name: str) -> str:
    """Return the column of per_sample.csv that holds the denominator for pooling a head's score."""
    return f"pixels_{name}"


@cache
def split_metric_name(name: str) -> tuple[str, str]:
    """Split a name into metric and stratum: `1px_speed_10_40` gives (`1px`, `speed_10_40`).

    A name without a suffix has the stratum `all`.
    """
    for metric in sorted(METRICS, key=len, reverse=True):
        if f"{name}_".startswith(f"{metric}_"):
            return metric, name[len(metric) + 1 :] or ALL
    raise ValueError(
        f"{name!r} is not a metric: expected NAME or NAME_STRATUM, with NAME one of {', '.join(METRICS)}"
    )
