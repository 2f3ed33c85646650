"""Evaluation of any flow predictor on a dataset: pooled metrics, metrics by stratum, and one row per pair.

A predictor is a function from a sample to its flows, such as a network or a classical baseline. Samples are
read ahead and predictions are scored in background threads. The metrics are defined in `semraft.metrics`.
"""

import math
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Literal, NamedTuple

import numpy as np

from semraft.data.checks.ignored_pixels import ignored_warning
from semraft.evaluation.background import map_in_background, readable, scorers
from semraft.evaluation.batches import BatchPredictor, split_into_batches
from semraft.evaluation.head_scores import HeadScores, score_heads, with_mean_iou
from semraft.evaluation.photometric import photometric_error
from semraft.evaluation.strata import measure_sample
from semraft.metrics import ALL, Ratio, Record, metric_name, pair_metrics, pixels_name, pool
from semraft.metrics.one_pass import sum_endpoint_errors
from semraft.ops.classes import SKY
from semraft.runs.course import is_at_zero_flow
from semraft.runs.scores import EPE, PHOTOMETRIC, error_text, zero_flow_name
from semraft.sample import ClassList, Estimate, Flow, FlowDataset, FlowSample, Problem
from semraft.sample.datasets import is_still
from semraft.storage.atomic import json_ready
from semraft.storage.pickles import accepts_old_pickles
from semraft.system.progress_bar import ProgressBar

type Predict = Callable[[FlowSample], Sequence[Flow] | Estimate]
"""A function from a sample to its flows. The last flow is the prediction, and earlier iterations are
optional. It returns an `Estimate` if the outputs of heads are to be scored too."""


class Costs(NamedTuple):
    """The number of a network's parameters, and the time of one prediction."""

    parameters: int
    time_ms: float
    conditions: str
    """How the time was measured, as a sentence."""


