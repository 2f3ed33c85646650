"""Random geometric and color augmentation of a training pair, which keeps all annotations consistent.

A window is cut from the frame at whole pixels and resized to the crop, so only the pixels that the crop needs
are processed. The point x of the window maps to (x + 1/2) f - 1/2 in the crop, where f = crop / window is
also the factor that the flow is multiplied by. Both frames use the same window.
"""

import dataclasses
from collections.abc import Callable
from typing import Any, NamedTuple

import cv2
import numpy as np
from jaxtyping import Bool, Complex64, Float32, Int64, Shaped

from semraft.config import AugmentConfig
from semraft.ops.bounds import in_frame
from semraft.ops.class_lists import make_lookup
from semraft.ops.warp import match_positions
from semraft.sample import IGNORE_LABEL, Flow, FlowSample, Image, Mask, Window, required
from semraft.sample.samples import CLASS_FIELDS

BLEND_TOLERANCE_PX = 0.5
"""Maximum difference, in frame pixels, between interpolated and nearest-neighbor flow for interpolation.

On an analytic road with a moving box, enlarged by 1.15, the mean errors inside a motion and next to a motion
boundary are 0.055 and 0.051 px for nearest-neighbor sampling, 0.0005 and 0.63 px for bilinear interpolation,
and 0.002 and 0.009 px for this rule. They vary by less than 10% for tolerances from 0.25 to 1."""

GREY = np.array([0.299, 0.587, 0.114])
"""The weights of red, green and blue in a gray value (ITU-R BT.601, as in torchvision)."""


class Colour(NamedTuple):
    """A color change: factors for brightness, contrast and saturation, and a hue shift in turns."""

    brightness: float
    contrast: float
    saturation: float
    hue_turns: float


type Resize = Callable[[FlowSample, tuple[int, int]], FlowSample]
"""A function that resizes every array of a sample to the crop. Experiments replace `resize` with their
own."""


def augment(
    part: FlowSample,
    frame: tuple[int, int],
    window: Window,
    config: AugmentConfig,
    crop: tuple[int, int],
    rng: np.random.Generator,
    resized: Resize,
    mirrored_ids: tuple[int, ...] | None = (),
) -> FlowSample:
    """Return a randomly resized, flipped and recolored crop of a pair. The input sample is not modified.

    Labels, instances and masks use nearest-neighbor sampling. Flow is interpolated where its neighbors are
    valid and agree (`BLEND_TOLERANCE_PX`), and uses the nearest neighbor elsewhere. Sparse ground truth is
    never interpolated: each measurement moves to its nearest new pixel. Pixels that leave the crop are marked
    as occluded and removed from `valid_noc`. Boxes that are erased in frame 2 lose their labels, instances
    and backward flow, and occlude the pixels that move there.

    Unlike in RAFT's augmentor, the window lies at whole pixels of the original frame rather than of the
    resized frame. The mean gray for the contrast and the color of the eraser come from the crop rather than
    the frame. The window's position is uniform for sparse data too, where RAFT favors the bottom and sides.

    Args:
        part: The part of a pair inside `window`.
        frame: The height and width of the whole pair.
        window: The window that `draw_window` returned.
        crop: The height and width of the result in pixels. A frame that is too small is enlarged.
        rng: The source of all randomness. Equal generators give equal results.
        mirrored_ids: The class ids after a horizontal flip, as in `FlowDataset`.
    """
    result = hide_outside(resized(part, crop))
    if not config.enabled:
        return result
    first = _draw_colour(config, rng)
    if rng.random() < config.asymmetric_probability:
        image1, image2 = recolour(result.image1, first), recolour(result.image2, _draw_colour(config, rng))
    else:
        image1, image2 = np.split(recolour(np.concatenate([result.image1, result.image2]), first), 2)
    result = dataclasses.replace(result, image1=image1, image2=image2)
    if rng.random() < config.eraser_probability:
        result = erase(result, _draw_boxes(frame, window, crop, config.eraser_size_px, rng))
    if rng.random() < config.horizontal_flip_probability and mirrored_ids is not None:
        result = _exchange_classes(flip(result, axis=1), mirrored_ids)
    if rng.random() < config.vertical_flip_probability:
        result = flip(result, axis=0)
    return result


