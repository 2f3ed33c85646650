"""Variants of one drive stay in one split, and `data check` and training report it if they do not."""

import json
from collections import defaultdict

import numpy as np
import pytest

from semraft.cli import main
from semraft.config import DataConfig
from semraft.data.describe.folder import describe
from semraft.training.run_data import data_record, training_data, validation_data
from tests.helpers import REAL_DATA, needs_real_data
from tests.unit.data.streets import FLOW, frame, save, save_series

RAMP = FLOW + np.linspace(0, 0.1, FLOW.size, dtype=np.float32).reshape(FLOW.shape)


def splits_by_drive(root):
    found = defaultdict(set)
    for row in describe(root).rows:
        found[next(name for name in ("oak", "elm") if name in row["image1"])].add(
            (row["scene"], row["split"])
        )
    return {name: [split for _, split in entries] for name, entries in found.items()}


@pytest.mark.parametrize(
    "patterns",
    [
        ("{}/clone/{{}}.png", "{}/fog/{{}}.png", "{}/15-deg-left/{{}}.png"),
        ("HeavyRain/{}/{{}}.png", "HeavySnow/{}/{{}}.png"),
        ("{}/image_02/data/{{}}.png", "{}/image_03/data/{{}}.png"),
        ("{}/Camera_0/rgb_{{}}.png", "{}/Camera_1/rgb_1{{}}.png"),
        ("{}_CAM_FRONT_{{}}.png", "{}_CAM_BACK_LEFT_{{}}.png"),
    ],
)
def test_weather_and_cameras_are_grouped_by_name(patterns, tmp_path):
    for drive, name in enumerate(("elm", "oak")):
        for variant, pattern in enumerate(patterns):
            save_series(
                tmp_path, pattern.format(name), lambda k, seed=10 * drive + variant: frame(k, seed), 3
            )
    assert splits_by_drive(tmp_path) == {"elm": ["train"], "oak": ["val"]}


@pytest.mark.parametrize("evidence", ["frames", "flow"])
def test_variants_with_any_name_are_grouped_by_content(evidence, tmp_path):
    for drive, name in enumerate(("elm", "oak")):
        for variant, place in enumerate((f"nebel/{name}", f"regen/{name}")):
            seed = drive if evidence == "frames" else 10 * drive + variant
            for k in range(3):
                save(tmp_path / place / f"{k}.png", frame(k, seed) // (1 + variant) + np.uint8(90 * variant))
            save_series(
                tmp_path / place,
                "{}.flo",
                lambda k, drive=drive: FLOW if evidence == "frames" else RAMP + drive / 8,
                2,
            )
    assert splits_by_drive(tmp_path) == {"elm": ["train"], "oak": ["val"]}


def test_the_variants_of_a_single_drive_are_split_at_the_same_time(tmp_path):
    for name in ("fog", "rain"):
        save_series(tmp_path, name + "/{}.png", frame, 6)
    assert [row["split"] for row in describe(tmp_path).rows] == 2 * ["train", "train", "train", "val"]


@needs_real_data
def test_real_drives_are_not_merged():
    assert len({row["scene"] for row in describe(REAL_DATA / "kitti2015_pairs").rows}) == 6


@pytest.mark.parametrize(
    ("scene", "drive", "flow", "expected"),
    [
        ("b", 1, RAMP + 0.01, []),
        ("A", 1, RAMP + 0.01, ["files/a"]),
        ("b", 1, RAMP, ["identical"]),
        ("b", 0, FLOW, ["identical"]),
        ("b", 1, FLOW, []),
    ],
    ids=["disjoint", "same scene", "same flow", "same uniform flow and view", "same uniform flow by chance"],
)
def test_overlap_is_reported_by_check_and_train(scene, drive, flow, expected, tmp_path, capsys):
    save_series(tmp_path, "a/{}.png", frame, 2)
    save_series(tmp_path, "b/{}.png", lambda k: frame(k, drive) // 2, 2)
    save(tmp_path / "a.flo", FLOW if flow is FLOW else RAMP)
    save(tmp_path / "b.flo", flow)
    rows = [
        "image1,image2,flow,scene,split",
        "a/0.png,a/1.png,a.flo,a,train",
        f"b/0.png,b/1.png,b.flo,{scene},val",
    ]
    (tmp_path / "pairs.csv").write_text("\n".join(rows))
    config = DataConfig(train="files", root=str(tmp_path), validation=("files",))
    reports = [data_record(training_data(config)[0], *validation_data(config))["warnings"]]
    for split in ("train", "val"):
        assert (
            main.run(["data", "check", str(tmp_path), "--dataset", "files", "--split", split, "--json"]) == 0
        )
        reports.append(json.loads(capsys.readouterr().out)["split_overlaps"])
    for warnings in reports:
        assert len(warnings) == len(expected)
        assert all(word in line for word, line in zip(expected, warnings, strict=True))


def test_unrelated_frames_with_consecutive_numbers_are_reported(tmp_path, capsys):
    save_series(tmp_path, "{}.png", lambda k: frame(0, drive=k))
    assert main.run(["data", "describe", str(tmp_path)]) == 0
    assert main.run(["data", "check", str(tmp_path), "--dataset", "files"]) == 0
    assert "different scenes" in capsys.readouterr().out


def test_a_long_last_drive_is_not_held_out(tmp_path):
    for drive, count in enumerate((3, 3, 9)):
        save_series(tmp_path, f"{drive}/{{}}.png", lambda k, drive=drive: frame(k, drive), count)
    assert [row["scene"] for row in describe(tmp_path).rows if row["split"] == "val"] == ["1", "1"]
