"""`semraft adapt` on small rendered drives."""

import csv
import json
from unittest.mock import Mock

import cv2
import numpy as np
import pytest

import semraft
from semraft.cli import adapt_command, camera_options
from semraft.cli.command_help import list_arguments
from semraft.cli.main import run
from semraft.cli.predict_command import predict
from semraft.config import changed, load_config
from semraft.config.formats import FORMATS
from semraft.config.label_models import ObjectOptions
from semraft.config.recipes import RECIPES, Recipe, retaining_start
from semraft.data.cameras.camera_file import write_camera
from semraft.data.files.masks import write_mask
from semraft.data.files.pictures import read_ids, write_ids
from semraft.data.frames import FramePairs, frame_pairs
from semraft.data.labels.class_table import COMMON
from semraft.inference import drive_targets
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.clips import Clip
from semraft.inference.stream.feed import Feed
from semraft.inference.targets import frames, targets
from semraft.storage.spreadsheet import format_csv
from semraft.training import adaptation as module
from tests.documented import accepted_parameters
from tests.unit.data.frames.clips import frame as panned_frame
from tests.unit.data.frames.clips import write_clip
from tests.unit.inference.jobs.drives import SIZE, drive_frames, drive_pairs, write_folder

pytestmark = pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")


@pytest.fixture(autouse=True)
def short_drives_suffice(monkeypatch):
    for owner in (module, drive_targets, targets):
        monkeypatch.setattr(owner, "MIN_PAIRS", 5)
    data = {"validation_pairs": 2, "workers": 0, "world": {"size": (64, 96)}}
    quick = changed(RECIPES["files-adapt"].config, data=data, num_updates=2, validation_updates=2)
    monkeypatch.setitem(RECIPES, "files-adapt", Recipe("", quick))


def rows_of(out):
    return list(csv.DictReader((out / "targets/pairs.csv").read_text("utf-8").splitlines()))


@pytest.mark.slow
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
    assert "no better" in printed.err
    assert "two splits" not in printed.err
    assert "--known-speed" not in printed.err
    config = load_config(out / "config.json")
    assert (config.data.crop, [term.name for term in config.loss.terms]) == (SIZE, ["signed-distance"])
    assert not np.array_equal(*(next(semraft.load(one).parameters()).detach() for one in (out, None)))

    sample, truth = semraft.open_dataset("files", out / "targets")[1], drive_pairs()[1].sample
    assert np.array_equal(sample.image2, truth.image2)
    assert np.array_equal(sample.labels2, np.where(mask, 10, 3))
    assert np.median(np.linalg.norm(sample.flow - truth.flow, axis=2)[sample.valid & truth.valid]) < 0.5
    assert [row["split"] for row in rows_of(out)] == 3 * ["train"] + ["val"]

    assert run(command[:-2]) == 2
    assert "other objects" in capsys.readouterr().err


@pytest.mark.extended
def test_a_standing_camera_is_rejected(tmp_path, capsys, rng):
    tiles = np.kron(rng.integers(40, 200, (12, 20, 3)), np.ones((16, 16, 1)))
    noisy = tiles + rng.normal(0, 3, (19, *tiles.shape))
    drive = write_folder(tmp_path / "drive", noisy.clip(0, 255).astype(np.uint8))
    assert run(["adapt", str(drive), "--out", str(tmp_path / "run")]) == 2
    assert "18 show a stationary camera" in capsys.readouterr().err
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
    assert [at for _, start, stop in first for at in range(start, stop)] == list(range(500))
    assert second[2:4] == [(0, 50, 60), (1, 60, 85)]
    first, second = frames.choose_stretches(clips, 120)
    assert [stretch.start for stretch in first + second] == [0, 125, 250, 375, 0]


