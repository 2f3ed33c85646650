"""Trained networks at work: load one, get flow for a pair of frames."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Literal, get_args

import cv2
import numpy as np
import torch
from jaxtyping import Float, Float32, Shaped
from torch import nn
from torch.nn import functional as F

from semraft import runtime
from semraft.config import CorrelationKind, Precision
from semraft.data.files.pictures import encode
from semraft.inference.classical import fuse_with_classical
from semraft.inference.conversions import (
    AnyImage,
    require_image_array,
    to_image_pairs,
    to_initial_flows,
    to_tensor_like,
)
from semraft.kernels.conv2d import autocast
from semraft.models.custom import as_network
from semraft.models.encoder import STRIDE
from semraft.models.network import FlowNetwork, evaluation_mode, reference_tensor
from semraft.models.raft import MIN_SIZE_PX, RAFT
from semraft.models.weights import load_model
from semraft.ops.color import flow_to_color
from semraft.ops.occlusion import occlusion_mask
from semraft.ops.warp import in_frame
from semraft.plugins.loading import Plugins
from semraft.plugins.registry import use_plugins
from semraft.sample import Estimate, Flow, Image, Labels, Prediction

TopPadding = Literal["half", "none"]
"""Above an image half of the padding that its height needs, or none: the Sintel and KITTI ways of RAFT."""

NamedStart = Literal["as-validated", "zero", "coarse"]
Start = NamedStart | Float32[np.ndarray, "_ _ 2"]
"""First flow of the refinements: as the weights were validated; zero, as in RAFT; that of the frames at half
of their size, which begins at a quarter, and so on while they are large enough; or a flow in pixels of the
frames, at any size."""

Finish = Literal["as-validated", "none", "fused"]
"""After the last refinement: as the weights were validated; nothing; or `classical.fuse_with_classical`."""

EARLY_UPDATES = 6
"""Most refinements of frames at half of their size, and those before the classical flow starts.

