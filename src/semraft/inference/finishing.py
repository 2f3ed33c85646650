"""Post-processing of a network's flow, and the fast pipeline that needs no network."""

from dataclasses import replace

import numpy as np

from semraft.inference.classical import fuse_with_classical, opencv_flow
from semraft.inference.rigid.objects import ObjectIds
from semraft.inference.rigid.refine import refine
from semraft.inference.settings import Finish
from semraft.ops.warp import in_frame, match_positions
from semraft.sample import Estimate, Flow, Image, Mask


def apply_finish(
    image1: Image,
    image2: Image,
    found: Estimate,
    early: Flow,
    finish: Finish,
    objects: ObjectIds | None = None,
) -> Estimate:
    """Post-process the last flow of an estimate, and its backward flow if it has one.

    Args:
        image1: The first image.
        image2: The second image.
        found: The network's output.
        early: The flow after `EARLY_UPDATES` iterations, or after the last one if there are fewer.
        finish: "none", "fused" or "rigid".
        objects: The objects of image 1. The backward flow is refined without them.
    """
    if finish == "none":
        return found
    *before, last = found.flows
    flow, moving = _finish(image1, image2, last, early, finish, objects)
    back = found.backward_flow
    if back is not None:
        back, _ = _finish(image2, image1, back, back, finish, None)
    return replace(found, flows=[*before, flow], backward_flow=back, moving1=moving)


def _finish(
    image1: Image, image2: Image, flow: Flow, early: Flow, finish: Finish, objects: ObjectIds | None
) -> tuple[Flow, Mask | None]:
    if finish == "fused" or not np.isfinite(flow).all():
        return fuse_with_classical(image1, image2, flow, early), None
    # In a driving scene, the geometry replaces the fusion and needs only DIS. DIS is accurate for small
    # motions, but cannot track a pixel that leaves the image.
    stays = in_frame(*match_positions(flow))[..., None]
    start = np.where(stays, opencv_flow(image1, image2, start=np.ascontiguousarray(flow)), flow)
    if drive := refine(image1, image2, start, objects, drive_only=True):
        return drive
    fused = fuse_with_classical(image1, image2, flow, early)
    return refine(image1, image2, fused, objects) or (fused, None)


def estimate_fast(image1: Image, image2: Image, objects: ObjectIds | None, backward: bool) -> Estimate | None:
    """Refine the flow of OpenCV's DIS with the scene's geometry, or return None if the scene is not rigid."""
    forward = refine(image1, image2, opencv_flow(image1, image2), objects)
    if forward is None:
        return None
    back = None
    if backward:
        back = opencv_flow(image2, image1)
        if refined := refine(image2, image1, back, None):
            back = refined.flow
    return Estimate(flows=[forward.flow], backward_flow=back, moving1=forward.moving)
