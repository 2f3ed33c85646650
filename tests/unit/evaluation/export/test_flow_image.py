"""`semraft convert` draws a flow file."""

import numpy as np
import pytest

import semraft
from semraft.cli.main import run


@pytest.mark.parametrize("name", ["a.flo", "a.npy", "a.png"])
def test_a_flow_file_is_drawn_and_replaces_only_an_earlier_drawing(name, tmp_path):
    flow = np.full((4, 6, 2), (4, 0), np.float32)
    valid = np.arange(24).reshape(4, 6) > 0
    semraft.write_flow(tmp_path / name, flow, valid, "kitti")
    command = ["convert", str(tmp_path / name), str(tmp_path / "colors.png")]
    assert run(command) == run(command) == 0
    assert semraft.read_image(tmp_path / "colors.png")[0, :2].tolist() == [[0, 0, 0], [255, 0, 0]]
    (tmp_path / "colors.png").write_bytes(b"a photograph")
    assert run(command) == run([*command[:2], str(tmp_path / "a.pth")]) == 2
    assert (tmp_path / "colors.png").read_bytes() == b"a photograph"