@accepts_old_pickles
@dataclass(frozen=True, kw_only=True, slots=True)
class Evaluation:
    """The scores of a predictor on a dataset. The metric names are defined in `semraft.metrics`."""

    dataset: str
    split: str
    metrics: dict[str, float]
    """Metrics pooled over all pixels, except for names with `_image_mean`. `epe_iter_000` is the EPE after
    the first iteration."""
    per_sample: list[dict[str, Any]]
    """One row per pair with its `id`, `scene` and metrics, without the strata that are empty in the pair."""
    skipped: list[Problem]
    """The pairs that could not be read. They are not included in any metric."""
    precision: str | None = None
    """The precision of the network, or None if the predictor is not a network or it was not recorded."""
    num_updates: int | None = None
    """The number of iterations, or None if the predictor is not a network or it was not recorded."""
    finish: str | None = None
    """The post-processing of the network's last flow, such as `fused`, or None if it is unknown."""
    unlike_validation: str = ""
    """A warning if the settings differ from the checkpoint's validation settings, or else empty."""
    training_overlap: str = ""
    """A warning if the weights were trained on the scored data. Empty if no overlap is known."""
    derived: tuple[str, ...]
    """The strata that the dataset lacks, and that a forward-backward check of the ground truth provided."""
    zero_flow_epe: float = math.nan
    """EPE of a flow that is zero everywhere, on the same pixels, in px; NaN without ground truth."""
    photometric_errors: tuple[float, float] | None = None
    """Mean photometric error of the prediction and of zero flow. It is None if any pair has ground truth."""
    objects: str | None = None
    """The source of the objects that the finish `rigid` used, or None if it used no labels."""
    fast: bool = False
    """Whether the fast pipeline was scored, which refines a classical flow instead of the network's."""
    start: str | None = None
    """The initial flow of the network, "zero" or "coarse", or None if the predictor is not a network."""
    common_settings: str = ""
    """The settings that replaced the stored ones because several networks were compared, or else empty."""
    unrefined: tuple[str, ...] = ()
    """The ids of the pairs that the finish `rigid` left unchanged, because they show no rigid scene."""
    max_side: int | None = None
    """The limit on the longer side of the images that the network saw, in pixels, or None for no limit."""
    stills: int = 0
    """The number of rows in `per_sample` that are still images, which score only a decoder."""
    substitutes: tuple[str, ...] = ()
    """What replaced missing ground truth in the scores of the heads: `covered_from_flow` for occlusion masks
    that were derived from the flow, and `consistency_along_prediction` for the predicted flow."""
    class_names: tuple[str, ...] = ()
    """The classes on which a decoder was scored. The metric `iou_pct_NAME` is the IoU of each."""
    class_notes: tuple[str, ...] = ()
    """How the decoder's classes were matched with those of the dataset, if they differ."""
    mostly_ignored: str = ""
    """A warning if the IoU leaves out most pixels because their labels are ignored, or else empty."""
    native_classes: ClassList = ()
    """The dataset's classes on which the flow was scored, in addition to the common classes."""
    is_generated: bool = False
    """Whether the frames are generated, and only have the layout of the dataset."""
    costs: Costs | None = None
    """The size and the speed of the network. They are measured only for the tables of `out`."""
    kept: tuple[tuple[FlowSample, Flow], ...] = field(default=(), repr=False, compare=False)
    """The samples that the figure of `out` shows, each with its predicted flow."""
    mask_factor: str = ""
    """A notice if the weights are stated or seem to be trained without RAFT's factor 0.25, or else empty."""

    @property
    def finish_mark(self) -> str:
        """What follows the method's name in a table or a figure if its flow was post-processed."""
        return {"rigid": " + geometry", "fused": " + DIS"}.get(self.finish or "", "")

    @property
    def like_zero_flow(self) -> str:
        """A warning if the flow is hardly better than no motion, or worse."""
        metric = PHOTOMETRIC if self.photometric_errors else EPE
        error, of_zero = self.photometric_errors or (self.metrics.get(EPE, math.nan), self.zero_flow_epe)
        if not is_at_zero_flow(error, of_zero):
            return ""
        return f"does not beat zero flow: {error_text(metric, error)}, and {of_zero:.2f} for zero flow"

    def to_json(self) -> dict[str, Any]:
        """Convert everything except the rows to JSON values. NaN and Inf become null; see `non_finite`."""
        settings = ("precision", "num_updates", "start", "finish", "common_settings", "objects", "fast")
        return {
            "dataset": self.dataset,
            "split": self.split,
            "pairs": len(self.per_sample),
            **{name: getattr(self, name) for name in settings},
            "unrefined": list(self.unrefined),
            "unlike_validation": self.unlike_validation,
            "training_overlap": self.training_overlap,
            "metrics": json_ready(self.metrics),
            "skipped": [{**problem._asdict(), "path": str(problem.path)} for problem in self.skipped],
            "derived": list(self.derived),
            "max_side": self.max_side,
            "stills": self.stills,
            "substitutes": list(self.substitutes),
            "class_names": list(self.class_names),
            "class_notes": list(self.class_notes),
            "mostly_ignored": self.mostly_ignored,
            "like_zero_flow": self.like_zero_flow,
            "mask_factor": self.mask_factor,
        }


def logged_metrics(evaluation: Evaluation) -> dict[str, float]:
    """Return the metrics with the counts, the baselines and the flags that a run logs for a validation."""
    counts = {"pairs": float(len(evaluation.per_sample)), "skipped": float(len(evaluation.skipped))}
    values = evaluation.metrics | counts | {zero_flow_name(EPE): evaluation.zero_flow_epe}
    if evaluation.photometric_errors is not None:
        values[PHOTOMETRIC], values[zero_flow_name(PHOTOMETRIC)] = evaluation.photometric_errors
    return values | dict.fromkeys(evaluation.substitutes, 1.0)


class Scores(NamedTuple):
    """The scores of a subset of a dataset's pairs, in order."""

    pairs: list[_Score]
    skipped: list[Problem]


