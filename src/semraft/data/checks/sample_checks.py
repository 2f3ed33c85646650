"""Validation of samples that a user's code creates."""

from collections.abc import Collection
from typing import Any

import numpy as np

from semraft.ops.classes import CLASSES
from semraft.sample import IGNORE_LABEL, OPTIONAL_FIELDS, FlowSample

_KINDS = {"image": ("uint8", 3), "flow": ("float32", 2), "labels": ("uint8",), "instances": ("int32",)}
LAYOUTS: dict[str, tuple[Any, ...]] = {
    name: _KINDS.get(name.removeprefix("backward_").rstrip("12"), ("bool",))
    for name in ("image1", "image2", "flow", "valid", *OPTIONAL_FIELDS)
}
"""The data type of each array of a sample, followed by its number of channels if it has that axis."""


def find_sample_fault(sample: object, provides: Collection[str] = ()) -> str:
    """Describe the first violation of the conventions of `FlowSample`, or return an empty string.

    Args:
        provides: The optional fields that the sample must have.
    """
    if not isinstance(sample, FlowSample):
        return f"expected a FlowSample, got {type(sample).__name__}"
    size = getattr(sample.image1, "shape", ())[:2]
    for name, (dtype, *channels) in LAYOUTS.items():
        array = getattr(sample, name)
        if array is None and name in OPTIONAL_FIELDS and name not in provides:
            continue
        if not isinstance(array, np.ndarray) or array.dtype != dtype or array.shape != (*size, *channels):
            actual = f"{array.dtype} {array.shape}" if isinstance(array, np.ndarray) else type(array).__name__
            shape = ", ".join(["H", "W", *map(str, channels)])
            reference = "" if name == "image1" else f" with (H, W) = {size}"
            return f"{name} must be a {dtype} array of shape ({shape}){reference}, got {actual}"
        if name.startswith("labels") and ((array >= len(CLASSES)) & (array != IGNORE_LABEL)).any():
            return f"{name} must hold class ids below {len(CLASSES)}, or {IGNORE_LABEL} for ignored pixels"
    if not np.isfinite(sample.flow[sample.valid]).all():
        return "flow is NaN or Inf at valid pixels: mark these pixels as invalid"
    return ""
