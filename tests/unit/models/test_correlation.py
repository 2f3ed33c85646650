"""The correlation volume and its lookup against reference loops, and the kernels against both."""

import math
import weakref

import pytest
import torch
from torch import Tensor
from torch.nn import functional as F

import semraft
from semraft.config import CorrelationKind
from semraft.models import correlation
from semraft.models.correlation import choose, make_lookup
from semraft.ops.kernels.cpu import correlation_numba

KINDS = pytest.mark.parametrize("kind", ["all-pairs", "on-demand"])
LEVELS, RADIUS = 4, 3
HEIGHT, WIDTH, CHANNELS = 9, 14, 19


def make_features(generator: torch.Generator, height: int = 5, width: int = 7) -> tuple[Tensor, Tensor]:
    size = (2, 3, height, width)
    return tuple(torch.randn(size, generator=generator, dtype=torch.float64) for _ in range(2))


def bilinear(image: Tensor, x: float, y: float) -> float:
    """Interpolate the image at a point, with zeros outside."""
    total = 0.0
    for row in (math.floor(y), math.floor(y) + 1):
        for column in (math.floor(x), math.floor(x) + 1):
            if 0 <= row < image.shape[0] and 0 <= column < image.shape[1]:
                total += float(image[row, column]) * (1 - abs(x - column)) * (1 - abs(y - row))
    return total


def lookup_in_loops(features1: Tensor, features2: Tensor, points: Tensor, levels: int, radius: int) -> Tensor:
    """Compute level l as f1 . (f2 pooled l times) / sqrt(C), since pooling commutes with the product."""
    batch, channels, height, width = features1.shape
    side = 2 * radius + 1
    result = torch.zeros(batch, levels * side**2, height, width, dtype=features1.dtype)
    for b in range(batch):
        for level in range(levels):
            pooled = features2[b]
            for _ in range(level):
                pooled = F.avg_pool2d(pooled, 2)
            for i in range(height):
                for j in range(width):
                    row = (features1[b, :, i, j, None, None] * pooled).sum(0) / math.sqrt(channels)
                    x, y = (points[b, :, i, j] / 2**level).tolist()
                    for dx in range(-radius, radius + 1):
                        for dy in range(-radius, radius + 1):
                            channel = level * side**2 + (dx + radius) * side + (dy + radius)
                            result[b, channel, i, j] = bilinear(row, x + dx, y + dy)
    return result


def scattered_points(generator: torch.Generator, height: int = 5, width: int = 7) -> Tensor:
    """Return non-integer points in and around the frame, some of them far outside."""
    spread = torch.tensor([width, height]).view(1, 2, 1, 1)
    return torch.rand(2, 2, height, width, generator=generator, dtype=torch.float64) * 2 * spread - spread / 2


def test_all_pairs_by_loops(generator: torch.Generator) -> None:
    features1, features2 = make_features(generator)
    volume = correlation.all_pairs(features1, features2)
    assert volume.shape == (2, 5, 7, 5, 7)
    for b, i, j, row, column in [(0, 1, 2, 3, 4), (1, 4, 6, 0, 5), (1, 0, 0, 4, 1)]:
        expected = (features1[b, :, i, j] * features2[b, :, row, column]).sum() / math.sqrt(3)
        torch.testing.assert_close(volume[b, i, j, row, column], expected)


@pytest.mark.parametrize(("height", "width", "levels"), [(5, 7, 2), (8, 9, 4)])
def test_lookup_by_loops(height: int, width: int, levels: int, generator: torch.Generator) -> None:
    """With four levels, an 8 x 9 feature map is pooled to a single pixel."""
    features1, features2 = make_features(generator, height, width)
    points = scattered_points(generator, height, width)
    volumes = correlation.pyramid(features1, features2, levels)
    found = correlation.lookup(volumes, points, radius=2)
    expected = lookup_in_loops(features1, features2, points, levels, radius=2)
    torch.testing.assert_close(found, expected, rtol=0, atol=1e-12)


