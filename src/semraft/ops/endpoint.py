"""Sums of the endpoint error, computed on the device so that the flow need not be copied to the CPU."""

from collections.abc import Sequence
from math import inf

import torch
from jaxtyping import Bool, Float
from torch import Tensor


@torch.no_grad()
def endpoint_error_sums(
    flows: Sequence[Float[Tensor, "B 2 H W"]], flow_gt: Float[Tensor, "B 2 H W"], valid: Bool[Tensor, "B H W"]
) -> list[float]:
    """For each flow, sum the endpoint error in pixels over the valid pixels of the whole batch.

    As in `semraft.metrics.endpoint_error`, a non-finite prediction gives Inf and invalid pixels are ignored.
    Rows are summed in the flow's dtype, because not every device supports float64. The B * H row sums per
    flow are then copied in one transfer and added in float64. For float32 flow, the relative error is about
    1e-7.
    """
    rows = []
    for flow in flows:
        u_px, v_px = (flow - flow_gt).unbind(1)
        error_px = torch.hypot(u_px, v_px).nan_to_num(nan=inf, posinf=inf)
        rows.append(torch.where(valid, error_px, 0).sum(dim=-1))
    return torch.stack(rows).cpu().double().sum(dim=(1, 2)).tolist() if rows else []