Both depend on small differences of a flow that hardly changes any more. So they are the same, however many
refinements follow: on real pairs more refinements then no longer raise the error (docs/experiments.md).
"""


class FlowArray(np.ndarray):
    """A flow H W 2 in pixels that a notebook shows in the Middlebury colour code; else a plain array."""

    def _repr_png_(self) -> bytes | None:
        """The picture as PNG; None for parts of a flow, such as one component."""
        if self.ndim != 3 or self.shape[2] != 2:
            return None
        return encode(".png", flow_to_color(np.asarray(self))[..., ::-1])


def load(
    path_or_state_dict: str | Path | dict[str, Any] | None = None,
    arch: str | None = None,
    correlation: CorrelationKind = "auto",
    *,
    plugins: Plugins = (),
) -> FlowNetwork:
    """Load a network on the CPU, in evaluation mode.

    Loading is strict: every weight must be present and have the right shape. It never runs code that the
    file names.

    Args:
        path_or_state_dict: A name that `semraft weights` lists, a file (a semraft checkpoint, or weights of
            the original RAFT or of torchvision), or the contents of such a file. Default: the included
            weights.
        arch: The architecture is read from the weights. This argument only checks it.
        correlation: Whether RAFT stores the all-pairs volume, computes correlations on demand, or chooses
            the faster of the two. The flow is the same up to rounding.
        plugins: The plugin that defines the architecture, for a checkpoint of a custom network.

    Returns:
        A `RAFT`, or a `CustomNetwork` whose attribute `module` is the plugin's network.

    Raises:
        ValueError: The weights do not exist, belong to an unknown network, or do not match `arch`.

    Example:
        >>> semraft.load().arch
        'small'
    """
    require_one_of("correlation", correlation, CorrelationKind)
    runtime.bound_kernel_caches()
    with use_plugins(plugins):
        model = load_model("" if path_or_state_dict is None else path_or_state_dict, arch=arch).eval()
    if isinstance(model, RAFT):
        model.correlation = correlation
    return model


def predict(
    model: nn.Module,
    image1: AnyImage,
    image2: AnyImage,
    num_updates: int | None = None,
    precision: Precision | None = None,
    top_padding: TopPadding = "half",
    start: Start | torch.Tensor = "as-validated",
    finish: Finish = "as-validated",
) -> Any:
    """Predict the flow from image1 to image2, in pixels.

    The network runs on its own device. By default the result is the flow that `semraft evaluate` scores.

    Args:
        model: A network from `load`, or any module whose `forward(image1, image2, num_updates)` takes RGB
            tensors in 0..255 and returns a list of flows (B, 2, H, W).
        image1: A path, a Pillow image, a uint8 RGB array (H, W, 3), or a uint8 RGB tensor (3, H, W) or
            (B, 3, H, W). The pairs of a batch are predicted one after another.
        image2: The second image, of the same size.
        num_updates: Number of flow update iterations. Default: the value stored with the weights.
        precision: Arithmetic of the network; without it that of the weights' validation, if the device
            computes in it at speed, else float32.
        top_padding: "none" for KITTI, whose published figures are of frames padded below alone.
        start: First flow of the refinements; without it that of the weights' validation. "zero"; "coarse"
            for motion that is too fast for the weights; in a video `carried_forward` of the flow before.
        finish: "fused" takes a classical flow where that explains the frames better, "none" the network's
            alone; without it as the weights were validated.

    Returns:
        A float32 array (H, W, 2). If image1 is a tensor, a tensor (2, H, W) or (B, 2, H, W) on its device.

    Raises:
        ValueError: The images have a wrong type, differ in size or are smaller than 64 x 64 pixels, or an
            option has an unknown value.

    Example:
        >>> images = torch.zeros(2, 3, 64, 96, dtype=torch.uint8)
        >>> semraft.predict(semraft.raft_tiny(), images, images, num_updates=2).shape
        torch.Size([2, 2, 64, 96])
    """
    require_one_of("top_padding", top_padding, TopPadding)
    require_one_of("finish", finish, Finish)
    if precision is not None:
        require_one_of("precision", precision, Precision)
    network, pairs = as_network(model), to_image_pairs(image1, image2)
    starts: Sequence[Start]
    if isinstance(start, np.ndarray | torch.Tensor):
        starts = to_initial_flows(start, len(pairs))
    else:
        require_one_of("start", start, NamedStart)
        starts = [start] * len(pairs)
    flows = [
        estimate(
            network,
            first,
            second,
            network.validation_updates if num_updates is None else num_updates,
            precision=precision or precision_of(network, "as-validated"),
            keep="last",
            top_padding=top_padding,
            start=initial,
            finish=finish,
        ).flows[0]
        for (first, second), initial in zip(pairs, starts, strict=True)
    ]
    return to_tensor_like(flows, image1) if isinstance(image1, torch.Tensor) else flows[0].view(FlowArray)


def require_one_of(option: str, value: str, kind: Any) -> None:
    """Refuses a value that is none of a Literal's, which nothing else would notice."""
    if value not in get_args(kind):
        raise ValueError(f"{option} is {value!r}: expected one of {', '.join(get_args(kind))}")


def precision_of(model: FlowNetwork, name: str) -> Precision:
    """The precision called `name` on a network's device, as in `choose_precision`.

    "as-validated": that of its weights' validation, or float32 where the device is slow in that.
    """
    device = reference_tensor(model).device
    if name == "as-validated":
        own = model.validation_precision
        is_fast = (
            device.type != "cpu" if own == "float16" else own == runtime.choose_precision("auto", device)
        )
        name = own if is_fast else "float32"
    return runtime.choose_precision(name, device)


