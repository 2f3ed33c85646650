"""`semraft adapt` on small rendered drives."""

import csv
import json
from unittest.mock import Mock

import cv2
import numpy as np
import pytest
import torch

import semraft
from semraft.adaptation import adapt as module
from semraft.adaptation import frames, targets
from semraft.cli.main import run
from semraft.config import changed, load_config
from semraft.config.formats import FORMATS
from semraft.config.recipes import RECIPES, Recipe, retaining_start
from semraft.data.files.pictures import read_ids, write_ids, write_mask
from semraft.data.frames import FramePairs
from semraft.data.labels.class_table import COMMON
from semraft.sequence.clips import Clip
from semraft.sequence.job_options import JobOptions
from tests.unit.sequence.drives import SIZE, drive_frames, drive_pairs, write_folder

pytestmark = pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")


@pytest.fixture(autouse=True)
def short_drives_suffice(monkeypatch):
    for owner in (module, targets):
        monkeypatch.setattr(owner, "MIN_PAIRS", 5)
    data = {"validation_pairs": 2, "workers": 0, "world": {"size": (64, 96)}}
    quick = changed(RECIPES["files-adapt"].config, data=data, num_updates=2, validation_updates=2)
    monkeypatch.setitem(RECIPES, "files-adapt", Recipe("", quick))


def rows_of(out):
    return list(csv.DictReader((out / "targets/pairs.csv").read_text().splitlines()))


@pytest.mark.extended
def test_a_drive_becomes_a_run_that_resumes(tmp_path, capsys):
    drive, masks, out = write_folder(tmp_path / "drive", drive_frames()), tmp_path / "masks", tmp_path / "run"
    masks.mkdir()
    mask = np.zeros(SIZE, bool)
    mask[40:60, 70:100] = True
    for frame in drive.iterdir():
        write_mask(masks / frame.name, mask)
    command = ["adapt", str(drive), "--out", str(out), "--steps", "3", "--objects", str(masks)]
    assert run([*command, "--max-minutes", "0"]) == 75
    made = {path: path.stat().st_mtime_ns for path in (out / "targets").rglob("*.png")}
    assert run(command) == 0
    assert made == {path: path.stat().st_mtime_ns for path in (out / "targets").rglob("*.png")}
    printed = capsys.readouterr()
    assert "held-out pairs: Fl" in printed.out
    assert "raft-small" in printed.err
    assert "no better" in printed.err
    config = load_config(out / "config.json")
    assert (config.data.crop, [term.name for term in config.loss.terms]) == (SIZE, ["signed-distance"])
    assert not np.array_equal(*(next(semraft.load(one).parameters()).detach() for one in (out, None)))

    sample, truth = semraft.open_dataset("files", out / "targets")[1], drive_pairs()[1].sample
    assert np.array_equal(sample.image2, truth.image2)
    assert np.array_equal(sample.labels2, np.where(mask, 10, 3))
    assert np.median(np.linalg.norm(sample.flow - truth.flow, axis=2)[sample.valid & truth.valid]) < 0.5
    assert [row["split"] for row in rows_of(out)][-4:] == ["train", "val", "val", "val"]

    assert run(command[:-2]) == 2
    assert "other objects" in capsys.readouterr().err


@pytest.mark.extended
def test_a_standing_camera_is_rejected(tmp_path, capsys):
    drive = write_folder(tmp_path / "drive", drive_frames()[:1] * 7)
    assert run(["adapt", str(drive), "--out", str(tmp_path / "run")]) == 2
    assert "6 show a standing camera" in capsys.readouterr().err
    assert not (tmp_path / "run/config.json").exists()


def test_unsuitable_arguments_are_rejected_before_any_work(tmp_path):
    short, drive = (write_folder(tmp_path / f"{n}", [np.zeros((64, 64, 3), "u1")] * n) for n in (4, 7))
    for arguments, options, named in (
        ((short, tmp_path / "run"), {}, "3 pairs"),
        ((drive, short), {}, "not empty"),
        ((drive, drive / "run"), {}, "inside"),
        ((drive, tmp_path / "run"), {"steps": -1}, "steps"),
        ((drive, tmp_path / "run"), {"objects": ["a", "b"]}, "objects"),
    ):
        with pytest.raises(ValueError, match=named):
            semraft.adapt(*arguments, **options)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["4", "7"]
    assert len(list(short.iterdir())) == 4


def test_long_drives_are_sampled_evenly_in_stretches():
    clips = [FramePairs(frames=n, count=n, lengths=parts) for n, parts in ((500, []), (100, [60, 40]))]
    first, second = frames.choose_stretches(clips, 600)
    assert [at for _, pairs in first for at in pairs] == list(range(500))
    assert [(of, pairs.start, pairs.stop) for of, pairs in second][2:4] == [(0, 50, 60), (1, 60, 85)]
    first, second = frames.choose_stretches(clips, 120)
    assert [pairs.start for _, pairs in first + second] == [0, 125, 250, 375, 0]


