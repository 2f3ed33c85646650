"""Class and instance labels of an image, from a detection or segmentation model."""

from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

import cv2
import numpy as np
import torch
from jaxtyping import Float, Int32

from semraft.config.label_models import DETECTOR, MASK_MODEL
from semraft.objects.labeling.box_masks import masks_of_boxes
from semraft.objects.labeling.class_names import class_lookup
from semraft.objects.labeling.pretrained import load_pretrained
from semraft.ops.classes import THINGS
from semraft.sample import IGNORE_LABEL, Image, Labels, Mask

MIN_SCORE = 0.7
"""Minimum confidence of a detection."""


class ImageLabels(NamedTuple):
    """The labels of one image."""

    classes: Labels
    """Class ids of `ops.classes.CLASSES`; 255 where the model predicts none of them."""
    instances: Int32[np.ndarray, "H W"]
    """The instance id of each person or vehicle, starting at 1. All other pixels are 0."""


class Labeler:
    """Label images with a pretrained model of the `transformers` library.

    Args:
        model: A model for object detection, semantic segmentation or panoptic segmentation: its name on the
            Hugging Face Hub, or a folder. Its class names are mapped to the common classes.
        mask_model: A Segment Anything model that turns the boxes of a detector into masks. If None, each
            object fills its box. It is not loaded for a segmentation model.
        device: The device to run the models on.

    Raises:
        ValueError: A model cannot be loaded or is of another kind, or it predicts none of the common classes.
    """

    def __init__(
        self, model: str = DETECTOR, mask_model: str | None = MASK_MODEL, device: torch.device | str = "cpu"
    ) -> None:
        self.pretrained = load_pretrained(model, torch.device(device))
        if self.pretrained.task == "masks":
            raise ValueError(f"{model} predicts no classes: pass it as the mask model of a detector")
        names = self.pretrained.model.config.id2label
        self.lookup = class_lookup(names)
        unknown = sorted({name for key, name in names.items() if self.lookup[key] == IGNORE_LABEL})
        useful = THINGS if self.pretrained.task == "detection" else range(IGNORE_LABEL)
        if not np.isin(self.lookup, useful).any():
            raise ValueError(
                f"{model} has no known class name ({', '.join(unknown[:4])}, ...): `id2label` in "
                "its config.json must use names such as road, person and car"
            )
        self.notice = ""
        if unknown and self.pretrained.task != "detection":  # Most detector classes are not traffic.
            self.notice = (
                f"{len(unknown)} classes of {model} are written as unlabeled: {', '.join(unknown[:8])}"
            )
            self.notice += ", ..." if len(unknown) > 8 else ""
        self.sam = None
        self.description = model
        if mask_model is not None and self.pretrained.task == "detection":
            self.sam = load_pretrained(mask_model, torch.device(device))
            self.description = f"{model} and {mask_model}"
            if self.sam.task != "masks":
                raise ValueError(f"{mask_model} is not a Segment Anything model, such as {MASK_MODEL}")

    @torch.inference_mode()
    def __call__(self, image: Image) -> ImageLabels:
        """Return the labels of an RGB image `H W 3` of type uint8."""
        model, processor, task = self.pretrained
        inputs = processor(images=image, return_tensors="pt", input_data_format="channels_last")
        outputs, size = model(**inputs.to(model.device)), image.shape[:2]
        if task == "detection":
            return _paint(self._detections(outputs, image), size)
        if task == "panoptic":
            return _paint(self._segments(outputs, size), size)
        (class_ids,) = processor.post_process_semantic_segmentation(outputs, target_sizes=[size])
        classes = self.lookup[class_ids.cpu().numpy()]
        return ImageLabels(classes, instances_of_classes(classes))

    def _detections(self, outputs: Any, image: Image) -> Iterator[tuple[int, Mask]]:
        """Yield the class and mask of each detected person or vehicle, from far to near."""
        (found,) = self.pretrained.processor.post_process_object_detection(
            outputs, threshold=MIN_SCORE, target_sizes=[image.shape[:2]]
        )
        classes, boxes = self.lookup[found["labels"].cpu().numpy()], found["boxes"].cpu().numpy()
        # On a road, the object whose box ends lower is nearer and covers the others.
        order = [index for index in np.argsort(boxes[:, 3], kind="stable") if classes[index] in THINGS]
        if self.sam is not None and order:
            masks = masks_of_boxes(self.sam, image, boxes[order])
        else:
            masks = (_filled_box(box, image.shape[:2]) for box in boxes[order])
        return zip(classes[order].tolist(), masks, strict=True)

    def _segments(self, outputs: Any, size: tuple[int, ...]) -> Iterator[tuple[int, Mask]]:
        """Yield the class and mask of each segment of a panoptic model."""
        stuff = set(np.flatnonzero(~np.isin(self.lookup, THINGS)).tolist())
        (found,) = self.pretrained.processor.post_process_panoptic_segmentation(
            outputs, label_ids_to_fuse=stuff, target_sizes=[size]
        )
        segments = found["segmentation"].cpu().numpy()
        for segment in found["segments_info"]:
            yield int(self.lookup[segment["label_id"]]), segments == segment["id"]


def instances_of_classes(classes: Labels) -> Int32[np.ndarray, "H W"]:
    """Number the connected regions of each class of people and vehicles, from 1. Other pixels are 0."""
    instances = np.zeros(classes.shape, np.int32)
    for class_id in THINGS:
        mask = classes == class_id
        instances[mask] = cv2.connectedComponents(mask.astype(np.uint8))[1][mask] + instances.max()
    return instances


def _filled_box(box: Float[np.ndarray, " 4"], size: tuple[int, ...]) -> Mask:
    left, top, right, bottom = np.rint(box).astype(int).clip(min=0)
    mask = np.zeros(size, bool)
    mask[top:bottom, left:right] = True
    return mask


def _paint(regions: Iterable[tuple[int, Mask]], size: tuple[int, ...]) -> ImageLabels:
    """Paint the regions in order into a label map, and assign instance ids to people and vehicles."""
    classes, instances = np.full(size, IGNORE_LABEL, np.uint8), np.zeros(size, np.int32)
    count = 0
    for class_id, mask in regions:
        count += class_id in THINGS
        classes[mask], instances[mask] = class_id, count if class_id in THINGS else 0
    return ImageLabels(classes, instances)
