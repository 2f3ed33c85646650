"""Write and open clips whose frames have known times."""

import cv2
import pytest

from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.clips import Clip
from tests.unit.data.frames.clips import frame, number_of

FRAMES = [frame(number) for number in range(12)]
REORDERED = {"x264-params": "keyint=6:min-keyint=6:scenecut=0:bframes=2:b-adapt=0"}


def assert_times(pairs, expected_s, starts=None, every=1):
    """Check the pairs that start at these frames, given the true time of each frame."""
    pairs, starts = list(pairs), range(len(expected_s) - 1) if starts is None else starts
    assert [(number_of(p.image1), number_of(p.image2)) for p in pairs] == [(n, n + every) for n in starts]
    assert [pair.time_s for pair in pairs] == pytest.approx([expected_s[n] for n in starts], abs=1e-6)
    durations_s = [expected_s[n + every] - expected_s[n] for n in starts]
    assert [pair.duration_s for pair in pairs] == pytest.approx(durations_s, abs=1e-6)


def write_files(folder, names):
    folder.mkdir(parents=True, exist_ok=True)
    for name, image in zip(names, FRAMES, strict=False):
        cv2.imwrite(str(folder / f"{name}.png"), image[..., ::-1])
    return folder


def open_clip(path, **options):
    return Clip([path], JobOptions(out=path.parent / "out", formats=("pairs",), **options))
