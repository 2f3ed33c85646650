"""Synthetic pairs for the selector, each with input flows that range from DIS to nearly perfect."""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

import cv2
import numpy as np
from benchmarks.tools.conditions import compress_video
from benchmarks.tools.footage import DrivePair, draw_footage, drive
from scipy import ndimage
from torch import nn

import semraft
from semraft.config import ShapesConfig
from semraft.data.synthetic.shapes import shapes_dataset
from semraft.data.synthetic.world import driving_scene
from semraft.data.synthetic.world.bodies import ROAD, SIDEWALK
from semraft.inference.estimator.hints import Hints, RoadMotion
from semraft.ops.classes import THINGS
from semraft.sample import FlowSample
from semraft.sample.geometry.sizes import resize, resize_flow
from semraft.sample.geometry.types import CameraMotion

SEED = 53
WIDE, DASHCAM = (256, 832), (344, 608)


class Input(NamedTuple):
    """The arguments of one refinement, and its ground truth."""

    sample: FlowSample
    flow: np.ndarray | None
    objects: np.ndarray | None
    hints: Hints


def render(index: int, split: str) -> tuple[FlowSample, DrivePair | None]:
    """Render a drive, a street at 10 frames per second, or layered shapes, which are no rigid scene."""
    rng = np.random.default_rng([SEED, index, 0])
    kind, pair = rng.choice(["dashcam", "town", "street", "shapes"], p=[0.34, 0.3, 0.24, 0.12]), None
    if kind == "shapes":
        config = ShapesConfig(
            size=DASHCAM, seed=SEED, motion_px=float(rng.choice([2, 6, 20])), effects=index % 2 == 0
        )
        return shapes_dataset.scene(config, index, split), None
    if kind == "street":
        interval_s = float(rng.choice([0.02, 0.1, 0.1, 0.15]))
        sample = driving_scene.scene(
            SEED, index, WIDE, split, interval_s=interval_s, photographs=index % 3 > 0
        )
    else:
        footage = draw_footage(SEED, index)
        footage = replace(footage, dashcam=replace(footage.dashcam, bars=False))
        if kind == "town":
            motion = replace(footage.motion, speed=min(footage.motion.speed, 15.0), yaw_deg=0.0)
            clean = type(footage.dashcam)()
            footage = replace(footage, motion=motion, dashcam=clean, frames_per_s=10.0)
            footage = replace(
                footage, flat_asphalt=index % 5 == 0, condition=("clear", "overcast")[index % 2]
            )
        pair = next(drive(SEED, index, WIDE if kind == "town" else DASHCAM, split, footage=footage))
        sample = pair.sample
    if index % 4:
        sample = _with_shadows(sample, np.random.default_rng([SEED, index, 3]))
    if rng.random() < 0.5:  # A lens and a rolling shutter move real matches off their epipolar lines.
        size = sample.valid.shape
        shift = (
            rng.uniform(0, 0.012)
            * smooth_noise(rng, size, 2, 2)
            * np.linalg.norm(sample.flow, axis=2)[..., None]
        )
        shift = cv2.blur(shift.clip(-2, 2), (101, 101)) * (1 if pair is None else ~pair.fixed[..., None])
        grid = np.dstack(np.indices(size, np.float32)[::-1])
        image2 = cv2.remap(
            sample.image2, grid - shift, None, cv2.INTER_CUBIC, borderMode=cv2.BORDER_REPLICATE
        )
        at_targets = cv2.remap(
            shift, grid + sample.flow, None, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE
        )
        sample = replace(sample, image2=image2, flow=sample.flow + at_targets)
    if index % 2:  # An encoder repeats faint blocks, which then match best at a wrong flow.
        image1, image2 = compress_video([sample.image1, sample.image2], round(rng.uniform(22, 34)))
        sample = replace(sample, image1=image1, image2=image2)
    return sample, pair


def _with_shadows(sample: FlowSample, rng: np.random.Generator) -> FlowSample:
    """Let people and vehicles cast shadows, which move with them although the ground does not."""
    left, slant, reach, images = rng.uniform(0.2, 0.7), rng.normal(0, 1.5), rng.uniform(0.05, 0.3), []
    for image, labels in ((sample.image1, sample.labels1), (sample.image2, sample.labels2)):
        things = np.isin(labels, THINGS)
        (rows, columns), shadow = np.indices(things.shape, np.float32), np.zeros(things.shape, np.float32)
        for part in (0.3, 0.6, 1):
            down = np.float32(part * reach) * (rows - len(things) * 0.4).clip(0)
            cast = cv2.remap(
                things.astype(np.float32), columns - np.float32(slant) * down, rows - down, cv2.INTER_LINEAR
            )
            shadow = np.maximum(shadow, cast)
        shadow = cv2.GaussianBlur(shadow, (0, 0), 1.5) * np.isin(labels, (ROAD, SIDEWALK))
        images.append((image * (1 - (1 - left) * shadow[..., None])).astype(np.uint8))
    return replace(sample, image1=images[0], image2=images[1])


