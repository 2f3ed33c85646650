"""Kubric's flow is recognized, so that a message can give its conversion."""

import cv2
import numpy as np
import pytest

import semraft
from semraft.cli.main import run
from semraft.sample import DamagedFile
from tests.unit.data.yard import SIZE, open_yard


@pytest.mark.extended
def test_the_format_is_named_instead_of_training_without_flow(tmp_path, capsys):
    image = open_yard(tmp_path / "source")[0].image1
    scene = tmp_path / "scene"
    scene.mkdir()
    (scene / "data_ranges.json").write_text('{"forward_flow": {"min": 0, "max": 2}}', encoding="utf-8")
    for time in range(3):
        cv2.imwrite(str(scene / f"rgba_{time:05}.png"), np.roll(image, 2 * time, axis=1))
        cv2.imwrite(str(scene / f"forward_flow_{time:05}.png"), np.full((*SIZE, 3), (0, 65535, 0), np.uint16))
    assert run(["data", "describe", str(scene)]) == 0
    text = capsys.readouterr().out
    assert "Kubric" in text
    assert "semraft train" not in text
    with pytest.raises(DamagedFile, match="Kubric"):
        semraft.read_flow(scene / "forward_flow_00000.png", "kitti")
