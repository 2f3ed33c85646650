"""A value means the same in a Python program and on the command line."""

from pathlib import Path

import numpy as np
import pytest
import torch

from semraft import Camera, ObjectOptions
from semraft.config import RunConfig, changed, to_json
from semraft.inference.lens.stated_lens import to_camera
from semraft.training.requested_run import _apply_options
from tests.run_options import run_config

K = [[100.0, 0, 48], [0, 100, 32], [0, 0, 1]]


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"data": {"root": Path("yard")}}, "--data.root yard"),
        ({"data": {"crop": [64, np.int64(96)]}}, "--data.crop 64 96"),
        ({"data": {"validation": "kitti"}}, "--data.validation kitti"),
        ({"optim": {"learning_rate": np.float64(0.5)}}, "--optim.learning-rate 0.5"),
        ({"loss": {"terms": ["census:2"]}}, "--loss.terms census:2"),
        ({"device": torch.device("cpu"), "seed": np.int64(3)}, "--device cpu --seed 3"),
    ],
)
def test_a_configuration_stores_plain_values(options, words):
    expected = run_config(RunConfig(), words.split(), "test")
    for config in (changed(RunConfig(), **options), _apply_options(RunConfig(), options)):
        assert config == expected
        assert to_json(config) == to_json(expected)


@pytest.mark.parametrize("words", [["--loss.terms=census:x"], ["--loss.terms=matching:1", "census:x"]])
def test_an_invalid_term_has_the_same_error_after_an_equal_sign(words):
    errors = []
    for spelling in (words, ["--loss.terms", "census:x"]):
        with pytest.raises(ValueError, match="census") as error:
            run_config(RunConfig(), spelling, "test")
        errors.append(str(error.value))
    assert errors[0] == errors[1]


def test_classes_may_be_one_name_or_numbers():
    assert ObjectOptions(object_classes="car").object_classes == ("car",)
    assert ObjectOptions(object_classes=[2, "bus"]).object_classes == ("2", "bus")
    with pytest.raises(ValueError, match="centers"):
        ObjectOptions(objects_format="center")


def test_a_camera_takes_the_values_of_opencv():
    camera = to_camera(Camera(size=None, intrinsics=K, model="fisheye", distortion=np.full((4, 1), 0.1)))
    assert (camera.model, camera.distortion) == ("equidistant", (0.1,) * 4)
    assert camera.intrinsics.tolist() == K
    assert to_camera(Camera(size=None, intrinsics=K, model="equidistant")).distortion == (0,) * 4
    with pytest.raises(ValueError, match="intrinsics"):
        to_camera(Camera(size=None, intrinsics=np.transpose(K)))
