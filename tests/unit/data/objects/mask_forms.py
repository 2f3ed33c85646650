"""The two cars as masks in several encodings."""

import cv2
import numpy as np

from semraft.data.labels.public_classes import CITYSCAPES_CLASSES
from tests.unit.inference.objects.drawn import CARS, SIZE

WHITE = (CARS > 0) * np.uint8(255)
COLORS = np.uint8([[0, 0, 0], [30, 200, 40], [220, 60, 200]])
NOISE = np.random.default_rng(0).integers(0, 256, (*SIZE, 3), np.uint8)
STREET = np.repeat(np.uint8([23, 11, 7]), [28, 26, 42])[:, None]
CITYSCAPES = np.where(CARS, np.uint8(26), STREET)
OUTLINE = cv2.morphologyEx(CARS, cv2.MORPH_GRADIENT, np.ones((5, 5))) > 0


def soft(image):
    small = cv2.resize(image, None, fx=0.25, fy=0.25, interpolation=cv2.INTER_AREA)
    return cv2.resize(small, SIZE[::-1])


def jpeg(image):
    return cv2.imdecode(cv2.imencode(".jpg", image, [cv2.IMWRITE_JPEG_QUALITY, 75])[1], cv2.IMREAD_UNCHANGED)


def mots():
    ids = np.uint16([0, 1001, 2007])[CARS]
    ids[:30] = 10000
    return ids


EXACT = {
    "numbers": CARS,
    "numbers in 16 bits": 700 * CARS.astype(np.uint16),
    "numbers in three channels": np.dstack([CARS] * 3),
    "gray levels": np.uint8([0, 128, 255])[CARS],
    "mask": WHITE,
    "mask of ones": WHITE // 255,
    "mask in 16 bits": WHITE * np.uint16(257),
    "mask in three channels": np.dstack([WHITE] * 3),
    "opaque mask": np.dstack([WHITE] * 3 + [WHITE | 255]),
    "mask in alpha": np.dstack([0 * WHITE] * 3 + [WHITE]),
    "cut-out": np.dstack([NOISE, WHITE]),
    "red mask": np.dstack([0 * WHITE, 0 * WHITE, WHITE]),
    "colors": COLORS[CARS],
    "colors on white": np.where(CARS[..., None], COLORS[CARS], np.uint8(255)),
    "colors on purple": np.uint8([[84, 1, 68], [140, 145, 33], [37, 231, 253]])[CARS],
    "translucent colors": np.dstack([COLORS[CARS], WHITE // 2]),
    "numbers on 255": np.uint8([255, 0, 1])[CARS],
    "class number": 7 * (WHITE // 255),
    "void outline": np.where(OUTLINE, np.uint8(255), CARS),
    "void outline in color": np.where(OUTLINE[..., None], np.uint8([192, 224, 224]), COLORS[CARS]),
    "mots": mots(),
    "bdd100k": np.dstack([0 * CARS, 0 * CARS, WHITE // 85, CARS]),
    "cityscapes ids": CITYSCAPES,
    "cityscapes colors": np.uint8([entry.color[::-1] for entry in CITYSCAPES_CLASSES])[CITYSCAPES],
    "cityscapes instances": np.where(CARS, CARS + np.uint16(26000), CITYSCAPES),
    "kitti instances": np.uint16(256) * CITYSCAPES + CARS,
}