def estimate(
    model: nn.Module,
    image1: Image,
    image2: Image,
    num_updates: int,
    *,
    precision: Precision = "float32",
    keep: Literal["all", "last"] = "all",
    top_padding: TopPadding = "half",
    backward: bool = False,
    start: Start = "as-validated",
    finish: Finish = "as-validated",
) -> Estimate:
    """The flow after each refinement or after the last alone, with the heads' outputs; see `run_model`.

    The last flow and the backward flow go through `apply_fusion`.
    """
    model = as_network(model)
    image1, image2 = require_image_array("image1", image1), require_image_array("image2", image2)
    finish = model.validation_finish if finish == "as-validated" else finish
    prediction = run_model(
        model,
        image1,
        image2,
        num_updates,
        precision=precision,
        keep=EARLY_UPDATES if (keep, finish) == ("last", "fused") else keep,
        top_padding=top_padding,
        backward=backward,
        start=start,
    )
    found = to_estimate(prediction)
    early = found.flows[0] if keep == "last" else found.flows[:EARLY_UPDATES][-1]
    found = apply_fusion(model, image1, image2, found, early, finish)
    return found if keep == "all" else replace(found, flows=found.flows[-1:])


def apply_fusion(
    model: FlowNetwork, image1: Image, image2: Image, found: Estimate, early: Flow, finish: Finish
) -> Estimate:
    """An estimate with its last flow, and that backward, fused with a classical one if that is asked for.

    Args:
        early: The flow after `EARLY_UPDATES` refinements, or after the last where there are fewer.
    """
    if (model.validation_finish if finish == "as-validated" else finish) == "none":
        return found
    *before, last = found.flows
    back = found.backward_flow
    return replace(
        found,
        flows=[*before, fuse_with_classical(image1, image2, last, early)],
        backward_flow=None if back is None else fuse_with_classical(image2, image1, back, back),
    )


@torch.inference_mode()
def run_model(
    model: FlowNetwork,
    image1: Image,
    image2: Image,
    num_updates: int,
    *,
    precision: Precision = "float32",
    keep: Literal["all", "last"] | int = "all",
    top_padding: TopPadding = "half",
    backward: bool = False,
    labels1: Labels | None = None,
    labels2: Labels | None = None,
    start: Start = "as-validated",
) -> Prediction:
    """The prediction of a pair, on the network's device.

    Pads as RAFT's evaluation does, so that published figures can be met: half of the padding left and half
    right; above half (its Sintel way), or none and all of it below (its KITTI way). With `backward` the last
    flow from image2 to image1 too. Labels are for a network that is conditioned on the truth.

    Raises:
        ValueError: Such a network without labels.
    """
    parameter = reference_tensor(model)
    height, width = image1.shape[:2]
    padding_height, padding_width = -height % STRIDE, -width % STRIDE
    left, top = padding_width // 2, padding_height // 2 if top_padding == "half" else 0

    def padded(values: Shaped[torch.Tensor, "*B H W"]) -> Float[torch.Tensor, "*B h w"]:
        here = values.to(parameter.device).to(parameter.dtype)
        return F.pad(here, (left, padding_width - left, top, padding_height - top), mode="replicate")

    def on_cells(flow: Float[torch.Tensor, "1 2 _ _"]) -> Float[torch.Tensor, "1 2 _ _"]:
        """A flow in pixels of the frames, at any size, as the refinements start from it."""
        pixels = F.interpolate(flow.to(parameter), (height, width), mode="bilinear", align_corners=False)
        return F.avg_pool2d(padded(pixels), STRIDE) / STRIDE

    first, first_back = None, None  # Zero.
    begins = start if isinstance(start, np.ndarray) or start != "as-validated" else model.validation_start
    half = (height + 1) // 2, (width + 1) // 2
    if isinstance(begins, np.ndarray):  # Copied: torch takes no mirrored array, and warns of read-only ones.
        first = on_cells(torch.from_numpy(np.array(begins, order="C")).permute(2, 0, 1)[None])
    elif begins == "coarse" and min(half) >= MIN_SIZE_PX:
        halves: list[Any] = [
            cv2.resize(image, half[::-1], interpolation=cv2.INTER_AREA) for image in (image1, image2)
        ]
        coarse = run_model(
            model,
            halves[0],
            halves[1],
            min(num_updates, EARLY_UPDATES),
            precision=precision,
            keep="last",
            top_padding=top_padding,
            backward=backward,
            start="coarse",
        )
        growth = coarse.flow.new_tensor([width / half[1], height / half[0]]).view(1, 2, 1, 1)
        first = on_cells(coarse.flow * growth)
        if coarse.backward_flow is not None:
            first_back = on_cells(coarse.backward_flow * growth)
    images = [
        padded(torch.from_numpy(np.ascontiguousarray(image)).permute(2, 0, 1)[None])
        for image in (image1, image2)
    ]
    is_told = model.conditioning == "truth"
    classes = [
        padded(torch.tensor(labels)[None]).long() if is_told and labels is not None else None
        for labels in (labels1, labels2)
    ]
    with evaluation_mode(model), autocast(parameter.device, precision):
        prediction: Prediction = model(
            *images, num_updates, flow_init=first, labels1=classes[0], labels2=classes[1], keep=keep
        )
        if backward:
            prediction.backward_flow = model.backward_flow(
                images[1], prediction, num_updates, classes[0], classes[1], first_back, images[0]
            )
    window = (..., slice(top, top + height), slice(left, left + width))
    others: dict[str, Any] = {
        name: None if (values := getattr(prediction, name)) is None else values[window]
        for name in ("backward_flow", "occlusion", "segmentation1", "segmentation2")
    }
    return replace(prediction, flows=[flow[window] for flow in prediction.flows], **others)


