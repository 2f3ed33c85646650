"""The encoders: sizes, initial weights, independence of the batch."""

import pytest
import torch
from torch import nn

from semraft.models.conditioning import pad_to_multiple
from semraft.models.encoder import BottleneckBlock, Encoder, Norm, ResidualBlock


@pytest.mark.parametrize("block", [ResidualBlock, BottleneckBlock])
@pytest.mark.parametrize("widths", [(8, 12, 16), (8, 8, 12, 16)])
@pytest.mark.parametrize("norm", ["instance", "batch", "none"])
def test_an_eighth_of_the_size(
    block: type[ResidualBlock], widths: tuple[int, ...], norm: Norm, generator: torch.Generator
) -> None:
    encoder = Encoder(block, widths, 7, norm)
    assert encoder(torch.rand(2, 3, 64, 88, generator=generator)).shape == (2, 7, 8, 11)


def test_initial_weights_are_kaiming_by_fan_out() -> None:
    torch.manual_seed(0)
    encoder = Encoder(ResidualBlock, (64, 64, 96, 128), 256, "batch")
    for name, module in encoder.named_modules():
        if isinstance(module, nn.Conv2d):
            fan_out = module.out_channels * module.kernel_size[0] * module.kernel_size[1]
            assert float(module.weight.detach().std()) == pytest.approx((2 / fan_out) ** 0.5, rel=0.06), name


def test_cell_covers_its_own_pixels() -> None:
    torch.manual_seed(0)
    encoder = Encoder(ResidualBlock, (8, 12, 16), 7, "none").double()
    image = torch.rand(2, 3, 160, 176, dtype=torch.float64)
    features, shifted = encoder(image), encoder(image.roll((8, 16), dims=(2, 3)))
    inside = (..., slice(8, -8), slice(8, -8))
    torch.testing.assert_close(shifted[inside], features.roll((1, 2), dims=(2, 3))[inside])


@pytest.mark.parametrize(("height", "width"), [(64, 72), (65, 71), (71, 66), (1, 9)])
def test_padding_law(height: int, width: int, generator: torch.Generator) -> None:
    images = torch.rand(2, 3, height, width, generator=generator)
    padded = pad_to_multiple(images, 8)
    assert padded.shape == (2, 3, -(-height // 8) * 8, -(-width // 8) * 8)
    rows = torch.arange(padded.shape[2]).clamp(max=height - 1)
    columns = torch.arange(padded.shape[3]).clamp(max=width - 1)
    assert torch.equal(padded, images[:, :, rows][:, :, :, columns])


def test_a_multiple_is_left_alone(generator: torch.Generator) -> None:
    images = torch.rand(2, 3, 16, 24, generator=generator)
    assert pad_to_multiple(images, 8) is images
