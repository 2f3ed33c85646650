"""The files of a user's own classes, of SEA-RAFT and of plugins that earlier releases write are opened."""

from pathlib import Path

import numpy as np
import pytest

import semraft
from semraft.config import load_config
from semraft.data.files.pictures import read_ids
from semraft.data.labels.label_images import identify_classes
from semraft.data.labels.native_classes import native_classes
from tests.e2e.jobs import run_jobs_in_this_process
from tests.releases.stored import assert_same_losses, files_of, last_checkpoint, read_json
from tests.releases.write_classes import EVALUATE, JOB, JOBS, LANES, PACK, RUNS, outputs_of
from tests.releases.write_files import STEPS, made_up_images, run

pytestmark = [files_of("classes"), pytest.mark.usefixtures("in_a_copy")]


@pytest.mark.parametrize("name", RUNS)
def test_a_run_predicts_the_same_and_ends_as_the_uninterrupted_one(name):
    found = outputs_of(name)
    with np.load(f"{name}.npz") as stored:
        assert found.keys() == stored.keys()
        assert list(found.pop("class_names")) == list(stored["class_names"])
        for field, values in found.items():
            np.testing.assert_allclose(values, stored[field], atol=1e-3, err_msg=field)
    assert last_checkpoint(name)["step"] < last_checkpoint(f"{name}-whole")["step"]
    run(f"train --resume {name} --plugin parts.py" if name == "plain" else f"train --resume {name}")
    assert_same_losses(name, f"{name}-whole")


def test_the_settings_and_tensors_keep_their_meaning():
    assert load_config(Path("native/config.json")).data.classes == "native"
    loss = load_config(Path("sea-raft/config.json")).loss
    assert (loss.flow, loss.terms[0].labels) == ("laplace-mixture", "none")
    assert semraft.load("sea-raft").flow_loss == "laplace-mixture"
    assert semraft.load("sea-raft-m.pt").arch == "sea-raft-m"
    assert semraft.load("native").class_names == ("background", "van", "cone")
    assert any(name.startswith("semraft_occlusion_head.") for name in last_checkpoint("plain")["model"])


def test_the_scores_and_the_report_name_the_classes():
    run(f"{EVALUATE} --json again.json")
    old, new = read_json("scores.json"), read_json("again.json")
    assert old.keys() <= new.keys()
    assert new["class_names"] == old["class_names"]
    keys = [f"iou_pct_{name}" for name in LANES]
    assert [new["metrics"][key] for key in keys] == pytest.approx(
        [old["metrics"][key] for key in keys], abs=1
    )
    run("report lanes-whole --out report.html")
    page = Path("report.html").read_text("utf-8")
    assert [name for name in LANES if f"</i>{name}</span>" not in page] == []


def test_converted_labels_are_read_and_still_follow_their_sources():
    dataset = semraft.open_dataset("files", "labelme")
    ids = dataset[0].class_ids1
    assert [dataset.classes[ids[y, x]].name for y, x in ((40, 8), (40, 55), (7, 30))] == list(LANES)
    Path("labelme/alley.json").write_text("{}", "utf-8")
    with pytest.warns(semraft.SemraftWarning, match=r"alley\.json has changed"):
        semraft.open_dataset("files", "labelme")


@pytest.mark.parametrize("pack", ["masks-pack", "masks-unfinished"])
def test_a_pack_keeps_its_classes(pack):
    if pack == "masks-unfinished":
        assert read_json(f"{pack}/packing.json")["class_ids"]
        run(f"{PACK} --out {pack}")
    packed, source = (semraft.open_dataset("files", root) for root in (pack, "masks"))
    assert packed.classes == source.classes
    assert [entry.name for entry in packed.classes] == ["background", "van", "cone"]
    for sample, expected in zip(packed, source, strict=True):
        np.testing.assert_array_equal(sample.class_ids1, np.array([0, 1, 1, 2])[sample.image1[..., 2] // 64])
        np.testing.assert_array_equal(sample.labels1, expected.labels1)


def test_a_pack_without_a_file_for_each_frame_is_read():
    assert Path("archives-pack/samples").is_dir()
    (sample,) = semraft.open_dataset("archives", "archives-pack", plugins=["parts.py"])
    np.testing.assert_array_equal([sample.image1, sample.image2], made_up_images())
    assert (sample.flow == 1).all()


def test_a_run_resumes_after_its_refused_file_was_repaired(written, monkeypatch):
    """The record holds the absolute path of the file, so the run is not taken from the copy."""
    monkeypatch.chdir(written)
    assert Path("refused/refused.jsonl").is_file()
    run("train --resume refused")
    assert last_checkpoint("refused")["step"] == STEPS


def test_a_study_with_a_start_and_a_control_repeats_no_run(monkeypatch):
    run_jobs_in_this_process(monkeypatch)
    done = {file: file.read_bytes() for file in Path("study").rglob("metrics.jsonl")}
    old = read_json("study/summary.json")
    run("study run partly.py --out study")
    assert {file: file.read_bytes() for file in Path("study").rglob("metrics.jsonl")} == done
    for summary in (old, read_json("study/summary.json")):
        assert (len(summary["runs"]), summary["missing"]) == (3, [])
        controls = {result["variant"]: result["control"] for result in summary["verdict"]["results"]}
        assert controls["v1"] == "v1-no-labels"


def test_label_images_name_their_classes():
    for pattern, name in (("*[0-9]_labels.png", "lanes"), ("*_against_labels.png", "native")):
        files = sorted(Path("job-against").glob(pattern))
        classes = native_classes(identify_classes(files).table)
        assert tuple(entry.name for entry in classes) == semraft.load(name).class_names


@pytest.mark.parametrize("name", JOBS)
def test_a_finished_job_stays_finished(written, name, capsys):
    before = {file: file.read_bytes() for file in Path(name).glob("[!.]*")}
    printed = run(f"predict {written}/frames --out {name} {JOBS[name]} {JOB}")
    assert "--restart would predict them again" in capsys.readouterr().err
    assert {file: file.read_bytes() for file in Path(name).glob("[!.]*")} == before
    assert "2 of 2 pairs" in printed


def test_a_stopped_comparison_and_the_uncertainty_are_written_again_with_the_same_values(written):
    run(f"predict {written}/frames --out job-stopped {JOBS['job-against']} {JOB}")
    old, new = (read_ids(Path(job, "000001_against_labels.png")) for job in ("job-against", "job-stopped"))
    assert (old == new).mean() > 0.99
    run(f"predict frames --out new {JOBS['job-uncertainty']} {JOB}")
    old, new = (np.load(f"{job}/000001_uncertainty.npy") for job in ("job-uncertainty", "new"))
    np.testing.assert_allclose(new, old, atol=1e-3)