def test_level_of_one_pixel_is_finite(generator: torch.Generator) -> None:
    """Public RAFT code divides coordinates by width - 1, which gives NaN for images under 128 px."""
    features1, features2 = make_features(generator, 8, 8)
    volumes = correlation.pyramid(features1, features2, levels=4)
    assert volumes[-1].shape == (128, 1, 1, 1)
    assert correlation.lookup(volumes, scattered_points(generator, 8, 8), radius=3).isfinite().all()


def test_gradients(generator: torch.Generator) -> None:
    features1, features2 = (features.requires_grad_() for features in make_features(generator, 2, 3))
    points = scattered_points(generator, 2, 3)

    def sampled(features1: Tensor, features2: Tensor) -> Tensor:
        return correlation.lookup(correlation.pyramid(features1, features2, levels=2), points, radius=1)

    assert torch.autograd.gradcheck(sampled, (features1, features2))


@pytest.mark.parametrize("dtype", [torch.float16, torch.bfloat16])
def test_half_precision_features_do_not_overflow(dtype: torch.dtype) -> None:
    """A sum of 64 products of 1200 x 1200 is 9e7, and the largest float16 is 65504."""
    features1 = torch.full((2, 64, 3, 5), 1200.0, dtype=dtype)
    features2 = torch.full((2, 64, 3, 5), -1200.0, dtype=dtype)
    with torch.autocast("cpu", dtype=dtype):
        volume = correlation.all_pairs(features1, features2)
    assert volume.dtype == torch.float32
    expected = -8 * float(features1[0, 0, 0, 0]) ** 2
    torch.testing.assert_close(volume, torch.full_like(volume, expected), rtol=1e-6, atol=0)


def features_of_kernels(dtype: torch.dtype = torch.float32) -> tuple[Tensor, Tensor]:
    generator = torch.Generator().manual_seed(4)
    size = (2, CHANNELS, HEIGHT, WIDTH)
    return tuple(torch.randn(size, generator=generator).to(dtype).requires_grad_() for _ in range(2))


def points_of_kernels(number: int) -> Tensor:
    """Return points in and around the frame, including pixel centers, a distant point and NaN."""
    generator = torch.Generator().manual_seed(number)
    spread = torch.tensor([WIDTH, HEIGHT]).view(1, 2, 1, 1)
    points = torch.rand(2, 2, HEIGHT, WIDTH, generator=generator) * 2 * spread - spread / 2
    points[0, :, 0] = points[0, :, 0].round()
    points[1, :, 1, 1] = torch.tensor([1e9, -3e8])
    return points


def reference(points: list[Tensor]) -> tuple[list[Tensor], tuple[Tensor, ...], list[Tensor]]:
    """Return the reference windows in float64, the gradients of their weighted sum, and the weights."""
    features = features_of_kernels(torch.float64)
    volumes = correlation.pyramid(*features, LEVELS)
    found = [correlation.lookup(volumes, each.double(), RADIUS) for each in points]
    generator = torch.Generator().manual_seed(8)
    weights = [torch.randn(each.shape, generator=generator, dtype=torch.float64) for each in found]
    total = sum((weight * each).sum() for weight, each in zip(weights, found, strict=True))
    return found, torch.autograd.grad(total, features), weights


@pytest.mark.extended
@KINDS
@pytest.mark.parametrize("threads", [1, 3])
def test_values_and_gradients_over_refinements(kind: CorrelationKind, threads: int) -> None:
    points = [points_of_kernels(number) for number in range(3)]
    expected, gradients_expected, weights = reference(points)
    features = features_of_kernels()
    used = torch.get_num_threads()
    torch.set_num_threads(threads)
    try:
        look = make_lookup(*features, LEVELS, RADIUS, num_updates=3, kind=kind)
        found = [look(each) for each in points]
        total = sum((weight.float() * each).sum() for weight, each in zip(weights, found, strict=True))
        gradients = torch.autograd.grad(total, features, retain_graph=True)
        again = torch.autograd.grad(total, features)
    finally:
        torch.set_num_threads(used)
    for window, window_expected in zip(found, expected, strict=True):
        torch.testing.assert_close(window, window_expected.float(), rtol=0, atol=1e-5)
    for gradient, repeated, gradient_expected in zip(gradients, again, gradients_expected, strict=True):
        torch.testing.assert_close(gradient, gradient_expected.float(), rtol=0, atol=1e-4)
        assert torch.equal(gradient, repeated)  # Each backward pass starts from zero.


