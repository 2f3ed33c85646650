"""The recurrent unit and the mask head, against their formulas."""

import pytest
import torch
from torch import Tensor
from torch.nn import functional as F

from semraft.models.fast import update as fast_update
from semraft.models.fast.attach import attach_fast_paths
from semraft.models.fast.update import prepare_gru, run_gru, with_prepared
from semraft.models.raft import raft_tiny
from semraft.models.update import ConvGRU, MaskHead, upsample_bilinear, upsample_convex


@pytest.mark.parametrize("kernel", [(3, 3), (1, 5), (5, 1)])
def test_recurrent_unit_is_the_plain_one(kernel: tuple[int, int], generator: torch.Generator) -> None:
    torch.manual_seed(1)
    unit = ConvGRU(4, 3, 5, kernel).double()
    hidden, context, motion = (
        torch.randn(2, channels, 6, 7, generator=generator, dtype=torch.float64) for channels in (4, 3, 5)
    )
    everything = torch.cat([hidden, context, motion], dim=1)
    update, reset = torch.sigmoid(unit.update_gate(everything)), torch.sigmoid(unit.reset_gate(everything))
    candidate = torch.tanh(unit.candidate(torch.cat([reset * hidden, context, motion], dim=1)))
    expected = (1 - update) * hidden + update * candidate
    torch.testing.assert_close(unit(hidden, context, motion), expected)
    constants = prepare_gru(attach_fast_paths(unit), context)
    torch.testing.assert_close(run_gru(hidden, motion, constants), expected)


def test_half_precision_sees_fast_motion_as_float32_does() -> None:
    """At a flow of 30 feature pixels, bfloat16 has steps of 0.125 and would lose the change of 0.05."""
    torch.manual_seed(0)
    block = raft_tiny().update_block
    hidden, context = (torch.randn(1, 48, 16, 17) for _ in range(2))
    seen, flow = torch.randn(1, 3 * 49, 16, 17), torch.full((1, 2, 16, 17), 30.0)

    def answers(half: bool) -> list[Tensor]:
        encoded, states = [], []
        with torch.no_grad(), torch.autocast("cpu", dtype=torch.bfloat16, enabled=half):
            constants = block.prepare(context)
            for moved in (flow, flow + 0.05):
                motion = constants.motion_encoder(seen, moved)
                encoded.append(motion[:, :46])
                motion = torch.cat([encoded[0], motion[:, 46:]], dim=1)
                states.append(run_gru(hidden.to(motion), motion, constants.units[0]))
        return [(after - before).float() for before, after in (encoded, states)]

    for found, exact in zip(answers(half=True), answers(half=False), strict=True):
        assert exact.norm() > 0
        assert found.norm() > 0.5 * exact.norm()  # Other rounding errors add to the change.


def test_mask_head_is_damped() -> None:
    """Published weights rely on the factor 0.25."""
    torch.manual_seed(0)
    head = MaskHead(6, 7)
    hidden = torch.randn(2, 6, 3, 4)
    expected = head.layers(hidden) / 4
    torch.testing.assert_close(head(hidden), expected)
    torch.testing.assert_close(with_prepared(attach_fast_paths(head), hidden)(hidden), expected)


def convex_in_loops(cells: Tensor, mask: Tensor) -> Tensor:
    batch, channels, height, width = cells.shape
    logits = mask.view(batch, 3, 3, 8, 8, height, width)
    result = torch.zeros(batch, channels, 8 * height, 8 * width, dtype=cells.dtype)
    for b in range(batch):
        for y in range(8 * height):
            for x in range(8 * width):
                i, j = y // 8, x // 8
                weights = logits[b, :, :, y % 8, x % 8, i, j].flatten().softmax(0).view(3, 3)
                for row in range(3):
                    for column in range(3):
                        near_i, near_j = i + row - 1, j + column - 1
                        if 0 <= near_i < height and 0 <= near_j < width:
                            result[b, :, y, x] += weights[row, column] * cells[b, :, near_i, near_j]
    return result


def test_convex_upsampling_by_loops(generator: torch.Generator) -> None:
    cells = torch.randn(2, 3, 2, 4, generator=generator, dtype=torch.float64)
    mask = torch.randn(2, 576, 2, 4, generator=generator, dtype=torch.float64)
    torch.testing.assert_close(upsample_convex(cells, mask), convex_in_loops(cells, mask))


def test_convex_upsampling_gradients(generator: torch.Generator) -> None:
    cells = torch.randn(2, 2, 1, 3, generator=generator, dtype=torch.float64, requires_grad=True)
    mask = torch.randn(2, 576, 1, 3, generator=generator, dtype=torch.float64, requires_grad=True)
    assert torch.autograd.gradcheck(upsample_convex, (cells, mask), fast_mode=True)


def test_convex_upsampling_stays_between_its_neighbours(generator: torch.Generator) -> None:
    cells = torch.randn(2, 2, 5, 6, generator=generator)
    mask = 5 * torch.randn(2, 576, 5, 6, generator=generator)
    fine = upsample_convex(cells, mask)[..., 8:-8, 8:-8]  # The border is padded with zeros.
    highest, lowest = (F.max_pool2d(sign * cells, 3, stride=1) for sign in (1, -1))
    for bound, sign in ((highest, 1), (lowest, -1)):
        assert (sign * fine <= bound.repeat_interleave(8, 2).repeat_interleave(8, 3) + 1e-6).all()


def test_bilinear_upsampling_pins_the_corners() -> None:
    ramp = torch.linspace(-1, 1, 5) * torch.tensor([[[3.0]], [[-2.0]]]).expand(2, 2, 3, 1)
    fine = upsample_bilinear(ramp)
    expected = torch.linspace(-1, 1, 40) * torch.tensor([[[3.0]], [[-2.0]]]).expand(2, 2, 24, 1)
    torch.testing.assert_close(fine, expected)


@pytest.mark.parametrize("channels", [1, 2])
@pytest.mark.parametrize("threads", [1, 3])
def test_compiled_upsampling_is_the_plain_one(
    channels: int, threads: int, generator: torch.Generator
) -> None:
    cells = torch.randn(2, channels, 5, 7, generator=generator)
    mask = 3 * torch.randn(2, 576, 5, 7, generator=generator)
    weights = torch.randn(2, channels, 40, 56, generator=generator)
    used = torch.get_num_threads()
    results = []
    torch.set_num_threads(threads)
    try:
        for dtype in (torch.float32, torch.float64):
            leaves = tuple(value.to(dtype).requires_grad_() for value in (cells, mask))
            fine = fast_update.upsample_convex(*leaves)
            results.append((fine, *torch.autograd.grad(fine, leaves, weights.to(dtype))))
    finally:
        torch.set_num_threads(used)
    for found, expected in zip(*results, strict=True):
        torch.testing.assert_close(found, expected.float(), rtol=0, atol=1e-5)
