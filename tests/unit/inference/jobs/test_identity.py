"""A job keeps the results of other requests, and recognizes its own."""

import shutil

import pytest

from semraft.storage.output_folder import EARLIER
from tests.unit.data.frames.clips import frame, write_clip
from tests.unit.inference.jobs.jobs import Shift, contents, predict_plain, stop_at


@pytest.fixture
def video(tmp_path):
    (tmp_path / "first").mkdir()
    write_clip(tmp_path / "first/a.mp4", [frame(number) for number in range(5)])
    return tmp_path / "first/a.mp4"


def test_an_overlay_is_replaced_only_by_one_that_includes_it(video):
    def draw(**options):
        predict_plain(Shift(), video, overlay=video.with_name("flow.mp4"), **options)
        return video.with_name("flow.mp4").read_bytes()

    part, whole = draw(cut=(0, 2, 1)), draw()
    assert part != whole == draw(cut=(0, 99, 1), workers=1)
    for options in ({"cut": (0, 2, 1)}, {"num_updates": 3}, {"average_classes": False}):
        with pytest.raises(ValueError, match=r"flow\.mp4.*overwrite"):
            draw(**options)
    assert not video.with_name(EARLIER).exists()


@pytest.mark.parametrize("output", ["out", "overlay"])
def test_the_results_of_other_weights_are_never_lost(video, output):
    network = Shift()
    options = {"out": video.with_name("out"), "formats": ["flo"]}
    options = options if output == "out" else {"overlay": video.with_name("flow.mp4")}
    predict_plain(network, video, **options)
    results = {text for name, text in contents(video.parent).items() if name.endswith((".flo", "flow.mp4"))}
    predict_plain(Shift(3.0), video, **options)
    assert results < set(contents(video.parent).values())


def test_a_stopped_job_resumes_after_it_was_moved_with_its_video(video, tmp_path, monkeypatch):
    solved = stop_at("a_000002", monkeypatch)
    with pytest.raises(KeyboardInterrupt):
        predict_plain(Shift(), video, video.with_name("out"), workers=1)
    moved = shutil.move(video.parent, tmp_path / "second")
    count = len(solved)
    for _ in range(2):
        predict_plain(Shift(), moved / "a.mp4", moved / "out", workers=1)
    assert solved[count:] == ["a_000002", "a_000003"]
    assert len(list((moved / "out/.semraft-jobs").iterdir())) == 1


def test_a_repeated_job_names_a_file_that_was_cut_off(video):
    out = video.with_name("out")
    predict_plain(Shift(), video, out)
    whole = (out / "a_000002.flo").read_bytes()
    (out / "a_000002.flo").write_bytes(whole[:100])
    with pytest.raises(ValueError, match=r"a_000002\.flo was truncated"):
        predict_plain(Shift(), video, out)
    predict_plain(Shift(), video, out, overwrite=True)
    assert (out / "a_000002.flo").read_bytes() == whole