@KINDS
def test_one_of_several_windows(kind: CorrelationKind) -> None:
    """Per-term gradient statistics backpropagate the loss of a single iteration."""
    points = [points_of_kernels(number) for number in range(2)]
    features, precise = features_of_kernels(), features_of_kernels(torch.float64)
    look = make_lookup(*features, LEVELS, RADIUS, num_updates=2, kind=kind)
    first, second = (look(each) for each in points)
    gradients = torch.autograd.grad(second.square().sum(), features)
    expected = correlation.lookup(correlation.pyramid(*precise, LEVELS), points[1].double(), RADIUS)
    for gradient, value in zip(gradients, torch.autograd.grad(expected.square().sum(), precise), strict=True):
        torch.testing.assert_close(gradient, value.float(), rtol=1e-4, atol=1e-3)
    assert first.requires_grad


@KINDS
def test_not_a_number_stays_where_it_is(kind: CorrelationKind) -> None:
    features = features_of_kernels()
    look = make_lookup(*features, LEVELS, RADIUS, num_updates=1, kind=kind)
    points = points_of_kernels(0)
    before = look(points)
    points[0, :, 3, 4] = torch.nan
    after = look(points)
    others = torch.ones(2, 1, HEIGHT, WIDTH, dtype=torch.bool)
    others[0, :, 3, 4] = False
    assert torch.equal(after.where(others, 0), before.where(others, 0))
    gradients = torch.autograd.grad(after.where(others, 0).sum(), features)
    assert all(gradient.isfinite().all() for gradient in gradients)


def test_float64_is_sampled_by_the_definition_and_has_no_kernel_on_demand() -> None:
    features = features_of_kernels(torch.float64)
    points = points_of_kernels(0).double()
    look = make_lookup(*features, LEVELS, RADIUS, num_updates=1)
    expected = correlation.lookup(correlation.pyramid(*features, LEVELS), points, RADIUS)
    assert torch.equal(look(points), expected)
    with pytest.raises(ValueError, match=r"no kernel for torch\.float64 on cpu: .*all-pairs"):
        make_lookup(*features, LEVELS, RADIUS, num_updates=1, kind="on-demand")


def test_auto_weighs_the_volume_against_the_windows() -> None:
    limit = correlation.CHEAPER_ON_DEMAND_CELLS
    for work in ("inference", "training"):
        for cells, expected in ((limit[work] * 2, "all-pairs"), (limit[work] * 2 + 1, "on-demand")):
            features = torch.empty(1, 2, 1, cells, requires_grad=work == "training")
            assert choose("auto", features, num_updates=2) == expected
            assert choose("all-pairs", features, num_updates=2) == "all-pairs"


@pytest.mark.extended
@pytest.mark.parametrize("recompute", ["nothing", "ends", "everything"])
@pytest.mark.parametrize(("kind", "name"), [("all-pairs", "look_up"), ("on-demand", "correlate")])
def test_a_loss_does_not_keep_the_correlation_after_its_backward_pass(monkeypatch, kind, name, recompute):
    kernel = getattr(correlation_numba, name)
    storages = []

    def watched(source, *arguments, **options):
        storages.append(weakref.ref(source[0].untyped_storage()))
        return kernel(source, *arguments, **options)

    monkeypatch.setattr(correlation_numba, name, watched)
    model = semraft.raft_tiny()
    model.correlation = kind
    model.recompute = recompute
    loss = model(*255 * torch.rand(2, 1, 3, 64, 72), num_updates=2).flow.abs().mean()
    is_needed = kind == "on-demand" or recompute == "everything"
    assert (storages[0]() is not None) == is_needed
    loss.backward()
    assert all(storage() is None for storage in storages)
