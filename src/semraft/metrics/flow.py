"""The scores of a flow, and their pooling over pairs.

One pair gives a record, `{stratum: Sums}`. Records are pooled exactly, so the result does not depend on their
order or grouping. `pixel_scores` and `_scores` define the metrics. Evaluation and training use the fast path
`semraft.metrics.one_pass`, whose kernel must follow any change of a threshold.
"""

from collections.abc import Iterable, Mapping, Sequence
from math import fsum, nan, prod
from typing import Any, NamedTuple, Protocol, runtime_checkable

import numpy as np
from jaxtyping import Bool, Float, Float64, Int, UInt8

from semraft.metrics.names import (
    ALL,
    CLASS_GROUPS,
    COMPLEMENTS,
    METRICS,
    SPEED_EDGES_PX,
    SPEEDS,
    STRATA,
    metric_name,
)
from semraft.ops.bounds import in_frame

type Flow = Float[np.ndarray, "H W 2"]
type Mask = Bool[np.ndarray, "H W"]
type Labels = UInt8[np.ndarray, "H W"]


@runtime_checkable
class TensorLike(Protocol):
    """A torch.Tensor. This module does not import torch, because reports use it."""

    def detach(self) -> Any: ...


_WAUC_POINTS_MAX = 5050  # The weights times 100 are the integers 100..1, so their sums are exact.
_WAUC_LEVELS = np.arange(121)
# A pixel that first meets threshold k gets the weights of the thresholds k..100.
_WAUC_POINTS = np.where(
    _WAUC_LEVELS > 100, 0, (101 - _WAUC_LEVELS.clip(1)) * (102 - _WAUC_LEVELS.clip(1)) // 2
)
# 0.05 rounds up in float32. An error that equals a threshold in float32 must still meet that threshold.
_WAUC_THRESHOLDS_PX = np.maximum(_WAUC_LEVELS / 20, (_WAUC_LEVELS / 20).astype(np.float32))


class Sums(NamedTuple):
    """Per-pair sums from which all metrics are computed. All except `error_px` are exact integers."""

    valid: int
    non_finite: int
    error_px: float
    below_1px: int
    below_3px: int
    below_5px: int
    above_3px: int
    fl_outliers: int
    wauc_points: int
    """The sum over pixels of the weights (101 - i) of all thresholds i/20 px that the error meets."""
    above_1px: int = 0


type Record = dict[str, Sums]
"""The sums of one pair by stratum. It has every stratum that the data defines, even an empty one."""
type Division = tuple[str | None, ...]
"""The strata of one way of dividing an image. None stands for a part that is not reported."""


def evaluate_flow(
    flow: Flow | TensorLike, flow_gt: Flow | TensorLike, valid: Mask | TensorLike | None = None
) -> dict[str, float]:
    """Score a flow against the ground truth on the valid pixels.

    Values at invalid pixels are not read. A NaN or Inf in the prediction at a valid pixel counts as an
    infinite error. The pixels of a batch are pooled.

    Args:
        flow: The prediction in pixels, as an array (H, W, 2) or a tensor (2, H, W) or (B, 2, H, W).
        flow_gt: The ground truth, in one of the same forms.
        valid: A bool mask (H, W) or (B, H, W). With tensors it may also be a float mask. Default: all
            pixels, as for a dense ground truth.

    Returns:
        `epe` in pixels; `1px`, `3px` and `5px`, the fractions of pixels with an error below that threshold;
        and `fl` and `wauc`, from 0 to 100. All values are NaN if no pixel is valid.

    Raises:
        ValueError: The shapes or types do not match, or the ground truth is not finite at a valid pixel.

    Examples:
        >>> flow_gt = torch.tensor([3.0, 4.0]).view(2, 1, 1).expand(2, 4, 6)
        >>> semraft.evaluate_flow(torch.zeros(2, 4, 6), flow_gt, torch.ones(4, 6))["epe"]
        5.0
    """
    if valid is None:
        shape = tuple(getattr(flow_gt, "shape", ()))
        valid = np.ones((*shape[:-3], *shape[-2:]) if isinstance(flow_gt, TensorLike) else shape[:-1], bool)
    arrays: tuple[Any, Any, Any] = flow, flow_gt, valid
    if any(isinstance(value, TensorLike) for value in arrays):
        arrays = _to_arrays(*arrays)
    scores = _scores(measure(*arrays)[ALL])
    return {name: scores[name] for name in ("epe", "1px", "3px", "5px", "fl", "wauc")}


