"""The pilots of pre-training: their loss against its definition, and that each changes the training."""

from typing import get_args

import torch
from benchmarks.pilots import Variant, mixture_of_laplace, trained
from torch.distributions import Laplace

from semraft.config import changed
from semraft.config.recipes import RECIPES


def test_mixture_of_laplace_is_the_likelihood() -> None:
    """Red when: a weight or a scale is misplaced, or the scale may fall below 1."""
    generator = torch.Generator().manual_seed(0)
    error, parameters = 2 * torch.randn(2, 1, 2, 5, 5, generator=generator, dtype=torch.float64)
    weight, scale = parameters[:, :1].sigmoid(), parameters[:, 1:].exp().clamp(min=1)
    narrow, wide = (Laplace(0, one).log_prob(error).exp() for one in (torch.ones_like(scale), scale))
    density = weight * narrow + (1 - weight) * wide
    torch.testing.assert_close(mixture_of_laplace(error, parameters), -(2 * density).log().sum(dim=1))


def test_each_pilot_ends_at_weights_of_its_own() -> None:
    """Red when: a variant is the recipe under another name."""
    recipe = RECIPES["pretrain-1"].config
    config = changed(recipe, data={"workers": 0}, optim={"steps": 2}, num_updates=1, precision="float32")
    weights = [next(trained(variant, config).model.parameters()) for variant in get_args(Variant)]
    assert len(torch.stack(weights).unique(dim=0)) == len(weights)