def carried_forward(flow: Flow) -> Float32[np.ndarray, "h w 2"]:
    """The flow of the next pair of a video if everything moves on as it did: RAFT's warm start.

    One value for 8 x 8 pixels, at the place that it moved to. Of several the fastest, which is the nearest to
    the camera more often than not; where none arrived that of the nearest place.
    """
    from scipy import ndimage  # Its import takes half a second, and only videos need it.

    if not isinstance(flow, np.ndarray) or flow.shape[2:] != (2,):
        raise ValueError(f"flow: expected an array (H, W, 2), got {type(flow).__name__} {tuple(flow.shape)}")
    cells = flow[STRIDE // 2 :: STRIDE, STRIDE // 2 :: STRIDE]
    y, x = np.indices(cells.shape[:2])
    there_x, there_y = (np.rint(at + cells[..., axis] / STRIDE) for axis, at in enumerate((x, y)))
    arrives = in_frame(there_x, there_y)
    if not arrives.any():
        return np.zeros_like(cells)
    moved = cells[arrives]
    order = np.hypot(*moved.T).argsort()  # The last one stays.
    place = there_y[arrives].astype(int)[order], there_x[arrives].astype(int)[order]
    carried, is_empty = np.zeros_like(cells), np.ones(arrives.shape, bool)
    carried[place], is_empty[place] = moved[order], False
    nearest = ndimage.distance_transform_edt(is_empty, return_distances=False, return_indices=True)
    return np.asarray(carried[tuple(nearest)])


@torch.inference_mode()
def to_estimate(prediction: Prediction) -> Estimate:
    """The arrays of one pair's prediction, heads decided."""
    back = prediction.backward_flow
    labels1, labels2 = (
        None if logits is None else logits[0].argmax(dim=0).byte().cpu().numpy()
        for logits in (prediction.segmentation1, prediction.segmentation2)
    )
    occluded = None if prediction.occlusion is None else occlusion_mask(prediction.occlusion)[0].cpu().numpy()
    return Estimate(
        flows=[_to_array(flow) for flow in prediction.flows],
        backward_flow=None if back is None else _to_array(back),
        occluded1=occluded,
        labels1=labels1,
        labels2=labels2,
    )


def _to_array(flow: Float[torch.Tensor, "1 2 H W"]) -> Flow:
    array: Flow = flow[0].permute(1, 2, 0).float().cpu().numpy()
    return array


# Names of release 0.1.0.
decided = to_estimate
finished = apply_fusion
on_device = run_model
