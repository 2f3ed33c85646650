"""No kernel replaces an operation that was edited."""

import pytest
import torch

from semraft.ops import census, distance, warp
from semraft.ops.kernels import equations
from tests.unit.storage.edited_source import edit_source


def test_an_edited_warp_acts(monkeypatch, generator):
    image, flow = torch.rand(2, 2, 2, 5, 7, generator=generator)
    monkeypatch.setattr(warp, "_blend", lambda image, x, y: 3 * image)
    warped, seen = warp.warp(image, flow)
    assert torch.equal(warped, 3 * image * seen[:, None])


def test_an_edited_distance_acts(monkeypatch):
    monkeypatch.setattr(distance, "squared_by_windows", lambda mask, radius_px: 9 * mask.short())
    assert distance.distance_to(torch.tensor([[True, False]]), 8).tolist() == [[3, 0]]


@pytest.mark.parametrize("height", range(5, 25))
def test_an_edited_census_acts_on_the_values_and_on_the_gradients(height, monkeypatch, generator):
    """The sizes vary which addresses the temporary tensors reuse."""

    def results():
        difference = census.census_difference(*images)
        return [difference, *torch.autograd.grad(difference.square().sum(), images)]

    images = [(9 * torch.rand(2, height, 27, generator=generator)).requires_grad_() for _ in range(2)]
    before = results()
    published = census._differences
    monkeypatch.setattr(census, "_differences", lambda *pair: 2 * published(*pair))
    for edited, unedited, factor in zip(results(), before, (2, 4, 4), strict=True):
        assert (edited - factor * unedited).norm() < 1e-4 * edited.norm()


@pytest.mark.extended
@pytest.mark.parametrize(
    ("text", "acts"), [("_gaps(grey: ", True), ("def census_difference(\n    grey1: ", False)]
)
def test_an_edit_of_a_helper_counts_for_the_functions_that_call_it(text, acts, monkeypatch):
    edit_source(monkeypatch, "ops/census.py", f"{text}int | ", replacing=text)
    monkeypatch.setattr(equations, "_unedited", [])
    assert equations.is_edited(equations.has_fast_path(census._differences)) == acts
