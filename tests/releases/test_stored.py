"""The files of each release in `fixtures/` open whole, with the values that the release itself has read."""

import csv
import json
from pathlib import Path
from statistics import mean

import pytest
import torch
from packaging.version import Version

import semraft
from semraft.data.cameras.camera_file import read_camera
from semraft.inference.revision import METHOD_REVISION
from tests.e2e import commands
from tests.e2e.jobs import run_jobs_in_this_process
from tests.releases import readings
from tests.releases.archives import FIXTURES, unpack
from tests.small_runs import run, small_adaptation

READINGS = {file.stem: json.loads(file.read_text("utf-8")) for file in sorted(FIXTURES.glob("*.json"))}
LAST_RELEASE = max(READINGS, key=lambda name: Version(name.partition("-")[0]))
SENTENCES = ("answer", "warnings", "remark", "against_remark")
"""The columns of a report's table whose wording may change."""

pytestmark = [
    pytest.mark.usefixtures("own_imports"),
    pytest.mark.filterwarnings("always::semraft.SemraftWarning"),
]


BETWEEN_OTHERS = ("0.20.0", "0.21.0")
"""CI reads their files, but leaves the training and the prediction to the releases before and after them."""


def releases_with(kind, slow=()):
    """Run a test in a copy of each fixture that holds one kind of files."""
    names = [name for name, expected in READINGS.items() if expected.get(kind)]
    cases = [pytest.param(name, marks=pytest.mark.slow if name in slow else ()) for name in names]
    return pytest.mark.parametrize("expected", cases, indirect=True)


@pytest.fixture
def expected(request, tmp_path, monkeypatch):
    """The readings of a release, whose files are in the working directory."""
    unpack(request.param, tmp_path)
    monkeypatch.chdir(tmp_path)
    return READINGS[request.param] | {"release": request.param.partition("-")[0]}


def assert_close(read, stored, tolerance, place=""):
    """Check that `read` has all values of `stored`. A later release may read further keys."""
    if isinstance(stored, dict):
        for key, value in stored.items():
            assert_close(read[key], value, tolerance, f"{place} {key}")
    elif isinstance(stored, list):
        for pair in zip(read, stored, strict=True):
            assert_close(*pair, tolerance, place)
    elif isinstance(stored, float):
        assert read == pytest.approx(stored, rel=tolerance, abs=tolerance / 10), place
    else:
        assert read == stored, place


def rows_of(table):
    return list(csv.DictReader(Path(table).read_text("utf-8").splitlines()))


def contents(folder, pattern):
    files = {file: file.read_bytes() for file in Path(folder).glob(pattern) if file.is_file()}
    assert files
    return files


def last_error(folder, split):
    """Return the endpoint error of a run's last validation on a split."""
    return [line["epe"] for line in readings.read_log(folder) if line["split"] == split][-1]


@releases_with("weights")
def test_weights_predict_the_same(expected):
    for file, stored in expected["weights"].items():
        read = readings.read_predictions(file, expected["plugins"])
        assert_close(read, {name: values for name, values in stored.items() if values}, 1e-3, file)


@releases_with("datasets")
def test_datasets_have_the_same_samples_and_classes(expected):
    for place, stored in expected["datasets"].items():
        read = readings.read_dataset(*place.split(), expected["plugins"])
        assert list(read["samples"]) == list(stored["samples"])
        assert_close(read["samples"], stored["samples"], 1e-3, place)
        assert read["classes"] == stored["classes"] or not stored["classes"]


@releases_with("runs", slow=BETWEEN_OTHERS)
def test_runs_are_reported_and_continue_with_the_same_losses(expected):
    """The losses agree only if the weights, the optimizer's state and the order of samples are restored."""
    for folder, stored in expected["runs"].items():
        assert "page" in json.loads(run(f"diagnose {folder} --json"))
        logged = readings.read_losses(folder)
        notices = commands.semraft(*stored["command"].split()).stderr
        is_earlier = expected["release"] != semraft.__version__
        assert (f"semraft {expected['release']} began" in notices) == is_earlier
        losses = readings.read_losses(folder)
        assert losses[: len(logged)] == logged
        assert len(losses) > len(logged)
        assert_close(losses, stored["losses"], 1e-2, folder)
        run(f"report {folder} --out {folder}.html")
        assert expected["release"] in Path(f"{folder}.html").read_text("utf-8")


