"""A small street that moves by (3, 1) px per frame, with labels in any table."""

from pathlib import Path

import cv2
import numpy as np

from semraft.data.files import png
from semraft.data.files.formats import write_flow
from semraft.data.files.pictures import write_palette

HEIGHT, WIDTH, FRAMES = 64, 96, 4
SKY, BUILDING, TREE, SIDEWALK, ROAD, CAR, PERSON = range(7)
COMMON = (7, 3, 6, 1, 0, 10, 8)
"""The common class of each of the seven classes above."""
IDS = {
    "label-ids": (23, 11, 21, 8, 7, 26, 24),
    "train-ids": (10, 2, 8, 1, 0, 13, 11),
    "viper-ids": (2, 9, 7, 4, 3, 24, 20),
    "carla-0.9.13": (13, 1, 9, 8, 7, 10, 4),
    "carla-0.9.14": (11, 3, 9, 2, 1, 14, 12),
    "synthia": (1, 2, 6, 4, 3, 8, 10),
    "bdd100k-panoptic": (30, 10, 29, 8, 7, 35, 31),
}
COLORS = (
    (70, 130, 180),
    (70, 70, 70),
    (107, 142, 35),
    (244, 35, 232),
    (128, 64, 128),
    (0, 0, 142),
    (220, 20, 60),
)
"""Cityscapes colors."""
FLOW = np.tile(np.array([3, 1], np.float32), (HEIGHT, WIDTH, 1))
LEAVING = np.zeros((HEIGHT, WIDTH), bool)
LEAVING[-1:], LEAVING[:, -3:] = True, True


def window(canvas, number):
    return canvas[20 - number : 20 - number + HEIGHT, 40 - 3 * number : 40 - 3 * number + WIDTH].copy()


def frame(number, drive=0):
    noise = np.random.default_rng(drive).random((24, 36, 3))
    canvas = cv2.resize(noise, (144, 96), interpolation=cv2.INTER_CUBIC)
    return window(np.clip(255 * canvas, 0, 255).astype(np.uint8), number)


def instances(number):
    """Return two touching cars (1, 2) and a person (3)."""
    canvas = np.zeros((96, 144), np.uint8)
    canvas[50:64, 55:75], canvas[50:64, 75:95], canvas[44:60, 100:105] = 1, 2, 3
    return window(canvas, number)


def labels(number, table):
    canvas = np.full((96, 144), SKY, np.uint8)
    canvas[34:54], canvas[54:58], canvas[58:], canvas[28:54, 30:55] = BUILDING, SIDEWALK, ROAD, TREE
    things = instances(number)
    classes = np.where(things > 0, np.where(things == 3, PERSON, CAR), window(canvas, number))
    return np.array(table, np.uint8)[classes]


def save(path: Path, array):
    """Write an array as `.npy`, as `.flo`, or as a gray, RGB or RGBA image of its own bit depth."""
    path.parent.mkdir(parents=True, exist_ok=True)
    if path.suffix == ".npy":
        np.save(path, array)
    elif path.suffix == ".flo":
        write_flow(path, array)
    else:
        array = array * np.uint8(255) if array.dtype == bool else array
        cv2.imwrite(str(path), array if array.ndim == 2 else array[..., [2, 1, 0, 3][: array.shape[2]]])
    return path


def save_indexed(path: Path, rgb, seed):
    """Write colors as a palette image whose palette has a random order."""
    colors, indices = np.unique(rgb.reshape(-1, 3), axis=0, return_inverse=True)
    order = np.random.default_rng(seed).permutation(len(colors))
    path.parent.mkdir(parents=True, exist_ok=True)
    write_palette(path, order[indices].reshape(rgb.shape[:2]).astype(np.uint8), colors[np.argsort(order)])
    assert path.read_bytes()[25] == png.PALETTE
    return path


def save_series(root: Path, pattern, make, count=FRAMES):
    return [save(root / pattern.format(number), make(number)) for number in range(count)]


def save_drive(root: Path, flow=True):
    save_series(root, "frames/{}.png", frame)
    if flow:
        save_series(root, "flow/{}.flo", lambda number: FLOW, FRAMES - 1)
    return root
