"""Every convolution algorithm against conv2d in float64, in values and gradients."""

from collections.abc import Callable, Sequence

import numpy as np
import pytest
import torch
from jaxtyping import Float64
from torch import Tensor
from torch.nn import functional as F

from semraft.ops.kernels.backends import autocast, cudnn_benchmark
from semraft.ops.kernels.conv2d import Convolution, convolve, in_parts, prepare, prepare_all
from semraft.ops.kernels.cpu import panels, winograd

SIZES = pytest.mark.parametrize("kernel", [(3, 3), (1, 5), (5, 1), (1, 1), (7, 7)])
# The tiles do not divide the size, and the channel counts are unequal and not powers of two.
BATCH, IN, OUT, HEIGHT, WIDTH = 2, 33, 42, 37, 30


def make(kernel: tuple[int, int], dtype: torch.dtype = torch.float32) -> tuple[Tensor, Tensor, Tensor]:
    generator = torch.Generator().manual_seed(11)
    x = torch.randn(BATCH, IN, HEIGHT, WIDTH, generator=generator)
    weight = torch.randn(OUT, IN, *kernel, generator=generator) / (IN * kernel[0] * kernel[1]) ** 0.5
    return tuple(
        value.to(dtype).requires_grad_() for value in (x, weight, torch.randn(OUT, generator=generator))
    )


