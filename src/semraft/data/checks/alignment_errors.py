"""Measure how well the flow of a pair explains its frames, compared with common misinterpretations.

Frame 2 is warped along each candidate flow and compared with frame 1, in color and in texture. Color alone
would flag correct flow wherever haze, fog or rain move differently from the scene.
"""

from collections.abc import Iterator, Mapping
from typing import Any

import cv2
import numpy as np
from jaxtyping import Float64, Shaped, UInt8

from semraft.ops.bounds import in_frame
from semraft.ops.warp import match_positions
from semraft.sample import IGNORE_LABEL, Flow, FlowSample, Image, Labels, Mask, required

type Errors = Float64[np.ndarray, "2"]
"""A photometric error in color (index `COLOR`, 0..255) and in texture (index `TEXTURE`)."""
COLOR, TEXTURE = 0, 1
Sums = dict[str, Any]
"""Pixel counts and summed `Errors` of one or more pairs, by name.

For each way to read the flow, `reading NAME` is the error on the moving pixels. For each way to read the
labels, `labels NAME` counts the compared pixels and `differ NAME` counts the pixels whose labels differ.
`unwarped NAME` counts the same with zero flow, for the labels of another pair.
"""
type Neighbours = Mapping[str, FlowSample]
"""The pairs `before` and `after` a pair in its dataset, where they exist."""
type _Features = UInt8[np.ndarray, "H W 4"]
"""The RGB values of a frame, with its texture as a fourth channel."""

AS_READ = "as read"
ZERO_FLOW = "zero flow"
FLIPPED = "both signs flipped"
ESTIMATED = "motion estimated from the frames"
MOVING_PX = 1.0
"""Minimum flow magnitude of the pixels on which interpretations are compared. Elsewhere they hardly
differ."""
MIN_ESTIMATE_SIDE_PX = 64
"""Motion is not estimated for frames with a shorter side than this."""


def added(sums: Sums, others: Sums) -> Sums:
    """Add two sets of sums by name. A missing name counts as 0."""
    return {name: sums.get(name, 0) + others.get(name, 0) for name in {**sums, **others}}


def measure(sample: FlowSample, png_flow: bool, neighbours: Neighbours) -> Sums:
    """Measure the errors of one pair for the alignment test.

    Args:
        png_flow: Whether the flow was read from a 16-bit PNG, whose two encodings are easily confused.
        neighbours: The adjacent pairs, whose flow and frames are tried too if they have the same size.
    """
    adjacent = {place: pair for place, pair in neighbours.items() if pair.valid.shape == sample.valid.shape}
    visible = sample.valid if sample.occluded1 is None else sample.valid & ~sample.occluded1
    moving = visible & (np.hypot(sample.flow[..., 0], sample.flow[..., 1]) >= MOVING_PX)
    frame1, frame2 = _features(sample.image1), _features(sample.image2)
    warped, inside = _warp(frame2, sample.flow, cv2.INTER_LINEAR)
    seen = visible & inside
    flow_error, zero_error = cv2.absdiff(frame1, warped), cv2.absdiff(frame1, frame2)

    def error_of(
        flow: Flow, mask: Mask = moving, source: _Features = frame2, target: _Features = frame1
    ) -> Errors:
        """Sum the error along a flow. Pixels that leave the frame get the error of zero flow."""
        warped_source, is_inside = _warp(source, flow, cv2.INTER_LINEAR)
        return np.asarray(
            _sum(cv2.absdiff(target, warped_source), mask & is_inside) + _sum(zero_error, mask & ~is_inside)
        )

    errors: Sums = {
        AS_READ: _sum(flow_error, moving & inside) + _sum(zero_error, moving & ~inside),
        ZERO_FLOW: _sum(zero_error, moving),
        **{name: error_of(flow) for name, flow in _misreadings(sample.flow, png_flow)},
        "frames swapped": error_of(sample.flow, moving, frame1, frame2),
    }
    sums: Sums = {
        "pairs": 1,
        "visible": int(visible.sum()),
        "moving": int(moving.sum()),
        "seen": int(seen.sum()),
        "error_flow": _sum(flow_error, seen),
        "error_zero": _sum(zero_error, seen),
        "still_zero": _sum(zero_error, visible),
        "still_of_size": error_of(sample.flow * np.array(visible.shape[::-1], np.float32), visible),
    }
    for place, adjacent_pair in adjacent.items():
        adjacent_flow = np.where(adjacent_pair.valid[..., None], adjacent_pair.flow, sample.flow)
        errors[f"flow of the pair {place}"] = error_of(adjacent_flow)
        for number, source in ((1, adjacent_pair.image1), (2, adjacent_pair.image2)):
            name = f"second frame from frame {number} of the pair {place}"
            errors[name] = error_of(sample.flow, moving, _features(source))
        sums[f"own {place}"] = errors[AS_READ]
    if min(visible.shape) >= MIN_ESTIMATE_SIDE_PX:
        estimate = _estimate_motion(sample.image1, sample.image2)
        errors[ESTIMATED] = error_of(estimate)
        sums["still_estimated"] = error_of(estimate, visible)
    else:
        errors[ESTIMATED], sums["still_estimated"] = errors[AS_READ], sums["still_zero"]
    if sample.occluded1 is not None:
        covered = sample.valid & sample.occluded1 & inside
        sums |= {"covered": int(covered.sum()), "error_covered": _sum(flow_error, covered)}
    readings = {f"reading {name}": error for name, error in errors.items()}
    return sums | readings | _label_differences(sample, seen, adjacent)


