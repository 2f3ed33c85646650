"""Evaluation with the scene's geometry: the objects of each sample, and the refinement of any flow."""

import zlib
from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

import numpy as np
import torch

from semraft.config.data import IdTable
from semraft.config.label_models import DETECTOR, MASK_MODEL
from semraft.evaluation.evaluate import Evaluation, Predict
from semraft.inference.finishing import apply_finish
from semraft.inference.settings import Finish, resolve_finish
from semraft.objects.object_sources import objects_of_sample, open_object_source
from semraft.sample import Estimate, FlowDataset, FlowSample
from semraft.scene.matches import ObjectIds


class SampleObjects(NamedTuple):
    """A source that provides the object instances of a sample's first frame."""

    objects_of: Callable[[FlowSample], ObjectIds]
    description: str


def open_sample_objects(
    objects: str,
    dataset: FlowDataset,
    device: torch.device,
    label_table: IdTable | None = None,
    model: str = DETECTOR,
    mask_model: str | None = MASK_MODEL,
) -> SampleObjects | None:
    """Open the objects that `--objects` names: "dataset", a value for `open_object_source`, or "" for none.

    Raises:
        ValueError: The dataset has no labels, or the source cannot be opened.
    """
    if not objects:
        return None
    if objects == "dataset":
        if not {"labels1", "instances1"} & dataset.provides:
            raise ValueError(
                f"--objects dataset: {dataset.name} has no labels; pass a folder of them or `detect`"
            )
        return SampleObjects(objects_of_sample, f"the labels of {dataset.name}")
    source = open_object_source(
        objects,
        device,
        label_table=label_table,
        model=model,
        mask_model=mask_model,
        many_frames=len(dataset) > 1,
    )
    names = {
        pair.id: pair.files["image1"].with_suffix("").as_posix() if "image1" in pair.files else pair.id
        for pair in dataset.pairs
    }
    # A model takes seconds for each frame, and several checkpoints are scored on the same frames.
    compressed: dict[str, bytes] = {}

    def objects_of(sample: FlowSample) -> ObjectIds:
        if sample.id not in compressed:
            compressed[sample.id] = zlib.compress(
                source.objects_of(names[sample.id], sample.image1).tobytes(), 1
            )
        return np.frombuffer(bytearray(zlib.decompress(compressed[sample.id])), np.int32).reshape(
            sample.valid.shape
        )

    return SampleObjects(objects_of, source.description)


def score_with_finish(
    score: Callable[[Predict], Evaluation], predict: Predict, finish: Finish, objects: SampleObjects | None
) -> Evaluation:
    """Score a predictor that does its own post-processing, and record the objects and the unrefined pairs."""
    unrefined: list[str] = []

    def counted(sample: FlowSample) -> Estimate:
        found = predict(sample)
        assert isinstance(found, Estimate)
        if finish == "rigid" and found.moving1 is None:
            unrefined.append(sample.id)
        return found

    result = score(counted)
    return replace(result, finish=finish, objects=objects and objects.description, unrefined=tuple(unrefined))


def score_other_method(
    score: Callable[[Predict], Evaluation], predict: Predict, finish: Finish, objects: SampleObjects | None
) -> Evaluation:
    """Score a baseline or flow files. Their flow is post-processed only on request."""
    chosen = resolve_finish(finish, "none", "--objects" if objects else "")
    if chosen == "none":
        return score(predict)

    def finished(sample: FlowSample) -> Estimate:
        found = predict(sample)
        flow = (found.flows if isinstance(found, Estimate) else found)[-1]
        known = np.isfinite(flow).all(axis=2, keepdims=True)
        complete, ids = np.where(known, flow, np.float32(0)), objects and objects.objects_of(sample)
        found = apply_finish(sample.image1, sample.image2, Estimate(flows=[complete]), complete, chosen, ids)
        # A pixel without flow in its file still counts as an error.
        return replace(found, flows=[np.where(known, found.flows[-1], flow)])

    return score_with_finish(score, finished, chosen, objects)
