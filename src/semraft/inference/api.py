"""Predict the flow of two images and the classes of one."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Any, Literal

import numpy as np
import torch
from numpy.typing import ArrayLike
from torch import nn

from semraft.config import Precision
from semraft.config.data import IdTable
from semraft.config.label_models import ObjectOptions
from semraft.data.objects.conversion import AnyObjects, to_instances, to_instances_per_pair
from semraft.data.objects.masks.public_labels import KnownTable
from semraft.inference.conversions import (
    AnyImage,
    FlowArray,
    to_flow_arrays,
    to_image_pairs,
    to_images,
    to_tensor_like,
)
from semraft.inference.lens.stated_lens import StatedLens
from semraft.inference.network_objects import open_network_objects
from semraft.inference.pair.arguments import (
    names_model,
    require_pair,
    to_initial_flow,
    to_one_pair,
    to_pinhole,
    warn_if_rejected,
)
from semraft.inference.pair.pair import estimate_pair
from semraft.inference.pair.pair_inputs import Keep, PairInputs, Request
from semraft.models.custom import as_network
from semraft.models.running.network import HEAD_OUTPUTS, HeadOutput, naming_max_side
from semraft.models.running.segmentation import (
    class_probabilities,
    require_decoder,
    to_labels,
    to_probabilities,
)
from semraft.models.running.settings import Finish, Start, TopPadding, require_one_of, resolve_settings
from semraft.sample import Estimate
from semraft.sample.geometry.camera import Camera
from semraft.storage.paths import PathName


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
    objects: AnyObjects = None,
    fast: bool = False,
    max_side: int | None = None,
    car_shape: bool = True,
    label_table: IdTable | None = None,
    camera: PathName | Camera | None = None,
    intrinsics: ArrayLike | None = None,
    field_of_view: float | None = None,
    fisheye: bool = False,
) -> Any:
    """Predict the flow from image1 to image2, in pixels.

    The network runs on its own device. By default the result is the flow that `semraft evaluate` scores,
    except that KITTI is scored with `top_padding="none"`.

    Args:
        model: A network from `load`, or any module whose `forward(image1, image2, num_updates)` takes RGB
            tensors in 0..255 and returns a list of flows (B, 2, H, W).
        image1: A path, a Pillow image, an RGB array (H, W, 3), or an RGB tensor (3, H, W) or (B, 3, H, W).
            Gray and RGBA images are converted.
            The values are uint8, or floats in 0..255, which are rounded. The pairs of a batch are predicted
            one after another.
        image2: The second image, of the same size.
        num_updates: Number of flow update iterations. Default: the value stored with the weights.
        precision: The precision of the network. Default: the one stored with the weights if the device
            supports it efficiently, otherwise float32.
        top_padding: "none" pads only below the image, as the published figures on KITTI do.
        start: The initial flow: "zero", "coarse" for motion that is too fast for the weights, or a flow, such
            as `carried_forward` of the preceding pair of a video. Default: the value stored with the weights.
            A flow may have any resolution with the images' aspect ratio, but its vectors are always in pixels
            of image1. Multiply a flow of half-size images by 2, and RAFT's low-resolution flow by 8.
        finish: "rigid" refines the flow with the geometry of the scene (see `refine_flow`), "fused" takes a
            classical flow where that matches the images better, and "none" returns the network's flow.
            Default: the value stored with the weights, which is "rigid" for the included weights.
        objects: The objects of image1, as for `refine_flow`. "detect" finds the people and vehicles with a
            pretrained model (see `label`), and "decoder" with the network's decoder. Objects imply the
            finish "rigid".
        fast: Refine the flow of OpenCV's DIS instead of the network's. The network runs only if the scene is
            not rigid. This implies the finish "rigid".
        max_side: Reduce larger images to this longer side, in pixels. The flow is scaled back to their size.
        car_shape: Give each near car among the objects the flow of a car's shape.
        label_table: The table of the classes in `objects`, as for `refine_flow`.
        camera: A camera file or the result of `calibrate`. A stated lens implies the finish "rigid". Without
            one, that finish corrects a distortion that the pair clearly shows.
        intrinsics: The matrix K (3, 3) or (fx, fy, cx, cy) of a lens without distortion, in pixels.
        field_of_view: The horizontal field of view of such a lens in degrees, in place of `intrinsics`.
        fisheye: `field_of_view`, `intrinsics` or the file `camera` describes an equidistant fisheye lens.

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
    if precision is not None:
        require_one_of("precision", precision, Precision)
    network = as_network(model)
    pairs = to_image_pairs(image1, image2, max_side)
    starts: Sequence[Start] = (
        [start] * len(pairs) if isinstance(start, str) else to_flow_arrays("start", start, len(pairs))
    )
    per_pair: Sequence[AnyObjects] = [objects] * len(pairs)
    if not names_model(objects):
        per_pair = to_instances_per_pair(objects, [first.shape for first, _ in pairs], label_table)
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
            max_side=max_side,
            outputs=(),
            car_shape=car_shape,
            camera=camera,
            intrinsics=intrinsics,
            field_of_view=field_of_view,
            fisheye=fisheye,
        ).flows[0]
        for images, initial, ids in zip(pairs, starts, per_pair, strict=True)
    ]
    return to_tensor_like(flows, image1) if isinstance(image1, torch.Tensor) else flows[0].view(FlowArray)


