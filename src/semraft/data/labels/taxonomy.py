"""Label tables: the classes of each public dataset, and their mapping to the common classes.

There are twelve common classes, and the id 255 for ignored pixels. Ids are mapped with a lookup table of 256
entries. Colors are packed into 24 bits and mapped with a lookup table of 2^24 entries.
"""

from collections.abc import Iterable
from functools import cache
from pathlib import Path

import cv2
import numpy as np
from jaxtyping import Int32, Integer, UInt8

from semraft.data.files.channels import join_channels, read_samples
from semraft.data.files.pictures import holds_ids, is_grayscale, read_colors, read_ids
from semraft.data.labels import public_classes
from semraft.data.labels.public_classes import CITYSCAPES_CLASSES
from semraft.ops.classes import CLASSES, THINGS, CommonClass
from semraft.sample import IGNORE_LABEL, AnyTable, DamagedFile, FramePart, LabelTable, OwnTable, SourceClass
from semraft.system.notices import join_some

VIPER_CLASSES = (
    SourceClass(0, "unlabeled", (0, 0, 0), 255),
    SourceClass(1, "ambiguous", (111, 74, 0), 255),
    SourceClass(2, "sky", (70, 130, 180), 7),
    SourceClass(3, "road", (128, 64, 128), 0),
    SourceClass(4, "sidewalk", (244, 35, 232), 1),
    SourceClass(5, "railtrack", (230, 150, 140), 0),
    SourceClass(6, "terrain", (152, 251, 152), 2),
    SourceClass(7, "tree", (87, 182, 35), 6),
    SourceClass(8, "vegetation", (35, 142, 35), 6),
    SourceClass(9, "building", (70, 70, 70), 3),
    SourceClass(10, "infrastructure", (153, 153, 153), 5),
    SourceClass(11, "fence", (190, 153, 153), 4),
    SourceClass(12, "billboard", (150, 20, 20), 5),
    SourceClass(13, "trafficlight", (250, 170, 30), 5),
    SourceClass(14, "trafficsign", (220, 220, 0), 5),
    SourceClass(15, "mobilebarrier", (180, 180, 100), 4),
    SourceClass(16, "firehydrant", (173, 153, 153), 5),
    SourceClass(17, "chair", (168, 153, 153), 5),
    SourceClass(18, "trash", (81, 0, 21), 5),
    SourceClass(19, "trashcan", (81, 0, 81), 5),
    SourceClass(20, "person", (220, 20, 60), 8),
    SourceClass(21, "animal", (255, 0, 0), 8),
    SourceClass(22, "bicycle", (119, 11, 32), 9),
    SourceClass(23, "motorcycle", (0, 0, 230), 9),
    SourceClass(24, "car", (0, 0, 142), 10),
    SourceClass(25, "van", (0, 80, 100), 10),
    SourceClass(26, "bus", (0, 60, 100), 11),
    SourceClass(27, "truck", (0, 0, 70), 11),
    SourceClass(28, "trailer", (0, 0, 90), 11),
    SourceClass(29, "train", (0, 80, 100), 11),
    SourceClass(30, "plane", (0, 100, 100), 255),
    SourceClass(31, "boat", (50, 0, 90), 255),
)
"""The classes of VIPER (`classes.csv` in srrichter/viper). Van and train share a color."""

VIPER_VAN_RVC = SourceClass(25, "van", (0, 80, 60), 10)
"""The van in the Robust Vision Challenge's version of the table, which gives it a distinct color."""

