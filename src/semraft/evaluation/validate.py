"""Validation of a network during training, on the run's fixed subsets of the validation sets."""

import math
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np
import torch.distributed
from torch import nn

from semraft.config import Precision, RunConfig
from semraft.data.labels.native_classes import convert_labels
from semraft.distributed import Processes, all_gather_objects, by_all, process_count
from semraft.evaluation.batches import BATCH_PIXELS, BatchPredictor, accepts_batches
from semraft.evaluation.evaluate import Evaluation, Scores, logged_metrics, pooled, score_pairs
from semraft.evaluation.per_sample import pair_rows, write_per_sample
from semraft.models.network import FlowNetwork
from semraft.models.running.network import (
    HEAD_OUTPUTS,
    HeadOutput,
    PairInput,
    run_batch,
    select_pair,
    to_estimate,
)
from semraft.models.running.segmentation import is_segmented_unchanged, segment_frame
from semraft.models.running.settings import Settings, Start, TopPadding, resolve_settings
from semraft.ops.class_lists import has_other_ids
from semraft.ops.endpoint import endpoint_error_sums
from semraft.runs import directory
from semraft.runs.pair_scores import write_pair_scores
from semraft.runs.scores import deciding_score, score_of
from semraft.sample import ClassList, Estimate, FlowDataset, FlowSample, Image, Labels, Prediction, required
from semraft.sample.datasets import is_still
from semraft.storage.atomic import append_line, atomic_write
from semraft.storage.paths import portable_name

PADDED_BELOW = ("kitti", "kitti-2012")
"""Datasets whose published results were computed with all of the padding below the image."""

type Refine = Callable[[FlowSample, TopPadding, Collection[HeadOutput]], Estimate]
"""A function that predicts a sample with post-processing. Training needs none, so it loads no estimator."""


def network_predictor(
    model: FlowNetwork,
    num_updates: int,
    precision: Precision = "float32",
    start: Start = "zero",
) -> BatchPredictor:
    """Return the predictor of a validation, which follows RAFT's protocol whatever the weights store."""
    stated = num_updates if model.has_iterations else None
    return predictor_with(model, resolve_settings(model, stated, precision, start, "none"))


def predictor_with(model: FlowNetwork, settings: Settings, refine: Refine | None = None) -> BatchPredictor:
    """Wrap a network as a predictor that returns its flow, its error per iteration and its heads' outputs.

    `refine` predicts the samples if the settings post-process or reduce them.

    Without post-processing, only the last flow is copied from the device, where the other errors are summed.
    A decoder segments each frame alone, as `semraft predict` does. A still image gets zero flow.
    """
    segment = _Segmenter(model, settings)
    is_processed = settings.finish != "none" or settings.max_side is not None

    def predict(samples: Sequence[FlowSample]) -> list[Estimate]:
        alike = defaultdict(list)
        for index, sample in enumerate(samples):
            alike[sample.image1.shape, _top_padding(sample), needed_outputs(sample)].append(index)
        by_index: dict[int, Estimate] = {}
        for (_, _, outputs), indices in alike.items():
            estimates = predict_alike([samples[index] for index in indices], outputs)
            by_index.update(zip(indices, estimates, strict=True))
        return [by_index[index] for index in range(len(samples))]

    def needed_outputs(sample: FlowSample) -> tuple[HeadOutput, ...] | None:
        """Return the outputs of the heads that come with the flow, or None if no flow is needed."""
        if getattr(model, "decoder", None) is None:
            return HEAD_OUTPUTS
        if is_still(sample):
            return None
        images = sample.image1, sample.image2
        if sample.valid.any() and all(is_segmented_unchanged(model, image, settings) for image in images):
            return HEAD_OUTPUTS
        return ("occlusion",)

    def predict_alike(samples: list[FlowSample], outputs: Collection[HeadOutput] | None) -> list[Estimate]:
        if outputs is None:
            return list(map(segment.estimate_still, samples))
        if is_processed:
            estimates = [required(refine)(sample, _top_padding(sample), outputs) for sample in samples]
        else:
            estimates = _predict_plain(model, samples, settings, outputs)
        return (
            estimates
            if "labels" in outputs
            else list(map(segment.add_labels, samples, estimates, strict=True))
        )

    # Post-processing makes choices, which could turn the rounding of a batch into another flow.
    return BatchPredictor(predict, BATCH_PIXELS if not is_processed and accepts_batches(model) else 0)