def is_mirrored(config: AugmentConfig) -> bool:
    """Return whether an augmentation flips any crop horizontally."""
    return config.enabled and config.horizontal_flip_probability > 0


def draw_window(
    size: tuple[int, int], crop: tuple[int, int], config: AugmentConfig, rng: np.random.Generator
) -> Window:
    """Sample the size and position of the window that becomes the crop, in a frame of `size` (H, W).

    As in RAFT, the scale is 2^U(min, max), and each axis is stretched by an independent 2^U(-s, s). The scale
    is raised if the crop would not fit otherwise.
    """
    scale = np.ones(2)
    if config.enabled and rng.random() < config.scale_probability:
        scale *= 2 ** rng.uniform(config.min_log2_scale, config.max_log2_scale)
        if rng.random() < config.stretch_probability:
            scale *= 2 ** rng.uniform(-config.max_log2_stretch, config.max_log2_stretch, 2)
    scale = np.maximum(scale, max(crop[0] / size[0], crop[1] / size[1]))
    height, width = (max(1, round(crop[axis] / scale[axis])) for axis in (0, 1))
    top, left = int(rng.integers(size[0] - height + 1)), int(rng.integers(size[1] - width + 1))
    return Window(top, left, height, width)


def resize(sample: FlowSample, crop: tuple[int, int]) -> FlowSample:
    """Resize every array to `crop` and scale the flow accordingly. The occlusion masks are not updated."""
    height, width = sample.valid.shape
    if sample.backward_flow is not None and sample.backward_valid is None:  # A plugin may omit the mask.
        is_finite = np.asarray(np.isfinite(sample.backward_flow).all(axis=2))
        sample = dataclasses.replace(sample, backward_valid=is_finite)
    changes: dict[str, Any] = {
        name: _resize(getattr(sample, name), crop, cv2.INTER_LINEAR) for name in ("image1", "image2")
    }
    masks = _occlusion_masks(sample)
    frame1 = ("flow", "valid", "valid_noc", "labels1", "class_ids1", "instances1", "moving1", *masks)
    frame2 = ("backward_flow", "backward_valid", "labels2", "class_ids2", "instances2", "occluded2")
    for flow, valid, names in (("flow", "valid", frame1), ("backward_flow", "backward_valid", frame2)):
        known = {name: getattr(sample, name) for name in names if getattr(sample, name) is not None}
        taken = {name: _resize(array, crop, cv2.INTER_NEAREST_EXACT) for name, array in known.items()}
        if valid in known and sample.sparse:
            source, target = _moved(known[valid], crop)
            taken[valid] = np.zeros(crop, bool)
            for name in taken:
                taken[name][target] = known[name][source]
        elif flow in known:
            taken[flow] = _blend(known[flow], known[valid], taken[flow])
        if flow in known:
            taken[flow][..., 0] *= crop[1] / width
            taken[flow][..., 1] *= crop[0] / height
            _as_one(taken[flow])[~taken[valid]] = 0
        changes |= taken
    if sample.valid_noc is not None:
        changes["valid_noc"] &= changes["valid"]
    return dataclasses.replace(sample, **changes)


