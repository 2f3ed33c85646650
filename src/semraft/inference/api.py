"""Predict the flow of two images, and refine the flow of any method."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Literal

import numpy as np
import torch
from torch import nn

from semraft.config import Precision
from semraft.inference.conversions import (
    AnyImage,
    FlowArray,
    require_image_array,
    to_flow_arrays,
    to_image_pairs,
    to_object_arrays,
    to_tensor_like,
)
from semraft.inference.finishing import apply_finish, estimate_fast
from semraft.inference.network import EARLY_UPDATES, run_model, to_estimate
from semraft.inference.rigid.refine import refine
from semraft.inference.settings import Finish, NamedStart, Start, TopPadding, require_one_of, resolve_settings
from semraft.models.custom import as_network
from semraft.models.raft import MIN_SIZE_PX
from semraft.objects.object_sources import number_objects
from semraft.sample import Estimate, Image


def predict(
    model: nn.Module,
    image1: AnyImage,
    image2: AnyImage,
    num_updates: int | None = None,
    precision: Precision | None = None,
    top_padding: TopPadding = "half",
    start: Start | torch.Tensor = "as-validated",
    finish: Finish = "as-validated",
    *,
    objects: np.ndarray | torch.Tensor | None = None,
    fast: bool = False,
) -> Any:
    """Predict the flow from image1 to image2, in pixels.

    The network runs on its own device. By default the result is the flow that `semraft evaluate` scores,
    except that KITTI is scored with `top_padding="none"`.

    Args:
        model: A network from `load`, or any module whose `forward(image1, image2, num_updates)` takes RGB
            tensors in 0..255 and returns a list of flows (B, 2, H, W).
        image1: A path, a Pillow image, a uint8 RGB array (H, W, 3), or a uint8 RGB tensor (3, H, W) or
            (B, 3, H, W). The pairs of a batch are predicted one after another.
        image2: The second image, of the same size.
        num_updates: Number of flow update iterations. Default: the value stored with the weights.
        precision: The precision of the network. Default: the one stored with the weights if the device
            supports it efficiently, otherwise float32.
        top_padding: "none" pads only below the image, as the published figures on KITTI do.
        start: The initial flow: "zero", "coarse" for motion that is too fast for the weights, or a flow, such
            as `carried_forward` of the preceding pair of a video. Default: the value stored with the weights.
        finish: "rigid" refines the flow with the geometry of the scene (see `refine_flow`), "fused" takes a
            classical flow where that matches the images better, and "none" returns the network's flow.
            Default: the value stored with the weights, which is "rigid" for the included weights.
        objects: The objects of image1, as for `refine_flow`. They imply the finish "rigid".
        fast: Refine the flow of OpenCV's DIS instead of the network's. The network runs only if the scene is
            not rigid. This implies the finish "rigid".

    Returns:
        A float32 array (H, W, 2). If image1 is a tensor, a tensor (2, H, W) or (B, 2, H, W) on its device.

    Raises:
        ValueError: The images have a wrong type, differ in size or are smaller than 64 x 64 pixels, or an
            option has an unknown value.

    Examples:
        >>> images = torch.zeros(2, 3, 64, 96, dtype=torch.uint8)
        >>> semraft.predict(semraft.raft_tiny(), images, images, num_updates=2).shape
        torch.Size([2, 2, 64, 96])
    """
    require_one_of("top_padding", top_padding, TopPadding)
    require_one_of("finish", finish, Finish)
    if isinstance(start, str):
        require_one_of("start", start, NamedStart)
    if precision is not None:
        require_one_of("precision", precision, Precision)
    network, pairs = as_network(model), to_image_pairs(image1, image2)
    starts: Sequence[Start] = (
        [start] * len(pairs) if isinstance(start, str) else to_flow_arrays("start", start, len(pairs))
    )
    flows = [
        estimate(
            network,
            *images,
            num_updates,
            precision=precision or "as-validated",
            keep="last",
            top_padding=top_padding,
            start=initial,
            finish=finish,
            objects=ids,
            fast=fast,
        ).flows[0]
        for images, initial, ids in zip(pairs, starts, to_object_arrays(objects, len(pairs)), strict=True)
    ]
    return to_tensor_like(flows, image1) if isinstance(image1, torch.Tensor) else flows[0].view(FlowArray)


def refine_flow(
    image1: AnyImage,
    image2: AnyImage,
    flow: np.ndarray | torch.Tensor,
    objects: np.ndarray | torch.Tensor | None = None,
) -> Any:
    """Improve the flow of any method with the geometry of a driving scene and the motions of its objects.

    The camera's motion is estimated from the flow. The static scene is matched again along its epipolar lines
    and is completed where it is occluded or leaves the image. Each object gets an affine motion if that
    matches better. If the scene is not rigid, the flow is returned unchanged. The refinement runs on the CPU.

    Args:
        image1: The first image, as for `predict`.
        image2: The second image, of the same size.
        flow: The flow from image1 to image2 in pixels: an array (H, W, 2), or a tensor (2, H, W) or
            (B, 2, H, W).
        objects: An integer array (H, W) with 0 for the background and any other number for one object that
            may move, or a bool mask, which is split into its connected parts. A batch takes a tensor
            (B, H, W). Rough outlines are enough.

    Returns:
        The refined flow in float32, of the same kind and shape as `flow`.

    Raises:
        ValueError: An argument has a wrong type or size, the flow holds NaN or Inf, or the images are smaller
            than 64 x 64 pixels.

    Examples:
        >>> sample = semraft.open_dataset("world", split="val", size=(160, 320))[0]
        >>> flow = semraft.predict(semraft.load(), sample.image1, sample.image2, finish="none")
        >>> semraft.refine_flow(sample.image1, sample.image2, flow, sample.instances1).shape
        (160, 320, 2)
    """
    pairs, refined = to_image_pairs(image1, image2), []
    flows, labels = to_flow_arrays("flow", flow, len(pairs)), to_object_arrays(objects, len(pairs))
    for (first, second), given, ids in zip(pairs, flows, labels, strict=True):
        _require_pair(first, second)
        if given.shape[:2] != first.shape[:2]:
            raise ValueError(
                f"flow has height and width {given.shape[:2]}, but the images have {first.shape[:2]}"
            )
        copy = np.array(given, np.float32, order="C")
        found = refine(first, second, copy, None if ids is None else number_objects(ids, first.shape))
        refined.append(found.flow if found else copy)
    if isinstance(flow, torch.Tensor):
        return to_tensor_like(refined, flow)
    if len(refined) > 1:
        raise ValueError("flow: expected a tensor (B, 2, H, W) for a batch of images, got an array")
    return refined[0].view(FlowArray)


def estimate(
    model: nn.Module,
    image1: Image,
    image2: Image,
    num_updates: int | None,
    *,
    precision: Precision | Literal["as-validated"] = "float32",
    keep: Literal["all", "last"] = "all",
    top_padding: TopPadding = "half",
    backward: bool = False,
    start: Start = "as-validated",
    finish: Finish = "as-validated",
    objects: np.ndarray | None = None,
    fast: bool = False,
) -> Estimate:
    """Predict one pair of uint8 RGB arrays, and return the flow together with the other outputs.

    These are the flows of all iterations (unless `keep` is "last"), the backward flow if `backward` is set,
    the outputs of the network's heads, and the mask of independently moving pixels. Only the last flow and
    the backward flow are post-processed. The other arguments are as for `predict`.
    """
    network = as_network(model)
    settings = resolve_settings(
        network,
        num_updates,
        precision,
        start,
        finish,
        fast=fast,
        needs_geometry="" if objects is None else "objects",
    )
    image1, image2 = require_image_array("image1", image1), require_image_array("image2", image2)
    ids = None if objects is None else number_objects(objects, image1.shape)
    if settings.fast:
        _require_pair(image1, image2)
        if found := estimate_fast(image1, image2, ids, backward):
            return found
    prediction = run_model(
        network,
        image1,
        image2,
        settings.num_updates,
        precision=settings.precision,
        keep=EARLY_UPDATES if keep == "last" and settings.finish != "none" else keep,
        top_padding=top_padding,
        backward=backward,
        start=settings.start,
    )
    found = to_estimate(prediction)
    early = found.flows[0] if keep == "last" else found.flows[:EARLY_UPDATES][-1]
    found = apply_finish(image1, image2, found, early, settings.finish, ids)
    return found if keep == "all" else replace(found, flows=found.flows[-1:])


def _require_pair(image1: np.ndarray, image2: np.ndarray) -> None:
    """Check that two images have the same size and are large enough, for callers that run no network."""
    sizes = [f"{image.shape[1]}x{image.shape[0]}" for image in (image1, image2)]
    if sizes[0] != sizes[1]:
        raise ValueError(
            f"image1 is {sizes[0]} (width x height), but image2 is {sizes[1]}: they must be equal"
        )
    if min(image1.shape[:2]) < MIN_SIZE_PX:
        raise ValueError(
            f"the images are {sizes[0]}, but each side needs at least {MIN_SIZE_PX} px: enlarge them"
        )