def smooth_noise(rng: np.random.Generator, size: tuple[int, ...], rows: int, channels: int = 1) -> np.ndarray:
    """Return noise (H, W, channels) of about unit variance that changes `rows` times from top to bottom."""
    coarse = rng.normal(size=(rows, rows * size[1] // size[0] + 1, channels)).astype(np.float32)
    return cv2.resize(coarse, size[1::-1], interpolation=cv2.INTER_CUBIC).reshape(*size[:2], channels)


def network_flow(network: nn.Module, sample: FlowSample, index: int) -> np.ndarray:
    """Run the network on degraded images, because it fails more often on real images than on these."""
    rng, size = np.random.default_rng([SEED, index, 1]), sample.valid.shape
    scale = rng.uniform(0.42, 0.7)
    small = tuple(8 * round(side * scale / 8) for side in size)
    contrast = np.clip(rng.uniform(0.5, 1.4) + 0.4 * smooth_noise(rng, small, 5), 0.1, 1)
    noise = rng.uniform(0, 3)
    images = [
        (contrast * resize(image, small) + rng.normal(0, noise, (*small, 1))).clip(0, 255).astype(np.uint8)
        for image in (sample.image1, sample.image2)
    ]
    flow = semraft.predict(network, *images, int(rng.choice([4, 6])), finish="none")
    return resize_flow(np.asarray(flow), size)


def scale_error(flow: np.ndarray, sample: FlowSample, error_frac: float | np.ndarray) -> np.ndarray:
    """Imitate a stronger network by keeping a fraction of a flow's error.

    Where the ground truth is sparse, the correction of the nearest valid pixel fades out from 6 to 14 px.
    """
    distance, nearest = ndimage.distance_transform_edt(~sample.valid, return_indices=True)
    correction = (sample.flow - flow)[*nearest] * np.clip((14 - distance) / 8, 0, 1)[..., None]
    return np.ascontiguousarray(flow + (1 - error_frac) * correction, np.float32)


def _stronger(flow: np.ndarray, sample: FlowSample, rng: np.random.Generator) -> np.ndarray:
    """Reduce a flow's error everywhere, in regions, or to almost nothing."""
    size, kind = (
        sample.valid.shape,
        rng.choice(["visible", "scaled", "regions", "exact"], p=[0.4, 0.25, 0.17, 0.18]),
    )
    if kind == "visible":  # A real network is good where it can match, and guesses elsewhere.
        gray = cv2.cvtColor(sample.image1, cv2.COLOR_RGB2GRAY).astype(np.float32)
        is_flat = cv2.blur(np.abs(gray - cv2.blur(gray, (5, 5))), (15, 15)) < rng.uniform(0, 0.8)
        hard = cv2.GaussianBlur(
            (sample.occluded1 | ~sample.valid_noc | is_flat).astype(np.float32), (0, 0), 10
        )
        error_frac = rng.uniform(0.15, 0.7) + rng.uniform(0.5, 1.5) * hard[..., None]
    elif kind == "scaled":
        error_frac = rng.uniform(0.1, 0.65) * np.exp(rng.uniform(0, 0.4) * smooth_noise(rng, size, 4))
    elif kind == "regions":
        wrong = rng.uniform(2, 8) * (smooth_noise(rng, size, int(rng.integers(3, 9))) - rng.uniform(0, 1.3))
        error_frac = np.maximum(wrong, rng.uniform(0, 0.2))
    else:
        error_frac = np.float32(rng.choice([0, 0, rng.uniform(0, 0.1)]))
    if kind != "visible" and rng.random() < 0.45:  # Flow that is interpolated from a laser scanner is rough.
        seen = (rng.random(size) < rng.uniform(0.15, 0.6)) & (
            np.arange(size[0]) > rng.uniform(0, 0.4) * size[0]
        )[:, None]
        sample = replace(sample, valid=sample.valid & seen, valid_noc=None)
    stronger = scale_error(flow, sample, np.minimum(error_frac, 1))
    if rng.random() < 0.5:
        stronger = cv2.GaussianBlur(stronger, (0, 0), rng.uniform(0.3, 1.5))
        stronger += np.float32(rng.uniform(0, 0.25)) * smooth_noise(rng, size, 16, 2)
    return stronger


def _faulty(flow: np.ndarray, sample: FlowSample, rng: np.random.Generator) -> np.ndarray:
    """Add a fault of another kind to a strong flow, which may be exact and still miss an object."""
    size, flow = sample.valid.shape, scale_error(flow, sample, float(rng.choice([0, rng.uniform(0, 0.25)])))
    kind = rng.choice(["objects", "patches", "noise", "gain", "blur"], p=[0.5, 0.12, 0.18, 0.12, 0.08])
    if kind == "objects":
        ids = np.where(sample.moving1 | np.isin(sample.labels1, THINGS), sample.instances1, 0)
        ids = np.unique(ids, return_inverse=True)[1].reshape(size)
        missed = (ids > 0) & (rng.random(ids.max() + 1) < 0.6)[ids]
        missed = ndimage.binary_dilation(missed, iterations=int(rng.integers(1, 6)))
        nearest = ndimage.distance_transform_edt(missed, return_distances=False, return_indices=True)
        around = cv2.GaussianBlur(flow[*nearest], (0, 0), rng.uniform(0.3, 8))
        wrong = [around, around * rng.uniform(1, 2.5), flow * rng.uniform(0, 0.7), flow + rng.normal(0, 8, 2)]
        flow = np.where(missed[..., None], wrong[rng.choice(4, p=[0.45, 0.2, 0.2, 0.15])], flow)
    elif kind == "patches":
        flow = flow + (smooth_noise(rng, size, 6) > rng.uniform(0.6, 1.3)) * 10 * smooth_noise(
            rng, size, 2, 2
        )
    elif kind == "noise":
        flow = flow + rng.uniform(0.5, 4) * smooth_noise(
            rng, size, size[0] // int(rng.choice([1, 1, 4, 16])), 2
        )
    elif kind == "gain":
        flow = flow * rng.uniform(0.6, 1.25) if rng.random() < 0.6 else flow + rng.normal(0, 3, 2)
    else:
        flow = cv2.GaussianBlur(flow, (0, 0), rng.uniform(3, 15))
    return np.ascontiguousarray(flow, np.float32)


def _labels(sample: FlowSample, rng: np.random.Generator) -> np.ndarray | None:
    """Return no labels, or the objects as from a detector: incomplete, with rough outlines or as boxes."""
    if rng.random() < 0.5:
        return None
    ids = sample.instances1
    if sample.dataset == "world":
        ids = np.where(np.isin(sample.labels1, THINGS), ids, 0)
    ids = np.unique(np.r_[0, ids.ravel()], return_inverse=True)[1][1:].reshape(ids.shape).astype(np.int32)
    ids[(rng.random(ids.max() + 1) < 0.12)[ids]] = 0
    if rng.random() < 0.25:
        boxes = [box for box in ndimage.find_objects(ids) if box]
        for number, box in enumerate(sorted(boxes, key=lambda box: -ids[box].size), start=1):
            ids[box] = number
        return ids
    grid = np.dstack(np.indices(ids.shape, np.float32)[::-1])
    grid += np.float32(rng.uniform(0, 2)) * smooth_noise(rng, ids.shape, 20, 2)
    return cv2.remap(ids.astype(np.float32), grid, None, cv2.INTER_NEAREST).astype(np.int32)


def _hints(pair: DrivePair | None, rng: np.random.Generator) -> Hints:
    """Return no hints, or the hints of a sequence with small errors."""
    if pair is None or rng.random() < 0.6:
        return Hints()
    distance_m, road = float(np.linalg.norm(pair.translation_m)), None
    if distance_m > 0.05:
        heading = pair.translation_m / distance_m + rng.normal(0, 0.003, 3)
        rotation = cv2.Rodrigues(rng.normal(0, 3e-4, 3))[0] @ pair.rotation
        plane = distance_m * pair.road_plane * rng.normal(1, 0.025)
        road = RoadMotion(CameraMotion(pair.intrinsics, rotation, heading / np.linalg.norm(heading)), plane)
    return Hints(fixed=pair.fixed if rng.random() < 0.7 else None, road=road)


def inputs(sample: FlowSample, pair: DrivePair | None, flow: np.ndarray, index: int) -> Iterator[Input]:
    """Yield four inputs: the network's flow, a stronger one, DIS or a stronger one, and a faulty one."""
    rng = np.random.default_rng([SEED, index, 2])
    third = None if index % 3 else _stronger(flow, sample, rng)
    for input_flow in (flow, _stronger(flow, sample, rng), third, _faulty(flow, sample, rng)):
        yield Input(sample, input_flow, _labels(sample, rng), _hints(pair, rng))
