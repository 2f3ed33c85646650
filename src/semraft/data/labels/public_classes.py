"""Classes of Cityscapes, CARLA, SYNTHIA, BDD100K and CamVid.

Each entry holds the id, the name and the color of a class, and the id of its common class (255: ignored).
"""

from collections.abc import Sequence
from functools import partial

from semraft.sample import SourceClass

CITYSCAPES_CLASSES = (
    SourceClass(0, "unlabeled", (0, 0, 0), 255),
    SourceClass(1, "ego vehicle", (0, 0, 0), 255),
    SourceClass(2, "rectification border", (0, 0, 0), 255),
    SourceClass(3, "out of roi", (0, 0, 0), 255),
    SourceClass(4, "static", (0, 0, 0), 255),
    SourceClass(5, "dynamic", (111, 74, 0), 255),
    SourceClass(6, "ground", (81, 0, 81), 0),
    SourceClass(7, "road", (128, 64, 128), 0),
    SourceClass(8, "sidewalk", (244, 35, 232), 1),
    SourceClass(9, "parking", (250, 170, 160), 0),
    SourceClass(10, "rail track", (230, 150, 140), 0),
    SourceClass(11, "building", (70, 70, 70), 3),
    SourceClass(12, "wall", (102, 102, 156), 3),
    SourceClass(13, "fence", (190, 153, 153), 4),
    SourceClass(14, "guard rail", (180, 165, 180), 4),
    SourceClass(15, "bridge", (150, 100, 100), 3),
    SourceClass(16, "tunnel", (150, 120, 90), 3),
    SourceClass(17, "pole", (153, 153, 153), 5),
    SourceClass(18, "polegroup", (153, 153, 153), 5),
    SourceClass(19, "traffic light", (250, 170, 30), 5),
    SourceClass(20, "traffic sign", (220, 220, 0), 5),
    SourceClass(21, "vegetation", (107, 142, 35), 6),
    SourceClass(22, "terrain", (152, 251, 152), 2),
    SourceClass(23, "sky", (70, 130, 180), 7),
    SourceClass(24, "person", (220, 20, 60), 8),
    SourceClass(25, "rider", (255, 0, 0), 8),
    SourceClass(26, "car", (0, 0, 142), 10),
    SourceClass(27, "truck", (0, 0, 70), 11),
    SourceClass(28, "bus", (0, 60, 100), 11),
    SourceClass(29, "caravan", (0, 0, 90), 11),
    SourceClass(30, "trailer", (0, 0, 110), 11),
    SourceClass(31, "train", (0, 80, 100), 11),
    SourceClass(32, "motorcycle", (0, 0, 230), 9),
    SourceClass(33, "bicycle", (119, 11, 32), 9),
    SourceClass(255, "license plate", (0, 0, 142), 255),
)
"""The labelIds of Cityscapes, which KITTI uses too. The license plate's id of -1 is 255 in uint8."""


def _renumbered(source: Sequence[SourceClass], first: int, *names: str) -> list[SourceClass]:
    """Take some classes from another table, and give them consecutive ids from `first` on."""
    by_name = {entry.name: entry for entry in source}
    return [by_name[name]._replace(id=number) for number, name in enumerate(names, first)]


_as_in_cityscapes = partial(_renumbered, CITYSCAPES_CLASSES)


CARLA_0_9_14_CLASSES = (
    *_as_in_cityscapes(0, "unlabeled", "road", "sidewalk", "building", "wall", "fence", "pole"),
    *_as_in_cityscapes(7, "traffic light", "traffic sign", "vegetation", "terrain", "sky"),
    SourceClass(12, "pedestrian", (220, 20, 60), 8),
    *_as_in_cityscapes(13, "rider", "car", "truck", "bus", "train", "motorcycle", "bicycle"),
    SourceClass(20, "static", (110, 190, 160), 255),
    SourceClass(21, "dynamic", (170, 120, 50), 255),
    SourceClass(22, "other", (55, 90, 80), 255),
    SourceClass(23, "water", (45, 60, 150), 255),
    SourceClass(24, "road line", (157, 234, 50), 0),
    *_as_in_cityscapes(25, "ground", "bridge", "rail track", "guard rail"),
    SourceClass(29, "rock", (180, 130, 70), 2),
)
"""Semantic tags of CARLA 0.9.14 and later (`CityScapesPalette.h`)."""

