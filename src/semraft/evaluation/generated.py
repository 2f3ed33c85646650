"""Recognize generated frames that lie in the layout of a real dataset."""

import os

from semraft.data.synthetic.world.export import ANSWERS
from semraft.sample import FlowDataset
from semraft.sample.datasets import frame_files
from semraft.storage.paths import absolute_path


def has_generated_files(dataset: FlowDataset) -> bool:
    """Return whether `semraft data synthesize` has written the frames of a dataset."""
    frames = (absolute_path(file) for pair in dataset.pairs[:1] for file in frame_files(pair))
    return any(os.path.isfile(folder / ANSWERS) for frame in frames for folder in frame.parents)
