"""An option either has its effect, or a notice says that it has none."""

from pathlib import Path

import numpy as np
import pytest

import semraft
from semraft.cli.main import run
from semraft.config.label_models import ObjectOptions, warn_of_unused
from semraft.data.files.pictures import write_image
from semraft.inference.jobs.job import Job

pytestmark = pytest.mark.extended

EVALUATE = "evaluate zero --dataset world --size 64 64 --pairs 1"
PREDICT = "predict frames --out out"


@pytest.fixture(autouse=True)
def frames(tmp_path, monkeypatch):
    """Write five frames, and boxes for every second one. Jobs and studies stop before their work."""

    def stop(*arguments):
        raise ValueError("stopped")

    monkeypatch.setattr(Job, "_check", stop)
    monkeypatch.setattr("semraft.studies.runner.run_study", stop)
    monkeypatch.chdir(tmp_path)
    Path("frames").mkdir()
    for number in range(5):
        write_image(Path(f"frames/{number}.png"), np.full((64, 96, 3), number, np.uint8))
    Path("boxes.txt").write_text("".join(f"{at},1,10,20,30,20,1,-1,-1,-1\n" for at in (1, 2, 3)), "utf-8")


@pytest.mark.parametrize(
    ("command", "options"),
    [
        (EVALUATE, "--fast --max-side 64 --num-updates 2 --start coarse --precision float32"),
        (EVALUATE, "--arch mine --root frames"),
        (PREDICT, "--label-table train-ids"),
        (f"{PREDICT} --objects boxes.txt", "--detect-every 2"),
        ("calibrate frames --field-of-view 80", "--label-table train-ids"),
        ("adapt frames --out out --objects detect", "--objects-start 1"),
        ("submit sintel frames --out out --objects detect", "--detect-every 2"),
        ("study run smoke", "--seed 0"),
        ("convert small out.txt", "--mix-frac 0.5"),
        ("data synthesize frames --layout kitti", "--frames 3"),
        ("data synthesize out.txt --layout video", "--train 3 --val 3"),
    ],
)
def test_an_option_without_an_effect_is_named(command, options, capsys):
    run(command.split())
    assert "has no effect" not in capsys.readouterr().err
    run(f"{command} {options}".split())
    notices = capsys.readouterr().err
    assert all(f"{word} has no effect" in notices for word in options.split() if word.startswith("--"))


def test_held_out_pairs_are_not_scored_in_place_of_the_test_split(capsys):
    assert run(["evaluate", "zero", "--dataset", "camvid", "--held-out", "0.5", "--split", "test"]) == 2
    assert "--split test" in capsys.readouterr().err


def test_an_option_that_one_of_several_sources_reads_is_not_reported():
    warn_of_unused(ObjectOptions(objects_start=1, detect_every=2), "detect", "boxes.txt", is_tracked=True)


def test_python_arguments_without_an_effect_are_named():
    options = ObjectOptions(min_score=0.5)
    with pytest.warns(semraft.SemraftWarning, match="min_score"):
        semraft.evaluate("zero", "world", size=(64, 64), pairs=1, object_options=options)
    with pytest.raises(ValueError, match="label_model"):
        semraft.predict_files(
            semraft.raft_tiny(), "absent", "out", label_model="mine", object_options=options
        )


@pytest.mark.parametrize(
    ("mode", "is_reported"), [("--independent", True), ("--independent --every 2", False), ("", False)]
)
def test_frames_to_which_no_objects_are_carried_are_reported(mode, is_reported, capsys):
    run(f"{PREDICT} --objects boxes.txt --objects-step 2 {mode}".split())
    notices = capsys.readouterr().err
    assert "stopped" in notices
    assert ("frames get no objects" in notices) == is_reported


def test_a_dash_stands_for_standard_output(capsys):
    assert run(f"{EVALUATE} --per-sample -".split()) == 0
    printed = capsys.readouterr().out
    assert run(f"{EVALUATE} --per-sample rows.csv".split()) == 0
    assert printed == Path("rows.csv").read_text("utf-8")
    assert run(f"{EVALUATE} --per-sample - --json -".split()) == 2
    assert not Path("-").exists()
