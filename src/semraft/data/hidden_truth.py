"""Hidden flow truth: a data set as if it had none in places, for studies of learning from labels alone."""

import dataclasses
from collections.abc import Collection
from functools import partial
from typing import Literal

import numpy as np

from semraft.data.loader import limit_pairs
from semraft.runs.schema import condition_of
from semraft.sample import IGNORE_LABEL, FlowDataset, FlowSample, required


def hide_truth(
    dataset: FlowDataset,
    truth: Literal["all", "static"],
    truth_frac: float,
    draw_seed: int,
    no_truth_in: Collection[str] = (),
) -> FlowDataset:
    """The data set for a training without the flow truth of moving objects (`static`), of all but a part of
    its pairs, and of the conditions `no_truth_in`.

    Pictures, labels and occlusion stay as they are. So truth is taken out of augmented samples alone
    (`FlowDataset.hide`): by it augmentation knows what leaves the crop. No data set marks what moves in frame
    2: where anything is hidden, backward flow is left out.

    Raises:
        ValueError: `static`, and the data set does not mark moving objects.
    """
    if truth == "all" and truth_frac == 1 and not no_truth_in:
        return dataset
    if truth == "static" and "moving1" not in dataset.provides:
        raise ValueError(
            f"--data.truth static: data set {dataset.name!r} does not mark moving objects: train on world or "
            f"virtual-kitti, which do"
        )
    pairs = round(truth_frac * len(dataset))
    drawn = limit_pairs(dataset, pairs, draw_seed).pairs if pairs else ()
    with_truth = {pair.id for pair in drawn if condition_of(pair.id) not in no_truth_in}
    return dataclasses.replace(
        dataset,
        # A function of the module, no closure: a loader process that is spawned gets it pickled.
        hide=partial(_without_truth, with_truth, truth),
        provides=dataset.provides - {"backward_flow", "backward_valid"},
    )


def pictures_only(dataset: FlowDataset) -> FlowDataset:
    """The data set for a training on its pictures alone: no valid flow, no occlusion, every label ignored.

    It has labels even if its files have none, so that the other sets of a mixture keep theirs.
    """
    return dataclasses.replace(dataset, hide=_pictures_of, provides=frozenset({"labels1", "labels2"}))


def _pictures_of(sample: FlowSample) -> FlowSample:
    ignored = np.full(sample.valid.shape, IGNORE_LABEL, np.uint8)
    return FlowSample(
        id=sample.id,
        scene=sample.scene,
        dataset=sample.dataset,
        image1=sample.image1,
        image2=sample.image2,
        flow=np.zeros_like(sample.flow),
        valid=np.zeros_like(sample.valid),
        labels1=ignored,
        labels2=ignored,
    )


def _without_truth(with_truth: set[str], truth: Literal["all", "static"], sample: FlowSample) -> FlowSample:
    """A sample with the flow truth that it may keep: none, all, or that of what stands; none backwards."""
    known = np.full_like(sample.valid, sample.id in with_truth)
    if truth == "static":
        known &= ~required(sample.moving1)
    valid, noc = sample.valid & known, None if sample.valid_noc is None else sample.valid_noc & known
    flow = np.where(valid[..., None], sample.flow, np.float32(0))
    hidden = {"flow": flow, "valid": valid, "valid_noc": noc, "backward_flow": None, "backward_valid": None}
    return dataclasses.replace(sample, **hidden)