def test_copies_are_reduced_and_keep_their_gaps_times_and_objects(tmp_path, monkeypatch):
    monkeypatch.setattr(frames, "MAX_SIDE_PX", 80)
    drive = write_folder(tmp_path / "drive", [np.full((96, 160, 3), 10 * n, "u1") for n in range(8)])
    (masks := tmp_path / "masks").mkdir()
    for number in range(8):
        write_ids(
            masks / f"f{number}.png",
            np.pad(np.full((20, 20), 255, "u1"), ((0, 76), (10 * number, 140 - 10 * number))),
        )
    clip = Clip([drive], JobOptions(out=tmp_path, frames_per_s=4.0))
    stretches = [frames.Stretch(0, 0, 2), frames.Stretch(0, 5, 6)]
    frames.copy_frames(frames.Drive(clip, stretches, str(masks)), tmp_path / "out")
    (folder,) = (tmp_path / "out").iterdir()
    copies = {int(path.stem): cv2.imread(str(path)) for path in sorted(folder.glob("frames/*"))}
    assert {number: image.mean() for number, image in copies.items()} == {2: 0, 3: 10, 4: 20, 6: 50, 7: 60}
    assert copies[2].shape == (48, 80, 3)
    assert np.flatnonzero(cv2.imread(str(folder / "labels/instances/000006.png"), -1)[0])[0] == 25
    times = [(pair.time_s, pair.duration_s) for pair in frame_pairs([folder / "frames"]).pairs]
    assert times == [(0, 0.25), (0.25, 0.25), (1.25, 0.25)]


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
    assert targets._write_valid_mask(tmp_path, "000001") == pytest.approx(18**0.5)
    np.testing.assert_array_equal(cv2.imread(str(folder / "000001_valid.png"), 0) > 0, confidence > 160)


@pytest.mark.extended
def test_the_training_starts_from_the_given_weights(tmp_path, monkeypatch):
    started = []
    monkeypatch.setattr(module, "load", lambda weights, device: semraft.load())
    monkeypatch.setattr(module.api, "train", lambda config, run, **options: started.append(options))
    monkeypatch.setattr(module, "_judge", module.Adaptation)
    semraft.adapt(write_folder(tmp_path / "drive", drive_frames()), tmp_path / "run", "mine.pt", seed=3)
    assert [(one["model"]["weights"], one["seed"]) for one in started] == [("mine.pt", 3)]


def write_refined(folder, statuses, flow_px=3.0):
    """Write confident flow as a job does for a folder of copies, given the status of each pair's name."""
    (folder / "flow").mkdir(parents=True, exist_ok=True)
    for name in statuses:
        flow = np.full((4, 8, 2), flow_px, "f4")
        semraft.write_flow(folder / f"flow/{name}{FORMATS['kitti'].ending}", flow, encoding="kitti")
        write_ids(folder / f"flow/{name}{FORMATS['confidence'].ending}", np.full((4, 8), 255, "u1"))
    (folder / "flow/frames_pairs.csv").write_text(format_csv([("name", "status"), *statuses.items()]))


def test_the_status_decides_and_a_standing_camera_gets_at_most_a_fifth_of_the_pairs(tmp_path, caplog):
    """All pairs have large and confident flow, as when traffic passes a stationary camera."""
    caplog.set_level("INFO", "semraft")
    statuses = 19 * ["driving"] + ["unknown", "cut", "repeated", "not rigid"] + 40 * ["standing"]
    folder = tmp_path / "targets/000/0"
    names = [file.stem for file in sorted(write_numbered(folder / "frames", range(64)).iterdir())]
    write_refined(folder, dict(zip(names, statuses, strict=False)))
    targets.write_tables(tmp_path / "targets", [folder])
    kept = [int(row["image1"][-10:-4]) for row in rows_of(tmp_path)]
    assert kept == [*range(20), 23, 31, 39, 47, 55]
    assert "2 have no reliable flow, 40 show a stationary camera, 1 repeat" in caplog.text
    write_refined(folder, dict.fromkeys(names[:9], "driving"), flow_px=0.5)
    with pytest.raises(ValueError, match="9 hardly move"):
        targets.write_tables(tmp_path / "targets", [folder])


def test_people_stay_people_and_unknown_objects_become_cars(tmp_path):
    ids = np.repeat(np.int32([[0, 1, 2]]), 2, axis=0)
    found = semraft.Instances(ids, classes=("person", "kangaroo"))
    frames._write_labels(tmp_path, 1, found, (3, 2))
    expected = [255, COMMON["person"], COMMON["car"]]
    assert read_ids(tmp_path / "classes/000001.png")[0].tolist() == expected


@pytest.fixture
def jobs(monkeypatch):
    """Replace the refinement by confident flow, and collect the options of each job."""
    started = []

    def run_jobs(network, inputs, options):
        started.append(options)
        write_refined(options.out.parent, {pair.name: "driving" for pair in frame_pairs(inputs).pairs})
        return ()

    network = semraft.load()
    monkeypatch.setattr(module, "load", lambda weights, device: network)
    monkeypatch.setattr(targets, "run_jobs", run_jobs)
    return started


