"""Classes of Cityscapes, and of the datasets that follow its classes: CARLA, SYNTHIA and BDD100K.

Each entry holds the id, the name and the color of a class, and the id of its common class (255: ignored).
"""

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


def _as_in_cityscapes(names: dict[int, str]) -> list[SourceClass]:
    """Give new ids to classes that have the name, the color and the common class of one of Cityscapes."""
    by_name = {entry.name: entry for entry in CITYSCAPES_CLASSES}
    return [by_name[name]._replace(id=number) for number, name in names.items()]


CARLA_0_9_13_CLASSES = (
    SourceClass(0, "unlabeled", (0, 0, 0), 255),
    SourceClass(1, "building", (70, 70, 70), 3),
    SourceClass(2, "fence", (100, 40, 40), 4),
    SourceClass(3, "other", (55, 90, 80), 255),
    SourceClass(4, "pedestrian", (220, 20, 60), 8),
    SourceClass(5, "pole", (153, 153, 153), 5),
    SourceClass(6, "road line", (157, 234, 50), 0),
    SourceClass(7, "road", (128, 64, 128), 0),
    SourceClass(8, "sidewalk", (244, 35, 232), 1),
    SourceClass(9, "vegetation", (107, 142, 35), 6),
    SourceClass(10, "car", (0, 0, 142), 10),
    SourceClass(11, "wall", (102, 102, 156), 3),
    SourceClass(12, "traffic sign", (220, 220, 0), 5),
    SourceClass(13, "sky", (70, 130, 180), 7),
    SourceClass(14, "ground", (81, 0, 81), 0),
    SourceClass(15, "bridge", (150, 100, 100), 3),
    SourceClass(16, "rail track", (230, 150, 140), 0),
    SourceClass(17, "guard rail", (180, 165, 180), 4),
    SourceClass(18, "traffic light", (250, 170, 30), 5),
    SourceClass(19, "static", (110, 190, 160), 255),
    SourceClass(20, "dynamic", (170, 120, 50), 255),
    SourceClass(21, "water", (45, 60, 150), 255),
    SourceClass(22, "terrain", (145, 170, 100), 2),
)
"""Semantic tags of CARLA up to 0.9.13 (`CityScapesPalette.h`). All vehicles share the tag 10, and the tags
from 13 on exist since 0.9.10."""

CARLA_0_9_14_CLASSES = (
    *_as_in_cityscapes({0: "unlabeled", 1: "road", 2: "sidewalk", 3: "building", 4: "wall", 5: "fence"}),
    *_as_in_cityscapes({6: "pole", 7: "traffic light", 8: "traffic sign", 9: "vegetation", 10: "terrain"}),
    SourceClass(11, "sky", (70, 130, 180), 7),
    SourceClass(12, "pedestrian", (220, 20, 60), 8),
    *_as_in_cityscapes({13: "rider", 14: "car", 15: "truck", 16: "bus", 17: "train", 18: "motorcycle"}),
    SourceClass(19, "bicycle", (119, 11, 32), 9),
    SourceClass(20, "static", (110, 190, 160), 255),
    SourceClass(21, "dynamic", (170, 120, 50), 255),
    SourceClass(22, "other", (55, 90, 80), 255),
    SourceClass(23, "water", (45, 60, 150), 255),
    SourceClass(24, "road line", (157, 234, 50), 0),
    *_as_in_cityscapes({25: "ground", 26: "bridge", 27: "rail track", 28: "guard rail"}),
    SourceClass(29, "rock", (180, 130, 70), 2),
)
"""Semantic tags of CARLA 0.9.14 and later (`CityScapesPalette.h`)."""

SYNTHIA_CLASSES = (
    SourceClass(0, "void", (0, 0, 0), 255),
    *_as_in_cityscapes({1: "sky", 2: "building", 3: "road", 4: "sidewalk"}),
    SourceClass(5, "fence", (64, 64, 128), 4),
    *_as_in_cityscapes({6: "vegetation", 7: "pole", 8: "car", 9: "traffic sign"}),
    SourceClass(10, "pedestrian", (220, 20, 60), 8),
    *_as_in_cityscapes({11: "bicycle", 12: "motorcycle"}),
    SourceClass(13, "parking slot", (250, 170, 160), 0),
    SourceClass(14, "road work", (128, 64, 64), 4),
    *_as_in_cityscapes({15: "traffic light", 16: "terrain", 17: "rider", 18: "truck", 19: "bus"}),
    *_as_in_cityscapes({20: "train", 21: "wall"}),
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
"""Classes of the SYNTHIA video sequences."""

BDD100K_PANOPTIC_CLASSES = (
    *_as_in_cityscapes({0: "unlabeled", 1: "dynamic", 2: "ego vehicle", 3: "ground", 4: "static"}),
    *_as_in_cityscapes({5: "parking", 6: "rail track", 7: "road", 8: "sidewalk", 9: "bridge"}),
    *_as_in_cityscapes({10: "building", 11: "fence"}),
    SourceClass(12, "garage", (180, 100, 180), 3),
    *_as_in_cityscapes({13: "guard rail", 14: "tunnel", 15: "wall"}),
    SourceClass(16, "banner", (250, 170, 100), 5),
    SourceClass(17, "billboard", (220, 220, 250), 5),
    SourceClass(18, "lane divider", (255, 165, 0), 4),
    *_as_in_cityscapes({20: "pole", 21: "polegroup"}),
    SourceClass(22, "street light", (220, 220, 100), 5),
    SourceClass(23, "traffic cone", (255, 70, 0), 5),
    SourceClass(24, "traffic device", (220, 220, 220), 5),
    *_as_in_cityscapes({25: "traffic light", 26: "traffic sign"}),
    SourceClass(27, "traffic sign frame", (250, 170, 250), 5),
    *_as_in_cityscapes({28: "terrain", 29: "vegetation", 30: "sky", 31: "person", 32: "rider"}),
    *_as_in_cityscapes({33: "bicycle", 34: "bus", 35: "car", 36: "caravan", 37: "motorcycle", 38: "trailer"}),
    *_as_in_cityscapes({39: "train", 40: "truck"}),
    SourceClass(19, "parking sign", (220, 20, 60), 5),
)
"""Category ids of BDD100K's panoptic bitmasks (`bdd100k/label/label.py`). The parking sign comes last because
it shares its color with the person, and the first class of a color is the one that is read."""
