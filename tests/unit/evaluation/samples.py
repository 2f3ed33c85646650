"""Datasets of given samples, and head outputs of known quality."""

import dataclasses
from collections.abc import Sequence

import numpy as np

from semraft.sample import DamagedFile, Estimate, FlowDataset, FlowSample, Pair


def make_dataset(samples: Sequence[FlowSample | DamagedFile], name: str = "made") -> FlowDataset:
    def read(pair: Pair) -> FlowSample:
        found = samples[int(pair.id)]
        if isinstance(found, DamagedFile):
            raise found
        return dataclasses.replace(found, id=pair.id, scene=pair.scene, dataset=name)

    pairs = tuple(Pair(id=f"{i:03d}", scene=f"scene{i // 2}", files={}) for i in range(len(samples)))
    return FlowDataset(name=name, split="val", pairs=pairs, read=read, provides=frozenset())


def guess(sample: FlowSample) -> Estimate:
    """Return deterministic, mostly correct head outputs that include a class without ground-truth pixels."""
    rng = np.random.default_rng(sample.valid.shape[0])
    shape = sample.valid.shape
    labels = [
        np.where(rng.random(shape) < 0.7, np.where(truth == 255, 1, truth), rng.integers(0, 11, shape))
        for truth in (sample.labels1, sample.labels2)
    ]
    assert sample.occluded1 is not None
    return Estimate(
        flows=[sample.flow],
        occluded1=np.where(rng.random(shape) < 0.7, sample.occluded1, rng.random(shape) < 0.5),
        labels1=labels[0].astype(np.uint8),
        labels2=labels[1].astype(np.uint8),
    )


def perfect(sample: FlowSample) -> Estimate:
    """Return correct head outputs. Ignored pixels get an arbitrary class."""
    labels = [np.where(truth == 255, 3, truth).astype(np.uint8) for truth in (sample.labels1, sample.labels2)]
    return Estimate(flows=[sample.flow], occluded1=sample.occluded1, labels1=labels[0], labels2=labels[1])