def write_numbered(folder, numbers):
    """Write frames whose gray level is their number."""
    folder.mkdir(parents=True)
    for number in numbers:
        cv2.imwrite(str(folder / f"{number:06d}.png"), np.full((32, 48, 3), number, "u1"))
    return folder


@pytest.mark.extended
@pytest.mark.parametrize("as_one_input", [True, False])
def test_no_camera_trains_on_a_held_out_moment(tmp_path, jobs, as_one_input):
    """The right camera starts later, lacks a frame, and gets other stretches."""
    left = write_numbered(tmp_path / "drive/left", range(80))
    right = write_numbered(tmp_path / "drive/right", [*range(7, 50), *range(51, 80)])
    out = tmp_path / "run"
    semraft.adapt(tmp_path / "drive" if as_one_input else [left, right], out, steps=0, pairs=110)
    moments = {"train": set(), "val": set()}
    for row in rows_of(out):
        moments[row["split"]].add(cv2.imread(str(out / "targets" / row["image1"]))[0, 0, 0])
    assert not moments["train"] & moments["val"]
    assert len({row["scene"] for row in rows_of(out)}) == 4


@pytest.mark.extended
def test_the_targets_keep_their_pairs_on_a_device_with_another_default(tmp_path, jobs, monkeypatch):
    drive, out = write_numbered(tmp_path / "drive", range(60)), tmp_path / "run"
    monkeypatch.setattr(drive_targets, "CPU_PAIRS", 20)
    semraft.adapt(drive, out, steps=0)
    monkeypatch.setattr(drive_targets, "CPU_PAIRS", drive_targets.GPU_PAIRS)
    semraft.adapt(drive, out, steps=0)
    assert (len(jobs), len(rows_of(out))) == (1, 49)  # One pair separates the splits.
    with pytest.raises(ValueError, match="other pairs"):
        semraft.adapt(drive, out, steps=0, pairs=60)


@pytest.mark.extended
def test_labels_are_recognized_by_their_content(tmp_path, jobs):
    def write_labels(folder, left):
        folder.mkdir(parents=True, exist_ok=True)
        for number in range(8):
            (folder / f"{number:06d}.txt").write_text(f"2 {left if number == 5 else 0.5} 0.5 0.3 0.3\n")
        return folder

    drive, out = write_numbered(tmp_path / "drive", range(8)), tmp_path / "run"
    semraft.adapt(drive, out, steps=0, objects=write_labels(tmp_path / "detr/labels", 0.5))
    semraft.adapt(drive, out, steps=0, objects=write_labels(tmp_path / "moved", 0.5))
    for changed_labels in ("mine/labels", "detr/labels"):
        with pytest.raises(ValueError, match="other objects"):
            semraft.adapt(drive, out, steps=0, objects=write_labels(tmp_path / changed_labels, 0.4))
    with pytest.raises(ValueError, match="other objects"):
        semraft.adapt(
            drive, out, steps=0, objects=tmp_path / "moved", object_options=ObjectOptions(min_score=0.1)
        )
    assert len(jobs) == 1


def test_the_mask_model_is_accepted_if_any_drive_is_detected(tmp_path, monkeypatch):
    adapt = Mock(return_value=module.Adaptation(tmp_path))
    monkeypatch.setattr(module, "adapt", adapt)
    command = f"adapt a b --out {tmp_path} --mask-model none --objects ./masks".split()
    assert run([*command, "detect"]) == 0
    assert adapt.call_args.kwargs["objects"] == ("./masks", "detect")
    assert run([*command, "./others"]) == 2


@pytest.mark.extended
def test_every_nth_frame_of_a_folder_is_used(tmp_path, jobs):
    drive, out = write_numbered(tmp_path / "drive", range(20)), tmp_path / "run"
    command = f"adapt {drive} --out {out} --steps 0 --every 3".split()
    assert run([*command, "--frames-per-s", "30"]) == 0
    pairs = list(frame_pairs([out / "targets/000/0-48x32/frames"]).pairs)
    assert [(pair.image2.max(), pair.duration_s) for pair in pairs] == [(n, 0.1) for n in range(3, 20, 3)]
    assert run(command) == 2


