"""A video gets the geometry with any weights, and single pairs get what the weights store."""

import numpy as np
import pytest

import semraft
from semraft.data.files.pictures import write_image
from semraft.data.frames import Cut
from tests.unit.inference.jobs.drives import drive_frames, drive_pairs, write_folder
from tests.unit.inference.jobs.jobs import Shift


def predict_first_pair(frames, out, **options):
    semraft.predict_files(Shift(0.0), frames, out, formats=["npy"], **options)
    return np.load(min(out.glob("*.npy")))


@pytest.mark.parametrize("cut", [Cut(), Cut(0, 1)])
def test_a_sequence_gets_the_road_from_a_network_that_loses_it(tmp_path, cut):
    frames = write_folder(tmp_path / "in", drive_frames()[:4])
    road = np.s_[-16:, 60:100]
    truth = drive_pairs()[0].sample.flow[road]
    flow = predict_first_pair(frames, tmp_path / "default", cut=cut)[road]
    assert np.linalg.norm(flow - truth, axis=2).mean() < np.linalg.norm(truth, axis=2).mean() / 4
    assert not predict_first_pair(frames, tmp_path / "plain", cut=cut, finish="none").any()


def test_a_folder_of_single_pairs_keeps_the_finish_of_the_weights(tmp_path):
    (tmp_path / "in").mkdir()
    for name, frame in zip(
        ("000000_10", "000000_11", "000001_10", "000001_11"), drive_frames(), strict=False
    ):
        write_image(tmp_path / "in" / f"{name}.png", frame)
    assert not predict_first_pair(tmp_path / "in", tmp_path / "out").any()