def in_float64(kernel: tuple[int, int]) -> tuple[Tensor, tuple[Tensor, ...], Tensor]:
    """Return the values and gradients of conv2d in float64, and the output gradient that was used."""
    x, weight, bias = make(kernel, torch.float64)
    y = F.conv2d(x, weight, bias, padding=(kernel[0] // 2, kernel[1] // 2))
    gradient = torch.randn(y.shape, generator=torch.Generator().manual_seed(2), dtype=torch.float64)
    return y.detach(), torch.autograd.grad(y, (x, weight, bias), gradient), gradient


@SIZES
@pytest.mark.parametrize("threads", [1, 3])
def test_values_and_gradients(kernel: tuple[int, int], threads: int) -> None:
    """The weight gradient sums n = 2220 products, so its error is 4.8 * 2^-24 * sqrt(n / 6) = 6e-6."""
    expected, gradients_expected, gradient = in_float64(kernel)
    x, weight, bias = make(kernel)
    used = torch.get_num_threads()
    torch.set_num_threads(threads)
    try:
        prepared = prepare(weight, bias, x)
        y = convolve(x, prepared)
        gradients = torch.autograd.grad(y, (x, weight, bias), gradient.float())
    finally:
        torch.set_num_threads(used)
    assert (len(prepared.spectrum) > 1) == (kernel in winograd.KERNELS)
    for found, value in zip((y, *gradients), (expected, *gradients_expected), strict=True):
        assert float((found.detach() - value).abs().max() / value.abs().max()) < 1e-5


def matrix(transform: Callable[..., Sequence[float]], size: int) -> Float64[np.ndarray, "results size"]:
    """Return the matrix of a tile transform."""
    columns = [transform(*unit) for unit in np.eye(size, dtype=np.float32)]
    return np.array(columns, np.float64).T


def magnification(taps: int) -> float:
    """Return the RMS factor by which a tile's transforms amplify rounding errors, relative to conv2d.

    The error of product p is proportional to its size, which row p of B^T and G determines, and it enters
    output j with weight A_jp. In two dimensions the factor is squared.
    """
    inputs, outputs = {3: (winograd.input_6, winograd.output_6), 5: (winograd.input_8, winograd.output_8)}[
        taps
    ]
    points = winograd.TILE + taps - 1
    to_points, from_points = matrix(inputs, points), matrix(outputs, points)
    products = np.square(to_points).sum(1) * np.square(winograd.evaluation(taps).numpy()).sum(1)
    return float(np.sqrt((np.square(from_points) * products).sum(1).mean() / taps))


def test_points_magnify_rounding_little() -> None:
    """These points amplify rounding by 2.19 and 4.37; the paper's points for three taps would give 3.28."""
    assert magnification(3) < 2.2
    assert magnification(5) < 4.4


@pytest.mark.parametrize("channels", [32, 512])
@pytest.mark.parametrize("kernel", winograd.KERNELS)
def test_rounding_is_that_of_sums_of_64_channels(kernel: tuple[int, int], channels: int) -> None:
    """A sum of n random numbers has a relative error of u * sqrt(n / 6), where u = 2^-24.

    The transforms add about 2 u and amplify the total.
    """
    generator = torch.Generator().manual_seed(5)
    x = torch.randn(1, channels, 33, 34, generator=generator)
    weight = (
        torch.randn(48, channels, *kernel, generator=generator) / (channels * kernel[0] * kernel[1]) ** 0.5
    )
    found = convolve(x, prepare(weight, None, x))
    expected = F.conv2d(x.double(), weight.double(), padding=(kernel[0] // 2, kernel[1] // 2))
    error = float((found - expected).square().mean().sqrt() / expected.square().mean().sqrt())
    sums = (min(channels, panels.SUMMED) / 6 + channels / panels.SUMMED / 6) ** 0.5
    magnified = magnification(max(kernel)) ** (2 if min(kernel) > 1 else 1)
    assert error < 2**-24 * magnified * (sums + 2)


@pytest.mark.parametrize("stride", [1, 2])
def test_a_layer_has_a_second_derivative(stride):
    torch.manual_seed(0)
    layer, x = Convolution(9, 5, 3, stride), torch.randn(2, 9, 18, 21, requires_grad=True)
    results = []
    for y in (layer(x), F.conv2d(x, layer.weight, layer.bias, stride, 1)):
        first = torch.autograd.grad(y.square().sum(), (x, layer.weight), create_graph=True)
        results.append(torch.autograd.grad(sum(own.norm() for own in first), (x, layer.weight)))
    torch.testing.assert_close(*results, rtol=1e-3, atol=1e-3)


def test_inputs_that_do_not_fit_raise_an_error_before_any_memory_is_read():
    x, weight, bias = make((3, 3))
    kernel = prepare(weight, bias, x)
    for wrong in (x[:, 1:], x.double(), x.to("meta"), (x[:, :9], x[:, 9:, 1:]), (x[:, :9], x[1:, 9:])):
        with pytest.raises(RuntimeError, match=r"expected|type"):
            convolve(wrong, kernel)
    with pytest.raises(RuntimeError, match="bias"):
        convolve(x, kernel._replace(bias=bias[1:]))


def test_small_inputs_and_half_precision_go_the_direct_way() -> None:
    """Winograd's transforms cost more than they save on small inputs, and lose digits in half precision."""
    _, weight, bias = make((3, 3))
    assert len(prepare(weight, bias, torch.zeros(1, IN, 8, 16)).spectrum) == 1
    large = torch.zeros(1, IN, 64, 64)
    assert len(prepare(weight, bias, large).spectrum) == 36
    assert len(prepare(weight[:, :2], None, large).spectrum) == 1
    assert prepare(weight.double(), bias, large.double()).spectrum is None
    with torch.autocast("cpu", dtype=torch.bfloat16):
        prepared = prepare(weight, bias, large)
        assert prepared.spectrum is None
        assert convolve(large, prepared).dtype == torch.bfloat16


def test_inference_prepares_no_gradient() -> None:
    _, weight, bias = make((3, 3))
    with torch.no_grad():
        prepared = prepare(weight, bias, torch.zeros(1, IN, 64, 64))
    assert prepared.spectrum is not None
    assert prepared.mirrored_spectrum is None
    with torch.inference_mode():
        assert convolve(torch.zeros(1, IN, 64, 64), prepared).shape == (1, OUT, 64, 64)


@pytest.mark.parametrize("stride", [1, 2])
def test_the_module_is_a_conv2d(stride: int) -> None:
    layer = Convolution(4, 6, 3, stride)
    x = torch.randn(2, 4, 9, 12)
    torch.testing.assert_close(layer(x), F.conv2d(x, layer.weight, layer.bias, stride, padding=1))
    prepared = prepare_all(torch.nn.Sequential(layer, torch.nn.ReLU()), x)
    assert prepared.keys() == ({layer} if stride == 1 else set())  # `convolve` has no stride.


def test_gradients_accumulate_over_uses_of_one_kernel() -> None:
    x, weight, bias = make((3, 3))
    prepared = prepare(weight, bias, x)
    (twice,) = torch.autograd.grad((convolve(x, prepared) + convolve(x, prepared)).sum(), weight)
    (once,) = torch.autograd.grad(convolve(x, prepare(weight, bias, x)).sum(), weight)
    torch.testing.assert_close(twice, 2 * once)


@pytest.mark.parametrize("kernel", [(3, 3), (1, 5), (1, 1)])
def test_parts_are_their_channels_one_after_the_other(kernel: tuple[int, int]) -> None:
    x, weight, bias = make(kernel)
    parts = [part.detach().requires_grad_() for part in x.split([20, 13], dim=1)]
    prepared = prepare(weight, bias, x)
    y, whole = convolve(parts, prepared), convolve(x, prepared)
    torch.testing.assert_close(y, whole, rtol=0, atol=1e-6)
    gradients = torch.autograd.grad(y.square().sum(), [*parts, weight], retain_graph=True)
    of_x, of_weight = torch.autograd.grad(whole.square().sum(), [x, weight])
    torch.testing.assert_close(torch.cat(gradients[:2], dim=1), of_x)
    torch.testing.assert_close(gradients[2], of_weight)


def test_parts_are_read_more_finely_than_half_precision() -> None:
    """The inputs are near 30, where bfloat16 has steps of 1/8, and the weights cancel their common part."""
    torch.manual_seed(0)
    x = 30 + torch.rand(1, 2, 9, 11)
    layer = Convolution(2, 5, 3, reads_parts=True)
    with torch.no_grad():
        layer.weight.sub_(layer.weight.mean((2, 3), keepdim=True))
    outputs, gradients = [], []
    for half in (False, True):
        with torch.autocast("cpu", dtype=torch.bfloat16, enabled=half):
            found = layer(in_parts(x))[..., 1:-1, 1:-1].float()
        outputs.append(found)
        gradients.extend(torch.autograd.grad(found.square().sum(), layer.weight))
    assert torch.equal(in_parts(x), x)
    for exact, found in (outputs, gradients):
        assert (found - exact).norm() < 0.02 * exact.norm()


def test_autocast_is_off_in_full_precision() -> None:
    a = torch.ones(3, 3)
    with autocast(a.device, "float32"):
        assert (a @ a).dtype == torch.float32
    with autocast(a.device, "bfloat16"):
        assert (a @ a).dtype == torch.bfloat16


def test_algorithms_are_chosen_for_one_size_inside_only() -> None:
    before, inside = torch.backends.cudnn.benchmark, []

    def stopped() -> None:
        with cudnn_benchmark():
            inside.append(torch.backends.cudnn.benchmark)
            raise RuntimeError("stopped")

    with pytest.raises(RuntimeError, match="stopped"):
        stopped()
    assert inside == [True]
    assert torch.backends.cudnn.benchmark == before


@pytest.mark.skipif(not hasattr(torch.backends.mkldnn, "matmul"), reason="this torch has no such switch")
def test_float32_on_a_gpu_leaves_the_precision_of_the_cpu():
    on_gpu, on_cpu = torch.backends.cuda.matmul, torch.backends.mkldnn.matmul
    on_gpu.allow_tf32 = True
    before = on_cpu.fp32_precision
    try:
        with autocast(torch.device("cuda"), "float32"):
            assert not on_gpu.allow_tf32
        assert on_gpu.allow_tf32
        assert on_cpu.fp32_precision == before
    finally:
        on_gpu.allow_tf32 = False
        on_gpu.fp32_precision = "none"
