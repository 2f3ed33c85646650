"""All files that are read for a dataset, which no output may replace."""

from pathlib import Path

from semraft.data.datasets import flying_chairs, kitti_raw
from semraft.sample import FlowDataset
from semraft.sample.datasets import files_of, frame_files


def input_files(dataset: FlowDataset) -> list[Path]:
    """List the files of a dataset's pairs, and the lists and calibrations that its reader looks for."""
    files = files_of(dataset)
    for folder in {frame.absolute().parent for pair in dataset.pairs for frame in frame_files(pair)}:
        if dataset.name == "flying-chairs":
            files += [
                place / name for place in (folder, *folder.parents[:2]) for name in flying_chairs.SPLIT_FILES
            ]
        elif dataset.name in ("kitti-raw", "kitti-raw-moving"):
            files += kitti_raw.files_of_drive(folder.parent.parent)
    return files