def _to_arrays(*arguments: Any) -> tuple[Flow, Flow, Mask]:
    """Convert the arguments of `evaluate_flow` to arrays. A batch becomes one tall image."""
    arrays = []
    for name, value in zip(("flow", "flow_gt", "valid"), arguments, strict=True):
        array = np.asarray(value.detach().cpu().double() if isinstance(value, TensorLike) else value)
        if name == "valid":
            arrays.append(array.reshape(-1, *array.shape[-2:]) >= 0.5)
            continue
        if isinstance(value, TensorLike) and array.ndim in (3, 4) and array.shape[-3] == 2:
            array = np.moveaxis(array, -3, -1)
        if array.ndim not in (3, 4) or array.shape[-1] != 2:
            raise ValueError(f"{name}: expected shape (2, H, W) or (B, 2, H, W), got {array.shape}")
        arrays.append(array.reshape(-1, *array.shape[-3:]))
    flow, flow_gt, valid = arrays
    if flow.shape != flow_gt.shape or valid.shape != flow.shape[:3]:
        shapes = [tuple(value.shape) for value in arguments]
        raise ValueError(f"flow {shapes[0]}, flow_gt {shapes[1]} and valid {shapes[2]} differ in size")
    return np.concatenate(flow), np.concatenate(flow_gt), np.concatenate(valid)


def endpoint_error(flow: Flow, flow_gt: Flow, valid: Mask) -> Float64[np.ndarray, " N"]:
    """Compute the endpoint error of each valid pixel in raster order. A non-finite error becomes Inf."""
    for name, array, kinds in (("flow", flow, "fi"), ("flow_gt", flow_gt, "fi"), ("valid", valid, "b")):
        if not isinstance(array, np.ndarray) or array.dtype.kind not in kinds:
            actual_type = array.dtype if isinstance(array, np.ndarray) else type(array).__name__
            expected = "bool" if kinds == "b" else "float"
            raise ValueError(f"{name}: expected a numpy array of {expected}, got {actual_type}")
    if valid.ndim != 2 or flow.shape != flow_gt.shape or flow.shape != (*valid.shape, 2):
        raise ValueError(
            f"flow {flow.shape}, flow_gt {flow_gt.shape} and valid {valid.shape} do not match: "
            "expected H W 2, H W 2 and H W of one image"
        )
    valid_gt = _valid_vectors(flow_gt, valid)
    if not np.isfinite(valid_gt).all():
        raise ValueError("flow_gt holds NaN or Inf at valid pixels: a reader must mark them invalid")
    with np.errstate(over="ignore"):  # A huge value overflows to Inf, and is counted as infinite.
        difference = _valid_vectors(flow, valid) - valid_gt
        error: Float64[np.ndarray, " N"] = np.sqrt(difference[:, 0] ** 2 + difference[:, 1] ** 2)
    error[~np.isfinite(error)] = np.inf
    return error


def pixel_scores(
    error: Float64[np.ndarray, " N"], length: Float64[np.ndarray, " N"]
) -> dict[str, np.ndarray]:
    """Return what each pixel adds to the fields of `Sums`, given its error and its true flow's length."""
    return {
        "valid": np.ones_like(error),
        "non_finite": np.isinf(error),
        "error_px": error,
        "below_1px": error < 1,
        "below_3px": error < 3,
        "below_5px": error < 5,
        "above_1px": error > 1,
        "above_3px": error > 3,
        "fl_outliers": (error > 3) & (error > 0.05 * length),  # Multiplied out, so |gt| = 0 is an outlier.
        "wauc_points": _wauc_points(error),
    }


