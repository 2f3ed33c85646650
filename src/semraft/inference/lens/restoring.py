"""The conversion of a pinhole's estimate to the pixels of the distorted frames."""

from dataclasses import replace
from typing import Any

import cv2
import numpy as np

from semraft.inference.lens.flow_conversion import Field
from semraft.inference.lens.rectification import Rectifier
from semraft.ops.classical_flow import opencv_flow
from semraft.sample import Estimate, Image, Mask
from semraft.sample.geometry.sizes import (
    interpolate,
    reduced_size,
    resize_mask,
    scale_vectors,
    scaling,
    shrink,
)

BORDER_PIXELS = 60_000
"""The frame's border beyond the pinhole gets the flow of DIS at this size."""
MIN_BORDER_FRAC = 0.002
"""A smaller border gets the flow of its nearest pixels."""


def restore_estimate(
    rectifier: Rectifier, estimate: Estimate, frames: tuple[Image, Image], fixed: Mask | None
) -> Estimate:
    """Convert the flows and the maps of a network from the pinhole's images to two frames."""
    fields: dict[str, Any] = {
        name: rectifier.labels_to_frame(values)
        for name in ("occluded1", "labels1", "labels2", "uncertainty")
        if (values := getattr(estimate, name)) is not None
    }
    if estimate.backward_flow is not None:
        fields["backward_flow"] = restore_flow(rectifier, estimate.backward_flow, frames[::-1], fixed)
    return replace(estimate, flows=list(map(rectifier.flow_to_frame, estimate.flows)), **fields)


def restore_flow(
    rectifier: Rectifier,
    flow: Field,
    frames: tuple[Image, Image],
    fixed: Mask | None,
    border_flow: Field | None = None,
) -> Field:
    """Convert a flow of the pinhole to two frames, whose `fixed` pixels get zero flow.

    The pixels beyond the pinhole keep the caller's `border_flow`, if there is one.
    """
    flow = rectifier.flow_to_frame(flow)
    if border_flow is None:
        _fill_border(flow, *frames, rectifier.beyond)
    else:
        # Files mark unknown flow with huge values.
        is_known = np.abs(border_flow).max(axis=2) < max(border_flow.shape)
        np.copyto(flow, border_flow, where=(rectifier.beyond & is_known)[..., None])
    if fixed is not None:
        flow[resize_mask(fixed, flow.shape)] = 0
    return flow


def _fill_border(flow: Field, image1: Image, image2: Image, beyond: Mask) -> None:
    """Write the flow of the pixels beyond the pinhole, with DIS started from their neighbors' flow."""
    size = reduced_size(beyond.shape, BORDER_PIXELS)
    if resize_mask(beyond, size).mean() > MIN_BORDER_FRAC and np.isfinite(flow).all():
        first, second = (shrink(image, size) for image in (image1, image2))
        start = cv2.transform(interpolate(flow, size), scaling(beyond.shape, size)[:2, :2])
        border = scale_vectors(opencv_flow(first, second, start=start), beyond.shape)
        cv2.copyTo(interpolate(border, flow.shape), resize_mask(beyond, flow.shape).view(np.uint8), flow)
