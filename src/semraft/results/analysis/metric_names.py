"""Names of metrics in plain English, and the check of a study's deciding metric."""

from collections.abc import Mapping, Sequence

from semraft.metrics import (
    ALL,
    COVERED_F1,
    METRICS,
    MIOU,
    NATIVE_PREFIX,
    display_name,
    split_metric_name,
)
from semraft.results.analysis.variants import is_compared
from semraft.runs.scores import EPE, IMAGE_MEAN, PHOTOMETRIC

_METRIC_LABELS = {
    "epe": "EPE",
    "epe_image_mean": "per-image EPE",
    "fl": "Fl",
    "1px": "1 px accuracy",
    "3px": "3 px accuracy",
    "5px": "5 px accuracy",
    "outliers_1px_pct": "1 px outlier rate",
    "outliers_3px_pct": "3 px outlier rate",
    "outliers_3px_pct_image_mean": "per-image 3 px outlier rate",
    "wauc": "WAUC",
    "wauc_image_mean": "per-image WAUC",
    "miou_pct": "mIoU",
    "iou_pct": "IoU",
    "temporal_consistency_pct": "temporal consistency",
    "covered_precision_pct": "precision on covered pixels",
    "covered_recall_pct": "recall on covered pixels",
    "covered_f1_pct": "F1 on covered pixels",
    "occlusion_f1_pct": "occlusion F1",
}

MEANINGS = {
    "epe": "endpoint error, the mean distance between flow and ground truth in pixels",
    "epe_image_mean": "the mean of each pair's EPE",
    "1px": "fraction of the pixels with an error below 1 px (likewise 3px and 5px)",
    "fl": "percentage of outliers, whose error exceeds 3 px and 5 %",
    "wauc": "accuracy from 0 to 100, a weighted mean over thresholds of up to 5 px",
    PHOTOMETRIC: "difference between frame 1 and frame 2 warped by the flow, which needs no ground truth",
    "miou_pct": "mean intersection over union of the predicted classes",
    "temporal_consistency_pct": "percentage of pixels that keep their predicted class in frame 2, which a "
    "constant class also achieves",
    "covered_precision_pct": "percentage of the pixels marked as occluded inside the frame that are covered",
    "covered_recall_pct": "percentage of the covered pixels that are marked",
    "covered_f1_pct": "harmonic mean of precision and recall on covered pixels, averaged over pairs",
    "occlusion_f1_pct": "F1 score of the predicted occlusion, including the pixels that leave the frame",
    "occlusion_f1_pct_by_labels": "F1 score against the occlusion that the labels reveal, including the "
    "pixels that leave the frame",
}
"""A short explanation of each column of the result table."""

_REGION_LABELS = {
    "by_labels": "against the occlusion that labels reveal",
    "moving": "on moving objects",
    "objects": "on people and vehicles",
    "boundary": "near class boundaries",
    "interior": "away from class boundaries",
    "foreground": "on foreground objects",
    "noc": "on non-occluded pixels",
    "invalid_as_zero": "with invalid pixels counted as zero flow",
    "out_of_frame": "on pixels that leave the frame",
    "speed_0_10": "on motion below 10 px",
    "speed_10_40": "on motion of 10 to 40 px",
    "speed_40": "on motion above 40 px",
}


def metric_label(metric: str) -> str:
    """Return the name of a metric as it is written in a sentence.

    Examples:
        >>> metric_label("epe_moving"), metric_label("fl"), metric_label("epe_traffic_sign")
        ('EPE on moving objects', 'Fl', 'EPE on traffic sign pixels')
    """
    if metric == PHOTOMETRIC:
        return "photometric error"
    name, region = split_metric_name(metric)
    label = _METRIC_LABELS.get(name, name)
    if region == ALL:
        return "overall EPE" if name == "epe" else label
    if name == "iou_pct":  # A class may be named like a region, as the background is.
        return f"{label} on {display_name(region)} pixels"
    return f"{label} {region_phrase(metric)}"


def name_curve(split: str, metric: str, titles: Mapping[str, str]) -> str:
    """Name a curve in a sentence, as in "EPE on kitti"."""
    label = metric if metric.endswith("loss") else metric_label(metric)
    place = "training batches" if split == "train" else titles.get(split, split)
    return f"{label.removeprefix('overall ').removeprefix('per-image ')} on {place}"


def region_phrase(metric: str) -> str:
    """Say which pixels a metric of the flow covers, as in "on moving objects" or "on all pixels"."""
    region = split_metric_name(metric)[1]
    if region.startswith("iter_") and region.removeprefix("iter_").isdecimal():
        return f"after iteration {int(region.removeprefix('iter_')) + 1}"
    if region.startswith("condition_"):
        return f"in {region.removeprefix('condition_')} scenes"
    if region.startswith(NATIVE_PREFIX):
        return f"on the dataset's class {region.removeprefix(NATIVE_PREFIX)}"
    return _REGION_LABELS.get(region) or f"on {region.replace('_', ' ')} pixels"


def explain_metrics(metrics: Sequence[str]) -> str:
    """Explain the names of a table's columns in one line."""
    explained = [name for name in metrics if name not in ("3px", "5px")]
    return "; ".join(f"{name}: {MEANINGS.get(name) or metric_label(name)}" for name in explained) + "."


def require_deciding_metric(metric: str, where: str) -> None:
    """Raise a ValueError if a metric cannot rank variants, because it is unknown or has no better direction.

    The region is not checked, because the classes and conditions depend on the dataset. See
    `evaluation.availability` for that check.
    """
    if not is_compared(metric):
        raise ValueError(
            f"{where}: {metric!r} cannot decide a comparison. Use one of "
            f"{', '.join(filter(is_compared, METRICS))}, optionally with a region, as in epe_moving"
        )


def usual_epe(split: str) -> str:
    """Return the metric that papers call the EPE on a validation set. On KITTI, it is a mean over images."""
    return IMAGE_MEAN if split.startswith("kitti") else EPE


def main_metric(metrics: Mapping[str, float | None], deciding: str) -> str | None:
    """Return the deciding metric, or else the most important metric that a validation set has."""
    preferred = (deciding, EPE, IMAGE_MEAN, MIOU, COVERED_F1, PHOTOMETRIC)
    return next((name for name in preferred if metrics.get(name) is not None), None)
