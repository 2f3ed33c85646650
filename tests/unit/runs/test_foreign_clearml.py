"""The plots that ClearML's web page downloads, as `downloadGraphAsJson` of clearml-web writes them."""

import json
import math

import pytest

from semraft.runs.foreign.curves import find_curve_files, read_curves


def trace(name, task, y, **further):
    return {"task": task * 32, "name": name, "x": [5000, 10000], "y": [9, y], "type": "scatter", **further}


def read(folder, files):
    for name, content in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(json.dumps(content), "utf-8")
    found = read_curves(find_curve_files(folder))
    return {
        curves.run.name: {split: rows[10000] for split, rows in curves.logged.items()} for curves in found
    }


@pytest.mark.parametrize(
    "files",
    [
        {"kitti-f1.json": [trace("base-seed0", "a", 3), trace("v1-seed0", "b", 2)]},
        {"kitti-f1 -  Iterations (1).json": [trace("base-seed0", "a", 3), trace("v1-seed0", "b", 2)]},
        {
            "kitti.json": [
                trace("f1 - base-seed0", "a", 3, colorKey="f1 - base-seed0.aaaaaa"),
                trace("f1 - v1-seed0", "b", 2, colorKey="f1 - v1-seed0.bbbbbb"),
            ]
        },
        {
            "base-seed0/kitti-f1.json": [trace("kitti-f1", "a", 3)],
            "v1-seed0/val - Iterations.json": [trace("kitti-f1", "b", 2)],
            "v1-seed0/options.json": {"lr": [0.1]},
        },
    ],
)
def test_each_view_gives_the_runs_and_the_tag(tmp_path, files):
    assert read(tmp_path, files) == {"base-seed0": {"kitti": {"fl": 3}}, "v1-seed0": {"kitti": {"fl": 2}}}


def test_a_plot_that_has_lost_its_title_is_refused(tmp_path):
    with pytest.raises(ValueError, match=r"v1-seed0\.json.*title"):
        read(tmp_path, {"v1-seed0.json": [trace("epe", "a", 3)]})


def test_two_tasks_of_one_name_stay_apart(tmp_path):
    found = read(tmp_path, {"epe.json": [trace("raft", "a", 3), trace("raft", "b", None)]})
    assert found["aaaaaa"] == {"train": {"epe": 3}}
    assert math.isnan(found["bbbbbb"]["train"]["epe"])


@pytest.mark.parametrize(
    ("total", "expected"),
    [
        ({}, ["flow_loss"]),
        ({"loss": [9, 1]}, []),
        ({"loss": [9, 0]}, ["flow_loss", "semantic_loss", "total_loss"]),
    ],
)
def test_zero_stands_for_nan_unless_it_can_be_a_value(tmp_path, total, expected):
    values = {
        "kitti-epe": [9, 0],
        "1px": [0.8, 0],
        "flow_loss": [9, 0],
        "semantic_loss": [9, 0],
        "idle_loss": [0, 0],
    }
    plots = {tag: {tag: {"x": [5000, 10000], "y": y}} for tag, y in (values | total).items()}
    found = read(tmp_path, {"v1.json": plots})["v1"]
    undefined = [name for row in found.values() for name, value in row.items() if math.isnan(value)]
    assert sorted(undefined) == ["epe_image_mean", *expected]


@pytest.mark.parametrize("x", [[0, 1.5], [1681467753000, 1681467754000], ["2023-04-14T10:22:33Z"] * 2, [1]])
def test_a_plot_over_time_is_refused(tmp_path, x):
    with pytest.raises(ValueError, match=r"epe\.json.*Iterations"):
        read(tmp_path, {"epe.json": [trace("epe", "a", 3, x=x)]})
