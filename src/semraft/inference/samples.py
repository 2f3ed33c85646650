"""The objects and the post-processed flow of a dataset's samples, which an evaluation scores."""

import zlib
from collections.abc import Callable, Collection
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import numpy as np
import torch

from semraft.config.label_models import ObjectOptions, warn_of_untracked, warn_of_unused
from semraft.data.objects.files.matching import InputFrames
from semraft.inference.objects.decoder_objects import DecoderSource
from semraft.inference.objects.sources import ObjectSource, instances_of_sample, open_objects
from semraft.inference.pair.pair import estimate_pair, finish_pair
from semraft.inference.pair.pair_inputs import PairInputs, Request
from semraft.models.network import FlowNetwork
from semraft.models.running.network import HeadOutput
from semraft.models.running.settings import Settings, TopPadding
from semraft.sample import Estimate, Flow, FlowDataset, FlowSample
from semraft.sample.instances import Instances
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


def predict_processed(
    model: FlowNetwork,
    settings: Settings,
    objects: SampleObjects | None,
    sample: FlowSample,
    top_padding: TopPadding,
    outputs: Collection[HeadOutput],
) -> Estimate:
    """Predict a sample with the finish and the working resolution of the settings."""
    instances = objects and objects.objects_of(sample)
    pair = PairInputs(sample.image1, sample.image2, instances, (sample.labels1, sample.labels2))
    request = Request("last" if settings.fast else "all", top_padding=top_padding, outputs=outputs)
    return estimate_pair(model, pair, settings, request)


def finish_flow(
    sample: FlowSample, flow: Flow, settings: Settings, objects: SampleObjects | None
) -> Estimate:
    """Post-process the flow that another method has found for a sample."""
    pair = PairInputs(sample.image1, sample.image2, objects and objects.objects_of(sample), flow=flow)
    return finish_pair(pair, settings, Request())
