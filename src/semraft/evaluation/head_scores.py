"""The scores of a segmentation decoder and an occlusion head, with whatever ground truth a sample has."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

import numpy as np
import torch

from semraft.evaluation.class_matching import Matching, match_classes
from semraft.losses.masks import occlusion_from_flow
from semraft.metrics import (
    BY_LABELS,
    CONSISTENCY,
    IOU_PREFIX,
    Ratio,
    covered_scores,
    label_consistency,
    label_overlap,
    mean_over_classes,
    occlusion_by_labels,
    occlusion_overlap,
)
from semraft.ops.class_lists import COMMON_LIST, has_other_ids, has_own_classes
from semraft.ops.classes import CLASSES
from semraft.runs.scores import ALONG_PREDICTION, FROM_FLOW
from semraft.sample import IGNORE_LABEL, ClassList, Estimate, FlowSample, Mask
from semraft.sample.datasets import is_still
from semraft.storage.pickles import accepts_old_pickles

CLASS_NAMES = tuple(entry.name for entry in CLASSES)


@accepts_old_pickles
@dataclass(slots=True)
class HeadScores:
    """The scores of the heads on one pair."""

    ratios: dict[str, Ratio] = field(default_factory=dict)
    labeled: set[str] = field(default_factory=set)
    """The names of the classes that occur in the ground truth."""
    substitutes: set[str] = field(default_factory=set)
    """What replaced missing ground truth: FROM_FLOW, ALONG_PREDICTION, or neither."""
    matching: Matching | None = None
    """The classes that were scored, if any."""
    label_pixels: tuple[int, int] = (0, 0)
    """The number of scored pixels and of all pixels, in the frames that have any labels."""


def score_heads(
    sample: FlowSample, estimate: Estimate, occluded: Mask | None, classes: ClassList = ()
) -> HeadScores:
    """Score the outputs of a network's heads. A score that cannot be measured is left out.

    `occluded` is the dataset's mask, or the forward-backward check of its ground truth. If there is neither,
    the labels of both frames reveal part of the occlusion. `classes` are the native classes of the dataset.
    """
    scores = HeadScores()
    if estimate.labels1 is None and estimate.occluded1 is None:
        return scores
    if occluded is None and sample.labels1 is not None and sample.labels2 is not None:
        occluded = occlusion_by_labels(sample.labels1, sample.labels2, sample.flow)
        if estimate.occluded1 is not None:
            both = estimate.occluded1 & sample.valid, occluded & sample.valid
            scores.ratios[BY_LABELS] = occlusion_overlap(*both, sample.flow, sample.valid)["occlusion_f1_pct"]
    _add_classes(scores, sample, estimate, classes)
    _add_consistency(scores, sample, estimate, occluded)
    if estimate.occluded1 is not None:
        _add_occlusion(scores, sample, estimate.occluded1)
    return scores


def with_mean_iou(scores: Mapping[str, float], labeled: Collection[str]) -> dict[str, float]:
    """Drop the IoU of the classes that are absent from the ground truth, and add the mean of the others.

    A pixel that is predicted as an absent class still lowers the IoU of its true class.
    """
    absent = {name for name in scores if name.startswith(IOU_PREFIX)} - {
        IOU_PREFIX + name for name in labeled
    }
    kept = {name: value for name, value in scores.items() if name not in absent}
    return kept | mean_over_classes(kept)


def _add_classes(scores: HeadScores, sample: FlowSample, estimate: Estimate, classes: ClassList) -> None:
    truths = sample.class_ids1, sample.class_ids2
    if not (classes and (has_other_ids(estimate.classes) or has_own_classes(classes))):
        classes = COMMON_LIST
        truths = sample.labels1, sample.labels2
    frames = zip((estimate.labels1, estimate.labels2), truths, strict=True)
    known = [(decoded, true) for decoded, true in frames if decoded is not None and true is not None]
    if not known:
        return
    scores.matching = matching = match_classes(estimate.classes or COMMON_LIST, classes)
    predicted, labels = map(np.concatenate, zip(*known, strict=True))
    labels = matching.of_truth.take(labels)
    scores.ratios |= label_overlap(matching.of_prediction.take(predicted), labels, matching.names)
    counts = np.bincount(labels.ravel(), minlength=256)[: len(matching.names)]
    scores.labeled = {name for name, count in zip(matching.names, counts, strict=True) if count}
    scores.label_pixels = int(counts.sum()), sum(true.size for _, true in known if true.min() != IGNORE_LABEL)


def _add_consistency(
    scores: HeadScores, sample: FlowSample, estimate: Estimate, occluded: Mask | None
) -> None:
    if estimate.labels1 is None or estimate.labels2 is None or is_still(sample):
        return
    if sample.valid.any():
        flow = sample.flow
        visible = sample.valid if occluded is None else sample.valid & ~occluded
    else:
        flow = estimate.flows[-1]
        visible = np.ones_like(sample.valid)
        scores.substitutes.add(ALONG_PREDICTION)
    scores.ratios[CONSISTENCY] = label_consistency(estimate.labels1, estimate.labels2, flow, visible)


def _add_occlusion(scores: HeadScores, sample: FlowSample, predicted: Mask) -> None:
    occluded = sample.occluded1
    if occluded is not None:
        scores.ratios |= occlusion_overlap(predicted, occluded, sample.flow, sample.valid)
    elif (occluded := _occlusion_from_flow(sample)) is not None:
        scores.substitutes.add(FROM_FLOW)
    else:
        return
    scores.ratios |= covered_scores(predicted, occluded, sample.flow, sample.valid)


def _occlusion_from_flow(sample: FlowSample) -> Mask | None:
    """Derive the occlusion from the ground-truth flow, or return None if that is missing or sparse."""
    if sample.sparse or not sample.valid.any():
        return None
    arrays = sample.image1, sample.image2, sample.flow
    image1, image2, flow = (
        torch.tensor(array, device="cpu").permute(2, 0, 1)[None].float() for array in arrays
    )
    try:
        masks = occlusion_from_flow(image1, image2, flow, torch.tensor(sample.valid, device="cpu")[None])
    except ValueError:  # The flow is sparse, although the dataset does not declare it.
        return None
    occluded: Mask = masks[0].numpy()
    return occluded
