"""With the RAFT authors' trained weights, semraft gives torchvision's flow on a whole real pair."""

import numpy as np
import pytest
import torch
from torch.nn import functional as F

import semraft
from semraft.models.layouts import revert
from tests.helpers import REAL_DATA, REAL_WEIGHTS, needs_real_data
from tests.parity.twins import TORCHVISION, run_theirs

pytestmark = [pytest.mark.slow, needs_real_data]

ITERATIONS = 12


@pytest.mark.parametrize(
    ("file", "arch", "max_fl"),
    [("raft-kitti.pth", "large", 5), ("raft-sintel.pth", "large", 10), ("raft-small.pth", "small", 40)],
)
def test_the_flow_equals_torchvisions_and_is_accurate(file, arch, max_fl):
    """Both networks get their tensors from semraft's conversion, so only the ground truth can check that."""
    if not (REAL_WEIGHTS / file).is_file():
        pytest.skip("needs the RAFT authors' weights: set SEMRAFT_REAL_WEIGHTS to their folder")
    ours = semraft.load(REAL_WEIGHTS / file, device="cpu").eval()
    theirs = TORCHVISION[arch](weights=None).eval()
    theirs.load_state_dict(revert(ours.state_dict(), "torchvision", arch))

    pair = semraft.open_dataset("kitti", REAL_DATA / "kitti2015")[0]
    height, width = pair.valid.shape
    images = torch.from_numpy(np.stack([pair.image1, pair.image2])).permute(0, 3, 1, 2).float()
    image1, image2 = F.pad(images, (0, -width % 8, 0, -height % 8), "replicate").chunk(2)
    with torch.no_grad():
        flow = ours(image1, image2, num_updates=ITERATIONS).flows[-1]
        expected = run_theirs(theirs, image1, image2, ITERATIONS)[-1]

    # A pixel without a match can amplify the rounding errors, so the maximum has a wider bound.
    distance_px = (flow - expected).norm(dim=1)
    assert distance_px.mean() < 1e-3
    assert distance_px.max() < 0.1
    cropped = flow[0, :, :height, :width].permute(1, 2, 0).numpy()
    assert semraft.evaluate_flow(cropped, pair.flow, pair.valid)["fl"] < max_fl
