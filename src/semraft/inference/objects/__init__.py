"""The objects that may move, from masks, boxes, detection objects or a pretrained model, as `Instances`."""

from semraft.config.label_models import ObjectOptions
from semraft.drive.objects.tracker import FIRST_DISCOVERED_ID, Tracker, moving_regions
from semraft.inference.objects.conversion import AnyObjects, to_instances, to_instances_per_pair
from semraft.inference.objects.instances import Instances
from semraft.inference.objects.readers.matching import InputFrames
from semraft.inference.objects.readers.public_labels import KnownTable
from semraft.inference.objects.sources import ObjectSource, open_objects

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