def measure(
    flow: Flow,
    flow_gt: Flow,
    valid: Mask,
    *,
    masks: Mapping[str, Mask] | None = None,
    labels: Labels | None = None,
    class_names: Sequence[str] = (),
    class_ids: Labels | None = None,
    native_strata: Sequence[str | None] = (),
) -> Record:
    """Compute a pair's error sums overall, per speed range, per mask and its complement, and per class.

    The stratum `out_of_frame` is always added. `masks` are named as in STRATA. `labels` are indices into
    `class_names`, and a larger label belongs to no class. Likewise, `class_ids` are indices into
    `native_strata`, in which None stands for a class that needs no stratum.
    """
    error = endpoint_error(flow, flow_gt, valid)
    valid_gt = _valid_vectors(flow_gt, valid)
    valid_indices = np.flatnonzero(valid)
    gt_length = np.sqrt(valid_gt[:, 0] ** 2 + valid_gt[:, 1] ** 2)
    quantities = pixel_scores(error, gt_length)

    # Strata overlap, so the quantities are summed in a table with one axis for each way of dividing the
    # image. Each stratum is a slice of that table.
    masks = {"out_of_frame": leaves_frame(flow_gt), **(masks or {})}
    divisions = name_divisions(masks, None if labels is None else class_names)
    parts = [np.digitize(gt_length, SPEED_EDGES_PX), *(mask.take(valid_indices) for mask in masks.values())]
    if labels is not None:
        parts.append(np.minimum(labels.take(valid_indices), len(class_names)))
    cell = np.zeros(error.shape, dtype=np.intp)
    for part, names in zip(parts, divisions, strict=True):
        cell = cell * len(names) + part
    by_cell = _sum_by_cell(quantities, cell, prod(map(len, divisions)))
    by_class = None
    if class_ids is not None and any(native_strata):
        by_class = _sum_by_cell(quantities, class_ids.take(valid_indices), len(native_strata))
    return record_from_tables(by_cell, divisions, by_class, native_strata)


def name_divisions(masks: Iterable[str] = (), class_names: Sequence[str] | None = None) -> list[Division]:
    """List the ways of dividing an image: by speed, by `out_of_frame`, by each other mask, and by class."""
    by_mask = [(COMPLEMENTS.get(name), name) for name in dict.fromkeys(("out_of_frame", *masks))]
    by_class = [] if class_names is None else [(*class_names, None)]
    return [SPEEDS, *by_mask, *by_class]


def record_from_tables(
    by_cell: np.ndarray,
    divisions: Sequence[Division],
    by_class: np.ndarray | None = None,
    native_strata: Sequence[str | None] = (),
) -> Record:
    """Build a record from the sums of each combination of the divisions' parts, and of each native class."""
    table = by_cell.reshape(*map(len, divisions), -1)
    axes = range(len(divisions))
    record = {ALL: _row_to_sums(table.sum(axis=tuple(axes)))}
    for axis, names in enumerate(divisions):
        rows = table.sum(axis=tuple(other for other in axes if other != axis))
        record |= {name: _row_to_sums(row) for name, row in zip(names, rows, strict=True) if name is not None}
    for stratum, members in CLASS_GROUPS.items():
        if record.keys() >= set(members):
            record[stratum] = _add_sums(record[name] for name in members)
    if by_class is not None:
        for native, row in zip(native_strata, by_class, strict=False):
            if native is not None:
                record[native] = _row_to_sums(row)
    return record


