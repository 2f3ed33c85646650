"""The scores of predicted classes and of predicted occlusion, as ratios that can be pooled over pairs."""

from collections.abc import Mapping, Sequence
from math import fsum

import numpy as np

from semraft.metrics.flow import Flow, Labels, Mask, leaves_frame
from semraft.metrics.names import ALL, COVERED, IOU_PREFIX, metric_name

type Ratio = tuple[float, float]
"""The denominator and numerator of a ratio for one pair. Pooling sums each of them over the pairs."""


def label_overlap(predicted: Labels, labels: Labels, class_names: Sequence[str]) -> dict[str, Ratio]:
    """Compute `iou_pct` of each class as a ratio.

    A pixel whose label is beyond `class_names` is ignored. A prediction beyond them counts as wrong.
    """
    size = len(class_names)
    known = labels < size
    cells = labels[known].astype(np.intp) * (size + 1) + np.minimum(predicted[known], size)
    table = np.bincount(cells, minlength=size * (size + 1)).reshape(size, size + 1)
    both = table.diagonal()
    either = table.sum(axis=0)[:size] + table.sum(axis=1) - both
    return {
        f"{IOU_PREFIX}{name}": (float(below), 100 * float(above))
        for name, below, above in zip(class_names, either, both, strict=True)
    }


def mean_over_classes(scores: Mapping[str, float]) -> dict[str, float]:
    """Average the `iou_pct_CLASS` scores to `miou_pct`. The result is empty if there are no such scores."""
    classes = [value for name, value in scores.items() if name.startswith(IOU_PREFIX)]
    return {"miou_pct": fsum(classes) / len(classes)} if classes else {}


def label_consistency(predicted1: Labels, predicted2: Labels, flow_gt: Flow, visible: Mask) -> Ratio:
    """Compute `temporal_consistency_pct` as a ratio, using the pixel nearest to each ground-truth target."""
    y, x = np.nonzero(visible & ~leaves_frame(flow_gt))
    target_x, target_y = np.rint(flow_gt[y, x] + np.stack([x, y], axis=-1)).astype(np.intp).T
    same = predicted1[y, x] == predicted2[target_y, target_x]
    return float(len(same)), 100 * float(same.sum())


def occlusion_by_labels(labels1: Labels, labels2: Labels, flow_gt: Flow) -> Mask:
    """Mark the pixels that leave the frame or land on another class. Occlusion within a class is missed."""
    occluded = leaves_frame(flow_gt)
    y, x = np.nonzero(~occluded)
    target_x, target_y = np.rint(flow_gt[y, x] + np.stack([x, y], axis=-1)).astype(np.intp).T
    occluded[y, x] = labels1[y, x] != labels2[target_y, target_x]
    return occluded


def occlusion_overlap(predicted: Mask, occluded: Mask, flow_gt: Flow, valid: Mask) -> dict[str, Ratio]:
    """Compute `occlusion_f1_pct` as ratios, overall and by kind of occlusion. The kind needs valid flow."""
    outside = leaves_frame(flow_gt)
    f1_ratios = {}
    for kind, pixels in {
        ALL: occluded,
        "out_of_frame": occluded & valid & outside,
        "covered": occluded & valid & ~outside,
    }.items():
        hits = 2 * float((predicted & pixels).sum())
        wrong = float((predicted & ~occluded).sum() + (pixels & ~predicted).sum())
        f1_ratios[metric_name("occlusion_f1_pct", kind)] = hits + wrong, 100 * hits
    return f1_ratios


def covered_scores(predicted: Mask, occluded: Mask, flow_gt: Flow, valid: Mask) -> dict[str, Ratio]:
    """Compute the scores in COVERED for one pair, as ratios that pool to the mean over pairs.

    A score of 0 / 0 is left out, such as the recall of a pair without covered pixels.
    """
    inside = valid & ~leaves_frame(flow_gt)
    marked = int((predicted & inside).sum())
    covered = int((occluded & inside).sum())
    hits = int((predicted & occluded & inside).sum())
    totals = marked, covered, (marked + covered) / 2
    return {name: (1.0, 100 * hits / total) for name, total in zip(COVERED, totals, strict=True) if total}