VIRTUAL_KITTI_CLASSES = (
    SourceClass(0, "Terrain", (210, 0, 200), 2),
    SourceClass(1, "Sky", (90, 200, 255), 7),
    SourceClass(2, "Tree", (0, 199, 0), 6),
    SourceClass(3, "Vegetation", (90, 240, 0), 6),
    SourceClass(4, "Building", (140, 140, 140), 3),
    SourceClass(5, "Road", (100, 60, 100), 0),
    SourceClass(6, "GuardRail", (250, 100, 255), 4),
    SourceClass(7, "TrafficSign", (255, 255, 0), 5),
    SourceClass(8, "TrafficLight", (200, 200, 0), 5),
    SourceClass(9, "Pole", (255, 130, 0), 5),
    SourceClass(10, "Misc", (80, 80, 80), 3),
    SourceClass(11, "Truck", (160, 60, 60), 11),
    SourceClass(12, "Car", (255, 127, 80), 10),
    SourceClass(13, "Van", (0, 139, 139), 10),
    SourceClass(14, "Undefined", (0, 0, 0), 255),
)
"""The classes of Virtual KITTI 2 (`colors.txt`). Its files hold colors, so the ids are row numbers."""

_TRAINED = (7, 8, 11, 12, 13, 17, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 31, 32, 33)
_BY_LABEL_ID = {entry.id: entry for entry in CITYSCAPES_CLASSES}
CITYSCAPES_TRAIN_CLASSES = (
    *(_BY_LABEL_ID[label]._replace(id=train_id) for train_id, label in enumerate(_TRAINED)),
    SourceClass(255, "ignored", (0, 0, 0), 255),
)
"""The labelTrainIds of Cityscapes: the 19 evaluated classes, and 255 for all others."""

COMMON_CLASSES = (
    *(SourceClass(entry.id, entry.name, entry.color, entry.id) for entry in CLASSES),
    SourceClass(IGNORE_LABEL, "ignored", (0, 0, 0), IGNORE_LABEL),
)
"""The common classes as a label table. The label images that semraft writes use this table."""

_TABLES: dict[LabelTable, tuple[str, tuple[SourceClass, ...]]] = {
    "label-ids": ("Cityscapes labelIds", CITYSCAPES_CLASSES),
    "train-ids": ("Cityscapes labelTrainIds", CITYSCAPES_TRAIN_CLASSES),
    "viper-ids": ("VIPER ids", VIPER_CLASSES),
    "virtual-kitti-colours": ("Virtual KITTI classes", VIRTUAL_KITTI_CLASSES),
    "carla-0.9.13": ("CARLA tags up to 0.9.13", public_classes.CARLA_0_9_13_CLASSES),
    "carla-0.9.14": ("CARLA tags since 0.9.14", public_classes.CARLA_0_9_14_CLASSES),
    "synthia": ("SYNTHIA-RAND-CITYSCAPES ids", public_classes.SYNTHIA_CLASSES),
    "synthia-seqs": ("SYNTHIA-SEQS ids", public_classes.SYNTHIA_SEQS_CLASSES),
    "bdd100k": ("BDD100K semantic ids", CITYSCAPES_TRAIN_CLASSES),
    "bdd100k-panoptic": ("BDD100K panoptic ids", public_classes.BDD100K_PANOPTIC_CLASSES),
    "common-ids": ("common classes", COMMON_CLASSES),
    "camvid": ("CamVid ids", public_classes.CAMVID_CLASSES),
}
LABEL_TABLES = {table: classes for table, (_, classes) in _TABLES.items()}
TABLE_NAMES = {table: name for table, (name, _) in _TABLES.items()}

_UNKNOWN = 254  # No table uses this id.


def _palette(classes: tuple[CommonClass, ...] | tuple[SourceClass, ...]) -> UInt8[np.ndarray, "256 3"]:
    palette = np.zeros((256, 3), np.uint8)
    for entry in classes:
        palette[entry.id] = entry.color
    palette.flags.writeable = False
    return palette


PALETTE = _palette(CLASSES)
"""The RGB color of each common id. The id 255 is black."""
VIPER_PALETTE = _palette(VIPER_CLASSES)
"""The RGB color of each VIPER id, as in the palette of VIPER's label files."""


def classes_of(table: AnyTable) -> tuple[SourceClass, ...]:
    """Return the classes of a label table."""
    return table.classes if isinstance(table, OwnTable) else LABEL_TABLES[table]


def table_name(table: AnyTable) -> str:
    """Return the name of a label table for messages."""
    return f"the classes of {table.path}" if isinstance(table, OwnTable) else TABLE_NAMES[table]


