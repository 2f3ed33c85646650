"""Other tools find the frames of a folder in a job's files, by their times and their names."""

import pytest

import semraft
from semraft.data.files.pictures import write_image
from semraft.inference.writers.trajectory import Waypoint, extend_path
from tests.unit.inference.jobs.drives import turning_pairs
from tests.unit.inference.jobs.pair_facts import facts_of

pytestmark = pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")


@pytest.mark.extended
def test_the_trajectory_has_the_unix_times_and_the_masks_have_the_extensions_of_the_frames(tmp_path):
    """evo matches poses by their times, and COLMAP drops an image whose mask has another name."""
    files = ["1305031102.175304.png", "1305031102.275312.png", "1305031102.374991.jpg"]
    (folder := tmp_path / "rgb").mkdir()
    for file, image in zip(files, (pair.sample.image1 for pair in turning_pairs()), strict=False):
        write_image(folder / file, image)
    out = tmp_path / "out"
    camera = {"field_of_view": 80, "camera_height": 1.3}
    semraft.predict_files(semraft.load(), folder, out, formats=["trajectory", "colmap"], fast=True, **camera)
    lines = (out / "rgb_trajectory.txt").read_text("utf-8").splitlines()
    assert [line.split()[0] for line in lines if not line.startswith("#")] == [file[:-4] for file in files]
    assert sorted(mask.stem for mask in out.glob("*.png")) == files


def test_a_path_begins_with_the_first_known_distance():
    end, lines, guesses = extend_path(Waypoint(), facts_of(0, distance_m=None), 1)
    assert (lines.split(":")[0], guesses) == ("# unknown", ["unknown"])
    lines = extend_path(end, facts_of(1), 1)[1].splitlines()
    poses = [line.split() for line in lines if not line.startswith("#")]
    assert [(float(pose[0]), float(pose[3])) for pose in poses] == [(0.5, 0), (1, 2)]
