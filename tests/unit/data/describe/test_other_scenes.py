"""Ground truth stays in its scene, although all scenes number their frames alike."""

import cProfile
import pstats
from pathlib import Path

import numpy as np
import pytest

from semraft.data.describe.kinds import Kind
from semraft.data.describe.pairing import families_of
from tests.unit.data.describe.tables import MASK, describe
from tests.unit.data.streets import HEIGHT, WIDTH, frame, save

LAYOUTS = "{kind}/{scene}/{k:03}.png", "{scene}/{kind}/{k:03}.png"


def assert_own_frames(layout, frames, flows):
    """Assert that each flow file gets its own frame or none, given the number of files of each scene."""
    images, files = (
        {(scene, k): Path(layout.format(kind=kind, scene=scene, k=k)) for scene in n for k in range(n[scene])}
        for kind, n in (("images", frames), ("flow", flows))
    )
    for stated in ((), ("flow",)):
        kinds = dict.fromkeys(files.values(), Kind("flow", "", stated=stated))
        families, _ = families_of(kinds, [*images.values()])
        found = {path: owners for family in families for path, owners in family.files.items()}
        assert found == {files[key]: [images[key]] for key in files.keys() & images.keys()}


@pytest.mark.parametrize("layout", [*LAYOUTS, "{scene}_{kind}/{k:03}.png"])
@pytest.mark.parametrize(
    "scenes", [("city", "city_night"), ("run1/cam2", "run2/cam1"), ("2024_05_06", "2024_06_05")]
)
def test_scenes_whose_names_share_their_words(layout, scenes):
    counts = dict.fromkeys(scenes, 3)
    assert_own_frames(layout, counts, counts)


@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize("scenes", [("seq1", "seq2"), ("day", "night"), ("city", "city_night")])
@pytest.mark.parametrize(("frames", "flows"), [((3, 4), (4, 4)), ((3, 4), (4, 0)), ((0, 4), (4, 3))])
def test_files_whose_frames_were_deleted(layout, scenes, frames, flows):
    assert_own_frames(layout, dict(zip(scenes, frames, strict=True)), dict(zip(scenes, flows, strict=True)))


def test_scenes_that_share_a_folder():
    assert_own_frames("{kind}/{scene}_{k:03}.png", {"day": 3, "night": 4}, {"day": 4, "night": 4})


def test_files_follow_frames_that_were_moved():
    frames = [Path(f"images/{split}/{k}.png") for k, split in enumerate(["train", "train", "val"])]
    kinds = {Path(f"masks/train/{k}.png"): Kind("labels", "") for k in range(3)}
    assert families_of(kinds, frames)[1] == []


@pytest.mark.parametrize("selected", ["day", "night"])
def test_masks_of_an_excluded_scene_are_reported(tmp_path, capsys, selected):
    for k in range(2):
        save(tmp_path / f"masks/day/{k}.png", MASK)
        for scene in ("day", "night"):
            save(tmp_path / f"images/{scene}/{k}.jpg", frame(0, k))
    describe(tmp_path, "--frames", f"images/{selected}", "--stills")
    assert ("the excluded" in capsys.readouterr().out) == (selected == "night")


def test_a_pair_with_two_flow_files_is_reported(tmp_path, capsys):
    for k in range(2):
        save(tmp_path / f"images/{k}.jpg", frame(0, k))
    for name in ("forward", "backward"):
        (tmp_path / "flow" / name).mkdir(parents=True)
        np.save(tmp_path / f"flow/{name}/0.npy", np.full((HEIGHT, WIDTH, 2), 3, np.float32))
    describe(tmp_path, "--flow", "flow")
    assert "several flow files" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("image", "mask"),
    [
        ("images/seq{}/{}.jpg", "masks/seq{}_{:03}.png"),
        ("images/{:03}_{:03}.jpg", "masks/{:03}/{:03}.png"),
        ("seq{}/img1/{:03}.jpg", "masks_seq{}/m{}.png"),
        ("images/{}/{}.jpg", "flow/{}/{}_{}.flo"),
    ],
)
def test_the_number_of_a_scene_is_not_that_of_a_frame(image, mask):
    keys = [(scene, k, k + 1) for scene in (1, 2) for k in range(11)]
    owners = {Path(mask.format(*key)): [Path(image.format(*key))] for key in keys}
    (family,), _ = families_of(dict.fromkeys(owners, Kind("labels", "")), [one for (one,) in owners.values()])
    assert family.files == owners


@pytest.mark.parametrize("numbers", [range(5), range(1, 6), range(12), (0, 2, 3)], ids=str)
@pytest.mark.parametrize("name", ["{}_img{}.png", "{}_{}.png", "frame{1}_{0}.png"])
def test_pairs_with_unpadded_numbers_get_their_own_flow(name, numbers):
    frames = [Path("images", name.format(number, member)) for number in numbers for member in (1, 2)]
    expected = {Path(f"flow/{number}.flo"): Path("images", name.format(number, 1)) for number in numbers}
    (family,), _ = families_of(dict.fromkeys(expected, Kind("flow", "")), frames)
    assert family.files == {flow: [image] for flow, image in expected.items()}


def test_the_flow_of_a_deleted_pair_gets_no_first_frame_of_another():
    frames = [Path(f"images/{number}_img{member}.png") for number in (0, 2, 3) for member in (1, 2)]
    assert families_of({Path("flow/1.flo"): Kind("flow", "")}, frames) == ([], [Path("flow/1.flo")])


@pytest.mark.parametrize("layout", [*LAYOUTS, "{kind}/{scene}/frame_{k}.png", "{kind}/{scene}_{k}.png"])
def test_the_work_grows_linearly_with_the_clips(layout):
    def count_calls(numbers):
        clips = {f"clip{number}": 2 for number in numbers}
        with cProfile.Profile() as profile:
            assert_own_frames(layout, clips, clips)
        return pstats.Stats(profile).total_calls

    assert count_calls(range(200, 240)) < 5 * count_calls(range(100, 110))
