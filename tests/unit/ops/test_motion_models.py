"""Edge cases of the motion models. tests/unit/losses/test_motion.py tests their properties."""

import torch

from semraft.ops.motion_models import model_residuals, model_segments


def test_a_single_pixel_has_a_motion() -> None:
    segments = torch.zeros(1, 8, 9, dtype=torch.int64)
    segments[0, 3, 4] = 10
    pixels = model_segments(segments, min_pixels=1, max_segments=5)
    assert pixels.size.tolist() == [71, 1, 1, 1, 1]
    assert pixels.counts.sum() == 72
    flows = torch.full((1, 1, 2, 8, 9), 3.0, requires_grad=True)
    left = model_residuals(flows, pixels)
    left.square().sum().backward()
    assert left.abs().max() < 1e-3
    assert flows.grad.isfinite().all()


def test_the_largest_segments_of_each_image_are_chosen() -> None:
    ids = torch.full((2, 9, 14), 255)
    ids[0, 0:3, 0:4], ids[0, 3:5, 4:8], ids[0, 6:9], ids[0, 0:2, 10:12] = 3, 3, 522, 3
    ids[1, :4], ids[1, 5, :6] = 7, 0  # The sky has no model.
    pixels = model_segments(ids, min_pixels=5, max_segments=3)
    sizes = torch.zeros(6, dtype=torch.int64).index_add(0, pixels.segment, pixels.counts.sum(dim=1))
    assert sizes.tolist() == [42, 12, 8, 6, 0, 0]
    assert ids.flatten()[pixels.pixel[:, 0]].tolist() == [522, 3, 3, 0]
    assert pixels.planar[:4].tolist() == [False, True, True, True]
