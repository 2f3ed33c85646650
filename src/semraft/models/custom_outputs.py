"""The conversion of whatever a user's module returns to a checked prediction."""

import math
from dataclasses import fields, replace
from typing import Any

from jaxtyping import Float
from torch import Tensor

from semraft.models.correlation import in_full_precision
from semraft.ops.mixture import expected_error
from semraft.ops.user_arrays import resize_flow
from semraft.sample import Prediction
from semraft.storage.user_code import PluginError


def to_prediction(
    output: object, image: Float[Tensor, "B 3 H W"], has_uncertainty: bool, origin: str
) -> Prediction:
    """Check a module's output and convert it to a prediction with flows of at least float32.

    `origin` names the module and its place in the user's code, and begins the message of a `PluginError`.
    """
    batch, _, height, width = image.shape
    flows = _read_flows(output, (batch, 2, height, width), origin)
    mixtures = output.mixtures if isinstance(output, Prediction) and has_uncertainty else None
    of_mixture = (batch, 4, height, width)
    if has_uncertainty and [mixture.shape for mixture in mixtures or ()] != [of_mixture] * len(flows):
        expected = f"a Prediction with one of shape {of_mixture} for each flow"
        raise wrong_output(origin, "other mixtures", expected)
    if not isinstance(output, Prediction):
        return Prediction(flows=flows)
    for name, axes in (("occlusion", 3), ("segmentation1", 4), ("segmentation2", 4)):
        logits = getattr(output, name)
        if logits is not None and (logits.ndim, *logits.shape[-2:]) != (axes, height, width):
            shape = "(B, H, W)" if axes == 3 else "(B, classes, H, W)"
            expected = f"{name} of shape {shape} at the size of the images"
            raise wrong_output(origin, _describe(logits), expected)
    uncertainty = expected_error(in_full_precision(mixtures[-1])) if mixtures else output.uncertainty
    return replace(output, flows=flows, mixtures=mixtures, uncertainty=uncertainty)


def _read_flows(output: object, shape: tuple[int, int, int, int], origin: str) -> list[Tensor]:
    """Return the flows of an output, each enlarged to the `shape` that the last one must have."""
    flows = output.flows if isinstance(output, Prediction) else output
    if isinstance(flows, Tensor):
        flows = list(flows) if flows.ndim == 5 else [flows]
    if not isinstance(flows, list | tuple) or not flows:
        raise wrong_output(origin, _describe(flows), f"a list of flows of shape {shape} or a Prediction")
    for flow in flows:
        is_flow = isinstance(flow, Tensor) and flow.is_floating_point() and flow.ndim == 4
        if not is_flow or flow.shape[:2] != shape[:2]:
            raise wrong_output(origin, _describe(flow), f"float flows of shape (B, 2, H, W) = {shape}")
    if flows[-1].shape != shape:
        advice = "order the flows from coarse to fine, and enlarge the last with semraft.resize_flow"
        raise wrong_output(origin, _describe(flows[-1]), f"a last flow of shape {shape}: {advice}")
    return [
        in_full_precision(flow) if flow.shape == shape else resize_flow(flow, shape[2:]) for flow in flows
    ]


def wrong_output(origin: str, actual: str, expected: str) -> PluginError:
    """Return the error for a module that has returned something other than semraft expects."""
    return PluginError(f"{origin} returned {actual}; expected {expected}")


def remove_padding(prediction: Prediction, height: int, width: int) -> Prediction:
    """Remove the padding on the right and below from every output, whatever its resolution."""
    padded_height, padded_width = prediction.flow.shape[-2:]

    def crop(value: Any) -> Any:
        if isinstance(value, list):
            return [crop(item) for item in value]
        if not isinstance(value, Tensor):
            return value
        rows = math.ceil(value.shape[-2] * height / padded_height)
        columns = math.ceil(value.shape[-1] * width / padded_width)
        return value[..., :rows, :columns]

    cropped = {field.name: crop(getattr(prediction, field.name)) for field in fields(prediction)}
    return replace(prediction, **cropped)


def _describe(value: object) -> str:
    if isinstance(value, Tensor):
        return f"a {str(value.dtype).removeprefix('torch.')} tensor of shape {tuple(value.shape)}"
    is_empty = isinstance(value, list | tuple) and not value
    return f"{'an empty' if is_empty else 'a'} {type(value).__name__}"
