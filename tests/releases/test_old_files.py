"""Runs, studies, packs and tables that the published commits write are opened by today's code."""

import json
import pickle
from dataclasses import fields
from pathlib import Path

import numpy as np
import pytest
import torch

import semraft
from semraft.config import WorldConfig
from semraft.data import open_dataset
from semraft.drive.optics.camera_file import read_camera
from semraft.results.report.drive_index import read_summary
from semraft.runs.pair_scores import read_pair_scores
from tests.e2e.jobs import run_jobs_in_this_process
from tests.releases.history import RELEASES
from tests.releases.stored import (
    assert_pickled_fields_are_restored,
    assert_same_protocols,
    files_of,
    last_checkpoint,
    read_json,
    rows_of,
    training_lines,
)
from tests.releases.write_files import (
    ADAPT,
    CAMERA_JOB,
    DRIVE_JOB,
    FROZEN_RUNS,
    HEADS,
    JOB,
    JOB_FRAMES,
    PLAIN_FLOW,
    STEPS,
    head_outputs,
    made_up_images,
    made_up_labels,
    run,
    small_adaptation,
    stream_result,
)

pytestmark = pytest.mark.usefixtures("in_a_copy")


@files_of("training")
def test_a_checkpoint_predicts_the_same_flow():
    flow = semraft.predict(semraft.load("finished/checkpoints/last.pt"), *made_up_images(), 1)
    np.testing.assert_allclose(flow, np.load("flow.npy"), atol=1e-3)


@files_of("training")
def test_a_stopped_run_ends_as_the_uninterrupted_one():
    """The losses agree up to rounding only if weights, optimizer state and sample order are all restored."""
    assert 0 < last_checkpoint("stopped")["step"] < STEPS - 1
    run("train --resume stopped")
    assert last_checkpoint("stopped")["step"] == STEPS
    resumed, uninterrupted = (
        [line["flow_loss"] for line in training_lines(folder)] for folder in ("stopped", "finished")
    )
    assert resumed == pytest.approx(uninterrupted, rel=1e-2)
    assert [record["files"] for record in read_json("stopped/environment.json")["edits"]] == [{}]


@files_of("training")
def test_a_finished_run_is_extended():
    before = training_lines("finished")
    run("train --resume finished --extend 1")
    *kept, added = training_lines("finished")
    assert kept == before
    assert added["step"] == last_checkpoint("finished")["step"] == STEPS + 1


@files_of("training")
def test_a_run_is_repeated_from_its_configuration():
    run("train --from finished --output again --optim.steps 1")
    first, again = training_lines("finished")[0], training_lines("again")[0]
    assert again["flow_loss"] == pytest.approx(first["flow_loss"], rel=1e-2)


@files_of("training")
def test_runs_are_diagnosed_and_reported():
    found = json.loads(run("diagnose stopped --against finished --json"))
    assert Path(found["page"]).is_file()
    run("report finished on-pack --out report.html")
    assert "viper-semantic-v1" in Path("report.html").read_text()


@files_of("training")
def test_a_study_finishes_its_stopped_run_and_repeats_none(monkeypatch):
    run_jobs_in_this_process(monkeypatch)

    def states():
        return [row["state"] for row in json.loads(run("study status study --json"))["study"].values()]

    done = {file: file.read_bytes() for file in Path("study/runs").glob("*-seed0/metrics.jsonl")}
    assert states() == ["done", "done", "done", "stopped"]
    run("study run mine.py --out study")
    assert states() == ["done"] * 4
    assert len(done) == 2
    assert all(file.read_bytes() == content for file, content in done.items())
    summary = json.loads(Path("study/summary.json").read_text())
    assert (len(summary["runs"]), summary["missing"]) == (4, [])


@files_of("training", since="60f3d2a")
@pytest.mark.filterwarnings("ignore:.*holds an earlier version of the study")
def test_the_built_in_studies_have_the_same_protocols(monkeypatch):
    assert_same_protocols(monkeypatch)


def assert_same_pairs(name, root, split):
    """Check that a dataset has the samples of the files that it was made from."""
    dataset, source = (
        open_dataset(*where, split, WorldConfig()) for where in ((name, Path(root)), ("viper", Path("viper")))
    )
    assert (len(dataset), dataset.problems) == (len(source), ())
    for pair, source_pair in zip(dataset.pairs, source.pairs, strict=True):
        sample, expected = dataset.read(pair), source.read(source_pair)
        for field in ("image1", "image2", "flow", "valid", "labels1", "labels2"):
            np.testing.assert_array_equal(getattr(sample, field), getattr(expected, field), field)


@files_of("training")
def test_a_pack_is_read_whole_and_its_run_resumes():
    for split in ("train", "val"):
        assert_same_pairs("viper", "pack", split)
    run("train --resume on-pack")
    assert [line["step"] for line in training_lines("on-pack")] == [1, 2, 3]


