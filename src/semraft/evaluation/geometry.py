"""Evaluation with the scene's geometry: the objects of each sample, and the refinement of any flow."""

import zlib
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import numpy as np
import torch

from semraft.config.label_models import warn_of_untracked, warn_of_unused
from semraft.evaluation.evaluate import Evaluation, Predict
from semraft.inference.decoder_objects import DecoderSource
from semraft.inference.pair import finish_pair
from semraft.inference.pair_inputs import PairInputs, Request
from semraft.inference.settings import Finish, Settings, resolve_finish, settings_without_network
from semraft.labels import InputFrames, Instances, ObjectOptions, ObjectSource, open_objects
from semraft.labels.sources import instances_of_sample
from semraft.models.network import FlowNetwork
from semraft.sample import Estimate, FlowDataset, FlowSample
from semraft.sample.datasets import is_still
from semraft.storage.pack_layout import unpacked_name
from semraft.system.notices import option


class SampleObjects(NamedTuple):
    """A source that provides the object instances of a sample's first frame."""

    objects_of: Callable[[FlowSample], Instances]
    description: str
    source: ObjectSource | None = None


def open_sample_objects(
    objects: str, dataset: FlowDataset, device: torch.device, options: ObjectOptions = ObjectOptions()
) -> SampleObjects | None:
    """Open the objects that `--objects` names: "dataset", a value for `open_objects`, or "" for none.

    Raises:
        ValueError: The dataset has no labels, or the source cannot be opened.
    """
    warn_of_unused(replace(options, label_table=None), objects)  # The dataset reads the table too.
    if not objects:
        return None
    if objects == "dataset":
        if not {"labels1", "instances1"} & dataset.provides:
            raise ValueError(
                f"{option('objects', 'dataset')}: {dataset.name} has no labels; pass a folder or `detect`"
            )
        return SampleObjects(instances_of_sample, f"the labels of {dataset.name}")
    paths = {
        pair.id: unpacked_name(pair.files.get("image1", Path(f"{pair.id}.png"))) for pair in dataset.pairs
    }
    all_frames = {
        *paths.values(),
        *(unpacked_name(pair.files["image2"]) for pair in dataset.pairs if "image2" in pair.files),
    }
    size = None if all(path.is_file() for path in paths.values()) else dataset[0].valid.shape
    source = open_objects(
        objects, InputFrames.of_images(sorted(all_frames), size, paths.values()), options, device
    )
    warn_of_untracked(source.skipped, paths.values())
    # A model takes seconds for each frame, and several checkpoints are scored on the same frames.
    compressed: dict[str, tuple[bytes, Instances]] = {}

    def objects_of(sample: FlowSample) -> Instances:
        if sample.id not in compressed:
            instances = source.instances(paths[sample.id], sample.image1)
            compressed[sample.id] = (
                zlib.compress(instances.ids.tobytes(), 1),
                replace(instances, ids=np.zeros((0, 0), np.int32)),
            )
        content, details = compressed[sample.id]
        ids = np.frombuffer(bytearray(zlib.decompress(content)), np.int32)
        return replace(details, ids=ids.reshape(sample.valid.shape))

    return SampleObjects(objects_of, source.description, source)


def decoder_objects(network: FlowNetwork, settings: Settings, options: ObjectOptions) -> SampleObjects:
    """Return the objects that a network's decoder finds.

    Raises:
        ValueError: The network has no decoder.
    """
    source = DecoderSource(network, settings, options)
    return SampleObjects(lambda sample: source.find_objects(sample.image1), source.description)


def score_with_finish(
    score: Callable[[Predict], Evaluation],
    predict: Predict,
    finish: Finish,
    objects: SampleObjects | None,
    car_shape: bool = True,
) -> Evaluation:
    """Score a predictor that does its own post-processing, and record the objects and the unrefined pairs."""
    unrefined: list[str] = []

    def counted(sample: FlowSample) -> Estimate:
        estimate = predict(sample)
        assert isinstance(estimate, Estimate)
        if estimate.moving1 is None and not is_still(sample):
            unrefined.append(sample.id)
        return estimate

    evaluation = score(counted if finish == "rigid" else predict)
    if objects and objects.source:
        objects.source.finish()
    description = objects and objects.description + ("" if car_shape else ", without a car's shape")
    return replace(evaluation, finish=finish, objects=description, unrefined=tuple(unrefined))


def score_other_method(
    score: Callable[[Predict], Evaluation],
    predict: Predict,
    finish: Finish,
    objects: SampleObjects | None,
    car_shape: bool = True,
) -> Evaluation:
    """Score a baseline or flow files. Their flow is post-processed only on request."""
    chosen = resolve_finish(finish, "none", option("objects") if objects else "")
    if chosen == "none":
        return score(predict)

    def finished(sample: FlowSample) -> Estimate:
        prediction = predict(sample)
        flow = (prediction.flows if isinstance(prediction, Estimate) else prediction)[-1]
        known = np.isfinite(flow).all(axis=2, keepdims=True)
        complete = np.where(known, flow, np.float32(0))
        pair = PairInputs(sample.image1, sample.image2, objects and objects.objects_of(sample), flow=complete)
        prediction = finish_pair(pair, settings_without_network(chosen, car_shape), Request())
        # A pixel without flow in its file still counts as an error.
        return replace(prediction, flows=[np.where(known, prediction.flows[-1], flow)])

    return score_with_finish(score, finished, chosen, objects, car_shape)
