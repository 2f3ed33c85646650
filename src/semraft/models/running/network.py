"""Run a network on image pairs: padding, the initial flow, and the conversion to NumPy arrays."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import replace
from typing import Any, Literal, NamedTuple

import numpy as np
import torch
from jaxtyping import Float, Float32, Shaped
from torch.nn import functional as F

from semraft.config import Precision
from semraft.models.custom import unwrap_module
from semraft.models.encoder import STRIDE
from semraft.models.inputs import MIN_SIZE_PX, accepts_keywords, even_padding, size_multiple_of
from semraft.models.iterative import IterativeNetwork
from semraft.models.network import FlowNetwork, evaluation_mode, reference_tensor
from semraft.models.running.settings import Start, TopPadding, resolve_start
from semraft.models.running.shared_features import shared_features
from semraft.ops.bounds import in_frame
from semraft.ops.kernels.backends import NETWORK_TURN, autocast, has_autocast
from semraft.ops.occlusion import occlusion_mask
from semraft.sample import Estimate, Flow, Image, Labels, Prediction
from semraft.sample.geometry.sizes import resize, resize_mask
from semraft.sample.samples import map_fields
from semraft.system.full_memory import naming_memory_remedies
from semraft.system.notices import option

EARLY_UPDATES = 6
"""The number of iterations per coarse scale, and the iteration whose flow initializes DIS in the fusion.

Both steps amplify small differences in a flow that has nearly converged. Fixing them at this iteration keeps
further iterations from raising the error on real pairs.
"""
HeadOutput = Literal["labels", "occlusion"]
HEAD_OUTPUTS: tuple[HeadOutput, ...] = ("labels", "occlusion")
_MAPS = ("backward_flow", "occlusion", "segmentation1", "segmentation2", "uncertainty")
"""The optional fields of a `Prediction` that have a value for each pixel."""


class PairInput(NamedTuple):
    """What a network reads of a pair."""

    image1: Image
    image2: Image
    labels1: Labels | None = None
    labels2: Labels | None = None

    def resized(self, size: tuple[int, int]) -> "PairInput":
        """Return the pair at another height and width."""
        labels = (
            None if label_map is None else resize_mask(label_map, size)
            for label_map in (self.labels1, self.labels2)
        )
        return PairInput(resize(self.image1, size), resize(self.image2, size), *labels)


def is_reentrant(network: FlowNetwork) -> bool:
    """Return whether several threads may run a network at once.

    A custom network may keep the state of a pair in its modules, and a GPU has memory for only one pair.
    """
    return _is_built_in(network) and reference_tensor(network).device.type == "cpu"


def _is_built_in(network: FlowNetwork) -> bool:
    return isinstance(network, IterativeNetwork) and type(network).__module__.startswith("semraft.")


def network_turn(network: FlowNetwork) -> AbstractContextManager[object]:
    """Return the context in which a thread may run a network."""
    return nullcontext() if is_reentrant(network) else NETWORK_TURN


def naming_max_side(network: FlowNetwork) -> AbstractContextManager[None]:
    """Return the context of a prediction, in which a full memory raises an error that names the remedy."""
    remedy = f"reduce the frames with {option('max_side')}"
    return naming_memory_remedies(str(reference_tensor(network).device), "a prediction", remedy)


@contextmanager
def predicting(network: FlowNetwork, precision: str) -> Iterator[None]:
    """Let this thread run a network in evaluation mode and in this precision."""
    device = reference_tensor(network).device
    if precision == "float32" and has_autocast(device):
        dtype = torch.get_autocast_dtype(device.type)
        if any(weight.dtype == dtype for weight in network.parameters()):  # Such weights need that autocast.
            precision = str(dtype).removeprefix("torch.")
    with (
        naming_max_side(network),
        network_turn(network),
        evaluation_mode(network),
        autocast(device, precision),
    ):
        yield


def padding_of(
    height: int, width: int, top_padding: TopPadding = "half", multiple: int = STRIDE
) -> tuple[int, int, int, int]:
    """Return the left, right, top and bottom padding of an image, as in RAFT's evaluation."""
    left, right, top, bottom = even_padding(height, width, multiple)
    return (left, right, top, bottom) if top_padding == "half" else (left, right, 0, top + bottom)


