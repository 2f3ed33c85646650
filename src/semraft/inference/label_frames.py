"""The implementation of `semraft label`, which writes label images for a folder of frames or a video."""

from semraft.data.files.pictures import write_ids, write_image, write_palette
from semraft.data.frames import Frames
from semraft.data.labels.taxonomy import PALETTE
from semraft.labels.files.label_folders import INSTANCES_FOLDER
from semraft.labels.pretrained.label_folder import LabelFolder, name_file
from semraft.labels.pretrained.labeler import Labeler
from semraft.system.notices import option, warn
from semraft.system.progress_bar import ProgressBar


def write_labels(labeler: Labeler, frames: Frames, folder: LabelFolder) -> int:
    """Write `classes/NAME.png` and `instances/NAME.png` for each frame, and return the number of frames.

    The frames of a video are written too, as `frames/NAME.png`, so that the folder can be used for training.
    A frame whose files the user has corrected keeps them.

    Raises:
        ValueError: See `LabelFolder.check`.
    """
    kinds = ["classes", INSTANCES_FOLDER, *([] if frames.frames_per_s is None else ["frames"])]
    kept = folder.check(kinds)
    count = 0
    has_objects = bool(kept)
    for name, image in ProgressBar(frames.frames, total=frames.count, unit="frame"):
        count += 1
        if name in kept:
            continue
        labels = labeler(image)
        write_palette(folder.claim_frame("classes", name), labels.classes, PALETTE)
        write_ids(folder.claim_frame(INSTANCES_FOLDER, name), labels.instances)
        if "frames" in kinds:
            write_image(folder.claim_frame("frames", name), image)
        for kind in kinds:
            folder.confirm(name_file(kind, name))
        has_objects |= bool(labels.instances.any())
    if count and not has_objects:
        warn(f"{labeler.description} found no object in any frame: try a lower {option('min_score')}")
    return count
