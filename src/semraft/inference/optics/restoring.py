"""The conversion of a pinhole's estimate to the pixels of the distorted frames."""

from dataclasses import replace
from typing import Any

import cv2
import numpy as np

from semraft.geometry.rectification import Field, Rectifier
from semraft.geometry.sizes import reduced_size, resize_flow, resize_mask, shrink
from semraft.inference.scene.correspondence.dense import opencv_flow
from semraft.sample import Estimate, Image, Mask

BORDER_PIXELS = 60_000
"""The frame's border beyond the pinhole gets the flow of DIS at this size."""
MIN_BORDER_FRAC = 0.002
"""A smaller border gets the flow of its nearest pixels."""


def restore_estimate(
    rectifier: Rectifier,
    found: Estimate,
    image1: Image,
    image2: Image,
    fixed: Mask | None,
    given: Field | None,
) -> Estimate:
    """Convert the estimate of the pinhole's images to two frames, whose `fixed` pixels get zero flow.

    The pixels beyond the pinhole keep the flow that the caller has `given`, if there is one.
    """
    flows = [rectifier.flow_to_frame(flow) for flow in found.flows]
    if given is None:
        _fill_border(flows[-1], image1, image2, rectifier.beyond)
    else:
        is_known = np.abs(given).max(axis=2) < max(given.shape)  # Files mark unknown flow with huge values.
        np.copyto(flows[-1], given, where=(rectifier.beyond & is_known)[..., None])
    others: dict[str, Any] = {
        name: rectifier.labels_to_frame(values)
        for name in ("occluded1", "labels1", "labels2", "uncertainty")
        if (values := getattr(found, name)) is not None
    }
    if found.backward_flow is not None:
        others["backward_flow"] = rectifier.flow_to_frame(found.backward_flow)
        _fill_border(others["backward_flow"], image2, image1, rectifier.beyond)
    for flow in (flows[-1], others.get("backward_flow")):
        if flow is not None and fixed is not None:
            flow[fixed] = 0
    if found.scene is not None:
        others["scene"] = rectifier.scene_to_frame(found.scene, flows[-1])
        others["moving1"] = None if found.moving1 is None else others["scene"].moving
    return replace(found, flows=flows, **others)


def _fill_border(flow: Field, image1: Image, image2: Image, beyond: Mask) -> None:
    """Write the flow of the pixels beyond the pinhole, with DIS started from their neighbors' flow."""
    size = reduced_size(flow.shape, BORDER_PIXELS)
    if resize_mask(beyond, size).mean() > MIN_BORDER_FRAC and np.isfinite(flow).all():
        first, second = (shrink(image, size) for image in (image1, image2))
        border = opencv_flow(first, second, start=resize_flow(flow, size))
        cv2.copyTo(resize_flow(border, flow.shape), beyond.view(np.uint8), flow)