@files_of("training", since="60f3d2a")
def test_pairs_csv_and_classes_csv_are_read_whole_and_their_run_resumes():
    for split in ("train", "val"):
        assert_same_pairs("files", "viper", split)
    run("train --resume on-files")
    assert [line["step"] for line in training_lines("on-files")] == [1, 2, 3]


@files_of("labels")
def test_a_folder_of_labels_is_read_whole():
    run("predict frames --fast --objects frames --out with-objects")
    assert len(list(Path("with-objects").glob("*.flo"))) == 2
    run("data describe frames")
    dataset = open_dataset("files", Path("frames"), "train", WorldConfig())
    sample, (classes, instances) = dataset[0], made_up_labels()
    np.testing.assert_array_equal(sample.labels1, classes)
    np.testing.assert_array_equal(sample.instances2, instances)


@files_of("labels")
def test_a_folder_of_predictions_is_written_again_with_the_same_flow():
    before = semraft.read_flow("flow/000001.flo")[0]
    run(f"predict frames --out flow {PLAIN_FLOW}")
    np.testing.assert_allclose(semraft.read_flow("flow/000001.flo")[0], before, atol=1e-3)


@files_of("prediction")
def test_a_stopped_job_starts_again_and_ends_as_a_new_one(written, capsys):
    """A job is recognized by the path of its input, so the frames are not taken from the copy."""
    assert len(rows_of("job-stopped/drive_pairs.csv")) == 2
    (old_progress,) = Path("job-stopped/.semraft-jobs").glob("*/progress.msgpack")
    run(f"predict {written}/drive --out job-stopped {JOB}")
    assert "starting again, because another version" in capsys.readouterr().err
    run(f"predict {written}/drive --out new {JOB}")
    files = [file.name for file in Path("new").glob("[!.]*") if file.suffix in (".npy", ".csv")]
    assert len(files) == JOB_FRAMES - 1 + 2
    assert all(Path("job-stopped", name).read_bytes() == Path("new", name).read_bytes() for name in files)
    assert not old_progress.exists()


@files_of("prediction")
def test_a_finished_job_stays_finished(written, capsys):
    jobs = {"job-finished": JOB, "job-drive": DRIVE_JOB, "job-camera": CAMERA_JOB}
    for folder in filter(Path.exists, map(Path, jobs)):
        before = {file: file.read_bytes() for file in folder.glob("[!.]*")}
        run(f"predict {written}/drive --out {folder} {jobs[folder.name]}")
        notices = capsys.readouterr().err
        assert "--restart would predict them again" in notices
        assert "cannot be checked" not in notices
        assert {file: file.read_bytes() for file in folder.glob("[!.]*")} == before


@files_of("prediction")
def test_the_tables_of_a_restarted_job_keep_their_rows_and_columns(written):
    kept = {"pairs": ("name", "frame", "time_s"), "objects": ("name", "id", "left", "top", "right", "bottom")}
    before = {table: rows_of(f"job-finished/drive_{table}.csv") for table in kept}
    run(f"predict {written}/drive --out job-finished {JOB} --restart")
    for table, columns in kept.items():
        old, new = before[table], rows_of(f"job-finished/drive_{table}.csv")
        assert len(old) == JOB_FRAMES - 1
        assert list(new[0])[: len(old[0])] == list(old[0])
        assert [[row[key] for key in columns] for row in new] == [
            [row[key] for key in columns] for row in old
        ]


@files_of("prediction", since="2f4e4668")
def test_a_trajectory_and_depth_files_keep_their_form(written):
    run(f"predict {written}/drive --out new {DRIVE_JOB}")
    old, new = (np.loadtxt(f"{folder}/drive_trajectory.txt") for folder in ("job-drive", "new"))
    assert old.shape == new.shape == (JOB_FRAMES, 8)
    np.testing.assert_array_equal(new[:, 0], old[:, 0])
    np.testing.assert_array_equal(new[0], old[0])
    old, new = (np.load(f"{folder}/000001_depth.npy") for folder in ("job-drive", "new"))
    assert (new.shape, new.dtype) == (old.shape, old.dtype)


@files_of("prediction", since="2f4e4668")
def test_a_pickled_stream_result_has_every_attribute():
    old, new = pickle.loads(Path("result.pickle").read_bytes()), stream_result()
    assert old.objects[0].box == new.objects[0].box
    assert old.depth_m.shape == old.flow.shape[:2]
    for stored, fresh in ((old, new), (old.scene, new.scene), (old.objects[0], new.objects[0])):
        assert type(stored) is type(fresh)
        names = getattr(fresh, "_fields", None) or [field.name for field in fields(fresh)]
        assert [name for name in names if not hasattr(stored, name)] == []


