"""Which pairs `semraft adapt` holds out."""

from itertools import accumulate, compress, permutations

import numpy as np
import pytest

from semraft.inference.targets.held_out import Moment, choose_held_out


def timed(count, step_s=0.1, start_s=0.0):
    times = start_s + step_s * np.arange(count + 1)
    return [Moment(f"{at:06d}", {"seconds": (times[at], times[at + 1])}) for at in range(count)]


def held_out_of_each(sequences):
    ends = list(accumulate(map(len, sequences)))[:-1]
    return np.split(np.array(choose_held_out(sequences)), ends)


def test_one_drive_holds_out_the_end_of_each_part():
    assert np.flatnonzero(choose_held_out([timed(143)])).tolist() == [*range(65, 72), *range(136, 143)]


@pytest.mark.extended
def test_each_of_many_drives_holds_out_some_pairs_and_trains_on_most(rng):
    held_out = held_out_of_each([timed(count) for count in rng.integers(8, 400, 30)])
    assert all(0.04 < of_drive.mean() <= 0.4 for of_drive in held_out)
    assert np.concatenate(held_out).mean() < 0.16


def test_cameras_with_other_rates_and_starts_hold_out_the_same_times():
    cameras = [timed(150, 1 / 30, 1.7e9), timed(45, 0.1, 1.7e9 + 0.213)]
    splits = zip(cameras, held_out_of_each(cameras), strict=True)
    for (camera, held_out), (other, of_other) in permutations(splits):
        assert held_out.any()
        spans = [moment.spans["seconds"] for moment in compress(camera, held_out)]
        middles = [np.mean(moment.spans["seconds"]) for moment in compress(other, ~of_other)]
        assert not [middle for middle in middles for start, stop in spans if start < middle < stop]


@pytest.mark.parametrize("has_names", [True, False])
def test_scenes_of_two_frames_are_held_out_whole(has_names):
    scenes = [[Moment(f"{at:06d}_10" if has_names else "0", {"number": (10, 11)})] for at in range(40)]
    left, right = np.reshape(choose_held_out(2 * scenes), (2, 40))
    assert left.sum() + right.sum() == 8
    assert (left == right).all() or not has_names
