"""The objects that may move, from masks, boxes, detection objects or a pretrained model, as `Instances`."""

from semraft.config.label_models import ObjectOptions
from semraft.drive.objects.tracker import FIRST_DISCOVERED_ID, Tracker, moving_regions
from semraft.labels.conversion import AnyObjects, to_instances, to_instances_per_pair
from semraft.labels.files.matching import InputFrames
from semraft.labels.instances import Instances
from semraft.labels.masks.public_labels import KnownTable
from semraft.labels.sources import ObjectSource, open_objects

__all__ = [
    "FIRST_DISCOVERED_ID",
    "AnyObjects",
    "InputFrames",
    "Instances",
    "KnownTable",
    "ObjectOptions",
    "ObjectSource",
    "Tracker",
    "moving_regions",
    "open_objects",
    "to_instances",
    "to_instances_per_pair",
]
