"""The public function that finds the objects of an image."""

from collections.abc import Sequence

import torch

from semraft import runtime
from semraft.config.label_models import DETECTOR, MASK_MODEL, class_names
from semraft.inference.conversions import AnyImage, to_image_pairs
from semraft.inference.objects.pretrained.labeler import shared_labeler
from semraft.sample.instances import Instances


def label(
    image: AnyImage,
    model: str = DETECTOR,
    mask_model: str | None = MASK_MODEL,
    *,
    min_score: float | None = None,
    object_classes: Sequence[str] = (),
    device: str | torch.device = "auto",
) -> Instances:
    """Find the people and vehicles in an image with a pretrained model, as `semraft label` does.

    It needs the extra `labels`. The models are downloaded on first use, and stay loaded for the next call.

    Args:
        image: One image, as for `predict`.
        model: A detection or segmentation model: its name on the Hugging Face Hub, or a folder.
        mask_model: The SAM or SAM 2 model that turns a detector's boxes into masks, or None to keep boxes.
        min_score: The minimum score of a detection. Default: a value that suits the model.
        object_classes: The names of the classes to find. Default: people and vehicles.
        device: The device to run the models on: "auto", "cpu" or "cuda".

    Returns:
        The objects, which `predict` and `refine_flow` take as `objects`.

    Raises:
        ValueError: The image has a wrong type, or a model cannot be loaded or is not supported.

    Examples:
        >>> semraft.label("frame.png").classes  # doctest: +SKIP
        ('car', 'car', 'person')
    """
    (array, _), *others = to_image_pairs(image, image)
    if others:
        raise ValueError("image: expected one image, got a batch")
    classes = class_names(object_classes)
    labeler = shared_labeler(model, mask_model, runtime.choose_device(str(device)), min_score, classes)
    return labeler.run(array)[0]