_as_in_carla = partial(_renumbered, CARLA_0_9_14_CLASSES)
CARLA_0_9_13_CLASSES = (
    *_as_in_carla(0, "unlabeled", "building"),
    SourceClass(2, "fence", (100, 40, 40), 4),
    *_as_in_carla(3, "other", "pedestrian", "pole", "road line", "road", "sidewalk", "vegetation", "car"),
    *_as_in_carla(11, "wall", "traffic sign", "sky", "ground", "bridge", "rail track", "guard rail"),
    *_as_in_carla(18, "traffic light", "static", "dynamic", "water"),
    SourceClass(22, "terrain", (145, 170, 100), 2),
)
"""Semantic tags of CARLA up to 0.9.13 (`CityScapesPalette.h`). All vehicles share the tag 10, and the tags
from 13 on exist since 0.9.10."""

SYNTHIA_CLASSES = (
    SourceClass(0, "void", (0, 0, 0), 255),
    *_as_in_cityscapes(1, "sky", "building", "road", "sidewalk"),
    SourceClass(5, "fence", (64, 64, 128), 4),
    *_as_in_carla(6, "vegetation", "pole", "car", "traffic sign", "pedestrian", "bicycle", "motorcycle"),
    SourceClass(13, "parking slot", (250, 170, 160), 0),
    SourceClass(14, "road work", (128, 64, 64), 4),
    *_as_in_cityscapes(15, "traffic light", "terrain", "rider", "truck", "bus", "train", "wall"),
    SourceClass(22, "lane marking", (102, 102, 156), 0),
)
"""Classes of SYNTHIA-RAND-CITYSCAPES. Walls and lane markings share a color, so prefer the files of ids."""

SYNTHIA_SEQS_CLASSES = (
    SourceClass(0, "void", (0, 0, 0), 255),
    SourceClass(1, "sky", (128, 128, 128), 7),
    SourceClass(2, "building", (128, 0, 0), 3),
    SourceClass(3, "road", (128, 64, 128), 0),
    SourceClass(4, "sidewalk", (0, 0, 192), 1),
    SourceClass(5, "fence", (64, 64, 128), 4),
    SourceClass(6, "vegetation", (128, 128, 0), 6),
    SourceClass(7, "pole", (192, 192, 128), 5),
    SourceClass(8, "car", (64, 0, 128), 10),
    SourceClass(9, "traffic sign", (192, 128, 128), 5),
    SourceClass(10, "pedestrian", (64, 64, 0), 8),
    SourceClass(11, "bicycle", (0, 128, 192), 9),
    SourceClass(12, "lane marking", (0, 175, 0), 0),
    SourceClass(15, "traffic light", (0, 128, 128), 5),
)

BDD100K_PANOPTIC_CLASSES = (
    *_as_in_cityscapes(0, "unlabeled", "dynamic", "ego vehicle", "ground", "static", "parking", "rail track"),
    *_as_in_cityscapes(7, "road", "sidewalk", "bridge", "building", "fence"),
    SourceClass(12, "garage", (180, 100, 180), 3),
    *_as_in_cityscapes(13, "guard rail", "tunnel", "wall"),
    SourceClass(16, "banner", (250, 170, 100), 5),
    SourceClass(17, "billboard", (220, 220, 250), 5),
    SourceClass(18, "lane divider", (255, 165, 0), 4),
    *_as_in_cityscapes(20, "pole", "polegroup"),
    SourceClass(22, "street light", (220, 220, 100), 5),
    SourceClass(23, "traffic cone", (255, 70, 0), 5),
    SourceClass(24, "traffic device", (220, 220, 220), 5),
    *_as_in_cityscapes(25, "traffic light", "traffic sign"),
    SourceClass(27, "traffic sign frame", (250, 170, 250), 5),
    *_as_in_cityscapes(28, "terrain", "vegetation", "sky", "person", "rider", "bicycle", "bus", "car"),
    *_as_in_cityscapes(36, "caravan", "motorcycle", "trailer", "train", "truck"),
    SourceClass(19, "parking sign", (220, 20, 60), 5),
)
"""Category ids of BDD100K's panoptic bitmasks (`bdd100k/label/label.py`). The parking sign comes last because
it shares its color with the person, and the first class of a color is the one that is read."""