@pytest.mark.extended
def test_the_mask_reaches_the_targets_and_can_be_corrected_until_they_are_made(tmp_path, capsys):
    drive, out = write_folder(tmp_path / "drive", drive_frames()), tmp_path / "run"
    hood = np.zeros(SIZE, bool)
    hood[-12:] = True
    write_mask(tmp_path / "hood.png", hood)
    write_mask(tmp_path / "square.png", hood[:, : SIZE[0]])
    command = f"adapt {drive} --out {out} --steps 0".split()
    assert run([*command, "--mask", str(tmp_path / "square.png")]) == 2
    assert run([*command, "--mask", str(tmp_path / "hood.png")]) == 0
    flow = semraft.open_dataset("files", out / "targets")[1].flow
    assert not flow[hood].any()
    assert np.abs(flow[-20:-14]).mean() > 1
    capsys.readouterr()
    assert run(command) == 2
    assert "--mask" in capsys.readouterr().err


@pytest.mark.extended
@pytest.mark.parametrize(
    "lens", ["--intrinsics 40 44 23.5 15.5", "--camera", "--field-of-view 110 --fisheye"]
)
def test_the_reduced_copies_are_refined_with_the_camera_of_the_drive(tmp_path, monkeypatch, lens):
    """The half-sized copies have half of the focal lengths that `predict` uses for the frames themselves."""
    cameras = []

    def use_camera(steps, camera):
        cameras.append(camera)
        raise KeyboardInterrupt

    monkeypatch.setattr(frames, "MAX_SIDE_PX", 24)
    monkeypatch.setattr("semraft.inference.jobs.pipeline.MIN_SIZE_PX", 16)  # No pair is predicted.
    monkeypatch.setattr(Feed, "use_camera", use_camera)
    drive = write_numbered(tmp_path / "drive", range(8))
    if lens == "--camera":
        matrix = np.array([[120, 0, 71.5], [0, 132, 47.5], [0, 0, 1]])
        write_camera(tmp_path / "camera.yaml", semraft.Camera(size=(96, 144), intrinsics=matrix))
        lens += f" {tmp_path / 'camera.yaml'}"
    for command in ("predict", "adapt"):
        assert run(f"{command} {drive} --out {tmp_path / command} {lens} --camera-height 2".split()) == 1
    whole, half = cameras
    assert (half.size, half.model, half.height_m) == ((16, 24), whole.model, 2)
    np.testing.assert_allclose(half.intrinsics.diagonal()[:2], whole.intrinsics.diagonal()[:2] / 2)
    np.testing.assert_allclose(half.intrinsics[:2, 2], (11.5, 7.5))


def test_adapt_has_every_option_that_describes_the_camera_for_predict():
    of_camera = list_arguments(camera_options.CameraOptions).keys() | {"track"}
    assert of_camera <= list_arguments(adapt_command.adapt).keys() & list_arguments(predict).keys()
    assert {name.replace("-", "_") for name in of_camera} <= set(accepted_parameters(semraft.adapt))


@pytest.mark.extended
@pytest.mark.parametrize("changed_file", ["000003.bmp", "times.txt"])
def test_a_drive_is_recognized_by_its_content(tmp_path, jobs, changed_file):
    (drive := tmp_path / "drive").mkdir()
    for number in range(8):
        cv2.imwrite(str(drive / f"{number:06d}.bmp"), np.full((32, 48, 3), number, "u1"))
    (drive / "times.txt").write_text("\n".join(f"0.{number}" for number in range(8)))
    semraft.adapt(drive, tmp_path / "run", steps=0)
    drive = drive.rename(tmp_path / "moved")
    semraft.adapt(drive, tmp_path / "run", steps=0)
    (drive / changed_file).write_bytes((drive / changed_file).read_bytes()[:-1] + b"9")
    with pytest.raises(ValueError, match="was started with other"):
        semraft.adapt(drive, tmp_path / "run", steps=0)


@pytest.mark.extended
def test_a_drive_can_be_added_if_too_few_pairs_were_usable(tmp_path, jobs, monkeypatch):
    monkeypatch.setattr(targets, "MIN_PAIRS", 10)
    drives = [write_numbered(tmp_path / name, range(8)) for name in "ab"]
    with pytest.raises(ValueError, match="add drives"):
        semraft.adapt(drives[0], tmp_path / "runs/mine", steps=0)
    assert sorted(tmp_path.iterdir()) == drives
    semraft.adapt(drives, tmp_path / "runs/mine", steps=0)
    assert len(rows_of(tmp_path / "runs/mine")) == 12


@pytest.mark.extended
def test_a_run_in_a_folder_of_videos_resumes(tmp_path, jobs):
    write_clip(tmp_path / "a.mp4", [panned_frame(number) for number in range(8)])
    for _ in range(2):
        semraft.adapt(tmp_path, tmp_path / "run", steps=0)
    assert (len(jobs), len(rows_of(tmp_path / "run"))) == (1, 6)
