"""The value of each loss term on the ground truth, which is its floor, and on the prediction."""

from dataclasses import replace
from typing import NamedTuple

import torch
from jaxtyping import Bool, Float
from torch import Tensor
from torch.nn import functional as F

from semraft.config import LossConfig, TermConfig
from semraft.distributed import mean_over_processes, process_count
from semraft.losses.known_flow import complete_windows, reading_only
from semraft.losses.objective import term_values
from semraft.losses.terms import TERMS
from semraft.sample import FlowBatch, Prediction

MARGINS_PX = (1, 3)
"""The distances from the gaps that are tried for a term that pads its windows, as `census` does."""
PROBE_PX = 1000.0
"""The flow that fills the gaps a second time, to reveal whether a term reads them."""
ROUNDING = 1e-4
"""The relative difference between the values for both fillings that still counts as rounding."""
MIN_PIXELS = 500
"""The smallest sample that stands for a term, if the gaps have removed most of its pixels."""


class TermMeasurement(NamedTuple):
    """A term's values over all processes, which are NaN if they were not measured."""

    floor: Float[Tensor, ""]
    value: Float[Tensor, ""]
    pixels: Float[Tensor, ""]


@torch.no_grad()
def floors(prediction: Prediction, batch: FlowBatch, config: LossConfig) -> dict[str, Float[Tensor, ""]]:
    """Evaluate each loss term that acts on the flow at the ground truth and at the final prediction.

    The results are `floor_TERM` and `value_TERM`. If the floor is above the value, the term pulls the flow
    away from the ground truth. Both cover only the `pixels_TERM` pixels whose loss reads no gap of the ground
    truth. All three are NaN if too few pixels remain, or if the term cannot be kept from reading the gaps.
    """
    trusted = batch.trusted(config.max_flow_px)
    flow = prediction.flow.float()
    truths = [torch.where(trusted[:, None], batch.flow, filling) for filling in (flow, flow + PROBE_PX)]
    compared = replace(prediction, flows=[*truths, flow])
    values: dict[str, Tensor] = {}
    for chosen in config.terms:
        name = chosen.name
        term = TERMS[name]
        if term.acts_on != "flow" or term.weights_flow_loss:  # A flow loss is lowest on the ground truth.
            continue
        measurement = _measure_with_least_margin(chosen, compared, batch, trusted)
        values |= {f"{quantity}_{name}": value for quantity, value in measurement._asdict().items()}
    return values


def _measure_with_least_margin(
    chosen: TermConfig, compared: Prediction, batch: FlowBatch, trusted: Bool[Tensor, "B H W"]
) -> TermMeasurement:
    """Measure a term as close to the gaps as it allows."""
    measurement = _measure(chosen, compared, batch, trusted, trusted)
    for margin_px in MARGINS_PX:
        is_missing = measurement.floor.isnan()
        if is_missing.device.type == "cpu" and not is_missing:  # Asking a GPU would wait for it.
            break
        side = 2 * margin_px + 1
        inner = complete_windows(F.pad(trusted, [margin_px] * 4, value=True), (side, side))
        with_margin = _measure(chosen, compared, batch, trusted, inner)
        measurement = TermMeasurement(
            *torch.where(is_missing, torch.stack(with_margin), torch.stack(measurement))
        )
    return measurement


def _measure(
    chosen: TermConfig,
    compared: Prediction,
    batch: FlowBatch,
    trusted: Bool[Tensor, "B H W"],
    known: Bool[Tensor, "B H W"],
) -> TermMeasurement:
    """Evaluate a term on the `known` pixels of both filled ground truths and of the prediction."""
    with reading_only(known) as restriction:
        values = _on_each_flow(chosen, compared, batch, trusted).float()
    counts = process_count() * torch.stack([restriction.kept, restriction.dropped, (~trusted).sum()]).float()
    floor, probed, value, kept, dropped, gaps = mean_over_processes(torch.cat([values, counts]))
    # A term that draws random numbers differs between the fillings even without a gap.
    reads_no_gap = (gaps == 0) | ((floor - probed).abs() <= ROUNDING * floor.abs())
    is_measured = reads_no_gap & (kept >= dropped.clamp(1, MIN_PIXELS))
    return TermMeasurement(*torch.where(is_measured, torch.stack([floor, value, kept]), torch.nan))


def _on_each_flow(
    chosen: TermConfig, prediction: Prediction, batch: FlowBatch, trusted: Bool[Tensor, "B H W"]
) -> Float[Tensor, " T"]:
    """Evaluate a term on each flow of a prediction, even if the term returns one value for all flows."""
    values = term_values(chosen, prediction, batch, trusted)
    if len(values) == len(prediction.flows):
        return values
    singles = (replace(prediction, flows=[flow]) for flow in prediction.flows)
    return torch.cat([term_values(chosen, single, batch, trusted) for single in singles])