def estimate(
    model: nn.Module,
    image1: AnyImage,
    image2: AnyImage,
    num_updates: int | None = None,
    *,
    precision: Precision | Literal["as-validated"] = "float32",
    keep: Keep = "all",
    top_padding: TopPadding = "half",
    backward: bool = False,
    start: Start | torch.Tensor = "as-validated",
    finish: Finish = "as-validated",
    objects: AnyObjects = None,
    fast: bool = False,
    max_side: int | None = None,
    outputs: Collection[HeadOutput] = HEAD_OUTPUTS,
    probabilities: bool = False,
    car_shape: bool = True,
    label_table: IdTable | None = None,
    camera: PathName | Camera | None = None,
    intrinsics: ArrayLike | None = None,
    field_of_view: float | None = None,
    fisheye: bool = False,
) -> Estimate:
    """Predict one pair of images, and return the flow together with the classes and the occlusion.

    `keep="last"` returns only the last iteration's flow, and `backward` adds the flow from image2 to image1.
    A head that `outputs` does not name may be skipped, which saves time. The other arguments are as for
    `predict`, except that the default precision is float32. With `probabilities`, the result also has the
    class probabilities (H, W, K) of both images as `probabilities1` and `probabilities2` (see `segment`).

    Returns:
        An object with NumPy arrays. `flows` holds the flow of each iteration, of which the last is
        post-processed. `labels1` and `labels2` are the classes of both images as in `segment`, and
        `occluded1` marks the pixels of image1 that image2 does not show. Each is None if the network lacks
        that head. `scene` is the `Scene` of the finish "rigid", and `backward_flow` is post-processed too.
        `uncertainty` is the expected error of SEA-RAFT's own flow in pixels, and None for RAFT.

    Raises:
        ValueError: An argument is invalid, as for `predict`, or the images are a batch.

    Examples:
        >>> model = semraft.raft_tiny().add_heads(["segmentation"], seed=0)
        >>> image = np.zeros((64, 96, 3), np.uint8)
        >>> estimate = semraft.estimate(model, image, image, num_updates=2)
        >>> estimate.flows[-1].shape, estimate.labels1.shape, estimate.occluded1
        ((64, 96, 2), (64, 96), None)
    """
    require_one_of("top_padding", top_padding, TopPadding)
    if isinstance(keep, str):
        require_one_of("keep", keep, Keep)
    for name in outputs:
        require_one_of("outputs", name, HeadOutput)
    network = as_network(model)
    if probabilities:
        require_decoder(network, "probabilities=True")
        outputs = [name for name in outputs if name != "labels"]  # They follow from the probabilities.
    first, second = to_one_pair(image1, image2, max_side)
    if not isinstance(start, str):
        start = to_initial_flow(start, first.shape)
    lens = StatedLens.of(camera, intrinsics, field_of_view, fisheye)
    geometry_option = next(iter(lens.options), "") if objects is None else "objects"
    settings = resolve_settings(
        network,
        num_updates,
        precision,
        start,
        finish,
        fast=fast,
        needs_geometry=geometry_option,
        max_side=max_side,
        car_shape=car_shape,
    )
    if names_model(objects):
        objects = open_network_objects(network, settings, objects, None, ObjectOptions()).instances(0, first)
    instances = None if objects is None else to_instances(objects, first.shape, KnownTable(label_table))
    pair = PairInputs(first, second, instances)
    request = Request(keep, backward, top_padding, outputs)
    with naming_max_side(network):
        pair_estimate = estimate_pair(network, pair, settings, request, to_pinhole(lens, first))
    warn_if_rejected(pair_estimate.scene)
    if not probabilities:
        return pair_estimate
    scores1, scores2 = (class_probabilities(network, image, settings) for image in (first, second))
    return replace(
        pair_estimate,
        classes=network.class_list,
        labels1=to_labels(scores1, first.shape),
        labels2=to_labels(scores2, second.shape),
        probabilities1=to_probabilities(scores1, first.shape),
        probabilities2=to_probabilities(scores2, second.shape),
    )


def segment(
    model: nn.Module,
    image: AnyImage,
    *,
    precision: Precision | None = None,
    max_side: int | None = None,
    probabilities: bool = False,
) -> Any:
    """Predict the class of each pixel with the network's segmentation decoder. No flow is computed.

    An image that is much taller than the decoder's training frames is segmented at their height. For a video,
    `Stream` gives more stable classes.

    Args:
        model: A network from `load` that has a decoder.
        image: An image or a batch of images, as for `predict`.
        precision: The precision of the network, as for `predict`.
        max_side: Reduce a larger image to this longer side, in pixels. The result has the image's size.
        probabilities: Return the probability of each of the K classes instead of the best class.

    Returns:
        The positions in `model.class_names` as a uint8 array (H, W), with 255 on the black bars of a
        letterboxed image. If the image is a tensor, an int64 tensor (H, W) or (B, H, W) on its device.
        Probabilities are a float32 array (H, W, K), or a tensor (K, H, W) or (B, K, H, W). They sum to 1 at
        each pixel, except on black bars, where they are zero.

    Raises:
        ValueError: The network has no decoder, or the image has a wrong type or is smaller than 64 x 64
            pixels.

    Examples:
        >>> model = semraft.raft_tiny().add_heads(["segmentation"], seed=0)
        >>> semraft.segment(model, np.zeros((64, 96, 3), np.uint8)).shape
        (64, 96)
    """
    network = as_network(model)
    require_decoder(network, "segment")
    if precision is not None:
        require_one_of("precision", precision, Precision)
    settings = resolve_settings(network, precision=precision or "as-validated", max_side=max_side)
    images = to_images("image", image, max_side)
    require_pair(images[0], images[0])
    convert = to_probabilities if probabilities else to_labels
    class_maps = [convert(class_probabilities(network, frame, settings), frame.shape) for frame in images]
    if not isinstance(image, torch.Tensor):
        return class_maps[0]
    batch = torch.from_numpy(np.stack(class_maps)).to(image.device)
    batch = batch.movedim(-1, 1).contiguous() if probabilities else batch.long()
    return batch if image.ndim == 4 else batch[0]