def _top_padding(sample: FlowSample) -> TopPadding:
    return "none" if sample.dataset in PADDED_BELOW else "half"


def _predict_plain(
    model: FlowNetwork, samples: Sequence[FlowSample], settings: Settings, outputs: Collection[HeadOutput]
) -> list[Estimate]:
    """Predict samples of one size and padding as a batch, without post-processing."""
    prediction = run_batch(
        model,
        [PairInput(sample.image1, sample.image2, sample.labels1, sample.labels2) for sample in samples],
        settings.num_updates,
        precision=settings.precision,
        top_padding=_top_padding(samples[0]),
        start=settings.start,
        outputs=outputs,
    )
    return [_with_errors(select_pair(prediction, index), sample) for index, sample in enumerate(samples)]


def _with_errors(prediction: Prediction, sample: FlowSample) -> Estimate:
    """Convert a pair's prediction to an estimate that has the errors of the earlier flows in their place."""
    *before, last = prediction.flows
    flow_gt = torch.from_numpy(sample.flow).to(last.device).permute(2, 0, 1)[None]
    valid = torch.from_numpy(sample.valid).to(last.device)[None]
    errors_px = endpoint_error_sums(before, flow_gt, valid)
    return replace(to_estimate(replace(prediction, flows=[last])), errors_px=errors_px)


class _Segmenter:
    """Segments frames, and remembers the last one, with which the next pair of a video starts."""

    def __init__(self, model: FlowNetwork, settings: Settings) -> None:
        self._model = model
        self._settings = settings
        self._last: tuple[Image, Labels] | None = None

    def estimate_still(self, sample: FlowSample) -> Estimate:
        """Return the labels of a still image, with zero flow."""
        zero = np.zeros_like(sample.flow)
        return Estimate(flows=[zero], labels1=self._segment(sample.image1), classes=self._model.class_list)

    def add_labels(self, sample: FlowSample, estimate: Estimate) -> Estimate:
        """Add the labels of both frames to an estimate."""
        labels1, labels2 = map(self._segment, (sample.image1, sample.image2))
        return replace(estimate, labels1=labels1, labels2=labels2, classes=self._model.class_list)

    def _segment(self, image: Image) -> Labels:
        if self._last is None or not np.array_equal(self._last[0], image):
            self._last = image, segment_frame(self._model, image, self._settings)
        return self._last[1]


type Validation = Mapping[str, tuple[FlowDataset, tuple[int, ...]]]
"""The dataset and the indices of the scored pairs, by split name."""


def validate(
    model: FlowNetwork,
    validation: Validation,
    config: RunConfig,
    run: Path,
    processes: Processes,
    keep_pairs: bool,
    before_pair: Callable[[], None] = lambda: None,
) -> dict[str, Evaluation]:
    """Score every validation subset. All processes must call this function, and all receive the full result.

    The processes divide the pairs among themselves, and the rows equal the rows of a single process up to
    rounding. With `keep_pairs`, the main process saves the first pairs of each subset with their predicted
    flow for the report. `before_pair` is called before each pair or batch, and may raise an exception.

    Raises:
        DamagedFile: A pair cannot be read and `data.damaged` is "refuse".
        TrainingStopped: Another process failed.
        ValueError: None of the pairs of a subset could be scored.
    """
    assert config.precision != "auto"
    share_statistics(model)
    predict = network_predictor(model, config.validation_updates, config.precision)
    local_scores: dict[str, Scores] = {}
    with by_all(processes):
        for split, (dataset, indices) in validation.items():
            first = indices[: config.saved_pairs] if keep_pairs else ()
            kept = {dataset.pairs[index].id for index in first}

            def predict_and_keep(
                samples: Sequence[FlowSample], split: str = split, kept: set[str] = kept
            ) -> list[Estimate]:
                before_pair()
                estimates = predict.predict_batch(samples)
                for sample, estimate in zip(samples, estimates, strict=True):
                    if sample.id in kept:
                        keep_pair(
                            run / directory.PAIRS / split, sample, estimate, validation[split][0].classes
                        )
                return estimates

            local_scores[split] = score_pairs(
                replace(predict, predict_batch=predict_and_keep),
                dataset,
                share_of(indices, processes.rank, processes.count, len(first)),
                damaged=config.data.damaged,
                progress=processes.is_main,
            )
    shares = all_gather_objects(local_scores, processes.patient)
    return {
        split: pooled(dataset, [share[split] for share in shares])
        for split, (dataset, _) in validation.items()
    }


