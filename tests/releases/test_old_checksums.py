"""The checksums, own classes' scores and extended studies of earlier releases keep their meaning."""

import pickle
import shutil
from pathlib import Path

import numpy as np
import pytest

import semraft
from semraft.cli.demo_drive import describe_drive
from semraft.runs.pair_scores import read_pair_scores
from semraft.training.records.release import release_of_study
from tests.e2e.jobs import run_jobs_in_this_process
from tests.releases.stored import files_of, last_checkpoint, read_json
from tests.releases.write_checksums import RUNS
from tests.releases.write_files import run

pytestmark = [files_of("checksums"), pytest.mark.usefixtures("in_a_copy")]


@pytest.mark.parametrize("name", [*RUNS, "saving"])
def test_a_run_on_unchanged_ground_truth_resumes(name):
    assert all(read_json(f"{name}/environment.json")["data"]["training_truth"].values())
    assert Path(name, "saving.flag").exists() == (name == "saving")
    run(f"train --resume {name} {'--plugin computed.py' * (name == 'on-plugin')}")
    assert last_checkpoint(name)["step"] == 2
    assert not Path(name, "saving.flag").exists()


@pytest.mark.parametrize(
    "options", ["on-files", "on-pack --data.root yard", "on-plugin --plugin computed.py"]
)
def test_changed_ground_truth_is_noticed(options, capsys):
    semraft.write_flow("yard/1.flo", np.zeros((64, 72, 2), np.float32))
    np.save("shift.npy", np.float32(2))
    run(f"train --resume {options}", exit_code=2)
    assert "changed ground truth" in capsys.readouterr().err


def test_an_extended_study_without_checkpoints_repeats_no_run_and_takes_a_seed(monkeypatch):
    run_jobs_in_this_process(monkeypatch)
    stored = read_json("study/study.json")
    (before,) = read_json("study/summary.json")["verdict"]["results"]
    done = {file: file.read_bytes() for file in Path("study").rglob("metrics.jsonl")}
    shutil.rmtree("study/runs/more-seed0/checkpoints")
    run("study run yard.py --out study")
    assert before["weighted"]
    assert read_json("study/summary.json")["verdict"]["results"][0]["weighted"] == before["weighted"]
    run("study run yard.py --out study --seeds 0 1")
    assert {file: file.read_bytes() for file in done} == done
    assert read_json("study/study.json")["extensions"] == stored["extensions"] == [1]
    assert read_json("study/runs/base-seed1/environment.json")["release"] == stored["release"]
    assert release_of_study(Path("study")) == stored["release"]
    old, new = (read_pair_scores(Path(f"study/runs/base-seed{seed}"), 3).names for seed in (0, 1))
    assert {"epe_forklift", "epe_native_boundary"} <= set(old) <= set(new)


def test_pickles_keep_their_checksums_heads_and_classes():
    dataset, origin, model, scores = pickle.loads(Path("yard.pickle").read_bytes())
    assert origin.checksums["flow"] == dataset.origin(dataset.pairs[0]).checksums["flow"]
    again = semraft.evaluate(model, dataset, num_updates=1)
    assert again.native_classes == scores.native_classes
    assert again.metrics["epe_forklift"] == pytest.approx(scores.metrics["epe_forklift"], rel=1e-3)
    assert semraft.estimate(model, dataset[0].image1, dataset[0].image2, 1).occluded1.shape == (64, 72)


def test_converted_masks_are_recognized_as_unedited():
    digests = read_json("labelme/converted-labels/masks.json")
    for table in Path("labelme").glob("*.csv"):
        table.unlink()
    run("data describe labelme")
    assert read_json("labelme/converted-labels/masks.json") == digests


def test_the_scores_of_a_demo_are_read():
    Path("scores.json").write_text('{"pairs": 30, "epe_px": 0.75, "dis_epe_px": 2.5}', "utf-8")
    assert all(figure in describe_drive(Path()) for figure in ("30", "0.75", "2.50"))