@files_of("prediction", since="2f4e4668")
@pytest.mark.parametrize("stage", ["copied", "stopped"])
def test_a_folder_of_adapt_resumes_and_keeps_its_files(written, stage, monkeypatch):
    """A run records the absolute path of its targets, so the folder is not taken from the copy."""
    monkeypatch.chdir(written)
    targets = Path(f"adapt-{stage}/targets")
    before = {file: file.read_bytes() for file in targets.rglob("*.*") if file.is_file()}
    with small_adaptation():
        assert "held-out pairs" in run(f"adapt drive --out adapt-{stage} {ADAPT}")
    assert all(file.read_bytes() == content for file, content in before.items())
    assert [line["step"] for line in training_lines(f"adapt-{stage}")][-1] == 2
    # From 0.10.0 on, a table omits the pair before the held-out ones.
    left_out = 1 if stage == "copied" or written.name.startswith(RELEASES[10:]) else 0
    assert len(rows_of(targets / "pairs.csv")) == JOB_FRAMES - 1 - left_out


@files_of("prediction", since="04810795")
def test_a_camera_file_keeps_its_values_and_their_sources():
    camera = read_camera(Path("camera.yaml"))
    assert camera.size == (64, 96)
    assert camera.intrinsics[0, 0] == pytest.approx(48)  # Half the width, at 90 degrees.
    assert (camera.focal_certainty.source, camera.height_certainty.source) == ("stated", "assumed")


@files_of("prediction", since="04810795")
def test_the_page_of_a_drive_is_read_for_the_index():
    summary = read_summary(Path("job-camera/drive_report.html"))
    assert summary.pairs == JOB_FRAMES - 1


@files_of("training", since="04810795")
@pytest.mark.parametrize("head", HEADS)
def test_a_head_predicts_the_same_logits_and_its_run_resumes(head):
    assert_same_logits_and_resume(head)


@files_of("training", since="9e34d34d")
@pytest.mark.parametrize("name", FROZEN_RUNS)
def test_a_head_on_a_frozen_flow_predicts_the_same_logits_and_its_run_resumes(name):
    assert_same_logits_and_resume(name)


def assert_same_logits_and_resume(head):
    with np.load(f"{head}.npz") as stored:
        for name, values in head_outputs(head).items():
            np.testing.assert_allclose(values, stored[name], atol=1e-3, err_msg=name)
    assert last_checkpoint(head)["step"] < 3
    run(f"train --resume {head}")
    assert [line["step"] for line in training_lines(head)] == [1, 2, 3]


@files_of("training", since="9e34d34d")
def test_a_pack_of_still_images_is_read_whole():
    packed, source = (semraft.open_dataset("camvid", root) for root in ("stills-pack", "stills"))
    assert packed.stills
    for sample, expected in zip(packed, source, strict=True):
        np.testing.assert_array_equal(sample.image1, expected.image1)
        np.testing.assert_array_equal(sample.labels1, expected.labels1)


@files_of("training", since="9e34d34d")
def test_the_scores_of_an_earlier_validation_are_read():
    lines = map(json.loads, Path("validated/metrics.jsonl").read_text().splitlines())
    first = next(line for line in lines if line["split"] == "world-val" and line["step"] == 1)
    scores = read_pair_scores(Path("validated"), 1)
    errors_px = scores.values[:, scores.names.index("epe")]
    assert len(errors_px) == 2
    assert errors_px.min() < first["epe"] < errors_px.max()  # The run's score pools their pixels.
    run("report validated --step 1 --out report.html")


@files_of("training", since="15d8aa31")
def test_a_run_with_a_collapsed_upsampling_is_reported(written):
    cause = "upsampling-collapse" if written.name.startswith(RELEASES[12]) else "initial-weights"
    assert cause in Path("collapsed/verdict.json").read_text("utf-8")
    run("report collapsed --out report.html")
    assert "upsampling" in Path("report.html").read_text("utf-8")


@files_of("training", since="15d8aa31")
def test_converted_weights_hold_the_backbone_whose_folder_they_do_not_name():
    converted, trained = map(semraft.load, ("backbone.safetensors", "backbone"))
    assert converted.backbone.name.startswith("sha256:")
    torch.testing.assert_close(list(converted.parameters()), list(trained.parameters()))


@files_of("training", since="04810795")
def test_pickled_datasets_read_their_samples():
    expected = semraft.open_dataset("viper", "viper")[0]
    for dataset in pickle.loads(Path("datasets.pickle").read_bytes()):
        assert not dataset.stills
        np.testing.assert_array_equal(dataset[0].flow, expected.flow)
        np.testing.assert_array_equal(dataset[0].labels1, expected.labels1)


@files_of("training", since="04810795")
def test_pickled_networks_predict_the_same():
    for model, expected in pickle.loads(Path("networks.pickle").read_bytes()):
        found = semraft.estimate(model, *made_up_images(), 1)
        np.testing.assert_allclose(found.flows[-1], expected.flows[-1], atol=1e-3)
        assert (found.labels1 == expected.labels1).mean() > 0.99
        assert len(model.class_names) == 12


@files_of("training", since="60f3d2a")
def test_the_pickled_dataclasses_of_training_keep_their_fields():
    assert_pickled_fields_are_restored()


@files_of("labels")
def test_the_pickled_dataclasses_of_labels_keep_their_fields():
    assert_pickled_fields_are_restored()


@files_of("prediction")
def test_the_pickled_dataclasses_of_prediction_keep_their_fields():
    assert_pickled_fields_are_restored()
