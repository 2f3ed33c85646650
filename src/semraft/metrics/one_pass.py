"""The fast path of `semraft.metrics.flow`, which scores a pair in one pass over its pixels.

The results are bit-identical. The plain functions take over for other types than float32, for input that they
may reject, and with plain kernels. Unlike the rest of the package, this module imports torch.
"""

from collections.abc import Mapping, Sequence
from math import prod

import numpy as np

from semraft.metrics.flow import (
    Flow,
    Labels,
    Mask,
    Record,
    Sums,
    endpoint_error,
    measure,
    name_divisions,
    pixel_scores,
    record_from_tables,
)
from semraft.metrics.names import ALL, SPEED_EDGES_PX
from semraft.ops.kernels.cpu import scores_numba
from semraft.ops.kernels.cpu.scores_numba import BIN_ERRORS_PX, BIN_LENGTHS_PX, ERROR, FIRST_BIN, POINTS
from semraft.ops.kernels.switch import needs_plain

_BIN_SCORES = pixel_scores(BIN_ERRORS_PX, BIN_LENGTHS_PX)
_SUMMED_COLUMNS = {"error_px": ERROR, "wauc_points": POINTS}


def measure_in_one_pass(
    flow: Flow,
    flow_gt: Flow,
    valid: Mask,
    *,
    masks: Mapping[str, Mask] | None = None,
    labels: Labels | None = None,
    class_names: Sequence[str] = (),
    class_ids: Labels | None = None,
    native_strata: Sequence[str | None] = (),
    with_invalid: bool = False,
) -> Record:
    """Compute the record of `measure`. `with_invalid` adds the stratum `invalid_as_zero` of all pixels."""
    masks = masks or {}
    divisions = name_divisions(masks, None if labels is None else class_names)
    parts = [part for part in (*masks.values(), labels) if part is not None]
    if tables := _sum_tables(flow, flow_gt, valid, parts, [len(names) for names in divisions], class_ids):
        by_motion, by_cell, by_class = tables
        record = record_from_tables(
            by_cell, divisions, None if class_ids is None else by_class, native_strata
        )
        if with_invalid:
            record["invalid_as_zero"] = record_from_tables(by_motion, name_divisions())[ALL]
        return record
    record = measure(
        flow,
        flow_gt,
        valid,
        masks=masks,
        labels=labels,
        class_names=class_names,
        class_ids=class_ids,
        native_strata=native_strata,
    )
    if with_invalid:
        record["invalid_as_zero"] = measure(flow, flow_gt, np.ones_like(valid))[ALL]
    return record


def sum_endpoint_errors(flow: Flow, flow_gt: Flow | None, valid: Mask) -> float:
    """Sum the endpoint errors of the valid pixels. Without `flow_gt`, this sums the lengths of the flow."""
    if not _has_kernel([flow] if flow_gt is None else [flow, flow_gt], valid):
        return float(endpoint_error(flow, np.zeros_like(flow) if flow_gt is None else flow_gt, valid).sum())
    errors = np.empty(np.count_nonzero(valid))
    truth = None if flow_gt is None else _as_rows(flow_gt)
    scores_numba.select_errors(_as_rows(flow), truth, _packed(valid), errors)
    return float(errors.sum())


def _sum_tables(
    flow: Flow,
    flow_gt: Flow,
    valid: Mask,
    parts: Sequence[np.ndarray],
    sizes: Sequence[int],
    class_ids: Labels | None,
) -> list[np.ndarray] | None:
    """Return the kernel's three tables with the columns of `Sums`, or None if it cannot take the arrays."""
    if class_ids is None:
        class_ids = np.zeros(valid.shape, np.uint8)
    if not _has_kernel([flow, flow_gt], valid, [*parts, class_ids]):
        return None
    columns = FIRST_BIN + len(BIN_ERRORS_PX)
    tables = tuple(np.zeros((rows, columns)) for rows in (prod(sizes[:2]), prod(sizes), 256))
    is_finite = scores_numba.sum_errors(
        _as_rows(flow),
        _as_rows(flow_gt),
        _packed(valid),
        np.array(parts, np.uint8).reshape(len(parts), *valid.shape),
        np.array(sizes[2:], np.int32),
        _packed(class_ids),
        SPEED_EDGES_PX,
        tables,
    )
    return [_count_bins(table) for table in tables] if is_finite else None


def _count_bins(table: np.ndarray) -> np.ndarray:
    """Convert a table of the kernel to the columns of `Sums`, by the definitions in `pixel_scores`."""
    histogram = table[:, FIRST_BIN:]
    columns = [
        table[:, _SUMMED_COLUMNS[name]] if name in _SUMMED_COLUMNS else histogram @ _BIN_SCORES[name]
        for name in Sums._fields
    ]
    return np.stack(columns, axis=-1)


def _has_kernel(flows: Sequence[np.ndarray], valid: np.ndarray, maps: Sequence[np.ndarray] = ()) -> bool:
    """Return whether the kernels may take these arrays. They check no index."""
    return (
        not needs_plain()
        and valid.dtype == bool
        and valid.ndim == 2
        and all(flow.dtype == np.float32 and flow.shape == (*valid.shape, 2) for flow in flows)
        and all(part.dtype in (bool, np.uint8) and part.shape == valid.shape for part in maps)
    )


def _as_rows(flow: Flow) -> np.ndarray:
    height, width, _ = flow.shape
    if not flow.flags.c_contiguous:  # NumPy copies whole planes much faster than an axis of length 2.
        flow = np.stack([flow[..., 0], flow[..., 1]], axis=-1)
    return _packed(flow).reshape(height, 2 * width)


def _packed(array: np.ndarray) -> np.ndarray:
    """Return a contiguous and writable array, because Numba compiles a kernel again for any other kind."""
    return np.require(array, requirements=["C", "W", "E"])
