"""The implementation of `semraft label`, which writes label images for a folder of frames or a video."""

from semraft.data.files.pictures import write_ids, write_image, write_palette
from semraft.data.frames import Frames
from semraft.data.labels.taxonomy import PALETTE
from semraft.inference.objects.labeling.label_folder import LabelFolder
from semraft.inference.objects.labeling.labeler import Labeler
from semraft.inference.objects.readers.label_folders import INSTANCES_FOLDER
from semraft.system.notices import option, warn
from semraft.system.progress_bar import ProgressBar


def write_labels(labeler: Labeler, frames: Frames, folder: LabelFolder) -> int:
    """Write `classes/NAME.png` and `instances/NAME.png` for each frame, and return the number of frames.

    The frames of a video are written too, as `frames/NAME.png`, so that the folder can be used for training.

    Raises:
        ValueError: A file that semraft did not write would be overwritten, or the folder would mix
            the labels of different settings.
    """
    kinds = ["classes", INSTANCES_FOLDER, *([] if frames.frames_per_s is None else ["frames"])]
    folder.check([f"{kind}/{name}.png" for name in frames.names for kind in kinds])
    count = 0
    has_objects = False
    for name, image in ProgressBar(frames.frames, total=frames.count, unit="frame"):
        labels = labeler(image)
        write_palette(folder.claim(f"classes/{name}.png"), labels.classes, PALETTE)
        instances = f"{INSTANCES_FOLDER}/{name}.png"
        write_ids(folder.claim(instances), labels.instances)
        folder.record_request(instances)
        if "frames" in kinds:
            write_image(folder.claim(f"frames/{name}.png"), image)
        count += 1
        has_objects |= bool(labels.instances.any())
    if count and not has_objects:
        warn(f"{labeler.description} found no object in any frame: try a lower {option('min_score')}")
    return count