def write_validation(
    evaluations: Mapping[str, Evaluation],
    run: Path,
    step: int,
    tracker: directory.Tracker,
    frozen: Collection[str] = (),
    with_table: bool = True,
) -> float:
    """Write the metrics and the scores of each pair, and return the error that selects best.pt.

    The error is infinite if nothing was measured. `frozen` holds the flags FLOW_FROZEN and DECODER_FROZEN of
    `runs.scores`, if they apply. Skipped pairs are counted in the metrics and listed in skipped.jsonl.
    Without `with_table`, per_sample.csv is left as it is.
    """
    if not evaluations:
        return math.inf
    write_pair_scores(run, step, pair_rows(evaluations))
    scores = []
    for split, evaluation in evaluations.items():
        values = logged_metrics(evaluation) | dict.fromkeys(frozen, 1.0)
        tracker.log(step, split, values)
        if score := score_of(step, split, values):
            scores.append(score)
        for problem in evaluation.skipped:
            line = {"step": step, "id": problem.pair_id, "path": str(problem.path), "reason": problem.detail}
            append_line(run / directory.SKIPPED, line)
    if with_table:
        write_per_sample(run / directory.PER_SAMPLE, evaluations)
    return deciding_score(scores).error if scores else math.inf


def share_of(indices: tuple[int, ...], rank: int, count: int, least: int) -> tuple[int, ...]:
    """Return the contiguous part of `indices` that process `rank` of `count` scores.

    Rank 0 gets at least the first `least` indices.
    """
    head = max(least, -(-len(indices) // count))
    if rank == 0:
        return indices[:head]
    rest, others = indices[head:], count - 1
    return rest[len(rest) * (rank - 1) // others : len(rest) * rank // others]


@torch.no_grad()
def share_statistics(model: nn.Module) -> None:
    """Broadcast the batch norm statistics of rank 0, because each process has estimated different ones."""
    for buffer in model.buffers() if process_count() > 1 else ():
        torch.distributed.broadcast(buffer, 0)


def keep_pair(folder: Path, sample: FlowSample, found: Estimate, classes: ClassList = ()) -> None:
    """Save a pair and its prediction as FOLDER/ID.npz, so that a report can show it without the dataset.

    The labels are converted from the dataset's `classes` to those of the decoder, so one legend serves both.
    """
    if has_other_ids(found.classes):
        sample = replace(sample, labels1=convert_labels(sample, classes, found.classes).class_ids1)
    folder.mkdir(parents=True, exist_ok=True)
    optional = {
        f"{prefix}{name}": array
        for prefix, of in (("", sample), ("found_", found))
        for name in ("labels1", "occluded1")
        if (array := getattr(of, name)) is not None
    }
    with atomic_write(folder / portable_name(f"{sample.id.replace('/', '_')}.npz")) as file:
        np.savez_compressed(
            file,
            id=np.array(sample.id),
            image1=sample.image1,
            image2=sample.image2,
            flow_gt=sample.flow.astype(np.float16),
            valid=sample.valid,
            flow=found.flows[-1].astype(np.float16),
            **optional,
        )