def erase(sample: FlowSample, erased: Mask) -> FlowSample:
    """Fill the `erased` pixels of frame 2 with its mean color, and update the annotations.

    The erased pixels lose their label, instance and backward flow. Pixels of frame 1 whose rounded match is
    erased become occluded. The flow and labels of frame 1 remain correct and are kept.
    """
    if not erased.any():
        return sample
    image2 = sample.image2.copy()
    image2[erased] = np.rint(np.divide(cv2.sumElems(image2)[:3], erased.size))
    changes: dict[str, Any] = {"image2": image2}
    hidden_values = {
        "labels2": IGNORE_LABEL,
        "class_ids2": IGNORE_LABEL,
        "instances2": 0,
        "backward_flow": 0,
        "backward_valid": False,
    }
    for name, nothing in hidden_values.items():
        if getattr(sample, name) is not None:
            changes[name] = getattr(sample, name).copy()
            changes[name][erased] = nothing
    if masks := _occlusion_masks(sample):
        x, y = match_positions(sample.flow)
        seen = sample.valid & in_frame(x, y)
        hidden = np.zeros_like(seen)
        hidden[seen] = erased[np.rint(y[seen]).astype(np.int64), np.rint(x[seen]).astype(np.int64)]
        changes |= {name: mask | hidden for name, mask in masks.items()}
    return dataclasses.replace(sample, **changes)


def flip(sample: FlowSample, axis: int) -> FlowSample:
    """Flip both frames horizontally (axis 1) or vertically (axis 0), and negate that flow component."""
    changes: dict[str, Any] = {}
    for field in dataclasses.fields(sample):
        array = getattr(sample, field.name)
        if isinstance(array, np.ndarray):
            changes[field.name] = _as_bytes(lambda values: cv2.flip(values, axis), array)
    for name in {"flow", "backward_flow"} & changes.keys():
        changes[name][..., 1 - axis] *= -1
    return dataclasses.replace(sample, **changes)


def _exchange_classes(sample: FlowSample, ids: tuple[int, ...]) -> FlowSample:
    """Replace the native class k with `ids[k]`. Without `ids`, nothing changes."""
    if not ids:
        return sample
    labels = {field: getattr(sample, field) for field in CLASS_FIELDS.values()}
    changes: dict[str, Any] = {
        field: cv2.LUT(array, make_lookup(ids)) for field, array in labels.items() if array is not None
    }
    return dataclasses.replace(sample, **changes)


def recolour(image: Image, colour: Colour) -> Image:
    """Change the brightness b, contrast c, saturation s and hue of an image.

    The result is b (c (s x + (1 - s) gray(x)) + (1 - c) mean gray). These are torchvision's three
    adjustments, which commute as long as nothing is clipped. They are therefore applied as one matrix, with
    one rounding and clipping. The hue is then rotated in HSV space, in steps of 1/256 of a turn.
    """
    brightness, contrast, saturation, hue_turns = colour
    linear = brightness * contrast * (saturation * np.eye(3) + (1 - saturation) * GREY)
    mean_grey = float(GREY @ np.array(cv2.mean(image)[:3]))
    shift = np.full((3, 1), brightness * (1 - contrast) * mean_grey)
    result = cv2.transform(image, np.hstack([linear, shift]))
    hue = np.uint8(round(hue_turns * 256) % 256)
    if hue:
        result = cv2.cvtColor(result, cv2.COLOR_RGB2HSV_FULL)
        result[..., 0] += hue  # uint8 wraps around, like the hue circle.
        result = cv2.cvtColor(result, cv2.COLOR_HSV2RGB_FULL)
    return np.asarray(result, np.uint8)


def _draw_colour(config: AugmentConfig, rng: np.random.Generator) -> Colour:
    brightness, contrast, saturation = (
        rng.uniform(max(0.0, 1 - change), 1 + change)
        for change in (config.brightness, config.contrast, config.saturation)
    )
    return Colour(brightness, contrast, saturation, rng.uniform(-config.hue_turns, config.hue_turns))


def _draw_boxes(
    size: tuple[int, int],
    window: Window,
    crop: tuple[int, int],
    sides_px: tuple[int, int],
    rng: np.random.Generator,
) -> Mask:
    """Sample one or two boxes in the whole frame, as RAFT does, and return their mask within the crop."""
    erased = np.zeros(crop, bool)
    origin, factor = np.array(window[:2]), np.array(crop) / window[2:]
    for _ in range(rng.integers(1, 3)):
        corner = rng.integers(0, size)
        ends = np.stack([corner, corner + rng.integers(sides_px[0], sides_px[1] + 1, 2)])
        (top, left), (bottom, right) = np.rint((ends - origin) * factor).clip(0).astype(int)
        erased[top:bottom, left:right] = True
    return erased


