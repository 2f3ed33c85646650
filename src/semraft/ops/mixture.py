"""The mixture of two Laplace distributions with which SEA-RAFT describes the error of a flow."""

import math

import torch
from jaxtyping import Float
from torch import Tensor
from torch.nn import functional as F

MAX_LOG_SCALE = 10.0


def _wide_component(mixture: Float[Tensor, "*B 4 H W"]) -> tuple[Tensor, Tensor]:
    """Return the log odds and the log scale of the first distribution. The second has a scale of 1 px."""
    wide, narrow, log_scale, _ = mixture.unbind(dim=-3)
    return wide - narrow, log_scale.clamp(0.0, MAX_LOG_SCALE)


def negative_log_likelihood(
    error_px: Float[Tensor, "*B 2 H W"], mixture: Float[Tensor, "*B 4 H W"]
) -> Float[Tensor, "*B H W"]:
    """Compute the negative log-likelihood of a flow's error, averaged over its two components."""
    log_odds, log_scale = (values.unsqueeze(-3) for values in _wide_component(mixture))
    distance = error_px.abs()
    of_wide = log_odds - log_scale - distance * torch.exp(-log_scale)
    return math.log(2) - (F.logsigmoid(-log_odds) + torch.logaddexp(of_wide, -distance)).mean(dim=-3)


def expected_error(mixture: Float[Tensor, "B 4 H W"]) -> Float[Tensor, "B H W"]:
    """Compute the expected absolute error of each component of the flow, which is at least 1 px."""
    log_odds, log_scale = _wide_component(mixture)
    return 1 + log_odds.sigmoid() * (log_scale.exp() - 1)