def stuff_ids(classes: Iterable[SourceClass]) -> tuple[int, ...]:
    """Return the ids of the classes whose common class has no instances."""
    return tuple(entry.id for entry in classes if entry.common not in THINGS)


@cache
def common_ids(classes: tuple[SourceClass, ...]) -> UInt8[np.ndarray, " 256"]:
    """Return a lookup table from a dataset's ids to the common ids.

    Classes without a common class map to 255, and unknown ids to 254.
    """
    table = np.full(256, _UNKNOWN, np.uint8)
    for entry in classes:
        table[entry.id] = IGNORE_LABEL if entry.common is None else entry.common
    table.flags.writeable = False
    return table


def read_labels(path: Path | str, table: AnyTable, part: FramePart | None = None) -> UInt8[np.ndarray, "H W"]:
    """Read a PNG label image, or a window of it, and map it to the common classes.

    VIPER files may hold ids or colors. The color that van and train share is read as van, because trains are
    not evaluated. Sidewalks in Virtual KITTI are read as terrain, because the dataset labels them so.

    Raises:
        DamagedFile: If the table lacks an id or a color, the file holds ids instead of colors or the reverse,
            or an id exceeds 255.
    """
    return common_ids(classes_of(table)).take(read_source_ids(path, table, part))


def read_source_ids(
    path: Path | str, table: AnyTable, part: FramePart | None = None
) -> UInt8[np.ndarray, "H W"]:
    """Read a label image like `read_labels`, but return the ids of the dataset's own table."""
    path = Path(path)
    if isinstance(table, OwnTable):
        by_color = table.by_color
    else:
        by_color = table == "virtual-kitti-colours" or (table == "viper-ids" and not holds_ids(path))
    codes = _stored_colors(path, table, part) if by_color else _stored_ids(path, table, part)
    return require_known_ids(path, codes, table, by_color)


def look_up_ids(
    codes: Integer[np.ndarray, "H W"], table: AnyTable, by_color: bool
) -> UInt8[np.ndarray, "H W"]:
    """Convert stored ids or packed colors to the ids of a table. Unknown values become 254."""
    lookup = _ids_by_code(table, by_color)
    # `take` would first widen every byte to an index of eight bytes.
    return np.asarray(cv2.LUT(codes, lookup) if codes.dtype == np.uint8 else lookup.take(codes), np.uint8)


def require_known_ids(
    path: Path, codes: Integer[np.ndarray, "H W"], table: AnyTable, by_color: bool
) -> UInt8[np.ndarray, "H W"]:
    """Convert the values of a file with `look_up_ids`, and raise DamagedFile if the table lacks one."""
    ids = look_up_ids(codes, table, by_color)
    missing = ids == _UNKNOWN
    if missing.any():
        unknown = f"unknown {'colors' if by_color else 'ids'}: {_name_codes(codes[missing], by_color)}"
        where = f", which {table.path} lacks: add them there" if isinstance(table, OwnTable) else ""
        raise DamagedFile(path, f"{unknown}{where}")
    return ids


def _stored_colors(path: Path, table: AnyTable, part: FramePart | None) -> Int32[np.ndarray, "H W"]:
    # Some programs save the mask of an image without objects in grayscale, because it is all black.
    if isinstance(table, OwnTable) and is_grayscale(path) and not read_ids(path).any():
        return read_ids(path, part).astype(np.int32)
    return packed_colors(path, part)


def _stored_ids(path: Path, table: AnyTable, part: FramePart | None) -> Integer[np.ndarray, "H W"]:
    # If a channel holds the ids, a palette only stands for the colors, and its order is arbitrary.
    if isinstance(table, OwnTable) and (not holds_ids(path) or (table.channel and not is_grayscale(path))):
        if not table.channel:
            remedy = "add the column `color`, or `channel` if one channel holds the ids"
            raise DamagedFile(path, f"holds colors, but {table.path} lists ids only: {remedy}")
        ids: Integer[np.ndarray, "H W"] = join_channels(path, read_samples(path, part), (table.channel,))
    else:
        ids = read_ids(path, part)
    if ids.dtype != np.uint8 and (largest := ids.max()) > 255:
        raise DamagedFile(path, f"holds 16-bit numbers up to {largest}, but class ids range from 0 to 255")
    return ids


