"""What an earlier release has recorded of its inputs still accepts the same inputs, and notices others."""

import pickle
import shutil
from pathlib import Path
from zipfile import ZipFile

import numpy as np
import pytest
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator

import semraft
from semraft.inference.identity.networks import fingerprint_of
from semraft.runs.device_log import read_device_log
from tests.e2e.jobs import run_jobs_in_this_process
from tests.releases.stored import assert_same_losses, files_of, read_json
from tests.releases.write_files import fixed_labels, run
from tests.releases.write_requests import (
    CALIBRATION,
    DECIMAL_JOB,
    DECIMAL_NAMES,
    DEVICE_LOG,
    JOB,
    PACK,
    SUBMIT,
)

pytestmark = [files_of("requests"), pytest.mark.usefixtures("in_a_copy")]


def modification_times(folder, pattern):
    times = {file: file.stat().st_mtime_ns for file in Path(folder).rglob(pattern) if file.is_file()}
    assert times
    return times


def test_a_run_from_a_file_of_weights_resumes_and_continues_its_curves(capsys):
    assert read_json("stopped/environment.json")["weights_sha256"]
    (events,) = Path("stopped").rglob("events.out.tfevents.*.semraft")
    run("train --resume stopped")
    assert "has changed" not in capsys.readouterr().err
    assert_same_losses("stopped", "finished")
    curves = EventAccumulator(str(events.parent)).Reload()
    loss = next(tag for tag in curves.Tags()["scalars"] if tag.endswith("loss"))
    assert [point.step for point in curves.Scalars(loss)] == [1, 2]


def test_a_run_on_some_archives_of_viper_resumes_with_a_warning_unless_it_loses_a_file(capsys):
    run("train --resume on-viper")
    assert "have images and no flow" in capsys.readouterr().err
    min(Path("viper/train/img/001").iterdir()).unlink()
    run("train --resume on-viper --extend 1", exit_code=2)


def test_the_checkpoint_of_a_rollback_is_read():
    start = min(Path("stopped/checkpoints").glob("sound-*.pt"))
    assert fingerprint_of(semraft.load(start)) == fingerprint_of(semraft.load("start.safetensors"))


def test_a_study_from_a_file_of_weights_takes_a_seed(monkeypatch):
    run_jobs_in_this_process(monkeypatch)
    assert read_json("study/study.json")["weights_sha256"]
    assert read_device_log(Path(DEVICE_LOG))["precision"] == "float32"
    done = modification_times("study/runs/base-seed0", "metrics.jsonl")
    run("study run tuned.py --out study --seeds 0 1")
    assert modification_times("study/runs/base-seed0", "metrics.jsonl") == done
    assert len(read_json("study/summary.json")["runs"]) == 2


def test_a_study_and_a_run_accept_converted_weights_and_unread_files(monkeypatch, capsys):
    run_jobs_in_this_process(monkeypatch)
    run("convert start.safetensors copy.pt")
    Path("start.safetensors").unlink()
    run("convert copy.pt start.safetensors --layout semraft")
    header, *rows = Path("yard/pairs.csv").read_text("utf-8").splitlines()
    rows = [f"{header},instances1", *(f"{row},0a.png" for row in rows)]
    Path("yard/pairs.csv").write_text("\n".join(rows), "utf-8")
    run("train --resume stopped")
    assert_same_losses("stopped", "finished")
    run("study run tuned.py --out study")
    run("study run tuned.py --out study --seeds 0 1 --weights copy.pt")
    summary = read_json("study/summary.json")
    assert summary["variants"] == {"base": [0, 1]}
    assert all(split["comparable"] for split in summary["splits"].values())
    assert not summary["versions"] + summary["changes"]
    shutil.copy("yard/1a.png", "yard/0a.png")
    run("train --resume stopped --extend 1", exit_code=2)
    assert "changed files" in capsys.readouterr().err


def test_a_study_notices_other_weights(monkeypatch, capsys):
    run_jobs_in_this_process(monkeypatch)
    Path("start.safetensors").unlink()
    run("convert finished start.safetensors")
    run("study run tuned.py --out study --seeds 0 1", exit_code=2)
    assert "start.safetensors has changed" in capsys.readouterr().err


def test_an_unfinished_pack_keeps_its_pairs(written, monkeypatch):
    """The journal identifies the source files, so they are not taken from the copy."""
    monkeypatch.chdir(written)
    assert Path("unfinished-pack/packing.jsonl").is_file()
    packed = modification_times("unfinished-pack/frames", "*")
    run(PACK)
    assert modification_times("unfinished-pack/frames", "*") == packed
    pack, source = (semraft.open_dataset("files", root) for root in ("unfinished-pack", "yard"))
    for sample, expected in zip(pack, source, strict=True):
        np.testing.assert_array_equal(sample.image2, expected.image2)
        np.testing.assert_array_equal(sample.flow, expected.flow)


def test_the_job_of_a_plugin_stays_finished_until_its_calibration_changes(written, capsys):
    command = f"predict {written}/odometry/image_0 {JOB}"
    done = modification_times("job", "*.npy")
    run(command)
    assert "keeping the 2 pairs" in capsys.readouterr().err
    assert modification_times("job", "*.npy") == done
    (written / "odometry/calib.txt").write_text(CALIBRATION.replace("60", "70"), "utf-8")
    run(command)
    assert "starting again" in capsys.readouterr().err


def test_a_job_with_other_pairs_is_kept_if_finished_and_else_starts_again(written, capsys):
    command = f"predict {written}/timed {DECIMAL_JOB} --out"
    done = modification_times("timed-finished", "*.npy")
    run(f"{command} timed-finished")
    assert "--restart would predict them again" in capsys.readouterr().err
    assert modification_times("timed-finished", "*.npy") == done
    run(f"{command} timed-stopped")
    assert "starting again, because another version" in capsys.readouterr().err
    run(f"{command} new")
    for name in DECIMAL_NAMES[:-1]:
        np.testing.assert_array_equal(np.load(f"timed-stopped/{name}.npy"), np.load(f"new/{name}.npy"))


def test_a_submission_resumes_and_keeps_its_flow(written):
    Path("submission.files/flow/000001_10.png").unlink()
    kept = Path("submission.files/flow/000000_10.png").read_bytes()
    run(f"submit kitti {written}/kitti {SUBMIT}")
    with ZipFile("submission.zip") as archive:
        assert archive.read("flow/000000_10.png") == kept
        assert "flow/000001_10.png" in archive.namelist()


def test_a_submission_notices_another_frame(written, capsys):
    """A submission is recognized by the path of its frames, so they are not taken from the copy."""
    frame = "kitti/testing/image_2/000000_11.png"
    shutil.copy("yard/2a.png", written / frame)
    run(f"submit kitti {written}/kitti {SUBMIT}", exit_code=2)
    shutil.copy(frame, written / frame)
    assert "other frames for flow/000000_10.png" in capsys.readouterr().err


def test_labels_are_not_mixed_with_labels_of_other_settings(written, capsys):
    command = f"label {written}/frames --out labels --every 2"
    with fixed_labels():
        run(command)
        run(f"{command} --min-score 0.9", exit_code=2)
    assert "labeled with other settings" in capsys.readouterr().err


def test_pickled_records_keep_their_values():
    origin, identity, row = pickle.loads(Path("records.pickle").read_bytes())
    pack = semraft.open_dataset("files", "yard-pack")
    expected = pack.origin(pack.pairs[0])
    assert (origin, origin.checksums) == (expected, expected.checksums)
    assert identity.weights == fingerprint_of(semraft.load("first"))
    assert row.values == {"name": "van"}