def test_copies_are_reduced_and_keep_their_gaps_and_objects(tmp_path, monkeypatch):
    monkeypatch.setattr(frames, "MAX_SIDE_PX", 80)
    drive = write_folder(tmp_path / "drive", [np.full((96, 160, 3), 10 * n, "u1") for n in range(8)])
    (masks := tmp_path / "masks").mkdir()
    for number in range(8):
        write_ids(
            masks / f"f{number}.png",
            np.pad(np.full((20, 20), 255, "u1"), ((0, 76), (10 * number, 140 - 10 * number))),
        )
    clip, stretches = Clip([drive], JobOptions(out=tmp_path)), [(0, range(2)), (0, range(5, 6))]
    frames.copy_frames(
        clip, stretches, tmp_path / "out", str(masks), semraft.ObjectOptions(), torch.device("cpu")
    )
    (folder,) = (tmp_path / "out").iterdir()
    copies = {int(path.stem): cv2.imread(str(path)) for path in sorted(folder.glob("frames/*"))}
    assert {number: image.mean() for number, image in copies.items()} == {2: 0, 3: 10, 4: 20, 6: 50, 7: 60}
    assert copies[2].shape == (48, 80, 3)
    assert np.flatnonzero(cv2.imread(str(folder / "labels/instances/000006.png"), -1)[0])[0] == 25


@pytest.mark.parametrize(
    ("held_out", "synthetic", "doubt"),
    [(10, 15, ""), (19.5, 10, "no better"), (10, 19.5, "other scenes"), (None, 20, "no better")],
)
def test_a_result_that_is_no_better_is_reported(tmp_path, recwarn, held_out, synthetic, doubt):
    scores = (
        (0, "files-val", 20),
        (0, "world-val", 20),
        (9, "files-val", held_out),
        (9, "world-val", synthetic),
    )
    lines = (json.dumps({"step": step, "split": split, "epe": 1, "fl": fl}) for step, split, fl in scores)
    (tmp_path / "metrics.jsonl").write_text("\n".join(lines) + "\n")
    result = module._judge(tmp_path)
    assert result.synthetic_fl == (20, synthetic)
    assert doubt in result.doubt
    assert [str(warning.message) for warning in recwarn] == ([result.doubt] if doubt else [])


@pytest.mark.parametrize("steps", [10, 3000])
def test_the_average_keeps_the_same_part_of_the_start_in_any_run(steps):
    optim = retaining_start(RECIPES["files-adapt"].config, steps).optim
    assert optim.ema**optim.steps == pytest.approx(0.3, abs=0.01)


def test_only_confident_pixels_become_targets(tmp_path):
    (folder := tmp_path / "flow").mkdir()
    confidence = np.tile(np.uint8([20, 140, 170, 250]), (8, 4))
    flow = np.full((8, 16, 2), 3, "f4")
    semraft.write_flow(folder / f"000001{FORMATS['kitti'].ending}", flow, encoding="kitti")
    cv2.imwrite(str(folder / f"000001{FORMATS['confidence'].ending}"), confidence)
    assert targets._read_target(tmp_path, tmp_path / "frames/000001.png").is_moving
    np.testing.assert_array_equal(cv2.imread(str(folder / "000001_valid.png"), 0) > 0, confidence > 160)


@pytest.mark.extended
def test_the_training_starts_from_the_given_weights(tmp_path, monkeypatch):
    started = []
    monkeypatch.setattr(module, "load", lambda weights, device: semraft.load())
    monkeypatch.setattr(module.api, "train", lambda config, run, **options: started.append(options))
    monkeypatch.setattr(module, "_judge", module.Adaptation)
    semraft.adapt(write_folder(tmp_path / "drive", drive_frames()), tmp_path / "run", "mine.pt", seed=3)
    assert [(one["model"]["weights"], one["seed"]) for one in started] == [("mine.pt", 3)]


def test_a_standing_camera_gets_at_most_a_fifth_of_the_pairs(tmp_path, monkeypatch):
    def read_target(root, frame):
        return targets._Target([frame.name] * 6, "drive", is_moving=int(frame.stem) < 20)

    (tmp_path / "000/0/frames").mkdir(parents=True)
    for number in range(60):
        (tmp_path / f"000/0/frames/{number:06d}.png").touch()
    monkeypatch.setattr(targets, "predict_files", lambda *_, **__: Mock(written=60))
    monkeypatch.setattr(targets, "_read_target", read_target)
    targets.write_targets(semraft.raft_tiny(), tmp_path, fast=True)
    kept = [
        int(row["image1"][:6]) for row in csv.DictReader((tmp_path / "pairs.csv").read_text().splitlines())
    ]
    assert kept[:20] == list(range(20))
    assert len(kept) == 25
    assert kept[-1] > 45


def test_people_stay_people_and_unknown_objects_become_cars(tmp_path):
    ids = np.repeat(np.int32([[0, 1, 2]]), 2, axis=0)
    found = semraft.Instances(ids, classes=("person", "kangaroo"))
    frames._write_labels(tmp_path, 1, found, (3, 2))
    expected = [255, COMMON["person"], COMMON["car"]]
    assert read_ids(tmp_path / "classes/000001.png")[0].tolist() == expected
