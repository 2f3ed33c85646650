"""The CPU's kernels against PyTorch in float64, for any sizes, channels, batches and threads."""

from unittest.mock import patch

import jaxtyping
import pytest
import torch
from hypothesis import example, given, settings
from hypothesis import strategies as st
from torch.nn import functional as F

from semraft.models.correlation import lookup, make_lookup, pyramid
from semraft.models.encoder import BottleneckBlock, ResidualBlock
from semraft.models.fast.attach import attach_fast_paths
from semraft.models.fast.correlation import kernel_lookup
from semraft.models.fast.update import prepare_gru, run_gru
from semraft.models.refinement import cell_positions
from semraft.models.update import ConvGRU
from semraft.ops.kernels.cpu import correlation_numba, maps, normalization
from semraft.ops.kernels.cpu.convolution import function, passes, weights
from semraft.ops.kernels.cpu.winograd import KERNELS
from tests.torch_state import with_threads

pytestmark = pytest.mark.extended

batches = st.integers(1, 3)
sizes = st.tuples(st.integers(1, 23), st.integers(1, 29))
channel_counts = st.integers(1, 70)
thread_counts = st.integers(1, 3)


@pytest.fixture(autouse=True, scope="module")
def share_any_work_among_threads():
    passes._prepare.cache_clear()
    with (
        patch.object(passes, "GRAIN_PRODUCTS", 1),
        patch.object(weights, "GRAIN_WEIGHTS", 0),
        patch.object(normalization, "BAND", 500),
        patch.object(correlation_numba, "GRAIN", 1),
    ):
        yield
    passes._prepare.cache_clear()


def assert_near(found, expected):
    assert found.shape == expected.shape
    assert (found - expected).abs().max() <= 3e-5 * (1 + expected.abs().max())


def slice_of_nan(batch, channels, size):
    """Return random channels between channels of NaN, which show any value that is read by mistake."""
    wide = torch.full((batch, *size, channels + 3), torch.nan).permute(0, 3, 1, 2)
    return wide[:, 1:-2].normal_()


@settings(max_examples=30, deadline=None)
@given(
    batches,
    sizes,
    st.lists(channel_counts, min_size=1, max_size=3),
    channel_counts,
    st.sampled_from(
        [*((kernel, 1) for kernel in (*KERNELS, (1, 1), (7, 7))), ((3, 3), 2), ((1, 1), 2), ((7, 7), 2)]
    ),
    st.booleans(),
    thread_counts,
)
@example(3, (23, 29), [67, 2], 99, ((3, 3), 1), True, 2)
@example(2, (23, 29), [3], 17, ((7, 7), 2), False, 3)
def test_a_convolution_and_its_gradients(batch, size, widths, outputs, layer, is_sliced, threads):
    torch.manual_seed(0)
    kernel, stride = layer
    parts = [slice_of_nan(batch, width, size) for width in widths]
    parts = parts if is_sliced else [part.contiguous() for part in parts]
    weight, bias = torch.randn(outputs, sum(widths), *kernel) / 10, torch.randn(outputs)
    leaves = [leaf.requires_grad_() for leaf in (weight, bias, *parts)]
    spectra = weights.to_spectrum(weight, kernel in KERNELS and stride == 1), None
    alone = function.convolve([part[-1:] for part in parts], weight, bias, spectra, stride, True)
    maps._room.values.fill(torch.nan)
    with with_threads(threads):
        found = function.convolve(parts, weight, bias, spectra, stride, True)
        slope = torch.randn(found.shape)
        gradients = torch.autograd.grad(found, leaves, slope)
    padding = kernel[0] // 2, kernel[1] // 2
    linear = F.conv2d(torch.cat(parts, 1).double(), weight.double(), bias.double(), stride, padding)
    assert_near(found, linear.relu())
    assert torch.equal(found[-1:], alone)
    for pair in zip(
        gradients, torch.autograd.grad(linear * (found > 0), leaves, slope.double()), strict=True
    ):
        assert_near(*pair)


