"""Trained networks at work: load one, get flow for a pair of frames."""

from dataclasses import replace
from pathlib import Path
from typing import Any, Literal, get_args

import cv2
import numpy as np
import torch
from jaxtyping import Float, Float32, Shaped
from torch.nn import functional as F

from semraft import runtime
from semraft.config import CorrelationKind, Precision
from semraft.data.files.pictures import encode
from semraft.inference.classical import fuse_with_classical
from semraft.kernels.conv2d import autocast
from semraft.models.encoder import STRIDE
from semraft.models.raft import MIN_SIZE_PX, RAFT
from semraft.models.weights import load_model
from semraft.ops.color import flow_to_color
from semraft.ops.occlusion import occlusion_mask
from semraft.ops.warp import in_frame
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
) -> RAFT:
    """A network from the weights that come with semraft, a semraft checkpoint, or public RAFT weights.

    Without a path the shipped default; a name that `semraft weights` lists; a semraft checkpoint, a public
    RAFT .pth file or torchvision's RAFT weights; or the dictionary of tensors that is in such a file.

    Strict: every weight has to be there and to fit. The architecture is read from the weights; `arch`
    ("large", "small", "tiny") only checks it. On the CPU, ready to predict. `correlation`
    stores the all-pairs volume, computes what is looked at on demand, or takes what is faster: the same flow
    but for rounding.

    Raises:
        ValueError: No such weights, no RAFT, or another architecture than `arch`.
    """
    _require_one_of("correlation", correlation, CorrelationKind)
    runtime.bound_kernel_caches()
    model = load_model("" if path_or_state_dict is None else path_or_state_dict, arch=arch).eval()
    model.correlation = correlation
    return model


def predict(
    model: RAFT,
    image1: Image,
    image2: Image,
    num_updates: int | None = None,
    precision: Precision | None = None,
    top_padding: TopPadding = "half",
    start: Start = "as-validated",
    finish: Finish = "as-validated",
) -> Flow:
    """The flow H W 2 from image1 to image2 in pixels. Images are H W 3, RGB, uint8, 0..255.

    Runs where the model is. By default the flow that the training validated and `semraft evaluate` scores.

    Args:
        num_updates: Refinements; without it those that the weights were validated with.
        precision: Arithmetic of the network; without it that of the weights' validation, if the device
            computes in it at speed, else float32.
        top_padding: "none" for KITTI, whose published figures are of frames padded below alone.
        start: First flow of the refinements; without it that of the weights' validation. "zero"; "coarse"
            for motion that is too fast for the weights; in a video `carried_forward` of the flow before.
        finish: "fused" takes a classical flow where that explains the frames better, "none" the network's
            alone; without it as the weights were validated.

    Raises:
        ValueError: Images of another type, of different sizes, or smaller than 64 x 64 pixels; an option that
            is none.
    """
    _require_one_of("top_padding", top_padding, TopPadding)
    _require_one_of("finish", finish, Finish)
    if precision is not None:
        _require_one_of("precision", precision, Precision)
    if not isinstance(start, np.ndarray):
        _require_one_of("start", start, NamedStart)
    elif start.shape[2:] != (2,) or not np.isfinite(start).all():
        raise ValueError(f"start: expected a flow H W 2 without NaN or Inf, got shape {start.shape}")
    for name, image in (("image1", image1), ("image2", image2)):
        if not isinstance(image, np.ndarray) or image.dtype != np.uint8 or image.shape[2:] != (3,):
            found = f"{image.dtype} of shape {image.shape}" if isinstance(image, np.ndarray) else type(image)
            raise ValueError(f"{name}: expected a uint8 array H W 3 of RGB values 0..255, got {found}")
    # PyTorch warns of arrays that can't be written to, as those of Pillow.
    image1, image2 = (np.array(image, order="C") for image in (image1, image2))
    updates = model.validation_updates if num_updates is None else num_updates
    estimated = estimate(
        model,
        image1,
        image2,
        updates,
        precision=precision or precision_of(model, "as-validated"),
        keep="last",
        top_padding=top_padding,
        start=start,
        finish=finish,
    )
    return estimated.flows[0].view(FlowArray)


def _require_one_of(option: str, value: str, kind: Any) -> None:
    """Refuses a value that is none of a Literal's, which nothing else would notice."""
    if value not in get_args(kind):
        raise ValueError(f"{option} is {value!r}: expected one of {', '.join(get_args(kind))}")


def precision_of(model: RAFT, name: str) -> Precision:
    """The precision called `name` on a network's device, as in `choose_precision`.

    "as-validated": that of its weights' validation, or float32 where the device is slow in that.
    """
    device = next(model.parameters()).device
    if name == "as-validated":
        own = model.validation_precision
        is_fast = (
            device.type != "cpu" if own == "float16" else own == runtime.choose_precision("auto", device)
        )
        name = own if is_fast else "float32"
    return runtime.choose_precision(name, device)


def estimate(
    model: RAFT,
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
    early = found.flows[0 if keep == "last" else min(num_updates, EARLY_UPDATES) - 1]
    found = apply_fusion(model, image1, image2, found, early, finish)
    return found if keep == "all" else replace(found, flows=found.flows[-1:])


def apply_fusion(
    model: RAFT, image1: Image, image2: Image, found: Estimate, early: Flow, finish: Finish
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
    model: RAFT,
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
    parameter = next(model.parameters())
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
    was_training = model.training
    model.eval()
    with autocast(parameter.device, precision):
        prediction: Prediction = model(
            *images, num_updates, flow_init=first, labels1=classes[0], labels2=classes[1], keep=keep
        )
        if backward:
            prediction.backward_flow = model.backward_flow(
                images[1], prediction, num_updates, classes[0], classes[1], first_back
            )
    model.train(was_training)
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