def evaluate(
    predict: Predict,
    dataset: FlowDataset,
    indices: Sequence[int] | None = None,
    *,
    damaged: Literal["refuse", "skip"] = "refuse",
    progress: bool = False,
    title: str = "",
    keep: Collection[str] = (),
) -> Evaluation:
    """Score a predictor on the pairs at `indices`, or on all pairs, and pool the results.

    `title` precedes the name of the dataset in the progress bar. `keep` has the ids of `Evaluation.kept`.

    Raises:
        DamagedFile: A pair cannot be read and `damaged` is "refuse".
        ValueError: There is no pair to score, or a prediction has the wrong shape.
    """
    indices = range(len(dataset)) if indices is None else indices
    scores = score_pairs(
        predict, dataset, indices, damaged=damaged, progress=progress, title=title, keep=keep
    )
    return pooled(dataset, [scores])


def score_pairs(
    predict: Predict,
    dataset: FlowDataset,
    indices: Sequence[int],
    *,
    damaged: Literal["refuse", "skip"] = "refuse",
    progress: bool = False,
    title: str = "",
    keep: Collection[str] = (),
) -> Scores:
    """Score a predictor on each of the pairs at `indices`.

    `predict` is called in the current thread and in order, on one sample at a time unless it is a
    `BatchPredictor`. Other threads read the pairs ahead and score the flows. A non-finite prediction counts
    as an infinite error, and is reported as `non_finite`. If `damaged` is "skip", a pair that cannot be read
    is listed in `skipped`.

    Raises:
        ValueError: A prediction has the wrong shape.
    """
    skipped: list[Problem] = []
    predictor = as_batch_predictor(predict)
    label = f"{title}{dataset.name} {dataset.split}"
    with ProgressBar(total=len(indices), desc=label, unit="pair", disable=not progress) as bar:

        def predictions() -> Iterator[tuple[FlowSample, Estimate]]:
            samples = readable(dataset, indices, damaged, skipped)
            for batch in split_into_batches(samples, predictor.max_pixels):
                yield from zip(batch, predictor.predict_batch(batch), strict=True)
                bar.update(len(batch))

        score = partial(_score, dataset=dataset, keep=keep)
        return Scores(list(map_in_background(score, predictions(), ahead=scorers())), skipped)


def as_batch_predictor(predict: Predict) -> BatchPredictor:
    """Wrap a plain function as a predictor of single samples, and return a `BatchPredictor` as it is."""

    def predict_each(samples: Sequence[FlowSample]) -> list[Estimate]:
        return [
            prediction if isinstance(prediction, Estimate) else Estimate(flows=prediction)
            for prediction in map(predict, samples)
        ]

    return predict if isinstance(predict, BatchPredictor) else BatchPredictor(predict_each, max_pixels=0)


def pooled(dataset: FlowDataset, parts: Sequence[Scores]) -> Evaluation:
    """Pool the scores of consecutive parts of a dataset. The result does not depend on how it was divided.

    Raises:
        ValueError: None of the pairs could be scored.
    """
    scores = [score for part in parts for score in part.pairs]
    skipped = [problem for part in parts for problem in part.skipped]
    if not scores:
        reason = f"; the first: {skipped[0].path}: {skipped[0].detail}" if skipped else ""
        raise ValueError(
            f"{dataset.name} {dataset.split}: none of {len(skipped)} pairs could be scored{reason}"
        )
    valid_pixels = sum(score.record[ALL].valid for score in scores) or math.nan
    errors = [score.photometric_errors for score in scores if score.photometric_errors is not None]
    of_flow, of_zero = (math.fsum(pair[at] for pair in errors) / max(1, len(errors)) for at in (0, 1))
    stills = sum(score.is_still for score in scores)
    matching = next((score.heads.matching for score in scores if score.heads.matching), None)
    return Evaluation(
        dataset=dataset.name,
        split=dataset.split,
        metrics=_pool(scores),
        per_sample=[score.row for score in scores],
        skipped=skipped,
        derived=("occluded", "visible") if any(score.occlusion_derived for score in scores) else (),
        zero_flow_epe=math.fsum(score.zero_flow_error_px for score in scores) / valid_pixels,
        photometric_errors=(of_flow, of_zero) if errors and len(errors) + stills == len(scores) else None,
        stills=stills,
        substitutes=tuple(sorted({name for score in scores for name in score.heads.substitutes})),
        class_names=matching.names if matching else (),
        class_notes=matching.notes if matching else (),
        mostly_ignored=ignored_warning([score.heads.label_pixels for score in scores]),
        native_classes=dataset.classes,
        kept=tuple(score.kept for score in scores if score.kept),
    )