CAMVID_CLASSES = (
    SourceClass(0, "sky", (128, 128, 128), 7),
    SourceClass(1, "building", (128, 0, 0), 3),
    SourceClass(2, "pole", (192, 192, 128), 5),
    SourceClass(3, "road", (128, 64, 128), 0),
    SourceClass(4, "sidewalk", (60, 40, 222), 1),
    SourceClass(5, "tree", (128, 128, 0), 6),
    SourceClass(6, "sign", (192, 128, 128), 5),
    SourceClass(7, "fence", (64, 64, 128), 4),
    SourceClass(8, "car", (64, 0, 128), 10),
    SourceClass(9, "pedestrian", (64, 64, 0), 8),
    SourceClass(10, "bicyclist", (0, 128, 192), 9),
    SourceClass(11, "unlabeled", (0, 0, 0), 255),
)
"""The eleven classes of CamVid in SegNet's version. A bicyclist includes the bicycle, so it is a
two-wheeler."""

CAMVID_GROUPS = {
    "sky": {"Sky": (128, 128, 128)},
    "building": {
        "Building": (128, 0, 0),
        "Archway": (192, 0, 128),
        "Bridge": (0, 128, 64),
        "Tunnel": (64, 0, 64),
        "Wall": (64, 192, 0),
    },
    "pole": {"Column_Pole": (192, 192, 128), "TrafficCone": (0, 0, 64)},
    "road": {"Road": (128, 64, 128), "LaneMkgsDriv": (128, 0, 192), "LaneMkgsNonDriv": (192, 0, 64)},
    "sidewalk": {"Sidewalk": (0, 0, 192), "ParkingBlock": (64, 192, 128), "RoadShoulder": (128, 128, 192)},
    "tree": {"Tree": (128, 128, 0), "VegetationMisc": (192, 192, 0)},
    "sign": {"SignSymbol": (192, 128, 128), "Misc_Text": (128, 128, 64), "TrafficLight": (0, 64, 64)},
    "fence": {"Fence": (64, 64, 128)},
    "car": {
        "Car": (64, 0, 128),
        "SUVPickupTruck": (64, 128, 192),
        "Truck_Bus": (192, 128, 192),
        "Train": (192, 64, 128),
        "OtherMoving": (128, 64, 64),
    },
    "pedestrian": {
        "Pedestrian": (64, 64, 0),
        "Child": (192, 128, 64),
        "CartLuggagePram": (64, 0, 192),
        "Animal": (64, 128, 64),
    },
    "bicyclist": {"Bicyclist": (0, 128, 192), "MotorcycleScooter": (192, 0, 192)},
    "unlabeled": {"Void": (0, 0, 0)},
}
"""The names and colors of the original CamVid, in their usual grouping into the eleven classes."""

CAMVID_32_CLASSES = tuple(
    SourceClass(
        number, name, CAMVID_GROUPS[group.name][name], 11 if name in ("Truck_Bus", "Train") else group.common
    )
    for number, (name, group) in enumerate(
        (name, group) for group in CAMVID_CLASSES for name in CAMVID_GROUPS[group.name]
    )
)
"""The 32 classes of the original CamVid. Its files hold colors, so the ids are row numbers."""
