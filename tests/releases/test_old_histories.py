"""The histories of weights, the code of plugins and the times of runs of earlier releases are read."""

import json
import pickle
import shutil
from pathlib import Path

import pytest

import semraft
from semraft.evaluation.training_overlap import training_overlap
from semraft.results.diagnosis.record import read_record
from semraft.runs.study_layout import read_inputs
from semraft.runs.times import read_times
from tests.e2e.jobs import run_jobs_in_this_process
from tests.releases.stored import assert_pickled_fields_are_restored, assert_same_losses, files_of, read_json
from tests.releases.write_files import run
from tests.releases.write_histories import NEIGHBOR, SCENES, TRAIN, WEIGHTS, WITH_TERM

pytestmark = [files_of("histories"), pytest.mark.usefixtures("in_a_copy", "own_imports")]


@pytest.mark.parametrize("weights", WEIGHTS)
def test_weights_recognize_their_training_scenes_also_after_a_conversion(weights):
    training, validation = (semraft.open_dataset("files", "yard", split) for split in ("train", "val"))
    run(f"convert {weights} again.safetensors")
    assert SCENES[0].encode() not in Path("again.safetensors").read_bytes()
    for file in (weights, "again.safetensors"):
        assert "2 of the 2 scored pairs" in training_overlap(file, training, Path("yard"))
        assert not training_overlap(file, validation, Path("yard"))


def test_a_run_resumes_with_its_plugin_and_continues_its_records(capsys):
    environment = read_json("stopped/environment.json")
    assert environment["plugins"][0]["code"].keys() == {".", "core/term_scale.py"}
    assert environment["history"][0]["data"]["train"] == "files"
    assert environment["data"]["required"]["train"] == ["labels1"]
    assert environment["data"]["train"][0]["files"]["sizes"]
    assert environment["data"]["trained_scenes"][0]["scenes"] == [f"files/{one}" for one in SCENES[:2]]
    before = read_times(Path("stopped"))["seconds"]
    run("train --resume stopped --plugin parts/term.py")
    assert "changed" not in capsys.readouterr().err
    assert_same_losses("stopped", "finished")
    assert all(read_times(Path("stopped"))["seconds"][name] >= seconds for name, seconds in before.items())
    record = read_record(Path("stopped"))
    assert record.pulse.known("checked_samples")[0].tolist() == [1, 2]
    assert record.health.known("pixels_smoothness")[0][0] == 1
    assert json.loads(run("diagnose stopped --against finished --json"))["page"]


def test_a_run_notices_an_edited_neighbor(capsys):
    Path(NEIGHBOR).write_text("SCALE = 2", "utf-8")
    run("train --resume stopped --plugin parts/term.py")
    assert "core/term_scale.py" in capsys.readouterr().err


def test_a_new_run_from_a_copy_of_the_weights_is_another_seed():
    assert read_json("finished/environment.json")["initial_tensors"]
    shutil.copy("copied.pt", "moved.pt")
    run(f"{TRAIN} {WITH_TERM} --weights moved.pt --seed 1 --output new")
    printed = run("report finished new --out report.html")
    assert "from published.safetensors" in printed
    assert "version" not in printed


def test_a_study_keeps_its_inputs_and_takes_a_seed(monkeypatch):
    run_jobs_in_this_process(monkeypatch)
    required = read_inputs(Path("study"))["required"]
    assert {"changes", "versions"} <= read_json("study/summary.json").keys()
    run("study run scaled.py --out study --seeds 0 1")
    summary = read_json("study/summary.json")
    assert (summary["variants"], summary["versions"], summary["changes"]) == ({"base": [0, 1]}, [], [])
    assert read_inputs(Path("study"))["required"] == required


def test_pickles_keep_their_unread_files_and_their_cars(written, monkeypatch):
    monkeypatch.chdir(written)
    dataset, options, hints, car = pickle.loads(Path("records.pickle").read_bytes())
    assert dataset[0].labels1 is None
    assert (len(dataset), len(dataset._listed)) == (1, 2)
    assert options == semraft.SceneOptions(car_shape=False)
    assert (hints.classes, hints.dropped.sum(), hints.memory) == (("car",), 2, None)
    assert (car.state.tolist(), car.support) == ([0, 1, 2], 12.5)


def test_the_pickled_dataclasses_keep_their_fields():
    assert_pickled_fields_are_restored()
