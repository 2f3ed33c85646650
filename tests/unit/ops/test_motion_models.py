"""Edge cases of the motion models. tests/unit/losses/test_motion.py tests their properties."""

import torch

from semraft.ops.motion_models import model_residuals, model_segments


def test_a_single_pixel_has_a_motion() -> None:
    segments = torch.zeros(1, 8, 9, dtype=torch.int64)
    segments[0, 3, 4] = 10
    pixels = model_segments(segments, min_pixels=1, max_segments=5)
    assert pixels.size.tolist() == [71, 1]
    flows = torch.full((1, 1, 2, 8, 9), 3.0, requires_grad=True)
    left = model_residuals(flows, pixels)
    left.square().sum().backward()
    assert left.abs().max() < 1e-3
    assert flows.grad.isfinite().all()
