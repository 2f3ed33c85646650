"""The options of a prediction, with the defaults that are stored with the weights filled in."""

from dataclasses import dataclass
from typing import Any, Literal, get_args

import numpy as np
from jaxtyping import Float32

from semraft.config import Precision
from semraft.models.inputs import MIN_SIZE_PX
from semraft.models.network import FlowNetwork, reference_tensor
from semraft.models.running.identity import has_included_weights
from semraft.models.running.precision import choose_precision
from semraft.models.weights import allows_short_pass
from semraft.system.notices import option, warn

TopPadding = Literal["half", "none"]
"""How much of the vertical padding goes above the image: half (RAFT on Sintel) or none (on KITTI)."""

NamedStart = Literal["as-validated", "zero", "coarse"]
type Start = NamedStart | Float32[np.ndarray, "_ _ 2"]
"""The initial flow of the iterations.

`as-validated` is the value stored with the weights, and `zero` is RAFT's. `coarse` is the flow of the images
at half their size, which starts from a quarter of their size, and so on. An array is a flow in pixels of the
images, at any resolution.
"""

Finish = Literal["as-validated", "none", "fused", "rigid"]
"""The post-processing of the network's flow.

`as-validated` is the value stored with the weights. `fused` takes a classical flow where that matches the
images better. `rigid` refines the flow with the geometry of the scene and the motions of its objects.
"""

Purpose = Literal["pair", "video", "comparison"]
"""What a prediction is for, which decides the meaning of "as-validated".

A pair gets the start and the finish that the weights store. A video gets the finish "rigid" with any weights,
because no network finds the road of a compressed drive. A comparison shows the networks themselves.
"""

NETWORK_PIXELS = 150_000
"""The size at which weights that were validated with the finish "rigid" run under that finish.

The refinement restores the detail that the included network loses at this size. Other weights may know more
than the refinement, so they run at the full size.
"""
SHORT_PASS_PIXELS = 75_000
SHORT_PASS_UPDATES = 3
"""From a rough DIS, these iterations at that size give the refinement of a rigid scene all that it needs.

This is known only for the included weights. Other weights, and a given `num_updates` or `start`, get the full
pass. The other options do not choose the pass, so that `max_side`, for example, cannot make a pair slower.
"""
SMALL_STEP_PIXELS = 50_000
SMALL_STEP_UPDATES = 1
"""The short pass of a pair with `Hints.is_small_step`."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Settings:
    """The options of a prediction, with every "as-validated" replaced by the stored value."""

    num_updates: int
    """The number of iterations, or 0 if the network does not take one."""
    precision: Precision
    start: Start
    finish: Finish
    fast: bool = False
    """Refine a classical flow, and run the network only if the scene is not rigid."""
    max_side: int | None = None
    """The longer side, in pixels, to which larger images are reduced. The flow is scaled back."""
    network_pixels: int | None = None
    """The number of pixels to which the images are reduced for the network alone."""
    short_pass: bool = False
    """Refine a short pass of the network. `num_updates` and `start` apply if the scene is not rigid."""
    car_shape: bool = True
    """Give each near labeled car the flow of a car's shape."""


def resolve_settings(
    model: FlowNetwork,
    num_updates: int | None = None,
    precision: str = "as-validated",
    start: Start = "as-validated",
    finish: Finish = "as-validated",
    *,
    fast: bool = False,
    needs_geometry: str = "",
    max_side: int | None = None,
    car_shape: bool = True,
    purpose: Purpose = "pair",
) -> Settings:
    """Check the options of a prediction, and replace "as-validated" by the values stored with the weights.

    Args:
        num_updates: The number of iterations, or None for the stored number.
        precision: The name of a precision, "auto" or "as-validated".
        needs_geometry: The name of another option that was given and that implies the finish "rigid".

    Raises:
        ValueError: An option has an unknown value, or contradicts `finish`.
    """
    if max_side is not None and max_side < MIN_SIZE_PX:
        raise ValueError(f"{option('max_side')}: expected at least {MIN_SIZE_PX} pixels, got {max_side}")
    needs_geometry = needs_geometry or (option("fast") if fast else "")
    is_compared = purpose == "comparison"
    stored_finish: Finish = "none" if is_compared else model.validation_finish
    chosen = resolve_finish(finish, "rigid" if purpose == "video" else stored_finish, needs_geometry)
    is_reduced = chosen == stored_finish == "rigid"
    has_default_start = isinstance(start, str) and start == "as-validated"
    is_default = num_updates is None and has_default_start
    may_be_short = is_reduced and is_default and not fast and allows_short_pass(model)
    if not model.has_iterations:
        if num_updates:
            warn(f"{option('num_updates')} has no effect, because network {model.arch!r} ignores it")
        num_updates = 0
    return Settings(
        num_updates=model.validation_updates if num_updates is None else num_updates,
        precision=precision_of(model, precision),
        start="zero" if is_compared and has_default_start else resolve_start(model, start),
        finish=chosen,
        fast=fast,
        max_side=max_side,
        network_pixels=NETWORK_PIXELS if is_reduced else None,
        short_pass=may_be_short and has_included_weights(model),
        car_shape=car_shape,
    )


def settings_without_network(finish: Finish, car_shape: bool) -> Settings:
    """Return the settings that post-process the flow of another method."""
    return Settings(num_updates=0, precision="float32", start="zero", finish=finish, car_shape=car_shape)


def resolve_start(model: FlowNetwork, start: Start) -> Start:
    """Resolve `start` to an initial flow, using the value stored with the weights for "as-validated"."""
    if not isinstance(start, str):
        return start
    require_one_of("start", start, NamedStart)
    return model.validation_start if start == "as-validated" else start


def resolve_finish(finish: Finish, default: Finish, needs_geometry: str = "") -> Finish:
    """Resolve `finish` to a post-processing method. See `resolve_settings` for the arguments."""
    require_one_of("finish", finish, Finish)
    if not needs_geometry:
        return default if finish == "as-validated" else finish
    if finish not in ("as-validated", "rigid"):
        raise ValueError(
            f"{needs_geometry} requires finish 'rigid', but got {finish!r}: omit one of the two options"
        )
    return "rigid"


def precision_of(model: FlowNetwork, name: str) -> Precision:
    """Resolve the name of a precision for the network's device.

    "as-validated" is the precision stored with the weights, or float32 if that precision is slow on the
    device.
    """
    device = reference_tensor(model).device
    if name == "as-validated":
        stored = model.validation_precision
        native = choose_precision("auto", device)
        is_fast = device.type != "cpu" if stored == "float16" else stored == native
        name = stored if is_fast else "float32"
    return choose_precision(name, device)


def require_one_of(option: str, value: str, kind: Any) -> None:
    """Raise a ValueError if `value` is not one of the values of the Literal type `kind`."""
    if value not in get_args(kind):
        raise ValueError(f"{option} is {value!r}: expected one of {', '.join(get_args(kind))}")
