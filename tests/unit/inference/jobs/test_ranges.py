"""A range of frames selects a part of a folder, and keeps the tables of other ranges."""

import logging
import re

import pytest

import semraft
from semraft.data.frames import Cut, frame_pairs, single_frames
from semraft.inference.jobs.job_folder import EARLIER
from semraft.inference.lens.calibration.footage import Footage
from semraft.storage.table_rows import read_table
from tests.unit.data.frames.timed_clips import open_clip, write_files
from tests.unit.inference.jobs.drives import drive_frames, write_folder


@pytest.mark.parametrize(
    "names",
    [
        [f"{number:06}" for number in range(100, 112)],
        [f"f{number}" for number in range(12)],
        [f"t{9 + number / 4}" for number in range(12)],
    ],
)
def test_a_range_counts_the_files_of_a_folder_in_the_order_of_time(tmp_path, names):
    folder = write_files(tmp_path / "frames", names)
    clip = open_clip(folder, cut=Cut(1, 11, 3))
    found = [(clip.position(pair)[0], pair.name, pair.name2) for pair in clip.frame_pairs.pairs]
    assert found == [(number, names[number], names[number + 3]) for number in (1, 4, 7)]
    assert (clip.frame_pairs.frames, clip.frame_pairs.left_out) == (4, [])
    assert set(single_frames([folder], Cut(1, 11, 3)).names) == set(names[1:12:3])
    assert single_frames([folder], Cut(11, 99)).names == names[11:]
    with pytest.raises(ValueError, match="12 frames"):
        single_frames([folder], Cut(12, 99))


def test_a_range_of_every_second_frame_has_neighbors_after_a_gap(tmp_path):
    folder = write_files(tmp_path / "frames", [f"f{at:02}" for at in (0, 1, *range(50, 60))])
    clip = open_clip(folder, cut=Cut(7, 9, 2))
    footage = Footage.of(clip, clip.sequences[0], beyond_cut=True)
    assert [pair.name for pair in footage.read_earlier(footage.chosen.start, 9)] == ["f51", "f53"]
    assert [pair.name for pair in footage.read_consecutive(footage.chosen.start, 9)] == ["f55", "f57"]


def test_only_the_gaps_and_unpaired_frames_within_a_range_are_reported(tmp_path):
    folder = write_files(tmp_path / "frames", [f"f{number:02}" for number in (0, 1, 2, 3, 9, 20, 21, 22)])
    before, across = (frame_pairs([folder], Cut(1, last)) for last in (3, 6))
    assert (before.count, before.gaps, before.left_out) == (2, "", [])
    assert (across.count, len(across.left_out)) == (3, 1)
    assert "f20" in across.gaps


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore:.*(no rigid scene|other settings|speed)")
def test_no_range_deletes_the_rows_of_another(tmp_path, caplog):
    caplog.set_level(logging.INFO, "semraft")

    def predict(cut, rate=10):
        formats = ["pairs", "report"] if cut.last - cut.first > 1 else ["pairs"]
        options = {"formats": formats, "fast": True, "frames_per_s": rate}
        semraft.predict_files(network, frames, out, cut=cut, field_of_view=70, restart=rate != 10, **options)

    network = semraft.load()
    frames = write_folder(tmp_path / "in", drive_frames())
    out = tmp_path / "out"
    predict(Cut(0, 2))
    for cut, rate in ((Cut(4, 5), 10), (Cut(0, 2), 10), (Cut(2, 4), 20)):
        caplog.clear()
        predict(cut, rate)
        assert re.search(f"in_pairs.csv.*{EARLIER}", caplog.text)
    predict(Cut(2, 5), 20)  # It covers the range before it.
    kept = {file.parent.name: [int(row["frame"]) for row in read_table(file)] for file in out.rglob("*.csv")}
    assert kept == {"frames-0-2": [0, 1], "frames": [4], "frames-0-2_2": [0, 1], "out": [2, 3, 4]}
    assert {file.parent.name for file in out.rglob("*.html")} == {"frames-0-2_2", "out"}


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_ranges_with_labels_add_up_until_a_label_changes(tmp_path):
    def count_flows(cut, first_left):
        rows = [f"{number},{left},30,70,60" for number, left in enumerate((first_left, 21, 22, 23, 24))]
        (tmp_path / "boxes.csv").write_text("\n".join(["frame,x1,y1,x2,y2", *rows]), "utf-8")
        options = {"formats": ["npy"], "fast": True, "independent": True}
        semraft.predict_files(
            network, frames, tmp_path / "out", cut=cut, objects=tmp_path / "boxes.csv", **options
        )
        return len(list((tmp_path / "out").glob("*.npy")))

    network = semraft.load()
    frames = write_folder(tmp_path / "in", drive_frames()[:5])
    assert count_flows(Cut(0, 2), 20) == 2
    assert count_flows(Cut(2, 4), 20) == 4
    assert count_flows(Cut(2, 4), 10) == 2
