"""The job of `semraft predict`: resuming, workers, earlier results, several videos, and the tables."""

import json
import logging
from dataclasses import make_dataclass
from fractions import Fraction

import av
import cv2
import numpy as np
import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.config.formats import FORMATS
from semraft.data.files.formats import read_flow
from semraft.data.files.masks import write_mask
from semraft.data.files.pictures import read_ids, read_image, write_ids
from semraft.data.frames import Cut
from semraft.data.frames.folders import find_frames
from semraft.inference.estimator import step
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs import identity, job_folder, steps
from semraft.inference.jobs.clips import Clip
from semraft.inference.jobs.publisher import Publisher
from semraft.inference.stream.options import StreamOptions
from semraft.inference.writers import outputs, overlay, tables
from semraft.models.running.identity import identify_network
from semraft.results.report.drive_index import read_summary
from semraft.storage.output_folder import RECORD, OutputFolder
from semraft.storage.table_rows import read_table
from semraft.system.notices import SemraftWarning
from tests.unit.data.frames.clips import FLOW_PX, frame, write_clip
from tests.unit.inference.estimator.dashcam import film
from tests.unit.inference.jobs.drives import SIZE, drive_frames, drive_pairs, write_folder
from tests.unit.inference.jobs.jobs import Shift, contents, predict_plain
from tests.unit.storage.edited_source import edit_source

pytestmark = pytest.mark.filterwarnings("ignore:.*no rigid scene")


def visible(folder):
    return sorted(path.name for path in folder.glob("[!.]*") if path.suffix != ".json")


@pytest.fixture
def pan(tmp_path):
    return write_clip(tmp_path / "pan.mp4", [frame(number) for number in range(5)])


@pytest.fixture(scope="module")
def street(tmp_path_factory):
    """A drive with labels, and a function that predicts it with all that has a state."""
    home = tmp_path_factory.mktemp("street")
    frames, labels = write_folder(home / "street", drive_frames()), home / "labels"
    labels.mkdir()
    for number, pair in enumerate(drive_pairs()):
        write_ids(labels / f"f{number}.png", pair.sample.instances1.astype(np.int32))

    def predict(out, **options):
        out.mkdir(exist_ok=True)
        formats = [
            "npy",
            "moving",
            "confidence",
            "warped",
            "objects",
            "pairs",
            "trajectory",
            "depth",
            "report",
        ]
        options |= {"objects": labels, "overlay": out / "overlay.mp4", "fast": True, "frames_per_s": 10.0}
        options |= {"field_of_view": 80, "camera_height": 1.3}
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(overlay, "PART_FRAMES", 2)
            return semraft.predict_files(semraft.load(), frames, out, formats=formats, **options)

    assert predict(home / "whole", workers=1).written == 5
    return predict, home / "whole"


@pytest.mark.extended
def test_an_interrupted_job_with_other_workers_ends_with_the_same_files(street, tmp_path, monkeypatch):
    predict, whole = street
    solve, solved = steps.Steps.solve, []

    def stop_once(self, task, **options):
        solved.append(task.pair.name)
        if solved.count("f3") == 1 and task.pair.name == "f3":
            task.release()
            raise KeyboardInterrupt
        return solve(self, task, **options)

    monkeypatch.setattr(steps.Steps, "solve", stop_once)
    with pytest.raises(KeyboardInterrupt):
        predict(tmp_path, workers=3)
    before = len(solved)
    assert predict(tmp_path, workers=2).written == 5
    assert sorted(solved[before:]) == ["f3", "f4"]
    assert contents(tmp_path) == contents(whole)


@pytest.mark.extended
def test_the_files_and_tables_describe_the_drive(street):
    _, out = street
    pairs, objects = (read_table(out / f"street_{name}.csv") for name in ("pairs", "objects"))
    assert [(row["name"], row["frame"], float(row["time_s"])) for row in pairs] == [
        (f"f{number}", str(number), number / 10) for number in range(5)
    ]
    for row, truth in zip(pairs, drive_pairs(), strict=True):
        flow, sample = np.load(out / f"{row['name']}.npy"), truth.sample
        focus = truth.intrinsics @ truth.rotation.T @ truth.translation_m
        assert row["status"] == "driving"
        assert [float(row["focus_x"]), float(row["focus_y"])] == pytest.approx(focus[:2] / focus[2], abs=10)
        assert float(row["mean_flow_px"]) == pytest.approx(np.linalg.norm(flow, axis=-1).mean(), abs=1e-3)
        warped = read_image(out / f"{row['name']}_warped.png")
        np.testing.assert_array_equal(warped, semraft.warp(sample.image2, flow)[0])
        assert read_ids(out / f"{row['name']}_confidence.png").max() > 128
    speeds = [3.6 * float(row["speed_m_s"]) for row in pairs if row["speed_m_s"]]
    summary = read_summary(out / "street_report.html")
    assert (summary.duration_s, summary.no_speed_frac) == pytest.approx((0.5, 1 - len(speeds) / 5))
    assert summary.mean_km_h == (pytest.approx(np.mean(speeds), abs=0.06) if speeds else None)
    labeled = [row for row in objects if row["source"] == "labeled"]
    assert {row["frame"] for row in labeled} == set("01234")
    assert len({row["id"] for row in labeled}) < len(labeled) / 2
    assert len(list(av.open(str(out / "overlay.mp4")).decode())) == 5