def _sum_by_cell(quantities: Mapping[str, np.ndarray], cell: np.ndarray, cells: int) -> np.ndarray:
    """Return a table with at least `cells` rows, and one column for each field of `Sums`."""
    columns = [np.bincount(cell, quantities[name], cells) for name in Sums._fields]
    return np.stack(columns, axis=-1, dtype=np.float64)


def leaves_frame(flow: Flow) -> Mask:
    """Return the mask of the pixels whose flow target lies outside the outermost pixel centers."""
    height, width = flow.shape[:2]
    x = flow[..., 0] + np.arange(width)
    y = flow[..., 1] + np.arange(height)[:, None]
    outside: Mask = ~in_frame(x, y)
    return outside


def pair_metrics(record: Record) -> dict[str, float]:
    """Return the metrics of one pair by name (`epe`, `epe_moving`, ...), without the empty strata."""
    return {
        metric_name(metric, stratum): value
        for stratum, sums in record.items()
        if sums.valid or stratum == ALL
        for metric, value in _scores(sums).items()
    }


def pool(records: Sequence[Record]) -> dict[str, float]:
    """Pool the records of one or more pairs over pixels. Metrics named `_image_mean` are averaged over pairs.

    The result does not depend on the order of the pairs. It lists the metrics of all pixels first, then
    STRATA, then the classes. A stratum without a valid pixel in any pair has no metrics. A pair without a
    valid pixel in a stratum is left out of that stratum's mean over pairs.
    """
    metrics: dict[str, float] = {}
    classes = [stratum for record in records for stratum in record]
    for stratum in dict.fromkeys((ALL, *STRATA, *classes)):
        pair_sums = [record[stratum] for record in records if stratum in record]
        non_empty = [sums for sums in pair_sums if sums.valid]
        if not non_empty and stratum != ALL:
            continue
        scores = _scores(_add_sums(pair_sums))
        for metric in ("epe", "outliers_3px_pct", "wauc"):
            means = [_scores(sums)[metric] for sums in non_empty]
            scores[f"{metric}_image_mean"] = fsum(means) / len(means) if means else nan
        metrics |= {metric_name(metric, stratum): scores[metric] for metric in METRICS if metric in scores}
    return metrics


def _valid_vectors(flow: Flow, valid: Mask) -> Float64[np.ndarray, "N 2"]:
    return flow.reshape(-1, 2).take(np.flatnonzero(valid), axis=0).astype(np.float64)


def _wauc_points(error: Float64[np.ndarray, " N"]) -> Int[np.ndarray, " N"]:
    level = np.ceil(20 * np.minimum(error, 5.5)).astype(np.intp)
    # A rounding error in the product can raise the level by one, so check the threshold below directly.
    level -= error <= _WAUC_THRESHOLDS_PX[np.maximum(level - 1, 0)]
    points: Int[np.ndarray, " N"] = _WAUC_POINTS[level.clip(0)]
    return points


def _scores(sums: Sums) -> dict[str, float]:
    count = sums.valid or nan  # Without a valid pixel, every score is NaN.
    return {
        "epe": sums.error_px / count,
        "1px": sums.below_1px / count,
        "3px": sums.below_3px / count,
        "5px": sums.below_5px / count,
        "fl": 100 * sums.fl_outliers / count,
        "outliers_1px_pct": 100 * sums.above_1px / count,
        "outliers_3px_pct": 100 * sums.above_3px / count,
        "wauc": 100 * sums.wauc_points / (_WAUC_POINTS_MAX * count),
        "valid": sums.valid,
        "non_finite": sums.non_finite,
    }


def _add_sums(summands: Iterable[Sums]) -> Sums:
    # fsum rounds only once, so the order of the pairs cannot change the last digit.
    return _row_to_sums([fsum(column) for column in zip(*summands, strict=True)])


def _row_to_sums(row: Iterable[float]) -> Sums:
    values = zip(Sums._fields, row, strict=True)
    return Sums._make(float(value) if name == "error_px" else int(value) for name, value in values)