def _gray_without_rain(image: Image) -> UInt8[np.ndarray, "H W"]:
    """Convert to grayscale and remove thin bright structures, such as rain and snow, by an opening."""
    gray = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)
    return np.asarray(cv2.morphologyEx(gray, cv2.MORPH_OPEN, np.ones((5, 5), np.uint8)))


def _features(image: Image) -> _Features:
    """Append the texture: the gray value minus its local mean, divided by the local contrast.

    Haze and exposure change the local mean and contrast, and therefore leave the texture almost unchanged.
    """
    gray = _gray_without_rain(image).astype(np.float32)
    detail = gray - cv2.blur(gray, (7, 7))
    texture = detail / (cv2.blur(np.abs(detail), (9, 9)) + 1)
    return np.dstack([image, np.clip(128.5 + 32 * texture, 0, 255).astype(np.uint8)])


def _misreadings(flow: Flow, png_flow: bool) -> Iterator[tuple[str, Flow]]:
    """Yield the name of each common way to misread flow, together with the flow that corrects for it."""
    yield "u and v swapped", flow[..., ::-1]
    yield FLIPPED, -flow
    yield "sign of u flipped", flow * np.array([-1, 1], np.float32)
    yield "sign of v flipped", flow * np.array([1, -1], np.float32)
    for name, factor in (("1/64", 1 / 64), ("0.5", 0.5), ("0.9", 0.9), ("1.1", 1.1), ("2", 2)):
        yield f"{name} times as long", flow * np.float32(factor)
    yield "rows in reverse order", flow[::-1]
    yield "columns in reverse order", flow[:, ::-1]
    yield "mirrored left to right", flow[:, ::-1] * np.array([-1, 1], np.float32)
    yield "mirrored upside down", flow[::-1] * np.array([1, -1], np.float32)
    if png_flow:
        height, width = flow.shape[:2]
        extent_px = np.array([width - 1, height - 1], np.float32)
        unit = np.float32(2 / 65535)
        # Virtual KITTI: u = (raw * unit - 1) * extent; KITTI: u = (raw - 32768) / 64.
        yield "Virtual KITTI's png encoding", ((64 * flow + 32768) * unit - 1) * extent_px
        yield "KITTI's png encoding", ((flow / extent_px + 1) / unit - 32768) / 64


def _estimate_motion(image1: Image, image2: Image) -> Flow:
    """Estimate flow by dense inverse search (Kroeger et al., ECCV 2016) with OpenCV's fast preset."""
    nothing: Any = None  # OpenCV's type annotations do not allow None as the initial flow.
    gray1, gray2 = _gray_without_rain(image1), _gray_without_rain(image2)
    flow = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_FAST).calc(gray1, gray2, nothing)
    return np.asarray(flow, np.float32)


def _label_differences(sample: FlowSample, seen: Mask, beside: Neighbours) -> Sums:
    """For each interpretation of the labels, count the compared pixels and the mismatches along the flow."""
    if sample.labels1 is None or sample.labels2 is None:
        return {}
    counts: Sums = {}

    def count(target: Labels | None, source: Labels | None, flow: Flow) -> tuple[int, int]:
        moved, _ = _warp(required(source), flow, cv2.INTER_NEAREST)
        known = seen & (target != IGNORE_LABEL) & (moved != IGNORE_LABEL)
        return int(known.sum()), int((known & (moved != target)).sum())

    def compare(name: str, target: Labels | None, source: Labels | None, flow: Flow) -> None:
        counts[f"labels {name}"], counts[f"differ {name}"] = count(target, source, flow)

    still = np.zeros_like(sample.flow)
    compare(AS_READ, sample.labels1, sample.labels2, sample.flow)
    compare(ZERO_FLOW, sample.labels1, sample.labels2, still)
    compare("labels of the frames exchanged", sample.labels2, sample.labels1, sample.flow)
    for place in ("before", "after"):
        other = beside.get(place, sample)
        if other.labels1 is None or other.labels2 is None:
            other = sample
        compare(f"labels of the pair {place}", other.labels1, other.labels2, sample.flow)
        counts[f"unwarped labels of the pair {place}"] = count(other.labels1, other.labels2, still)[1]
        for number, labels in ((1, other.labels1), (2, other.labels2)):
            name = f"labels of frame 2 from frame {number} of the pair {place}"
            compare(name, sample.labels1, sample.labels2 if other is sample else labels, sample.flow)
    return counts


def _warp(
    source: Shaped[np.ndarray, "H W ..."], flow: Flow, interpolation: int
) -> tuple[Shaped[np.ndarray, "H W ..."], Mask]:
    """Sample the source at p + flow(p), and return the values with the mask of positions inside the frame."""
    x, y = match_positions(flow)
    return cv2.remap(source, x, y, interpolation), in_frame(x, y)


def _sum(differences: Shaped[np.ndarray, "H W 4"], mask: Mask) -> Errors:
    """Sum absolute differences of features over a mask, and average the three color channels."""
    red, green, blue, texture = cv2.mean(differences, mask.view(np.uint8))
    return np.asarray(np.array([(red + green + blue) / 3, texture]) * np.count_nonzero(mask))
