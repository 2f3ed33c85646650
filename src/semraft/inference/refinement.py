"""Refine the flow of any method with the geometry of the scene."""

from typing import Any

import numpy as np
import torch
from numpy.typing import ArrayLike

from semraft.config.data import IdTable
from semraft.data.objects.conversion import AnyObjects, to_instances, to_instances_per_pair
from semraft.data.objects.masks.public_labels import KnownTable
from semraft.inference.conversions import AnyImage, FlowArray, to_flow_arrays, to_image_pairs, to_tensor_like
from semraft.inference.lens.stated_lens import StatedLens
from semraft.inference.pair.arguments import (
    require_pair,
    to_fixed_mask,
    to_one_pair,
    to_pinhole,
    warn_if_rejected,
)
from semraft.inference.pair.pair import finish_pair
from semraft.inference.pair.pair_inputs import PairInputs, Request
from semraft.models.running.settings import settings_without_network
from semraft.sample import required
from semraft.sample.geometry.camera import Camera
from semraft.sample.geometry.types import Scene, SceneOptions
from semraft.storage.paths import PathName


def refine_flow(
    image1: AnyImage,
    image2: AnyImage,
    flow: np.ndarray | torch.Tensor,
    objects: AnyObjects = None,
    *,
    car_shape: bool = True,
    label_table: IdTable | None = None,
    camera: PathName | Camera | None = None,
    intrinsics: ArrayLike | None = None,
    field_of_view: float | None = None,
    fisheye: bool = False,
) -> Any:
    """Improve the flow of any method with the geometry of a driving scene and the motions of its objects.

    This runs the method of `estimate_scene` on the CPU, also for batches. Like `predict`, it corrects a
    distortion that a pair clearly shows, unless a lens is stated.

    Args:
        image1: The first image, as for `predict`.
        image2: The second image, of the same size.
        flow: The flow from image1 to image2 in pixels: an array (H, W, 2), or a tensor (2, H, W) or
            (B, 2, H, W).
        objects: The objects of image1 that may move. It takes an image (H, W) of object numbers or classes,
            a mask, masks (N, H, W), boxes (N, 4) as left, top, right and bottom, the path of a label file,
            `Instances`, or a result of supervision, Ultralytics or torchvision. A batch takes a list with an
            entry for each pair, or a tensor (B, H, W).
        car_shape: Give each near car among the objects the flow of a car's shape.
        label_table: The table of a segmenter's class map or scores in `objects`, such as "train-ids" for
            Cityscapes' 19 classes. By default it is recognized, which needs a typical street with a car.
        camera: A camera file or a `Camera`, as for `predict`.
        intrinsics: The camera's matrix, as for `predict`.
        field_of_view: The horizontal field of view, as for `predict`.
        fisheye: The lens is an equidistant fisheye, as for `predict`.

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
    pairs = to_image_pairs(image1, image2)
    flows = to_flow_arrays("flow", flow, len(pairs))
    per_pair = to_instances_per_pair(objects, [first.shape for first, _ in pairs], label_table)
    lens = StatedLens.of(camera, intrinsics, field_of_view, fisheye)
    request = Request(options=SceneOptions(car_shape=car_shape))
    refined = [
        _refine_pair(PairInputs(*images, instances), input_flow, lens, request).flow
        for images, input_flow, instances in zip(pairs, flows, per_pair, strict=True)
    ]
    if isinstance(flow, torch.Tensor):
        return to_tensor_like(refined, flow)
    if len(refined) > 1:
        raise ValueError("flow: expected a tensor (B, 2, H, W) for a batch of images, got an array")
    return refined[0].view(FlowArray)


def estimate_scene(
    image1: AnyImage,
    image2: AnyImage,
    flow: np.ndarray | torch.Tensor | None,
    objects: AnyObjects = None,
    *,
    intrinsics: ArrayLike | None = None,
    fixed: ArrayLike | None = None,
    options: SceneOptions = SceneOptions(),
    label_table: IdTable | None = None,
    camera: PathName | Camera | None = None,
    field_of_view: float | None = None,
    fisheye: bool = False,
) -> Scene:
    """Refine the flow of one image pair, and estimate the camera's motion, the depth and what moves.

    The camera's motion is estimated from the flow. A small network then chooses for each pixel among the
    given flow, OpenCV's DIS, the static scene, the road and the motions of objects. A pair that shows no
    rigid scene gets only the choice between the first two, and a `SemraftWarning`. The camera is a pinhole
    unless a lens with a distortion is stated, which the scene then reports as `lens`.

    Args:
        image1: The first image, as for `predict`.
        image2: The second image, of the same size.
        flow: The flow of any method, as for `refine_flow`, or None to start from DIS.
        objects: The objects of image1, as for `refine_flow`.
        intrinsics: The camera matrix (3, 3) in pixels of these images. The camera's motion and the depth are
            approximate without it. The flow hardly depends on it.
        fixed: A mask (H, W) that is nonzero where the image is fixed to the camera, such as on a hood or on
            text. These pixels get zero flow.
        options: The stages to run, and their thresholds.
        label_table: The table of the classes in `objects`, as for `refine_flow`.
        camera: A camera file or a `Camera`, as for `predict`.
        field_of_view: The horizontal field of view, as for `predict`.
        fisheye: The lens is an equidistant fisheye, as for `predict`.

    Raises:
        ValueError: An argument has a wrong type or size, the flow holds NaN or Inf, or the images are smaller
            than 64 x 64 pixels.

    Examples:
        >>> sample = semraft.open_dataset("world", split="val", size=(160, 320))[0]
        >>> scene = semraft.estimate_scene(sample.image1, sample.image2, None)
        >>> scene.status, scene.confidence.shape
        ('driving', (160, 320))
    """
    first, second = to_one_pair(image1, image2)
    input_flow = None if flow is None else to_flow_arrays("flow", flow, 1)[0]
    instances = None if objects is None else to_instances(objects, first.shape, KnownTable(label_table))
    pair = PairInputs(first, second, instances, fixed=to_fixed_mask(fixed, first.shape))
    lens = StatedLens.of(camera, intrinsics, field_of_view, fisheye)
    request = Request(options=options, measures_lens=False)
    return _refine_pair(pair, input_flow, lens, request)


def _refine_pair(pair: PairInputs, flow: np.ndarray | None, lens: StatedLens, request: Request) -> Scene:
    require_pair(pair.image1, pair.image2)
    if flow is not None:
        if flow.shape[:2] != (size := pair.image1.shape[:2]):
            raise ValueError(f"flow has height and width {flow.shape[:2]}, but the images have {size}")
        pair = pair._replace(flow=np.array(flow.clip(-1e9, 1e9), np.float32, order="C"))
    settings = settings_without_network("rigid", request.options.car_shape)
    pinhole = to_pinhole(lens, pair.image1, may_be_cropped=True)
    scene = required(finish_pair(pair, settings, request, pinhole).scene)
    warn_if_rejected(scene)
    return scene