@releases_with("studies")
def test_studies_report_the_scores_of_their_finished_runs(expected):
    for folder, stored in expected["studies"].items():
        # Up to release 0.20.0, an unfinished run was called stopped.
        states = {name: state.replace("stopped", "unfinished") for name, state in stored["states"].items()}
        assert readings.read_states(folder) == states
        run(f"report {folder} --out table.csv")
        rows = [row for row in rows_of("table.csv") if row["variant"] != "initial weights"]
        done = [name for name, state in stored["states"].items() if state == "done"]
        assert {row["variant"] for row in rows} == {name.partition("-seed")[0] for name in done}
        seeds = {name.partition("-seed")[2] for name in done}
        shared = [seed for seed in seeds if all(f"{row['variant']}-seed{seed}" in done for row in rows)]
        for row in rows:
            errors = [last_error(f"{folder}/runs/{row['variant']}-seed{n}", row["split"]) for n in shared]
            assert float(row["epe"]) == pytest.approx(mean(errors), abs=1e-3)
        if Path(f"{folder}.csv").exists():
            for row, stored_row in zip(rows, rows_of(f"{folder}.csv"), strict=True):
                scores = {key: value for key, value in stored_row.items() if key not in SENTENCES}
                assert_close(row, scores, 0)


@releases_with("studies", slow=BETWEEN_OTHERS)
def test_studies_finish_and_repeat_no_run(expected, monkeypatch):
    run_jobs_in_this_process(monkeypatch)
    for folder, stored in expected["studies"].items():
        logs = contents(folder, "runs/*/metrics.jsonl")
        # A built-in study that a later release has removed has no command, and is only reported.
        run(stored["command"] or f"report {folder}")
        assert set(readings.read_states(folder).values()) == {"done"}
        for file, before in logs.items():
            assert (file.read_bytes() == before) == (stored["states"][file.parent.name] == "done")


@releases_with("jobs")
def test_a_finished_job_is_not_overwritten(expected):
    for folder, command in expected["jobs"].items():
        before = contents(folder, "[!.]*")
        done = commands.semraft(*command.split(), check=False)
        assert contents(folder, "[!.]*") == before
        assert "--restart" in done.stderr


@releases_with("adaptations", slow=BETWEEN_OTHERS)
def test_an_adaptation_finishes_on_its_stored_targets(expected):
    torch.save(semraft.raft_small().state_dict(), "other.pt")
    for folder, command in expected["adaptations"].items():
        targets = contents(folder, "targets/**/*")
        with small_adaptation():
            refused = commands.semraft(*command.split(), "--weights", "other.pt", check=False)
            assert "other weights" in refused.stderr
            run(command)
        assert {file: file.read_bytes() for file in targets} == targets
        assert readings.read_log(folder)[-1]["step"] == 2
        assert Path(folder, "checkpoints/last.pt").exists()


@releases_with("labels", slow=BETWEEN_OTHERS)
def test_a_folder_of_labels_gives_its_objects(expected):
    for folder, frames in expected["labels"].items():
        run(f"predict {frames} --objects {folder} --out objects --formats objects --fast --workers 1")
        (table,) = Path("objects").glob("*_objects.csv")
        assert "car" in {row["class"] for row in rows_of(table)}


@releases_with("cameras")
def test_cameras_keep_their_values_and_their_sources(expected):
    for file, stored in expected["cameras"].items():
        assert_close(readings.read_camera_values(read_camera(Path(file))), stored, 1e-9, file)


@pytest.mark.parametrize("expected", [LAST_RELEASE], indirect=True)
def test_the_method_has_a_higher_revision_than_in_the_last_release(expected):
    """Every release counts as a new method, because results differ too much by processor to compare."""
    settings = json.loads(Path("job/drive_settings.json").read_text("utf-8"))["settings"]
    if expected["release"] != semraft.__version__:
        assert settings["method_revision"] < METHOD_REVISION, "raise it in src/semraft/inference/revision.py"
