"""Special values and shapes in `semraft.flow_to_image`, `semraft.warp` and `semraft.resize_flow`."""

import numpy as np
import pytest
import torch

import semraft
from semraft.inference.writers.contact_sheet import untrusted
from semraft.sample.geometry import sizes
from tests.helpers import needs_tracing


@pytest.mark.parametrize("mark", [(1e10, 1e10), (0, -1.67e9)])
def test_unknown_flow_is_black_and_does_not_set_the_scale(mark):
    flow = np.array([[(4, 0), mark]], np.float32)
    assert semraft.flow_to_image(flow).tolist() == [[[255, 0, 0], [0, 0, 0]]]


def test_a_batch_of_one_label_map_is_warped_like_a_larger_batch():
    labels = torch.arange(24).view(2, 3, 4)
    flow = torch.ones(2, 2, 3, 4)
    for single, batch in zip(semraft.warp(labels[:1], flow[:1]), semraft.warp(labels, flow), strict=True):
        assert torch.equal(single, batch[:1])
    assert semraft.warp(labels[:1], flow[0])[1].shape == (3, 4)


def test_warp_names_the_function_that_fits_a_flow_to_a_feature_map():
    features = torch.arange(240.0).view(12, 20).expand(2, 16, 12, 20)
    flow = torch.tensor([8.0, 8.0]).view(2, 1, 1).repeat(2, 1, 48, 160).requires_grad_()
    with pytest.raises(ValueError, match=r"resize_flow\(flow, \(12, 20\)\)"):
        semraft.warp(features, flow)
    warped, _ = semraft.warp(features, semraft.resize_flow(flow, (12, 20)))
    torch.testing.assert_close(warped[..., :-2, :-1], features[..., 2:, 1:])
    assert warped.requires_grad


@pytest.mark.parametrize("size", [(5, 9), (31, 40)])
def test_a_flow_is_resized_as_predictions_are(size, rng):
    flow = rng.normal(size=(12, 20, 2)).astype(np.float32)
    np.testing.assert_allclose(semraft.resize_flow(flow, size), sizes.resize_flow(flow, size), atol=1e-4)
    with pytest.raises(ValueError, match="size"):
        semraft.resize_flow(flow, flow.shape)


@needs_tracing
@pytest.mark.filterwarnings("ignore")
def test_a_traced_warp_follows_its_inputs():
    image, flow = torch.rand(2, 3, 5, 7), torch.rand(2, 2, 5, 7)
    traced = torch.jit.trace(semraft.warp, (image, flow))
    torch.testing.assert_close(traced(2 * image, -flow), semraft.warp(2 * image, -flow))


HALF_PIXEL = np.float32([0.5, 0])


def night_frame(peak):
    """Return a gray frame that is flat except for a blurred light."""
    rows, columns = np.indices((60, 200))
    return (10 + peak * np.exp(-((rows - 25) ** 2 + (columns - 70) ** 2) / 150)).astype(np.uint8)


def warp_half_a_pixel(image, **options):
    return semraft.warp(image, np.broadcast_to(HALF_PIXEL, (*image.shape, 2)), **options)[0][:, :-1]


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("dtype", [np.uint8, np.uint16])
def test_a_mostly_flat_gray_frame_is_interpolated(dtype):
    gray = night_frame(200).astype(dtype)
    assert (gray[:, 1:] == gray[:, :-1]).mean() > 0.8
    np.testing.assert_allclose(warp_half_a_pixel(gray), gray[:, :-1] / 2 + gray[:, 1:] / 2, atol=0.5)


@pytest.mark.filterwarnings("error")
def test_many_ids_and_a_sparse_depth_are_not_mixed(rng):
    superpixels = np.arange(60, dtype=np.uint8).reshape(6, 10).repeat(8, axis=0).repeat(12, axis=1)
    depth = np.zeros((40, 90), np.uint16)
    depth[::3, 1::9], depth[::3, 2::9] = rng.integers(500, 9000, (2, 14, 10))
    for image in (superpixels, depth):
        np.testing.assert_array_equal(warp_half_a_pixel(image), image[:, 1:])


