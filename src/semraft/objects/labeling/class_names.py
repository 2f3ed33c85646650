"""Mapping of public class names (COCO, ADE20K, Cityscapes, Mapillary Vistas) to the common classes."""

import re
from collections.abc import Mapping

import numpy as np
from jaxtyping import UInt8

from semraft.ops.classes import CLASSES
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
    "horse, cow, sheep",
    "two_wheeler": "bicycle, bike, motorcycle, motorbike, minibike",
    "car": "van, automobile",
    "large_vehicle": "truck, bus, train, tram, on rails, trailer, caravan, other vehicle",
}
"""The synonyms of each common class. Animals count as `person`, as in VIPER's label table."""


def class_lookup(names: Mapping[int, str]) -> UInt8[np.ndarray, " N"]:
    """Build a table from the class ids of a model to the common class ids.

    Args:
        names: The model's class id -> its name. A name may list synonyms (`"car, automobile"`), of which
            the first counts, or end in a qualifier (`"wall-brick"`, `"Traffic Sign (Front)"`).

    Returns:
        The common class id for each id of the model, or 255 where the name is unknown.
    """
    known = {
        name: entry.id
        for entry in CLASSES
        for name in (entry.name.replace("_", " "), *SYNONYMS[entry.name].split(", "))
    }
    lookup = np.full(max(names) + 1, IGNORE_LABEL, np.uint8)
    for class_id, name in names.items():
        first = re.split("[,;(]", name.lower().replace("_", " "))[0]
        candidates = (first.replace("-", " ").strip(), first.split("-")[0].strip())
        lookup[class_id] = next((known[text] for text in candidates if text in known), IGNORE_LABEL)
    return lookup
