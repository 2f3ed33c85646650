"""Class and instance labels of an image, from a detection or segmentation model."""

from collections.abc import Iterable, Sequence
from functools import lru_cache, partial
from typing import Any, NamedTuple

import numpy as np
import torch
from jaxtyping import Int32

from semraft.config.label_models import DETECTOR, MASK_MODEL
from semraft.notices import option
from semraft.objects.detections import Detection, is_wanted, paint
from semraft.objects.instances import Instances, number_parts, split_into_parts
from semraft.objects.labeling.box_masks import masks_of_boxes
from semraft.objects.labeling.class_names import class_lookup, common_class
from semraft.objects.labeling.pretrained import load_pretrained
from semraft.ops.classes import THINGS
from semraft.sample import IGNORE_LABEL, Image, Labels, Mask

MIN_SCORE = 0.7
"""The default minimum score of DETR and YOLOS, whose softmax gives most true objects more than 0.9."""
MIN_SIGMOID_SCORE = 0.4
"""The default of detectors that score each class on its own, such as RT-DETR and D-FINE. Their authors use
0.3 to 0.5."""
MAX_COVERED_FRAC = 0.6
"""A mask is a duplicate if the masks with higher scores cover this fraction of it."""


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
        mask_model: A SAM or SAM 2 model that turns the boxes of a detector into masks. With None or
            "none", each object fills its box. It is not loaded for a segmentation model.
        device: The device to run the models on.
        min_score: The minimum score of a detector's objects. Default: a value that suits its family.
        classes: The names of the classes that are objects. Default: people and vehicles.

    Raises:
        ValueError: A model cannot be loaded or is of another kind, or it predicts none of the common classes.
    """

    def __init__(
        self,
        model: str = DETECTOR,
        mask_model: str | None = MASK_MODEL,
        device: torch.device | str = "cpu",
        min_score: float | None = None,
        classes: Sequence[str] = (),
    ) -> None:
        self.pretrained = load_pretrained(model, torch.device(device))
        if self.pretrained.task == "masks":
            raise ValueError(f"{model} predicts no classes: pass it as the mask model of a detector")
        config, is_detector = self.pretrained.model.config, self.pretrained.task == "detection"
        self.names: dict[int, str] = config.id2label
        self.lookup = class_lookup(self.names)
        self.wanted = [
            key
            for key, name in self.names.items()
            if (is_wanted(name, classes) or str(key) in classes if classes else self.lookup[key] in THINGS)
        ]
        unknown = sorted({name for key, name in self.names.items() if self.lookup[key] == IGNORE_LABEL})
        if not self.wanted and (classes or is_detector or (self.lookup == IGNORE_LABEL).all()):
            raise ValueError(
                f"{model} has no class such as {', '.join(classes) or 'person or car'}: choose with "
                f"{option('object_classes')} from `id2label` in its config.json "
                f"({', '.join(list(self.names.values())[:4])}, ...)"
            )
        self.notice = ""
        if unknown and not is_detector:  # Most detector classes are not traffic.
            self.notice = (
                f"{len(unknown)} classes of {model} are written as unlabeled: {', '.join(unknown[:8])}"
            )
            self.notice += ", ..." if len(unknown) > 8 else ""
        usual = MIN_SCORE if config.model_type in ("detr", "yolos") else MIN_SIGMOID_SCORE
        self.min_score = usual if min_score is None else min_score
        self.sam = None
        self.description = model
        if mask_model is not None and mask_model != "none" and is_detector:
            self.sam = load_pretrained(mask_model, torch.device(device))
            self.description = f"{model} and {mask_model}"
            if self.sam.task != "masks":
                raise ValueError(f"{mask_model} is not a SAM or SAM 2 model, such as {MASK_MODEL}")

    def __call__(self, image: Image) -> ImageLabels:
        """Return the labels of an RGB image `H W 3` of type uint8."""
        objects, classes = self.run(image)
        return ImageLabels(classes, objects.ids)

    @torch.inference_mode()
    def run(self, image: Image, max_side: int | None = None) -> tuple[Instances, Labels]:
        """Return the objects of an image, and the common class of each pixel.

        `max_side` limits the longer side of the input of DETR and SAM 2, which work at any size.
        """
        model, processor, task = self.pretrained
        options: dict[str, Any] = {"return_tensors": "pt", "input_data_format": "channels_last"}
        if max_side and model.config.model_type == "detr" and (processor.size.longest_edge or 0) > max_side:
            options["size"] = dict(processor.size) | {"longest_edge": max_side}
        inputs = processor(images=image, **options)
        outputs, size = model(**inputs.to(model.device)), image.shape[:2]
        if task == "detection":
            objects = paint(self._detections(outputs, image, max_side), size)
            common = [IGNORE_LABEL, *map(common_class, objects.classes or ())]
            return objects, np.array(common, np.uint8)[objects.ids]
        if task == "semantic":
            (found,) = processor.post_process_semantic_segmentation(outputs, target_sizes=[size])
            return self._segments(found.cpu().numpy(), {key: key for key in self.names})
        (found,) = processor.post_process_panoptic_segmentation(
            outputs, label_ids_to_fuse=set(self.names) - set(self.wanted), target_sizes=[size]
        )
        class_of = {segment["id"]: segment["label_id"] for segment in found["segments_info"]}
        return self._segments(found["segmentation"].cpu().numpy().astype(np.int32), class_of)

    def _detections(self, outputs: Any, image: Image, max_side: int | None) -> list[Detection]:
        (found,) = self.pretrained.processor.post_process_object_detection(
            outputs, threshold=self.min_score, target_sizes=[image.shape[:2]]
        )
        rows = zip(*(found[key].tolist() for key in ("boxes", "labels", "scores")), strict=True)
        boxes = [
            Detection(tuple(box), self.names[key], score) for box, key, score in rows if key in self.wanted
        ]
        if self.sam is None or not boxes:
            return boxes
        masks = masks_of_boxes(self.sam, image, np.array([one.box for one in boxes]), max_side)
        return without_duplicates(zip(boxes, masks, strict=True))

    def _segments(self, segments: np.ndarray, class_of: dict[int, int]) -> tuple[Instances, Labels]:
        """Convert an image of segments, given the model's class of each."""
        classes, ids = np.full(segments.shape, IGNORE_LABEL, np.uint8), np.zeros(segments.shape, np.int32)
        names: list[str] = []
        for segment in class_of.keys() & set(np.unique(segments).tolist()):
            key, mask = class_of[segment], segments == segment
            classes[mask] = self.lookup[key]
            if key in self.wanted:
                # A model that was trained without instances gives all objects of a class one segment.
                parts = number_parts(mask) if list(class_of.values()).count(key) == 1 else mask
                ids[mask] = parts[mask] + len(names)
                names += [self.names[key]] * int(parts.max())
        return Instances(ids, tuple(names)), classes


def without_duplicates(found: Iterable[tuple[Detection, Mask]]) -> list[Detection]:
    """Give each detection its mask, unless detections with higher scores already cover most of that mask.

    A detector often finds a distant car several times, with boxes that differ more than their masks do.
    """
    kept, covered = {}, np.zeros((1, 1), bool)
    for at, (one, mask) in sorted(enumerate(found), key=lambda item: -(item[1][0].score or 0)):
        if np.count_nonzero(mask & covered) < MAX_COVERED_FRAC * np.count_nonzero(mask):
            kept[at], covered = one._replace(outline=partial(np.asarray, mask)), mask | covered
    return [kept[at] for at in sorted(kept)]


shared_labeler = lru_cache(maxsize=1)(Labeler)
"""Creates a `Labeler`, or returns the last one if its arguments are the same, so that models load once."""


def instances_of_classes(classes: Labels) -> Int32[np.ndarray, "H W"]:
    """Number the connected regions of each class of people and vehicles, from 1. Other pixels are 0."""
    return split_into_parts(np.where(np.isin(classes, THINGS), classes, 0))[0]
