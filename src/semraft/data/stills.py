"""Recognition of the still images in a user's dataset, whose file roles can mean anything."""

from collections import defaultdict
from contextlib import suppress
from dataclasses import replace

import numpy as np

from semraft.sample import DamagedFile, FlowDataset, FlowSample, spread

SAMPLES_READ = 4
"""Number of samples that are read for each combination of roles."""


def has_one_frame(sample: FlowSample) -> bool:
    """Return whether a sample has neither a different second frame nor valid flow."""
    return not sample.valid.any() and np.array_equal(sample.image1, sample.image2)


def declare_stills(dataset: FlowDataset) -> FlowDataset:
    """Set `Pair.still` where it is undeclared and a pair lists frame 1, but neither frame 2 nor a flow.

    Only the dataset's reader knows what such files hold, so a few samples with the same roles decide.
    """
    undeclared = defaultdict(list)
    for number, pair in enumerate(dataset.pairs):
        if pair.still is None and "image1" in pair.files and pair.files.keys().isdisjoint(("image2", "flow")):
            undeclared[frozenset(pair.files)].append(number)
    pairs = list(dataset.pairs)
    for numbers in undeclared.values():
        still = _are_stills(dataset, spread(numbers, SAMPLES_READ))
        for number in numbers:
            pairs[number] = replace(pairs[number], still=still)
    if all(pair.still is None for pair in pairs):
        return dataset
    return replace(dataset, pairs=tuple(pairs), stills=all(pair.is_still for pair in pairs))


def _are_stills(dataset: FlowDataset, numbers: list[int]) -> bool:
    is_still = []
    for number in numbers:
        with suppress(DamagedFile):  # The command that reads the pair reports or skips it.
            is_still.append(has_one_frame(dataset[number]))
    return bool(is_still) and all(is_still)