@settings(max_examples=30, deadline=None)
@given(batches, sizes, st.sampled_from([16, 21, 48]), st.sampled_from(KERNELS), st.sampled_from([0.0, 500.0]))
def test_the_gates_of_a_recurrent_unit(batch, size, width, kernel, bias):
    torch.manual_seed(0)
    unit = attach_fast_paths(ConvGRU(width, 9, 7, kernel))
    hidden, context, motion = (slice_of_nan(batch, channels, size) for channels in unit.channels)
    with torch.no_grad():
        for layer in unit.children():
            layer.bias.uniform_(-bias, bias)
        found = run_gru(hidden, motion, prepare_gru(unit, context))
        assert_near(found, unit.double()(hidden.double(), context.double(), motion.double()))


@settings(max_examples=30, deadline=None)
@given(
    batches,
    sizes,
    st.integers(4, 45),
    st.sampled_from([ResidualBlock, BottleneckBlock]),
    st.sampled_from(["instance", "batch", "none"]),
    st.integers(1, 2),
    thread_counts,
)
def test_a_block_with_its_shortcut(batch, size, channels, kind, norm, stride, threads):
    torch.manual_seed(0)
    block = attach_fast_paths(kind(channels, channels, stride, norm)).eval()
    x = slice_of_nan(batch, channels, (size[0] + 8, size[1] + 8))
    with torch.no_grad(), with_threads(threads):
        assert_near(block(x), kind.forward(block.double(), x.double()))


@torch.no_grad()
def test_nan_reaches_the_result_of_its_own_image_only():
    x = torch.randn(2, 16, 17, 19)
    x[1, 3, 0, 0] = torch.nan
    clean = torch.ones_like(x)
    unit = attach_fast_paths(ConvGRU(16, 16, 16, (3, 3)))
    blocks = [attach_fast_paths(ResidualBlock(16, 16, 1, norm)) for norm in ("none", "instance")]
    for y in (run_gru(clean, x, prepare_gru(unit, clean)), *(block(x) for block in blocks)):
        assert y[1, :, 0, 0].isnan().all()
        assert y[0].isfinite().all()


@settings(max_examples=30, deadline=None)
@given(
    batches,
    channel_counts,
    st.sampled_from([0, 1, 3, 4, 9]),
    st.lists(st.sampled_from([0, 0.3, 2, 9, 1e12, torch.inf, torch.nan]), min_size=2, max_size=5),
    thread_counts,
)
@example(2, 64, 3, [0.3, 2, 2, 9, torch.nan, 0.3], 2)
def test_kept_windows_equal_new_ones(batch, channels, radius, jumps, threads):
    torch.manual_seed(0)
    features = torch.randn(2, batch, channels, 7, 11)
    keeping = make_lookup(*features, 2, radius, 1, "on-demand")
    volumes = pyramid(*features.double(), 2)
    for jump in jumps:
        points = cell_positions(features[0]) + jump * torch.randn(batch, 2, 7, 11)
        with with_threads(threads):
            found = keeping(points)
        assert torch.equal(found, make_lookup(*features, 2, radius, 1, "on-demand")(points))
        assert_near(found, lookup(volumes, points.double().nan_to_num(999).clamp(-999, 999), radius))


def test_a_window_that_moves_by_one_column_computes_only_that_column():
    own, other = torch.ones(1, 1, 64), torch.ones(1, 20, 20, 64)
    kept = correlation_numba.KeptWindows(1, 1, 1)
    correlation_numba.correlate(own, [other], torch.tensor([[[9.0, 9.0]]]), 1, kept)
    moved = correlation_numba.correlate(own, [2 * other], torch.tensor([[[8.0, 9.0]]]), 1, kept)
    assert moved.flatten().tolist() == [16] * 3 + [8] * 6


def test_one_second_frame_serves_a_batch_and_other_channels_are_refused(monkeypatch):
    monkeypatch.setattr(jaxtyping.config, "jaxtyping_disable", True)
    first, second = torch.randn(3, 64, 7, 11), torch.randn(1, 64, 7, 11)
    points = cell_positions(first) + 0.3
    found = kernel_lookup(correlation_numba, first, [second], 3, True)(points)
    assert_near(found, lookup(pyramid(first, second.expand_as(first), 1), points, 3))
    with pytest.raises(RuntimeError, match="64 channels"):
        kernel_lookup(correlation_numba, first, [second[:, :60]], 3, True)(points)
