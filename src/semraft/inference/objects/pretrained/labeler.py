"""Class and instance labels of an image, from a detection or segmentation model."""

from collections.abc import Iterable, Sequence
from functools import lru_cache, partial
from typing import Any, NamedTuple

import numpy as np
import torch
from jaxtyping import Bool, Float, Int32

from semraft.config.label_models import DETECTOR, MASK_MODEL
from semraft.data.labels.synonyms import VEHICLES, class_lookup, common_class
from semraft.data.objects.detections import Detection, is_wanted, mark_possible_cars, paint
from semraft.data.objects.ids import split_into_parts
from semraft.inference.objects.pretrained.box_masks import masks_of_boxes
from semraft.inference.objects.pretrained.fovea import Fovea
from semraft.inference.objects.pretrained.loading import load_pretrained
from semraft.ops.classes import THINGS
from semraft.ops.kernels.backends import autocast
from semraft.sample import IGNORE_LABEL, Image, Labels, Mask
from semraft.sample.instances import Instances, box_overlaps, number_parts
from semraft.system.notices import join_some, option

MIN_SCORE = 0.7
"""The default minimum score of DETR and YOLOS, whose softmax gives most true objects more than 0.9."""
MIN_SIGMOID_SCORE = 0.4
"""The default of detectors that score each class on its own, such as RT-DETR and D-FINE. Their authors use
0.3 to 0.5."""
MAX_COVERED_FRAC = 0.6
"""A mask is a duplicate if the masks with higher scores cover this fraction of it."""
VIEW_MARGINS_PX = -1.0, -1.5, 1.0, 1.5
"""In a view as small as a fovea's, DETR's boxes are this much tighter than in the whole frame."""
MAX_INSIDE_FRAC = 0.8
"""A vehicle with this fraction in the box of a better one is a part of it, unless it is in front."""
NEARER_FRAC = 0.15
"""A vehicle is nearer than another if its foot is lower by this fraction of its height."""
TOWERING_FRAC = 0.5
"""It towers above the other if this fraction of its height is above the other's roof."""
MAX_OVERLAP = 0.5
"""A box is a duplicate if it has this intersection over union with a box of a higher score."""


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
        config = self.pretrained.model.config
        self.is_detector = self.pretrained.task == "detection"
        self.names: dict[int, str] = config.id2label
        self.lookup = class_lookup(self.names)
        self.wanted = [
            key
            for key, name in self.names.items()
            if (is_wanted(name, classes) or str(key) in classes if classes else self.lookup[key] in THINGS)
        ]
        unknown = sorted({name for key, name in self.names.items() if self.lookup[key] == IGNORE_LABEL})
        if not self.wanted and (classes or self.is_detector or (self.lookup == IGNORE_LABEL).all()):
            raise ValueError(
                f"{model} has no class such as {', '.join(classes) or 'person or car'}: choose with "
                f"{option('object_classes')} from `id2label` in its config.json "
                f"({', '.join(list(self.names.values())[:4])}, ...)"
            )
        self.notice = ""
        if unknown and not self.is_detector:  # Most detector classes are not traffic.
            self.notice = (
                f"{len(unknown)} classes of {model} are written as unlabeled: {join_some(unknown, 8)}"
            )
        usual = MIN_SCORE if config.model_type in ("detr", "yolos") else MIN_SIGMOID_SCORE
        self.min_score = usual if min_score is None else min_score
        self.sam = None
        self.description = model
        if mask_model is not None and mask_model != "none" and self.is_detector:
            try:
                self.sam = load_pretrained(mask_model, torch.device(device))
            except ValueError as error:
                raise ValueError(
                    f"{error}. {option('mask_model')} names another mask model, such as "
                    f"facebook/sam-vit-base, and {option('mask_model', 'none')} uses the boxes"
                ) from error
            self.description = f"{model} and {mask_model}"
            if self.sam.task != "masks":
                raise ValueError(f"{mask_model} is not a SAM or SAM 2 model, such as {MASK_MODEL}")

    def __call__(self, image: Image) -> ImageLabels:
        """Return the labels of an RGB image `H W 3` of type uint8."""
        objects, classes = self.run(image)
        return ImageLabels(classes, objects.ids)

    def run(self, image: Image, max_side: int | None = None) -> tuple[Instances, Labels]:
        """Return the objects of an image, and the common class of each pixel.

        `max_side` limits the longer side of the input of DETR and SAM 2, which work at any size.
        """
        size = image.shape[:2]
        if self.is_detector:
            objects = self.outline(self.detect(image, max_side), image, max_side)
            common = [IGNORE_LABEL, *map(common_class, objects.classes or ())]
            return objects, np.array(common, np.uint8)[objects.ids]
        _, processor, task = self.pretrained
        with self.pretrained.running():
            outputs = self._predict(image, max_side)
            if task == "semantic":
                (segmentation,) = processor.post_process_semantic_segmentation(outputs, target_sizes=[size])
                return self._segments(segmentation.cpu().numpy(), {key: key for key in self.names})
            (segmentation,) = processor.post_process_panoptic_segmentation(
                outputs, label_ids_to_fuse=set(self.names) - set(self.wanted), target_sizes=[size]
            )
            class_of = {segment["id"]: segment["label_id"] for segment in segmentation["segments_info"]}
            return self._segments(segmentation["segmentation"].cpu().numpy().astype(np.int32), class_of)

    def detect(self, image: Image, max_side: int | None = None) -> list[Detection]:
        """Return the boxes that a detector finds in an image."""
        with self.pretrained.running():
            (prediction,) = self.pretrained.processor.post_process_object_detection(
                self._predict(image, max_side), threshold=self.min_score, target_sizes=[image.shape[:2]]
            )
            rows = zip(*(prediction[key].tolist() for key in ("boxes", "labels", "scores")), strict=True)
        return [
            Detection(tuple(box), self.names[key], score) for box, key, score in rows if key in self.wanted
        ]

    @property
    def takes_any_size(self) -> bool:
        """Whether the model is DETR, whose time falls with the size of its input."""
        return self.is_detector and self.pretrained.model.config.model_type == "detr"

    def detect_in_view(self, image: Image, fovea: Fovea, precision: str = "float32") -> list[Detection]:
        """Return the boxes that DETR finds in the view of a fovea, in the pixels of the image."""
        model, processor, _ = self.pretrained
        view = fovea.view(image)
        with self.pretrained.running():
            inputs = processor(
                images=view, do_resize=False, return_tensors="pt", input_data_format="channels_last"
            )
            with autocast(model.device, precision):
                queries = model.model(**inputs.to(model.device)).last_hidden_state[0]
            # The heads stay in float32, because bfloat16 would round a box to several pixels.
            shares = model.class_labels_classifier(queries.float()).softmax(-1)[:, self.wanted].cpu().numpy()
            centers, sizes = np.split(
                model.bbox_predictor(queries.float()).sigmoid().cpu().numpy(), 2, axis=1
            )
        boxes = np.c_[centers - sizes / 2, centers + sizes / 2] * (view.shape[1::-1] * 2) + VIEW_MARGINS_PX
        # A van that is half a car and half a truck is certainly an object.
        return [
            Detection(fovea.to_frame(box), self.names[self.wanted[share.argmax()]], float(share.sum()))
            for box, share in zip(boxes, shares, strict=True)
            if share.sum() > self.min_score
        ]

    def outline(self, boxes: list[Detection], image: Image, max_side: int | None = None) -> Instances:
        """Return the objects in a detector's boxes, with their masks if there is a mask model."""
        if self.sam is None or not boxes:
            return paint(boxes, image.shape)
        with self.sam.running():
            masks = masks_of_boxes(
                self.sam, image, np.array([detection.box for detection in boxes]), max_side
            )
            return paint(without_duplicates(zip(mark_possible_cars(boxes), masks, strict=True)), image.shape)

    def _predict(self, image: Image, max_side: int | None) -> Any:
        model, processor, _ = self.pretrained
        options: dict[str, Any] = {"return_tensors": "pt", "input_data_format": "channels_last"}
        if max_side and model.config.model_type == "detr" and (processor.size.longest_edge or 0) > max_side:
            options["size"] = dict(processor.size) | {"longest_edge": max_side}
        return model(**processor(images=image, **options).to(model.device))

    def _segments(self, segments: np.ndarray, class_of: dict[int, int]) -> tuple[Instances, Labels]:
        """Convert an image of segments, given the model's class of each."""
        classes, ids = np.full(segments.shape, IGNORE_LABEL, np.uint8), np.zeros(segments.shape, np.int32)
        names: list[str] = []
        are_regions: list[bool] = []
        for segment in class_of.keys() & set(np.unique(segments).tolist()):
            key, mask = class_of[segment], segments == segment
            classes[mask] = self.lookup[key]
            if key in self.wanted:
                # A model that was trained without instances gives all objects of a class one segment.
                is_region = list(class_of.values()).count(key) == 1
                parts = number_parts(mask) if is_region else mask
                ids[mask] = parts[mask] + len(names)
                names += [self.names[key]] * int(parts.max())
                are_regions += [is_region] * int(parts.max())
        return Instances(ids, tuple(names), is_region=np.array(are_regions, bool)), classes


