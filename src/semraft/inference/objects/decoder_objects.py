"""The people and vehicles in the classes of a network's decoder, as objects for the scene geometry."""

import numpy as np

from semraft.config.label_models import ObjectOptions
from semraft.data.labels.synonyms import VEHICLES, common_class
from semraft.data.objects.files.matching import FrameKey
from semraft.data.objects.ids import as_regions, split_into_parts
from semraft.data.objects.own_vehicle import without_own_vehicle
from semraft.models.network import FlowNetwork
from semraft.models.running.segmentation import ClassScores, class_probabilities, require_decoder, to_labels
from semraft.models.running.settings import Settings
from semraft.ops.class_lists import common_lookup, find_class, quote_names
from semraft.ops.classes import CLASSES, THINGS
from semraft.sample import ClassList, Image, Mask
from semraft.sample.geometry.sizes import resize_mask
from semraft.sample.instances import Instances
from semraft.system.notices import option

MIN_AREA_FRAC = 0.0005
"""A region that covers a smaller fraction of the frame is not an object."""
MIN_SCORE = 0.6
"""The default for the mean probability that a region needs."""
_GROUPS = VEHICLES, tuple(label for label in THINGS if label not in VEHICLES)
"""Classes whose adjacent regions form one object. A van is often part truck, and a cyclist part person."""


class DecoderSource:
    """The connected regions of people and vehicles that a decoder finds. Touching vehicles form one region.

    Raises:
        ValueError: The network has no decoder, or an option does not apply to it.
    """

    description = "model-labelled by the network's decoder"
    fingerprint = "decoder"
    every = 1
    skipped = frozenset[FrameKey]()

    def __init__(
        self, network: FlowNetwork, settings: Settings, options: ObjectOptions = ObjectOptions()
    ) -> None:
        require_decoder(network, option("objects", "decoder"))
        for name in ("objects_format", "objects_start", "objects_step", "detect_every"):
            if getattr(options, name) != getattr(ObjectOptions(), name):
                raise ValueError(f"{option(name)} has no effect with {option('objects', 'decoder')}: omit it")
        self.network = network
        self._settings = settings
        self._min_score = MIN_SCORE if options.min_score is None else options.min_score
        self._common = common_lookup(network.class_list)
        things = np.flatnonzero(np.isin(self._common, THINGS)).tolist()
        if not things:
            names = quote_names(network.class_list)
            raise ValueError(
                f"{option('objects', 'decoder')}: none of the classes {names} is "
                f"a person or a vehicle; use {option('objects', 'detect')}, or train with one of "
                f"{', '.join(CLASSES[thing].name for thing in THINGS)} in the column `common` of classes.csv"
            )
        named = (_parse_class(name, network.class_list) for name in options.object_classes)
        self._wanted = [label for labels in named for label in labels] or things

    def instances(self, frame: FrameKey, image: Image) -> Instances:
        """Return the objects of a frame."""
        return self.find_objects(image)

    def find_objects(
        self, image: Image, fixed: Mask | None = None, probabilities: ClassScores | None = None
    ) -> Instances:
        """Return the objects of a frame, without the camera's own vehicle.

        Args:
            fixed: The pixels that are known to be fixed to the camera.
            probabilities: The result of `class_probabilities`, if the frame has already been segmented.
        """
        if probabilities is None:
            probabilities = class_probabilities(self.network, image, self._settings)
        labels = to_labels(probabilities, probabilities.shape[1:])
        groups = np.zeros_like(labels)
        confidence = np.zeros(labels.shape, np.float32)
        for number, group in enumerate(_GROUPS, 1):
            members = np.flatnonzero(np.isin(self._common, group))
            is_member = np.isin(labels, members)
            groups[is_member] = number
            confidence[is_member] = sum(probabilities[label][is_member] for label in members)
        ids, _ = split_into_parts(groups)

        is_object = ids > 0
        votes = np.zeros((ids.max(), len(probabilities)), np.int64)
        np.add.at(votes, (ids[is_object] - 1, labels[is_object]), 1)
        areas = votes.sum(axis=1)
        classes = votes.argmax(axis=1)
        scores = np.bincount(ids[is_object] - 1, confidence[is_object]) / areas
        is_reliable = (areas >= MIN_AREA_FRAC * ids.size) & (scores >= self._min_score)
        # The size and the speed that the geometry expects of an object follow from its common name.
        names = tuple(CLASSES[label].name for label in self._common[classes])
        instances = as_regions(Instances(resize_mask(ids, image.shape), names, scores))
        instances = instances.select(is_reliable & np.isin(classes, self._wanted))
        return without_own_vehicle(instances, fixed)

    def finish(self) -> None:
        """Report nothing, because the classes are among the outputs."""


def _parse_class(name: str, classes: ClassList) -> list[int]:
    """Return the ids of the objects that an id, a class's name or a common class's name stands for."""
    things = {number: entry for number, entry in enumerate(classes) if entry.common in THINGS}
    label = int(name) if name.isdecimal() else find_class(classes, name)
    if label is not None and label in things:
        return [label]
    if labels := [number for number, entry in things.items() if entry.common == common_class(name)]:
        return labels
    raise ValueError(
        f"{option('object_classes')} {name}: the decoder has no such objects; choose from "
        f"{', '.join(entry.name for entry in things.values())}"
    )