def _blend(flow: Float32[np.ndarray, "h w 2"], valid: Bool[np.ndarray, "h w"], nearest: Flow) -> Flow:
    """Interpolate flow bilinearly where all sources are valid and consistent, and use `nearest` elsewhere."""
    crop = nearest.shape[:2]
    blend = _resize(flow, crop, cv2.INTER_LINEAR)
    # The two flags of a pixel are compared as one number, because NumPy is slow along an axis of size 2.
    agrees = (cv2.absdiff(blend, nearest) < BLEND_TOLERANCE_PX).view(np.uint16)[..., 0] == 0x0101
    if not valid.all():
        agrees &= _resize((~valid).astype(np.float32), crop, cv2.INTER_LINEAR) == 0
    np.copyto(_as_one(nearest), _as_one(blend), where=agrees)
    return nearest


def _moved(
    valid: Bool[np.ndarray, "h w"], crop: tuple[int, int]
) -> tuple[tuple[Int64[np.ndarray, " N"], ...], tuple[Int64[np.ndarray, " N"], ...]]:
    """Return the rows and columns of a window's valid pixels before and after resizing.

    If several land on one pixel, the one nearest to its center is kept. Ties go to the first one.
    """
    source = np.stack(np.nonzero(valid), 1)
    place = (source + 0.5) * (np.array(crop) / valid.shape) - 0.5
    target = np.floor(place + 0.5).astype(np.int64)
    place_number = target[:, 0] * crop[1] + target[:, 1]
    order = np.lexsort((np.square(place - target).sum(1), place_number))
    kept = order[np.diff(place_number[order], prepend=-1) > 0]
    return tuple(source[kept].T), tuple(target[kept].T)


def hide_outside(sample: FlowSample) -> FlowSample:
    """Mark the pixels whose match lies outside the crop as occluded, and remove them from `valid_noc`."""
    changes: dict[str, Any] = {}
    masks = _occlusion_masks(sample)
    if masks or sample.valid_noc is not None:
        stays = in_frame(*match_positions(sample.flow))
        changes |= {name: mask | (sample.valid & ~stays) for name, mask in masks.items()}
        if sample.valid_noc is not None:
            changes["valid_noc"] = sample.valid_noc & stays
    if sample.occluded2 is not None and sample.backward_flow is not None:
        stays = in_frame(*match_positions(sample.backward_flow))
        changes["occluded2"] = sample.occluded2 | (required(sample.backward_valid) & ~stays)
    return dataclasses.replace(sample, **changes)


def _occlusion_masks(sample: FlowSample) -> dict[str, Mask]:
    """Return the occlusion masks of frame 1 that a sample has, by the names of their fields."""
    masks = {"occluded1": sample.occluded1, "occluded_by_flow": sample.occluded_by_flow}
    return {name: mask for name, mask in masks.items() if mask is not None}


def _as_one(flow: Flow) -> Complex64[np.ndarray, "H W"]:
    """View a flow as one complex number u + iv per pixel, because NumPy is slow along an axis of size 2."""
    return np.asarray(flow.view(np.complex64)[..., 0])


def _resize(
    array: Shaped[np.ndarray, "h w *channels"], crop: tuple[int, ...], interpolation: int
) -> Shaped[np.ndarray, "H W *channels"]:
    return _as_bytes(lambda values: cv2.resize(values, crop[::-1], interpolation=interpolation), array)


def _as_bytes(function: Callable[[np.ndarray], np.ndarray], array: np.ndarray) -> np.ndarray:
    """Apply an OpenCV function to an array. Bool arrays, which OpenCV rejects, are viewed as uint8."""
    if array.dtype == bool:
        return np.asarray(function(array.view(np.uint8))).view(bool)
    return np.asarray(function(array))