@torch.inference_mode()
def run_batch(
    model: FlowNetwork,
    pairs: Sequence[PairInput],
    num_updates: int,
    *,
    precision: Precision = "float32",
    keep: Literal["all", "last"] | int = "all",
    top_padding: TopPadding = "half",
    backward: bool = False,
    start: Start = "as-validated",
    outputs: Collection[HeadOutput] = HEAD_OUTPUTS,
) -> Prediction:
    """Run the network on pairs of one size, and return its prediction on the network's device.

    The images are padded as in RAFT's evaluation, so that published figures can be reproduced. With
    `backward`, the last flow from image2 to image1 is predicted too. The labels are only used by a network
    that is conditioned on ground-truth labels. A head whose output is not in `outputs` may be skipped.

    Raises:
        ValueError: Such a network gets no labels.
    """
    frames1, frames2, labels1, labels2 = zip(*pairs, strict=True)
    parameter = reference_tensor(model)
    height, width = frames1[0].shape[:2]
    multiple = 1 if model.pads_itself else size_multiple_of(model)
    padding = padding_of(height, width, "half" if model.pads_evenly else top_padding, multiple)
    left, _, top, _ = padding

    def padded(values: Shaped[torch.Tensor, "*B H W"]) -> Float[torch.Tensor, "*B h w"]:
        on_device = values.to(parameter.device).to(parameter.dtype)
        return F.pad(on_device, padding, mode="replicate")

    def on_cells(flow: Float[torch.Tensor, "B 2 _ _"]) -> Float[torch.Tensor, "B 2 _ _"]:
        """Convert a flow in pixels of the images, at any resolution, to the grid of the feature maps."""
        pixels = F.interpolate(flow.to(parameter), (height, width), mode="bilinear", align_corners=False)
        return F.avg_pool2d(padded(pixels), STRIDE) / STRIDE

    flow_init, backward_init = None, None  # Zero.
    resolved_start = resolve_start(model, start)
    half = (height + 1) // 2, (width + 1) // 2
    if isinstance(resolved_start, np.ndarray):  # Copy the array, because torch rejects negative strides.
        flow_init = on_cells(torch.from_numpy(np.array(resolved_start, order="C")).permute(2, 0, 1)[None])
        flow_init = flow_init.expand(len(pairs), -1, -1, -1)
    elif resolved_start == "coarse" and min(half) >= MIN_SIZE_PX:
        coarse = run_batch(
            model,
            [pair.resized(half) for pair in pairs],
            min(num_updates, EARLY_UPDATES),
            precision=precision,
            keep="last",
            top_padding=top_padding,
            backward=backward,
            start="coarse",
            outputs=(),
        )
        growth = coarse.flow.new_tensor([width / half[1], height / half[0]]).view(1, 2, 1, 1)
        flow_init = on_cells(coarse.flow * growth)
        if coarse.backward_flow is not None:
            backward_init = on_cells(coarse.backward_flow * growth)
    images = [padded(_stack(frames).permute(0, 3, 1, 2)) for frames in (frames1, frames2)]
    is_conditioned = model.conditioning == "truth"
    classes = [
        padded(_stack(labels)).long()
        if is_conditioned and all(label_map is not None for label_map in labels)
        else None
        for labels in (labels1, labels2)
    ]
    shortcuts: dict[str, Any] = {}
    inner = unwrap_module(model)
    if (
        "labels" not in outputs
        and model.heads
        and accepts_keywords(inner.forward, ("with_decoder", "with_heads"))
    ):
        shortcuts = {"with_decoder": False} if outputs else {"with_heads": False}
    with predicting(model, precision):
        if len(pairs) == 1 and (
            features := shared_features(model, pairs[0][:2], images, (precision, padding))
        ):
            shortcuts["features"] = features
        prediction: Prediction = model(
            *images,
            num_updates,
            flow_init=flow_init,
            labels1=classes[0],
            labels2=classes[1],
            keep=keep,
            **shortcuts,
        )
        if not _is_built_in(model):
            prediction = _copy_outputs(prediction)
        if backward:
            prediction.backward_flow = model.backward_flow(
                images[1], prediction, num_updates, classes[0], classes[1], backward_init, image1=images[0]
            ).clone()
    window = (..., slice(top, top + height), slice(left, left + width))
    cropped_maps: dict[str, Any] = {
        name: None if (values := getattr(prediction, name)) is None else values[window] for name in _MAPS
    }
    # Without an initial flow such as SEA-RAFT's, the position of a flow gives its iteration.
    flows = prediction.flows[-num_updates:] if isinstance(inner, IterativeNetwork) else prediction.flows
    return replace(prediction, flows=[flow[window] for flow in flows], mixtures=None, **cropped_maps)


