"""The estimate of what a job will write."""

import logging
import re
import shutil
from types import SimpleNamespace

import numpy as np
import pytest

from semraft.cli.main import run
from semraft.data.frames import Cut
from semraft.inference.jobs import lengths
from semraft.system.notices import SemraftWarning
from tests.unit.data.frames.clips import frame, write_clip
from tests.unit.inference.jobs.drives import write_folder
from tests.unit.inference.jobs.jobs import Shift, predict_plain

FLOW_BYTES = 8 * frame(0)[..., 0].size


@pytest.fixture(params=["video", "videos", "frames"])
def six_pairs(request, tmp_path):
    folder = tmp_path / "in"
    folder.mkdir()
    if request.param == "frames":
        return write_folder(folder, [frame(number) for number in range(7)])
    if request.param == "video":
        return write_clip(folder / "a.mp4", [frame(number) for number in range(7)])
    for name in ("a.mp4", "b.mkv"):
        write_clip(folder / name, [frame(number) for number in range(4)])
    return folder


def leave_free(monkeypatch, size):
    monkeypatch.setattr(shutil, "disk_usage", lambda path: SimpleNamespace(total=10**12, free=int(size)))


@pytest.mark.extended
def test_a_job_that_cannot_fit_writes_nothing_and_names_the_large_formats(
    six_pairs, tmp_path, monkeypatch, capsys
):
    leave_free(monkeypatch, 11.9 * FLOW_BYTES)
    assert run(f"predict {six_pairs} --out {tmp_path}/out --formats flo npy moving".split()) == 1
    line = capsys.readouterr().err.splitlines()[-1]
    assert re.findall(r"(\w+) (\d+) kB[,)]", line)[1:] == [
        (name, f"{6e-3 * FLOW_BYTES:.0f}") for name in ("flo", "npy")
    ]
    assert not (tmp_path / "out").exists()


def test_the_estimate_is_right_and_counts_only_what_is_missing(six_pairs, tmp_path, monkeypatch, caplog):
    caplog.set_level(logging.INFO, "semraft")
    out = tmp_path / "out"
    leave_free(monkeypatch, 6.1 * FLOW_BYTES)
    predict_plain(Shift(), six_pairs, out, formats=["flo"])
    files = list(out.glob("*.flo"))
    (stated_kb,) = re.findall(r"writing about (\d+) kB", caplog.text)
    assert 1000 * int(stated_kb) == pytest.approx(sum(file.stat().st_size for file in files), rel=0.01)
    files[0].unlink()
    leave_free(monkeypatch, 0.9 * FLOW_BYTES)
    with pytest.raises(OSError, match="flo"):
        predict_plain(Shift(), six_pairs, out, formats=["flo"])
    leave_free(monkeypatch, 1.1 * FLOW_BYTES)
    assert predict_plain(Shift(), six_pairs, out, formats=["flo"]).written == 6


def test_compressed_files_that_may_fit_get_only_a_warning(tmp_path, monkeypatch):
    video = write_clip(tmp_path / "a.mp4", [frame(number) for number in range(9)])
    leave_free(monkeypatch, 0.2 * FLOW_BYTES / 8)
    with pytest.warns(SemraftWarning, match="may become full.*kitti"):
        predict_plain(Shift(), video, tmp_path / "out", formats=["kitti"], cut=Cut(2, 6, 2))


def write_joined_stream(path, jump_ms):
    """Write two transport streams of 40 frames each into one file. The clock jumps between them."""
    images = [frame(number) for number in range(40)]
    starts_ms = (4_000_000, 4_000_000 + jump_ms)
    clocks = (list(range(start, start + 4000, 100)) for start in starts_ms)
    path.write_bytes(b"".join(write_clip(path, images, times_ms=clock).read_bytes() for clock in clocks))


@pytest.mark.parametrize("name", ["ahead.ts", "back.ts", "uneven.ts", "even.mkv", "even.mp4"])
def test_only_a_plausible_header_gives_the_number_of_frames(tmp_path, monkeypatch, name):
    monkeypatch.setattr(lengths, "SMALL_FILE_BYTES", 0)
    path = tmp_path / name
    images = 2 * [frame(number) for number in range(40)]
    if path.stem == "even":
        write_clip(path, images)
        monkeypatch.setattr(lengths, "index_video", None)
    elif path.stem == "uneven":
        times_ms = np.random.default_rng(0).integers(20, 50, 80).cumsum().tolist()
        write_clip(path, images, times_ms=times_ms, rate=1000)
    else:
        write_joined_stream(path, 3_600_000 if path.stem == "ahead" else -3_600_000)
    assert lengths.read_length(path).frames == 80


@pytest.mark.parametrize("six_pairs", ["videos"], indirect=True)
def test_the_frames_are_counted_before_a_job_is_rejected(six_pairs, tmp_path, monkeypatch):
    monkeypatch.setattr(lengths, "SMALL_FILE_BYTES", 0)
    monkeypatch.setattr(lengths, "_read_header", lambda path, track: lengths.VideoLength(7, 0.7, (64, 96)))
    leave_free(monkeypatch, 6.1 * FLOW_BYTES)
    assert predict_plain(Shift(), six_pairs, tmp_path / "out", formats=["flo"]).written == 6


def test_a_large_first_sequence_does_not_reject_a_folder_that_fits(tmp_path, monkeypatch):
    write_folder(tmp_path / "a", [np.tile(frame(number), (2, 2, 1)) for number in range(2)])
    write_folder(tmp_path / "b", [frame(number) for number in range(4)])
    leave_free(monkeypatch, 7.1 * FLOW_BYTES)
    assert predict_plain(Shift(), tmp_path, tmp_path / "out", formats=["flo"]).written == 4


@pytest.mark.parametrize("six_pairs", ["video"], indirect=True)
def test_the_check_can_be_reduced_to_a_warning(six_pairs, tmp_path, monkeypatch):
    leave_free(monkeypatch, 0)
    monkeypatch.setenv("SEMRAFT_DISK_CHECK", "0")
    with pytest.warns(SemraftWarning, match="may become full"):
        assert predict_plain(Shift(), six_pairs, tmp_path / "out", formats=["flo"]).written == 6