def without_duplicates(candidates: Iterable[tuple[Detection, Mask]]) -> list[Detection]:
    """Give each detection its mask, unless detections with higher scores already cover most of that mask.

    A detector often finds a distant car several times, with boxes that differ more than their masks do.
    """
    distinct, covered = {}, np.zeros((1, 1), bool)
    for index, (detection, mask) in sorted(enumerate(candidates), key=lambda pair: -(pair[1][0].score or 0)):
        if np.count_nonzero(mask & covered) < MAX_COVERED_FRAC * np.count_nonzero(mask):
            distinct[index], covered = detection._replace(outline=partial(np.asarray, mask)), mask | covered
    return [distinct[index] for index in sorted(distinct)]


def without_overlaps(detections: list[Detection]) -> list[Detection]:
    """Keep the best of the boxes that show one object, or that cannot both be vehicles."""
    ranked = sorted(mark_possible_cars(detections), key=lambda detection: -(detection.score or 0))
    boxes = np.array([detection.box for detection in ranked]).reshape(-1, 4)
    overlaps = box_overlaps(boxes, boxes)
    sizes = boxes[:, 2:] - boxes[:, :2]
    areas = sizes.prod(axis=1)
    intersection = overlaps / (1 + overlaps) * (areas[:, None] + areas)
    is_inside = intersection > MAX_INSIDE_FRAC * areas[:, None]
    is_in_front = (boxes[:, None, 3] > boxes[:, 3] - sizes[:, 1] / 4) & (
        sizes[:, None, 1] < 0.7 * sizes[:, 1]
    )
    is_vehicle = np.array([common_class(detection.name) in VEHICLES for detection in ranked], bool)
    is_part = is_inside & ~is_in_front
    conflicts = (is_part | (is_inside.T & _would_hide(boxes))) & is_vehicle & is_vehicle[:, None]
    kept_indices: list[int] = []
    for index, repeats in enumerate((overlaps > MAX_OVERLAP) | conflicts):
        if not repeats[kept_indices].any():
            kept_indices.append(index)
    return [ranked[index] for index in kept_indices]


def _would_hide(boxes: Float[np.ndarray, "N 4"]) -> Bool[np.ndarray, "N N"]:
    """Return whether each row's vehicle is nearer than each column's, and towers above it.

    The far one cannot be seen inside such a box, so a box that shows it is a building or a reflection.
    """
    tops = boxes[:, 1]
    feet = boxes[:, 3]
    heights = (feet - tops)[:, None]
    is_nearer = feet[:, None] - feet > NEARER_FRAC * heights
    towers = tops - tops[:, None] > TOWERING_FRAC * heights
    return np.asarray(is_nearer & towers)


shared_labeler = lru_cache(maxsize=1)(Labeler)
"""Creates a `Labeler`, or returns the last one if its arguments are the same, so that models load once."""


def instances_of_classes(classes: Labels) -> Int32[np.ndarray, "H W"]:
    """Number the connected regions of each class of people and vehicles, from 1. Other pixels are 0."""
    return split_into_parts(np.where(np.isin(classes, THINGS), classes, 0))[0]