@pytest.mark.filterwarnings("error")
def test_a_frame_with_few_levels_is_warped_to_within_a_level():
    gray = night_frame(12)
    halfway = (gray[:, :-1].astype(float) + gray[:, 1:]) / 2
    assert np.abs(warp_half_a_pixel(gray) - halfway).mean() < 0.5


@pytest.mark.parametrize("mode", ["bilinear", "nearest"])
def test_a_stationary_border_stays_inside(mode, rng):
    image = rng.integers(1, 256, (9, 14, 3), np.uint8)
    flow = rng.uniform(-9e-4, 9e-4, (9, 14, 2)).astype(np.float32)
    warped, inside = semraft.warp(image, flow, mode)
    np.testing.assert_array_equal(warped, image)
    assert inside.all()
    assert not untrusted(flow, -flow).any()

    flow += np.float32([1 / 64, -1 / 64])  # This is the smallest flow of KITTI's files.
    expected = np.zeros((9, 14), bool)
    expected[1:, :-1] = True
    np.testing.assert_array_equal(semraft.warp(image, flow, mode)[1], expected)
    np.testing.assert_array_equal(untrusted(flow, -flow), ~expected)


def test_a_zero_flow_has_a_gradient_at_the_border():
    flow = torch.zeros(2, 3, 4, requires_grad=True)
    semraft.warp(2 * torch.arange(4.0).expand(1, 3, 4), flow)[0].sum().backward()
    assert flow.grad[0, :, 0].tolist() == [2, 2, 2]


@pytest.mark.parametrize("mode", ["bilinear", "nearest"])
@pytest.mark.parametrize(
    ("dtype", "fill"),
    [
        (np.uint8, 255),
        (np.uint16, np.uint16(65535)),
        (np.int64, 2**60 + 1),
        (np.float32, np.nan),
        (bool, True),
    ],
)
def test_pixels_that_leave_the_frame_get_the_fill_value(dtype, fill, mode):
    image = (np.arange(12).reshape(3, 4) % 5).astype(dtype)
    expected = np.full_like(image, fill)
    expected[:, :-1] = image[:, 1:]
    flow = np.broadcast_to(2 * HALF_PIXEL, (3, 4, 2))
    np.testing.assert_array_equal(semraft.warp(image, flow, mode, fill=fill)[0], expected, strict=True)


@pytest.mark.parametrize("fill", [-1, 256, 0.5, np.nan, np.inf, None, (0, 0, 0)])
def test_a_fill_value_that_the_image_cannot_hold_is_rejected(fill):
    with pytest.raises(ValueError, match="fill is"):
        warp_half_a_pixel(np.zeros((3, 4), np.uint8), fill=fill)


@pytest.mark.parametrize("size", [(15, 22), (7, 5), (71, 90)])
@pytest.mark.parametrize("mark", [0, np.nan, 1e10])
def test_a_sparse_flow_keeps_its_values_and_its_density(size, mark, rng):
    known = rng.random((30, 44)) < 0.25
    flow = np.where(known[..., None], np.float32([4, -3]), np.float32(mark))
    valid = known if mark == 0 else np.ones_like(known)
    resized, kept = semraft.resize_flow(flow, size, valid=valid)
    scaled = np.float32([4 * size[1] / 44, -3 * size[0] / 30])
    np.testing.assert_allclose(resized, kept[..., None] * scaled, rtol=1e-5)
    assert kept.dtype == bool
    assert kept.mean() == pytest.approx(0.25, abs=3 * (0.25 * 0.75 / min(kept.size, known.size)) ** 0.5)


def test_a_batch_with_masks_is_resized_like_dense_flows():
    flows = torch.randn(2, 2, 12, 20, requires_grad=True)
    valid = torch.tensor([True, False]).view(2, 1, 1).expand(2, 12, 20)
    resized, kept = semraft.resize_flow(flows, (5, 9), valid)
    torch.testing.assert_close(resized[0], semraft.resize_flow(flows[0], (5, 9)))
    assert torch.equal(kept, valid[:, :5, :9])
    assert torch.autograd.grad(resized.sum(), flows)[0].isfinite().all()
    with pytest.raises(ValueError, match=r"valid.*\(2, 12, 20\)"):
        semraft.resize_flow(flows, (5, 9), valid[0])
