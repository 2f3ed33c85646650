"""The worse validations, tables, test splits and noted camera widths of earlier releases are read."""

import json
from pathlib import Path

import numpy as np
import pytest
import yaml

import semraft
from semraft.drive.optics.camera_file import read_camera
from semraft.runs.device_log import read_device_log
from tests.releases.stored import assert_pickled_fields_are_restored, files_of, read_json, rows_of
from tests.releases.write_breaks import DIVERGED_RUN
from tests.releases.write_files import run
from tests.releases.write_tables import EVALUATE, FLOWS_PX, WORSE_RUN

pytestmark = [files_of("tables"), pytest.mark.usefixtures("in_a_copy")]


def test_a_study_keeps_its_divergence_and_its_worse_validation():
    before = read_json("study/summary.json")
    run("study run mine.py --out study")
    after = read_json("study/summary.json")
    (old,), (new,) = before["worse_validations"], after["worse_validations"]
    assert f"{old['variant']}-seed{old['seed']}" == WORSE_RUN
    assert {key: new[key] for key in old} == pytest.approx(old)
    verdict = read_json(f"study/runs/{DIVERGED_RUN}/verdict.json")
    assert "divergence" in [symptom["name"] for symptom in verdict["symptoms"]]
    assert [broken["kind"] for broken in after["broken"]] == ["diverged"]


def test_a_job_is_known_to_have_left_its_validation():
    assert read_device_log(Path(f"study/jobs/{WORSE_RUN}.device"))["is_validating"] is False


def test_the_table_of_a_report_keeps_its_columns_and_its_healthy_scores():
    run("report study --out new.csv")
    old, new = rows_of("table.csv"), rows_of("new.csv")
    assert list(new[0])[: len(old[0])] == list(old[0])
    assert [row["variant"] for row in new[: len(old)]] == [row["variant"] for row in old]
    old_base, new_base = (next(row for row in rows if row["variant"] == "base") for rows in (old, new))
    assert new_base.items() >= old_base.items()


def test_a_study_gets_the_same_scores_on_the_test_split():
    old, new = read_json("scores.json"), json.loads(run(EVALUATE))
    assert new.keys() >= old.keys()
    for old_run, new_run in zip(old["runs"], new["runs"], strict=True):
        assert new_run["metrics"]["epe"] == pytest.approx(old_run["metrics"]["epe"], rel=1e-3)


@pytest.mark.parametrize("root", ["own", "own-pack"])
def test_a_test_split_is_read_whole(root):
    (sample,) = semraft.open_dataset("files", root, "test")
    np.testing.assert_array_equal(sample.image1, semraft.read_image("own/test0.png"))
    np.testing.assert_array_equal(sample.flow, FLOWS_PX["test"])


def test_a_camera_file_that_is_halved_by_hand_keeps_its_lens():
    entries = yaml.safe_load(Path("camera.yaml").read_text("utf-8"))
    assert entries["semraft"]["focal_length"]["image_width"] == entries["image_width"]
    entries |= {name: entries[name] // 2 for name in ("image_width", "image_height")}
    entries["camera_matrix"]["data"][:6] = [value / 2 for value in entries["camera_matrix"]["data"][:6]]
    del entries["projection_matrix"]
    Path("halved.yaml").write_text(yaml.safe_dump(entries), "utf-8")
    whole, halved = (read_camera(Path(name)) for name in ("camera.yaml", "halved.yaml"))
    np.testing.assert_allclose(halved.distortion, whole.distortion)
    assert_pickled_fields_are_restored()