def _stack(arrays: Sequence[np.ndarray]) -> torch.Tensor:
    return torch.from_numpy(np.array(arrays, order="C"))


@torch.inference_mode()
def select_pair(prediction: Prediction, index: int) -> Prediction:
    """Return the prediction for one pair of a batch that `run_batch` has predicted."""
    part = slice(index, index + 1)
    flows = [flow[part] for flow in prediction.flows]
    return map_fields(prediction, torch.Tensor, lambda values: values[part], flows=flows)


def _copy_outputs(prediction: Prediction) -> Prediction:
    """Copy a custom network's outputs, because its next call may write into the same tensors."""
    maps = {name: values.clone() for name in _MAPS if (values := getattr(prediction, name)) is not None}
    return replace(prediction, flows=[flow.clone() for flow in prediction.flows], **maps)


def carried_forward(flow: Flow) -> Float32[np.ndarray, "h w 2"]:
    """Extrapolate a flow to the next pair of a video, as the initial flow for it (RAFT's warm start).

    The result has one value for every 8 x 8 pixels, which is moved along the flow. If several values arrive
    at one location, the largest is kept, because it is usually the nearest to the camera. Holes are filled
    with the nearest value.

    Examples:
        >>> semraft.carried_forward(np.ones((64, 96, 2), np.float32)).shape
        (8, 12, 2)
    """
    from scipy import ndimage  # The import takes half a second, and only videos need it.

    if not isinstance(flow, np.ndarray) or flow.shape[2:] != (2,):
        raise ValueError(f"flow: expected an array (H, W, 2), got {type(flow).__name__} {tuple(flow.shape)}")
    cells = flow[STRIDE // 2 :: STRIDE, STRIDE // 2 :: STRIDE]
    y, x = np.indices(cells.shape[:2])
    there_x, there_y = (np.rint(at + cells[..., axis] / STRIDE) for axis, at in enumerate((x, y)))
    arrives = in_frame(there_x, there_y)
    if not arrives.any():
        return np.zeros_like(cells)
    moved = cells[arrives]
    order = np.hypot(*moved.T).argsort()  # For duplicate indices, the last assignment wins.
    place = there_y[arrives].astype(int)[order], there_x[arrives].astype(int)[order]
    carried, is_empty = np.zeros_like(cells), np.ones(arrives.shape, bool)
    carried[place], is_empty[place] = moved[order], False
    nearest = ndimage.distance_transform_edt(is_empty, return_distances=False, return_indices=True)
    return np.asarray(carried[tuple(nearest)])


@torch.inference_mode()
def to_estimate(prediction: Prediction) -> Estimate:
    """Convert a prediction to NumPy arrays, with class ids and a binary occlusion mask in place of logits."""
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
        uncertainty=None
        if prediction.uncertainty is None
        else prediction.uncertainty[0].float().cpu().numpy(),
        labels1=labels1,
        labels2=labels2,
        classes=prediction.classes,
    )


def _to_array(flow: Float[torch.Tensor, "1 2 H W"]) -> Flow:
    return flow[0].permute(1, 2, 0).float().cpu().numpy()
