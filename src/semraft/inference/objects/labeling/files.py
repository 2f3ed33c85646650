"""The implementation of `semraft label`, which writes label images for a folder of frames or a video."""

from pathlib import Path

from tqdm import tqdm

from semraft.data.files.pictures import write_ids, write_image, write_palette
from semraft.data.frames import Frames
from semraft.data.labels.taxonomy import PALETTE
from semraft.inference.objects.file_source import INSTANCES_FOLDER
from semraft.inference.objects.labeling.labeler import Labeler
from semraft.notices import option, warn
from semraft.storage.output_folder import OutputFolder


def write_labels(labeler: Labeler, frames: Frames, out: Path) -> int:
    """Write `classes/NAME.png` and `instances/NAME.png` for each frame, and return the number of frames.

    The frames of a video are written too, as `frames/NAME.png`, so that the folder can be used for training.

    Raises:
        ValueError: A file that semraft did not write would be overwritten.
    """
    folder, count, has_objects = OutputFolder(out), 0, False
    for name, image in tqdm(frames.frames, total=frames.count, unit="frame"):
        classes_path, instances_path = (
            folder.claim(f"{kind}/{name}.png") for kind in ("classes", INSTANCES_FOLDER)
        )
        labels = labeler(image)
        write_palette(classes_path, labels.classes, PALETTE)
        write_ids(instances_path, labels.instances)
        if frames.frames_per_s is not None:
            write_image(folder.claim(f"frames/{name}.png"), image)
        count, has_objects = count + 1, has_objects or bool(labels.instances.any())
    if count and not has_objects:
        warn(f"{labeler.description} found no object in any frame: try a lower {option('min_score')}")
    return count