@pytest.mark.extended
def test_independent_pairs_are_those_of_predict_and_a_mask_fixes_pixels(tmp_path):
    images, model = drive_frames()[:3], semraft.load()
    frames = write_folder(tmp_path / "in", images)
    semraft.predict_files(model, frames, tmp_path / "alone", formats=["npy"], fast=True, independent=True)
    expected = semraft.predict(model, *images[1:], fast=True)
    np.testing.assert_allclose(np.load(tmp_path / "alone" / "f1.npy"), expected, atol=0.05)
    half_size = np.zeros((SIZE[0] // 2, SIZE[1] // 2), bool)
    half_size[-8:] = True
    write_mask(tmp_path / "hood.png", half_size)
    command = ["predict", frames, "--out", tmp_path / "out", "--fast", "--mask", tmp_path / "hood.png"]
    assert run([*map(str, command), "--formats", "npy"]) == 0
    flow = np.load(tmp_path / "out" / "f1.npy")
    assert not flow[-16:].any()
    assert np.abs(flow[-24:-16]).mean() > 0.5


@pytest.mark.extended
def test_a_finished_job_is_repeated_only_if_something_has_changed(pan, tmp_path, caplog):
    caplog.set_level(logging.INFO, "semraft")
    network, out = Shift(), tmp_path / "out"

    def count_calls(**options):
        network.calls.clear()
        assert predict_plain(network, pan, out, formats=["flo"], workers=2, **options).written == 4
        return len(network.calls)

    assert [count_calls(), count_calls(), count_calls(restart=True)] == [4, 0, 4]
    (out / "pan_000002.flo").unlink()
    assert [count_calls(), count_calls()] == [4, 0]
    assert "pan_000002.flo" in caplog.text
    write_clip(pan, [frame(number + 1) for number in range(5)])
    assert count_calls(restart=True) == 4
    network.px.data += 1
    assert count_calls() == 4
    assert read_flow(out / "pan_000003.flo")[0].min() == 2
    next(out.rglob("progress.msgpack")).write_bytes(b"\x81corrupt")
    assert count_calls() == 4


@pytest.mark.extended
def test_results_of_other_settings_are_set_aside(pan, tmp_path):
    out = tmp_path / "out"
    for name in ("pan_000003_kitti.png", "other_000003.flo"):  # As an earlier release recorded its files.
        OutputFolder(out).claim(name).write_bytes(b"earlier")
    with pytest.warns(SemraftWarning, match="pan_000003_kitti.png"):
        predict_plain(Shift(1.0), pan, out, formats=["flo"], cut=Cut(0, 2), restart=True)
    predict_plain(Shift(1.0), pan, out, formats=["flo"], cut=Cut(2, 4))
    assert visible(out) == ["other_000003.flo", *(f"pan_00000{number}.flo" for number in range(4))]
    before = contents(out)
    with pytest.raises(ValueError, match="at least one"):
        semraft.predict_files(semraft.raft_tiny(), pan, out, num_updates=0, restart=True)
    assert contents(out) == before
    with pytest.warns(SemraftWarning, match="3 files"):
        predict_plain(Shift(2.0), pan, out, formats=["flo"], cut=Cut(0, 1), restart=True)
    assert visible(out) == ["other_000003.flo", "pan_000000.flo"]
    assert read_flow(out / "pan_000000.flo")[0].min() == 2
    assert (out / job_folder.EARLIER / "pan_000003.flo").read_bytes() == before["pan_000003.flo"]


def test_a_job_records_its_settings_and_says_which_have_changed(pan, tmp_path):
    network, out = Shift(), tmp_path / "out"
    for updates in (2, 3):
        predict_plain(network, pan, out, formats=["flo"], num_updates=updates, overwrite=True)
        assert (
            json.loads((out / "pan_settings.json").read_text("utf-8"))["settings"]["num_updates"] == updates
        )
    with pytest.raises(ValueError, match="num_updates"):
        predict_plain(network, pan, out, formats=["flo"], num_updates=2)


@pytest.mark.extended
@pytest.mark.parametrize("package", [semraft, torch])
def test_a_finished_job_stays_finished_after_an_upgrade(pan, tmp_path, monkeypatch, package):
    def count_calls(**options):
        network.calls.clear()
        result = predict_plain(network, pan, out, overlay=out / "o.mp4", **options)
        assert (result.written, result.overlay.frames) == (4, 4)
        return len(network.calls)

    network = Shift()
    out = tmp_path / "out"
    count_calls()
    before = contents(out)
    monkeypatch.setattr(package, "__version__", "9.0")
    assert count_calls() == 0
    assert contents(out) == before
    assert [count_calls(restart=True), count_calls()] == [4, 0]


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
@pytest.mark.parametrize("version", [semraft.__version__, "9.0"])
def test_a_finished_job_notices_an_edit_of_the_networks_but_not_of_a_loss(
    pan, tmp_path, monkeypatch, version
):
    def count_calls():
        network.calls.clear()
        predict_plain(network, pan, tmp_path / "out")
        return len(network.calls)

    network = Shift()
    count_calls()
    monkeypatch.setattr(semraft, "__version__", version)
    edit_source(monkeypatch, "losses/smoothness.py")
    assert count_calls() == 0
    edit_source(monkeypatch, "models/correlation.py")
    assert [count_calls(), count_calls()] == [4, 0]


@pytest.mark.parametrize("change", ["option", "weights", "file"])
def test_an_older_job_is_kept_only_if_it_is_the_same_and_complete(pan, tmp_path, monkeypatch, change):
    network = Shift()
    out = tmp_path / "out"
    with monkeypatch.context() as patch:
        patch.setattr(semraft, "__version__", "0.0")
        predict_plain(network, pan, out, formats=["flo"])
    if change == "weights":
        network.px.data += 1
    if change == "file":
        (out / "pan_000001.flo").unlink()
    network.calls.clear()
    predict_plain(
        network,
        pan,
        out,
        formats=["flo"],
        **({"max_side": 200, "overwrite": True} if change == "option" else {}),
    )
    assert len(network.calls) == 4


def test_a_new_option_changes_the_key_only_if_it_is_used(pan, tmp_path, monkeypatch):
    def key_of(options):
        arguments = Clip([pan], options), options, options.resolve(network), None
        return identity.describe_job(network, identify_network(network), *arguments)[0]

    network = semraft.raft_tiny()
    before = key_of(JobOptions(out=tmp_path))
    later = make_dataclass("Later", [("shutter", float, 0.0)], bases=(StreamOptions,), frozen=True)
    later_job = make_dataclass("LaterJob", [("shutter", float, 0.0)], bases=(JobOptions, later), frozen=True)
    monkeypatch.setattr(identity, "StreamOptions", later)
    assert key_of(later_job(out=tmp_path)) == before
    assert key_of(later_job(out=tmp_path, shutter=0.5)).settings != before.settings


@pytest.mark.slow
def test_a_job_reports_an_unknown_frame_rate(tmp_path, capsys):
    frames = write_folder(tmp_path / "in", drive_frames())
    command = f"predict {frames} --out {tmp_path}/out --fast --field-of-view 75 --formats trajectory"
    assert run([*command.split(), "--camera-height", "1.3"]) == 0
    printed = "".join(capsys.readouterr())
    assert "5 without a speed" in printed
    assert "frame numbers in place of times" in printed
    assert np.loadtxt(tmp_path / "out/in_trajectory.txt")[-2:, 0].tolist() == [4, 5]


@pytest.mark.parametrize(
    ("options", "count"),
    [
        ("--formats objects", 1),
        ("--formats flo", 0),
        ("--formats objects --independent", 0),
        ("--formats report --objects none.txt", 0),
    ],
)
def test_a_call_says_once_that_traffic_needs_labels(tmp_path, capsys, options, count):
    for name in ("a.mp4", "b.mp4"):
        (tmp_path / name).touch()
    run(f"predict {tmp_path} --out {tmp_path}/out --fast {options}".split())
    assert capsys.readouterr().err.count("add --objects detect") == count


def run_beside(monkeypatch, first, second):
    """Run a second job while the first has published two pairs."""
    publish, waiting = Publisher.publish, [second]

    def publish_and_wait(self, *arguments):
        publish(self, *arguments)
        if self.progress.done == 2 and waiting:
            waiting.pop()()

    monkeypatch.setattr(Publisher, "publish", publish_and_wait)
    first()
    assert not waiting


@pytest.mark.extended
def test_two_overlays_are_written_side_by_side(pan, tmp_path, monkeypatch):
    def write(px):
        return lambda: predict_plain(Shift(px), pan, overlay=tmp_path / f"{px}.mp4", overlay_scale=3)

    write(1.0)(), write(2.0)()
    alone = contents(tmp_path)
    (tmp_path / "1.0.mp4").unlink(), (tmp_path / "2.0.mp4").unlink()
    run_beside(monkeypatch, write(1.0), write(2.0))
    assert contents(tmp_path) == alone


@pytest.mark.extended
def test_jobs_share_a_folder_unless_one_would_spoil_the_other(pan, tmp_path, monkeypatch):
    def write(px, cut, formats=("flo",)):
        predict_plain(Shift(px), pan, tmp_path / "out", formats=formats, cut=cut)

    def others():
        write(1.0, Cut(3, 4))
        for formats in (["flo"], ["npy"]):
            with pytest.raises(ValueError, match="still running"):
                write(2.0, Cut(), formats)

    run_beside(monkeypatch, lambda: write(1.0, Cut(0, 3)), others)
    assert [read_flow(tmp_path / "out" / name)[0].max() for name in visible(tmp_path / "out")] == 4 * [1]


@pytest.mark.extended
def test_two_jobs_never_write_one_table(tmp_path, monkeypatch):
    def write(*formats):
        semraft.predict_files(semraft.load(), frames, tmp_path, formats=formats, fast=True, frames_per_s=10)

    def other():
        with pytest.raises(ValueError, match=r"in_pairs\.csv .* still running"):
            write("pairs", "npy")

    frames = write_folder(tmp_path / "in", drive_frames()[:4])
    run_beside(monkeypatch, lambda: write("pairs"), other)
    assert [row["frame"] for row in read_table(tmp_path / "in_pairs.csv")] == ["0", "1", "2"]


@pytest.mark.extended
def test_one_corrupt_video_does_not_stop_the_others(tmp_path):
    videos = tmp_path / "videos"
    (videos / "day").mkdir(parents=True)
    for name in ("a.mp4", "a.mkv", "day/c.mp4"):
        write_clip(videos / name, [frame(number) for number in range(3)])
    (videos / "b.mp4").write_bytes(b"not a video")
    for _ in range(2):  # The second run must not read the overlays as inputs.
        with pytest.warns(SemraftWarning, match=r"b\.mp4"):
            result = semraft.predict_files(
                Shift(), videos, tmp_path / "out", formats=["flo"], overlay=videos / "o.mp4"
            )
        assert (result.written, result.frames.damaged) == (6, 1)
    written = sorted(path.relative_to(tmp_path / "out").as_posix() for path in tmp_path.rglob("*1.flo"))
    assert written == ["a_mkv_000001.flo", "a_mp4_000001.flo", "day/c_000001.flo"]
    assert [name for name in visible(videos) if name[0] == "o"] == [
        "o_a_mkv.mp4",
        "o_a_mp4.mp4",
        "o_day_c.mp4",
    ]


def test_a_second_track_is_reported_and_can_be_selected(tmp_path, caplog):
    with av.open(str(tmp_path / "two.mkv"), "w") as container:
        streams = [container.add_stream("ffv1", 10) for _ in range(2)]
        for stream, width in zip(streams, (96, 80), strict=True):
            stream.codec_context.height, stream.codec_context.width = 64, width
        for number in range(2):
            for stream in streams:
                image = np.ascontiguousarray(frame(number)[:, : stream.codec_context.width])
                container.mux(stream.encode(av.VideoFrame.from_ndarray(image, format="rgb24")))
    arguments = Shift(), tmp_path / "two.mkv", tmp_path / "out"
    with caplog.at_level("INFO", "semraft"):
        predict_plain(*arguments, formats=["npy"])
    assert "2 video tracks" in caplog.text
    with pytest.raises(ValueError, match="track"):
        predict_plain(*arguments, formats=["npy"], track=1)
    for track, width in enumerate((96, 80)):
        predict_plain(*arguments, formats=["npy"], track=track, restart=bool(track))
        assert np.load(tmp_path / "out" / "two_000000.npy").shape == (64, width, 2)
    with pytest.raises(ValueError, match="no video track 2"):
        predict_plain(*arguments, track=2)


@pytest.mark.parametrize("ending", ["mp4", "webm"])
def test_the_overlay_keeps_the_pixel_aspect_and_its_scale_at_a_cut(tmp_path, ending):
    def widen(stream):
        stream.codec_context.sample_aspect_ratio = Fraction(4, 3)

    images = [frame(number, scene=number // 3) for number in range(6)]
    clip, path = write_clip(tmp_path / "wide.mp4", images, prepare=widen), tmp_path / f"overlay.{ending}"
    with pytest.warns(SemraftWarning, match="wide_000002: .* different scenes"):
        result = predict_plain(Shift(), clip, overlay=path)
    assert result.overlay.fastest_px == pytest.approx(np.hypot(*FLOW_PX), rel=0.3)
    with av.open(str(path)) as video:
        stream = video.streams.video[0]
        height, width = stream.codec_context.height, stream.codec_context.width
        assert width * (stream.sample_aspect_ratio or 1) / height == 2
    assert sorted(path.name for path in tmp_path.iterdir()) == [RECORD, path.name, "wide.mp4"]


def test_formats_without_a_folder_are_refused(pan, tmp_path):
    with pytest.raises(ValueError, match=r"formats .* add out"):
        semraft.predict_files(Shift(), pan, overlay=tmp_path / "flow.mp4", formats=["npy"])


def test_large_frames_are_predicted_at_the_working_size(tmp_path):
    large = write_folder(tmp_path / "large", [cv2.resize(frame(n), None, fx=2, fy=2) for n in range(2)])
    predict_plain(Shift(1.0), large, tmp_path / "out", formats=["npy"], max_side=96)
    np.testing.assert_allclose(np.load(tmp_path / "out" / "f0.npy"), np.full((128, 192, 2), 2), atol=1e-5)


def test_every_format_is_written_documented_and_never_read_as_a_frame(tmp_path, request):
    assert FORMATS.keys() == outputs._WRITERS.keys() | tables.TABLES.keys() | {
        "trajectory",
        "colmap",
        "report",
        "labels",
        "against-labels",
        "class-overlay",
    }
    reference = (request.config.rootpath / "docs/reference/formats.md").read_text("utf-8")
    assert [
        name for name, kind in FORMATS.items() if f"| `{name}` | `NAME{kind.ending}` |" not in reference
    ] == []
    columns = [*tables.SHARED_COLUMNS, *" ".join(one.columns for one in tables.TABLES.values()).split()]
    assert [name for name in columns if f"`{name}`" not in reference] == []
    write_folder(tmp_path, [frame(0), frame(1)])
    for ending in (".png.png", *(kind.ending for kind in FORMATS.values())):
        (tmp_path / f"f0{ending}").write_bytes((tmp_path / "f0.png").read_bytes())
    assert [path.name for path in find_frames(tmp_path)[0]] == ["f0.png", "f1.png"]


@pytest.mark.slow
def test_the_first_pair_has_the_road_that_the_later_pairs_show(tmp_path, monkeypatch):
    roads, propose = [], step.propose

    def record(views, predict_flow):
        roads.append(views.working.hints.road)
        return propose(views, predict_flow)

    monkeypatch.setattr(step, "propose", record)
    folder = write_folder(tmp_path / "frames", film("turning")[1])
    semraft.predict_files(semraft.load(), folder, tmp_path / "out", fast=True, workers=1)
    assert [road is not None for road in roads] == 6 * [True]


@pytest.mark.extended
def test_the_overlay_may_lie_in_the_new_output_folder(pan, tmp_path):
    command = ["predict", str(pan), "--fast", "--frames", "0", "2", "--out", str(tmp_path / "new")]
    assert run([*command, "--overlay", str(tmp_path / "other" / "flow.mp4")]) != 0
    assert run([*command, "--overlay", str(tmp_path / "new" / "flow.mp4")]) == 0
    assert "flow.mp4" in visible(tmp_path / "new")


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
@pytest.mark.parametrize(("name", "repeated_calls"), [("npy", 0), ("backward", 4)])
def test_the_labels_of_the_last_frame_matter_only_to_the_backward_flow(name, repeated_calls, tmp_path):
    frames = write_folder(tmp_path / "frames", drive_frames()[:3])
    masks = tmp_path / "masks"
    masks.mkdir()

    def count_calls(last_left):
        for number, left in enumerate((40, 42, last_left)):
            write_mask(
                masks / f"f{number}.png", np.pad(np.ones((20, 30), bool), ((50, 26), (left, 130 - left)))
            )
        network.calls.clear()
        semraft.predict_files(network, frames, tmp_path / "out", formats=[name], objects=str(masks))
        return len(network.calls)

    network = Shift()
    count_calls(44)
    assert [count_calls(44), count_calls(50)] == [0, repeated_calls]
