"""The classes that `class-weight` names reach the loss of a run, or stop it before its first step."""

import json

import numpy as np
import pytest

import semraft
from semraft.cli.main import run
from semraft.data.files.pictures import write_ids, write_image
from semraft.storage.spreadsheet import format_csv

ERRORS_PX = {"background": 0, "bus": 100, "truck": 200, "left wing": 300}
"""The flow of each class is far beyond any prediction, so the loss shows which classes it averages."""


@pytest.fixture
def train(tmp_path, rng):
    ids = np.zeros((64, 96), np.uint8) + np.arange(96, dtype=np.uint8) // 24
    flow = np.zeros((64, 96, 2), np.float32)
    flow[..., 0] = np.array(list(ERRORS_PX.values()))[ids]
    semraft.write_flow(tmp_path / "0.flo", flow)
    write_ids(tmp_path / "mask.png", ids)
    image = rng.integers(0, 256, (64, 96, 3), np.uint8)
    for name in ("0.png", "1.png"):
        write_image(tmp_path / name, image)
    (tmp_path / "pairs.csv").write_text("image1,image2,labels1,flow,zeros\n0.png,1.png,mask.png,0.flo,valid")

    def train(term, *options, commons=("road", "large_vehicle", "large_vehicle", "")):
        rows = zip(range(5), [*ERRORS_PX, "cone"], [*commons, "street_object"], strict=True)
        (tmp_path / "classes.csv").write_text(format_csv([("id", "name", "common"), *rows]))
        words = (
            "train files-base --weights small --device cpu --optim.steps 1 --optim.batch 1 --num-updates 1"
        )
        data = "--data.crop 64 96 --data.workers 0 --data.augment.no-enabled --data.validation"
        paths = ["--data.root", str(tmp_path), "--out", str(tmp_path / "run")]
        return run([*words.split(), *data.split(), *paths, "--loss.terms", term, *options])

    return train


@pytest.mark.slow
@pytest.mark.parametrize(
    ("classes", "expected_px"), [("", 150), (",classes=bus", 100), (",classes=left-wing:2+bus", 350)]
)
def test_the_loss_averages_the_named_classes(train, tmp_path, classes, expected_px):
    assert train(f"class-weight:0.2{classes}") == 0
    line = json.loads((tmp_path / "run/metrics.jsonl").read_text("utf-8").splitlines()[0])
    (value,) = (value for name, value in line.items() if name.endswith("class_weight_loss"))
    assert value == pytest.approx(expected_px, abs=5)


@pytest.mark.extended
def test_a_native_class_can_be_named_if_all_classes_have_common_ones(train, tmp_path):
    commons = ("road", "large_vehicle", "large_vehicle", "sky")
    assert train("class-weight:0.2,classes=truck", commons=commons) == 0
    line = json.loads((tmp_path / "run/metrics.jsonl").read_text("utf-8").splitlines()[0])
    (value,) = (value for name, value in line.items() if name.endswith("class_weight_loss"))
    assert value == pytest.approx(200, abs=5)


@pytest.mark.parametrize(
    ("classes", "options", "named"),
    [
        (",classes=buss", (), ("'buss'", "'left wing'")),
        (",classes=cone", (), ("no pixel", "cone")),
        (",classes=person+bus:0", (), ("no pixel", "person")),
        (",classes=bus", ("--data.classes", "common"), ("'bus'", "--data.classes common")),
    ],
)
def test_classes_that_cannot_be_weighted_get_one_line(train, tmp_path, capsys, classes, options, named):
    assert train(f"class-weight:0.2{classes}", *options) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert all(word in line for word in named)
    assert not (tmp_path / "run").exists()


def test_data_without_people_and_vehicles_gets_one_line(train, capsys):
    assert train("class-weight:0.2", commons=("road", "", "", "")) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert "a person or a vehicle" in line
    assert "'bus'" in line
