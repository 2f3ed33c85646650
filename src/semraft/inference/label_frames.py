"""The implementation of `semraft label`, which writes label images for a folder of frames or a video."""

from collections.abc import Sequence
from pathlib import Path

from semraft import runtime
from semraft.config.label_models import ObjectOptions
from semraft.data.files.pictures import write_ids, write_image, write_palette
from semraft.data.frames import Frames
from semraft.data.frames.image_files import name_frames
from semraft.data.labels.taxonomy import PALETTE
from semraft.data.objects.files.label_folders import INSTANCES_FOLDER
from semraft.inference.objects.pretrained.label_folder import LabelFolder, LabelRequest, name_file
from semraft.inference.objects.pretrained.labeler import Labeler
from semraft.inference.requests import digest_frames, object_entries
from semraft.storage.digests import digest
from semraft.storage.hashes import digest_files
from semraft.system.notices import option, warn
from semraft.system.progress_bar import ProgressBar


def load_labeler(options: ObjectOptions, device: str) -> Labeler:
    """Load the models that the options name."""
    where = runtime.choose_device(device)
    return Labeler(options.model, options.mask_model, where, options.min_score, options.object_classes)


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


def open_label_folder(
    out: Path, inputs: Sequence[Path], frames: Frames, options: ObjectOptions, overwrite: bool
) -> LabelFolder:
    """Open the output folder for `semraft label`, which has selected `frames` from its inputs."""
    content = digest_frames(filter(Path.is_file, inputs))
    entries = object_entries("detect", options, None)
    request = LabelRequest(
        input=digest(sorted(path.resolve() for path in inputs)),
        settings=digest(entries, content),
    )
    stated = {
        "model" if name == "content" else name: text for name, text in entries.items() if "model" not in name
    }
    if frames.frames_per_s is not None:
        return LabelFolder(out, request, dict.fromkeys(frames.names, content), stated, overwrite)
    named = name_frames(inputs[0], []) if inputs[0].is_dir() else dict(zip(inputs, frames.names, strict=True))
    selected = set(frames.names)
    sources = {name: digest_files([path]) for path, name in named.items() if name in selected}
    folder = LabelFolder(out, request, sources, stated, overwrite)
    folder.protect(named)
    return folder
