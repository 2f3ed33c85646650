"""A job replaces only its own input's unchanged results, and completes after its input was unreadable."""

import shutil
from pathlib import Path

import pytest

import semraft
from semraft.data.frames import Cut, image_files
from semraft.inference.jobs import identity, steps
from semraft.storage.output_folder import EARLIER
from tests.unit.data.frames.clips import frame, write_clip
from tests.unit.inference.jobs.drives import write_folder
from tests.unit.inference.jobs.jobs import Shift, contents, predict_plain

ONLY_OVERLAY = {"out": None, "formats": None, "overlay": "flow.avi"}


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write_drive(name, numbers):
    Path(name).parent.mkdir(exist_ok=True)
    write = write_clip if name.endswith(".mp4") else write_folder
    return write(Path(name), [frame(number) for number in numbers])


def predict(inputs, out="out", px=1.0, **options):
    return predict_plain(Shift(px), inputs, out, **{"formats": ["flo"], "workers": 1} | options).written


def assert_refused(cause, inputs, **options):
    before = contents(Path())
    with pytest.raises(ValueError, match=cause):
        predict(inputs, **options)
    assert contents(Path()) == before


@pytest.mark.parametrize("outputs", [{}, ONLY_OVERLAY])
@pytest.mark.parametrize("names", [("monday", "tuesday"), ("front/a.mp4", "rear/a.mp4")])
def test_the_results_of_another_input_are_replaced_only_on_request(names, outputs):
    predict(write_drive(names[0], range(3)), **outputs)
    second = write_drive(names[1], range(4, 7))
    assert_refused("another input.*overwrite", second, **outputs)
    assert predict(second, restart=True, **outputs) == predict(second, **outputs) == 2


@pytest.mark.parametrize("outputs", [{}, ONLY_OVERLAY])
@pytest.mark.parametrize("names", [("monday/a.mp4", "tuesday/a.mp4"), ("a.mp4", "a.mp4"), ("a", "a")])
def test_a_name_and_a_black_first_frame_do_not_make_two_inputs_the_same(names, outputs):
    def write(name, numbers):
        shutil.rmtree("a", ignore_errors=True)
        Path(name).parent.mkdir(exist_ok=True)
        images = [0 * frame(0), *map(frame, numbers)]
        if name.endswith(".mp4"):
            return write_clip(Path(name), images, options={"qp": "0", "preset": "ultrafast"})
        return write_folder(Path(name), images)

    predict(write(names[0], range(3)), **outputs)
    results = {content for name, content in contents(Path()).items() if name.endswith((".flo", ".avi"))}
    second = write(names[1], range(4, 7))
    if names[0] != names[1]:
        assert_refused("another input", second, **outputs)
    else:
        assert predict(second, px=2.0, **outputs) == 3
        assert results <= set(contents(Path(".", "" if outputs else "out", EARLIER)).values())


@pytest.mark.parametrize("outputs", [{}, ONLY_OVERLAY])
def test_a_video_stays_the_same_input_when_it_grows(outputs):
    for count in (3, 5):
        write_clip(Path("a.mp4"), list(map(frame, range(count))), options={"preset": "ultrafast", "qp": "20"})
        assert predict("a.mp4", **outputs) == count - 1


def test_overwrite_never_replaces_a_frame():
    frames = write_drive("frames", range(2))
    images = [frames / "f0.png", (frames / "f1.png").rename(frames / "f0_flow.png")]
    assert_refused("also an input", images, out=frames, formats=["color"], overwrite=True)


def test_a_pair_keeps_its_flow_if_its_first_image_gets_another_partner():
    first, second, third = sorted(write_drive("frames", range(3)).iterdir())
    predict([first, second])
    assert_refused("another input", [first, third])
    assert predict("frames") == 2


@pytest.mark.parametrize("outputs", [{}, ONLY_OVERLAY])
def test_the_results_of_another_method_are_replaced_only_on_request(outputs, monkeypatch):
    video = write_drive("a.mp4", range(3))
    with monkeypatch.context() as patch:
        patch.setattr(identity, "METHOD_REVISION", 0)
        predict(video, **outputs)
    assert_refused("another version.*overwrite", video, **outputs)
    assert predict(video, restart=True, **outputs) == 2


@pytest.mark.parametrize("name", ["frames", "a.mp4"])
def test_an_input_stays_the_same_when_it_is_copied_or_cut(name):
    predict(write_drive(f"here/{name}", range(4)), "here/out", overlay="here/flow.mp4")
    shutil.copytree("here", "there", copy_function=shutil.copyfile)
    for options in ({}, {"px": 2.0}, {"cut": Cut(2, 3), "px": 2.0, "overlay": None}):
        predict(f"there/{name}", "there/out", **{"overlay": "there/flow.mp4"} | options)
    assert {semraft.read_flow(file)[0].min() for file in Path("there/out").glob("*.flo")} == {2}


def test_a_folder_stays_the_same_input_when_it_grows_or_a_frame_is_repaired():
    predict(write_drive("frames", range(3)), overlay="flow.mp4")
    shutil.rmtree("frames")
    assert predict(write_drive("frames", [0, 7, 2, 3]), overlay="flow.mp4") == 3


@pytest.mark.parametrize("file", ["out/a_000001.flo", "flow.mp4"])
def test_a_changed_result_is_never_replaced(file):
    predict(video := write_drive("a.mp4", range(3)), overlay="flow.mp4")
    content = Path(file).read_bytes()
    Path(file).write_bytes(content[:-1] + bytes([content[-1] ^ 1]))
    assert_refused(f"{Path(file).name} was changed", video, overlay="flow.mp4", restart=True)
    Path(file).write_bytes(b"")
    assert predict(video, overlay="flow.mp4", restart=True) == 2
    assert Path(file).read_bytes() == content


def test_a_job_resumes_where_its_input_went_away(monkeypatch):
    solve = steps.Steps.solve
    solved = []

    def unplug_once(self, task, **options):
        solved.append(task.pair.name)
        if len(solved) == 3:
            Path("frames").rename("away")
        return solve(self, task, **options)

    monkeypatch.setattr(steps.Steps, "solve", unplug_once)
    with pytest.raises(OSError, match="same command"):
        predict(write_drive("frames", range(9)))
    Path("away").rename("frames")
    assert predict("frames") == len(list(Path("out").glob("*.flo"))) == 8
    assert solved.count("f0") == 1


def test_a_frame_that_fails_only_once_is_not_lost(monkeypatch):
    read = image_files.read_upright
    failures = [OSError("Input/output error")]

    def fail_once(path):
        if path.stem == "f3" and failures:
            raise failures.pop()
        return read(path)

    monkeypatch.setattr(image_files, "read_upright", fail_once)
    with pytest.raises(OSError, match="same command"):
        predict(write_drive("frames", range(6)))
    assert predict("frames") == 5


@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_a_loss_is_final_only_while_the_frame_cannot_be_read(monkeypatch):
    read = image_files.read_upright

    def fail_at_third(path):
        if path.stem == "f2":
            raise OSError(f"{path}: Input/output error")
        return read(path)

    frames = write_drive("frames", range(5))
    network = Shift()
    with monkeypatch.context() as patch:
        patch.setattr(image_files, "read_upright", fail_at_third)
        assert [predict_plain(network, frames, "out").written for _ in range(2)] == [2, 2]
    assert len(network.calls) == 2
    assert predict_plain(network, frames, "out").written == 4
