"""Mapping of public class names (COCO, Objects365, ADE20K, Cityscapes, Mapillary) to the common classes."""

import re
from collections.abc import Mapping, Sequence
from functools import lru_cache

import numpy as np
from jaxtyping import UInt8

from semraft.ops.classes import CLASSES, RIGID, THINGS
from semraft.sample import IGNORE_LABEL

SYNONYMS = {
    "road": "route, ground, parking, rail track, railroad, runway, bike lane, service lane, crosswalk, "
    "lane marking, manhole",
    "sidewalk": "pavement, curb, curb cut, pedestrian area, path, platform",
    "terrain": "grass, earth, field, sand, dirt, gravel, snow, mountain, hill, rock, land",
    "building": "house, skyscraper, wall, bridge, tunnel, roof, tower",
    "barrier": "fence, guard rail, railing",
    "street_object": "pole, polegroup, utility pole, traffic light, traffic sign, stop sign, signboard, "
    "billboard, street light, streetlight, fire hydrant, parking meter, bench, trash can",
    "vegetation": "tree, plant, palm, bush",
    "sky": "clouds",
    "person": "pedestrian, rider, bicyclist, motorcyclist, other rider, animal, ground animal, dog, cat, "
    "horse, cow, sheep, deer, people, person sitting, cyclist, other person, stroller, wheelchair",
    "two_wheeler": "bicycle, bike, motorcycle, motorbike, minibike, moped, motor, scooter, tricycle, "
    "awning tricycle, rickshaw",
    "car": "van, automobile, suv, sports car, formula 1, pickup, pickup truck, minivan, taxi, vehicle",
    "large_vehicle": "truck, bus, train, tram, on rails, trailer, caravan, other vehicle, heavy truck, "
    "fire truck, ambulance, machinery vehicle, construction vehicle, carriage, lorry, tractor",
}
"""The synonyms of each common class. Animals count as `person`, as in VIPER's label table."""
_KNOWN = {
    name: entry.id
    for entry in CLASSES
    for name in (entry.name.replace("_", " "), *SYNONYMS[entry.name].split(", "))
}
_NAMES = {entry.id: entry.name for entry in CLASSES}
CAR = _KNOWN["car"]
VEHICLES = CAR, _KNOWN["large vehicle"]
"""The ids of the common classes of cars, trucks and buses."""
_QUALIFIER = re.compile(
    r"[ \d]|(brick|concrete|panel|stone|tile|wood|other|merged|stuff|plain|zebra|general)\b"
)
"""Matches what COCO and Mapillary append to the name of an area after a hyphen."""
_PLACE = re.compile(
    r"(area|bay|bridge|cross(ing|walk)|lane|light|line|lot|marking|park(ing)?|path|platform|rack|rail|road|route"
    r"|shelter|sign(al)?|stand|station|stop|track|(walk)?way|wash|zone)s?\b"
)
"""Matches the second word of a place that is named after its users, such as `bus-stop`."""
_NO_OBJECTS = ("dontcare", "ignore", "ignored", "background", "void", "unlabeled")


@lru_cache(maxsize=4096)
def common_class(name: str) -> int:
    """Return the id of the common class that a name belongs to, or 255 if it is unknown.

    A name may list synonyms (`"car, automobile"`, `"Bus/Coach"`), of which the first counts, or end in a
    qualifier (`"wall-brick"`, `"Traffic Sign (Front)"`).
    """
    first = re.split("[,;(/]", name.lower().replace("_", " "))[0]
    if (whole := first.replace("-", " ").strip()) in _KNOWN:
        return _KNOWN[whole]
    head, _, tail = first.partition("-")
    common = _KNOWN.get(head.strip(), IGNORE_LABEL)
    if common in THINGS and _PLACE.match(tail.strip()):
        return IGNORE_LABEL
    # A `road-user` is not a road, and a `mountain-bike` is not a mountain.
    return common if common in RIGID or _QUALIFIER.match(tail) else IGNORE_LABEL


def is_car(name: str) -> bool:
    """Return whether a name means a car or a van. The common class `car` also takes any `vehicle`."""
    return common_class(name) == CAR and not name.lower().strip().startswith("vehicle")


def is_scenery(name: str) -> bool:
    """Return whether a class is known to be an area, such as the road or a region to ignore."""
    return name.lower().strip("_") in _NO_OBJECTS or common_class(name) not in (*RIGID, IGNORE_LABEL)


def is_known(name: str) -> bool:
    """Return whether a name means one of the common classes, or a region to ignore."""
    return common_class(name) != IGNORE_LABEL or is_scenery(name)


def class_lookup(names: Mapping[int, str]) -> UInt8[np.ndarray, " N"]:
    """Return a table from the class ids of a model to the common class ids, with 255 for unknown names."""
    lookup = np.full(max(names) + 1, IGNORE_LABEL, np.uint8)
    lookup[list(names)] = [common_class(name) for name in names.values()]
    return lookup


def with_common_names(names: Sequence[str]) -> tuple[str, ...]:
    """Return the names of some classes, followed by the names of their common classes."""
    return *names, *(_NAMES.get(common_class(name), name) for name in names)


def name_objects(ids: np.ndarray, labels: np.ndarray) -> tuple[str, ...]:
    """Return the common class of most of each object's pixels, or "" unless that is a class of objects."""
    is_object = ids > 0
    counts = np.bincount(256 * ids[is_object] + labels[is_object], minlength=256 * (ids.max() + 1))
    return tuple(
        _NAMES[label] if label in RIGID else "" for label in counts.reshape(-1, 256)[1:].argmax(axis=1)
    )
