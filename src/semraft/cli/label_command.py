"""The command `semraft label`."""

from pathlib import Path

from tyro.conf import Positional

from semraft.cli import fast_imports
from semraft.cli.frame_options import Every, FrameRange, print_left_out, video_cut
from semraft.cli.options import Device, Overwrite
from semraft.config.label_models import (
    DETECTOR,
    MASK_MODEL,
    LabelModel,
    MaskModel,
    MinScore,
    ObjectClasses,
    ObjectOptions,
)
from semraft.storage.output_places import require_output_folder


def label(
    inputs: Positional[tuple[Path, ...]],
    /,
    out: Path,
    model: LabelModel = DETECTOR,
    mask_model: MaskModel = MASK_MODEL,
    frames: FrameRange = None,
    every: Every = 1,
    device: Device = "auto",
    *,
    min_score: MinScore = None,
    object_classes: ObjectClasses = (),
    overwrite: Overwrite = False,
) -> int:
    """Label the people and vehicles in images or a video with a pretrained model.

    Writes OUT/classes/NAME.png and OUT/instances/NAME.png, and for a video also OUT/frames/NAME.png.
    `semraft predict --objects OUT`, `semraft data describe` and training read these files. The command needs
    the extra `labels`, and downloads the models on first use.

    Args:
        inputs: Image files, one folder, or one video.
        out: The folder to write to. To train on a folder of frames, pass that folder itself.
    """
    with fast_imports():
        from semraft.data.frames import single_frames
        from semraft.inference.label_frames import load_labeler, open_label_folder, write_labels

    footage = single_frames(inputs, video_cut(frames, every))
    require_output_folder(out)
    options = ObjectOptions(
        model=model, mask_model=mask_model, min_score=min_score, object_classes=object_classes
    )
    labeler = load_labeler(options, device)
    written = write_labels(labeler, footage, open_label_folder(out, inputs, footage, options, overwrite))
    print_left_out(footage.left_out, [*footage.notices, labeler.notice])
    print(f"labels: {out} ({written} of {footage.count} frames, model-labelled by {labeler.description})")
    return 1 if footage.damaged or not written else 0