@cache
def _ids_by_code(table: AnyTable, by_color: bool) -> UInt8[np.ndarray, " N"]:
    """Return a lookup table from a stored id, or a color packed into 24 bits, to the dataset's id."""
    ids = np.full(1 << (24 if by_color else 8), _UNKNOWN, np.uint8)
    others = (VIPER_VAN_RVC,) if table == "viper-ids" else ()
    for entry in (*reversed(classes_of(table)), *others):  # The first class of a color wins.
        ids[int.from_bytes(entry.color) if by_color else entry.id] = entry.id
    return ids


def viper_instances(path: Path | str, part: FramePart | None = None) -> Int32[np.ndarray, "H W"]:
    """Read a VIPER `inst` PNG as ids that are unique across classes: 65536 R + 256 G + B, or 0 for none.

    R is the class, and 256 G + B numbers the instances within it. Number 0 is an instance only for people and
    vehicles. Class 0 has no instances.

    Raises:
        DamagedFile: If the file is not a color PNG, or R exceeds 31, which suggests swapped channels.
    """
    return viper_instances_of_colors(Path(path), packed_colors(Path(path), part))


def viper_instances_of_colors(path: Path, colors: Int32[np.ndarray, "H W"]) -> Int32[np.ndarray, "H W"]:
    """Convert the packed colors of a file to the ids that `viper_instances` returns."""
    if (red := int(colors.max()) >> 16) >= len(VIPER_CLASSES):
        raise DamagedFile(path, f"has class {red} in the red channel, but VIPER has 0..31")
    numbered = np.isin(common_ids(VIPER_CLASSES), THINGS).take(colors >> 16) | (colors & 0xFFFF > 0)
    return np.where(numbered & (colors > 0xFFFF), colors, np.int32(0))


def virtual_kitti_instances(path: Path | str, part: FramePart | None = None) -> Int32[np.ndarray, "H W"]:
    """Read a Virtual KITTI 2 `instancegt` PNG, which holds trackID + 1, or 0 for no instance."""
    return read_ids(path, part).astype(np.int32)


def kitti_instances(path: Path | str, part: FramePart | None = None) -> Int32[np.ndarray, "H W"]:
    """Read a 16-bit KITTI `instance` PNG as labelId * 256 + n, or as 0 where the instance number n is 0."""
    values = read_ids(path, part)
    if values.dtype == np.uint8 and values.any():
        raise DamagedFile(Path(path), "has 8 bits per pixel, but instances need 16 (labelId * 256 + n)")
    return np.where(values & 0xFF, values, 0).astype(np.int32)


def packed_colors(path: Path, part: FramePart | None = None) -> Int32[np.ndarray, "H W"]:
    """Read a PNG file like `read_colors`, and pack each color into 65536 R + 256 G + B."""
    return pack_colors(read_colors(path, part))


def pack_colors(colors: Integer[np.ndarray, "H W 3"]) -> Int32[np.ndarray, "H W"]:
    """Pack each color of an 8-bit image into 65536 R + 256 G + B."""
    wide = colors.astype(np.int32)
    return wide[..., 0] << 16 | wide[..., 1] << 8 | wide[..., 2]


def _name_codes(codes: Integer[np.ndarray, " N"], by_color: bool) -> str:
    """Format the most frequent ids or colors with their pixel counts."""
    values, counts = np.unique(codes, return_counts=True)
    most = np.argsort(-counts, kind="stable")[:5]
    names = [
        f"{tuple(code.to_bytes(3)) if by_color else code} ({count} pixels)"
        for code, count in zip(values[most].tolist(), counts[most].tolist(), strict=True)
    ]
    return join_some(names, len(names), len(values))