class _Score(NamedTuple):
    row: dict[str, Any]
    record: Record
    means: dict[str, Ratio]
    """The pixel count and the sum of each metric that is not divided into strata."""
    occlusion_derived: bool
    zero_flow_error_px: float
    photometric_errors: tuple[float, float] | None
    """The errors of the prediction and of zero flow, for a pair without ground truth."""
    heads: HeadScores
    is_still: bool
    kept: tuple[FlowSample, Flow] | None


def _score(predicted: tuple[FlowSample, Estimate], dataset: FlowDataset, keep: Collection[str]) -> _Score:
    sample, estimate = predicted
    flows = estimate.flows
    if (shapes := {flow.shape for flow in flows}) != {sample.flow.shape}:
        raise ValueError(
            f"{sample.id}: predicted flow has shape {sorted(shapes)}, expected {sample.flow.shape}"
        )
    record, masks = measure_sample(flows[-1], sample, dataset.classes)
    heads = score_heads(sample, estimate, masks.get("occluded"), dataset.classes)
    means = {**heads.ratios}
    if sample.labels1 is not None and not is_still(sample):
        sky = np.isin(sample.labels1, SKY, kind="sort")  # For a few values, this kind only compares.
        length_px = sum_endpoint_errors(flows[-1], None, sky)
        means[metric_name("flow_px", "sky")] = int(np.count_nonzero(sky)), length_px
    errors_px = estimate.errors_px
    if errors_px is None:
        errors_px = [sum_endpoint_errors(flow, sample.flow, sample.valid) for flow in flows[:-1]]
    for number, total in enumerate((*errors_px, record[ALL].error_px) if errors_px else ()):
        means[metric_name("epe", f"iter_{number:03d}")] = record[ALL].valid, total
    unpooled = {name: total / count for name, (count, total) in means.items() if count}
    row = {"id": sample.id, "scene": sample.scene, **pair_metrics(record)}
    row |= unpooled | with_mean_iou(unpooled, heads.labeled)
    row |= {pixels_name(name): count for name, (count, _) in heads.ratios.items() if count}
    zero_flow_error_px = sum_endpoint_errors(sample.flow, None, sample.valid)
    photometric_errors = None
    if not record[ALL].valid and not is_still(sample):
        images = sample.image1, sample.image2
        zero_flow = np.zeros_like(sample.flow)
        photometric_errors = photometric_error(*images, flows[-1]), photometric_error(*images, zero_flow)
    occlusion_derived = "occluded" in masks and sample.occluded1 is None
    kept = (sample, flows[-1]) if sample.id in keep else None
    return _Score(
        row,
        record,
        means,
        occlusion_derived,
        zero_flow_error_px,
        photometric_errors,
        heads,
        is_still(sample),
        kept,
    )


def _pool(scores: Sequence[_Score]) -> dict[str, float]:
    metrics = pool([score.record for score in scores])
    for name in sorted({name for score in scores for name in score.means}):
        parts = [score.means[name] for score in scores if name in score.means]
        if count := sum(part_count for part_count, _ in parts):
            metrics[name] = math.fsum(total for _, total in parts) / count
    return with_mean_iou(metrics, {name for score in scores for name in score.heads.labeled})
