"""Submissions, read by readers that share no code with the writers: struct, zipfile, OpenCV and h5py."""

import json
import re
import shutil
import struct
import zipfile
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.config import ModelConfig
from semraft.data.files.pictures import read_image
from semraft.evaluation.export import benchmark_files, submission
from semraft.evaluation.export.submission import wanted_files
from semraft.models.running.network import carried_forward
from semraft.models.weights import build_model
from tests.systems import needs_symlinks
from tests.unit.evaluation.export.benchmark_frames import FILES, FRAMES, SIZE, make_frames

pytestmark = [pytest.mark.extended, pytest.mark.filterwarnings("default:.*not the complete test set")]


@pytest.fixture(scope="module")
def weights(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("weights") / "tiny.pt"
    torch.save(build_model(ModelConfig(arch="tiny"), 1).state_dict(), path)
    return path


def read_independently(benchmark: str, out: Path, name: str) -> np.ndarray:
    """Read a flow file as the benchmark's server does."""
    if benchmark.startswith("kitti"):
        with zipfile.ZipFile(out) as archive:
            stored = cv2.imdecode(np.frombuffer(archive.read(name), np.uint8), cv2.IMREAD_UNCHANGED)
        assert stored.dtype == np.uint16
        assert (stored[..., 0] == 1).all()
        return (stored[..., :0:-1].astype(np.float32) - 2**15) / 64
    if benchmark == "spring":
        with pytest.importorskip("h5py").File(out / name) as file:
            assert list(file) == ["flow"]
            return file["flow"][()]
    data = (out / name).read_bytes()
    tag, width, height = struct.unpack("<fii", data[:12])
    assert tag == 202021.25
    return np.frombuffer(data[12:], "<f4").reshape(height, width, 2)


@pytest.mark.parametrize("benchmark", FRAMES)
def test_submissions_are_read_back(
    benchmark: str, weights: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    make_frames(tmp_path / "data", benchmark)
    out = tmp_path / ("out.zip" if benchmark.startswith("kitti") else "out")
    command = [
        "submit",
        benchmark,
        str(tmp_path / "data"),
        "--out",
        str(out),
        "--weights",
        str(weights),
        "--partial",
    ]
    assert run([*command, "--num-updates", "1", "--device", "cpu"]) == 0
    assert f"({len(FILES[benchmark])} files)" in capsys.readouterr().out
    if benchmark.startswith("kitti"):
        found = zipfile.ZipFile(out).namelist()
    else:
        found = [path.relative_to(out).as_posix() for path in sorted(out.rglob("*.flo*"))]
    assert sorted(found) == sorted(FILES[benchmark])
    model = semraft.load(weights)
    padding = "none" if benchmark.startswith("kitti") else "half"
    for name, image1, image2 in wanted_files(benchmark, tmp_path / "data"):
        frames = read_image(image1), read_image(image2)
        expected = semraft.predict(model, *frames, 1, "float32", top_padding=padding)
        np.testing.assert_allclose(read_independently(benchmark, out, name), expected, atol=1 / 100)


def test_an_interrupted_submission_resumes(weights: Path, tmp_path: Path) -> None:
    make_frames(tmp_path / "data", "sintel")
    out = tmp_path / "small-1.2"
    command = [
        "submit",
        "sintel",
        str(tmp_path / "data"),
        "--out",
        str(out),
        "--weights",
        str(weights),
        "--partial",
    ]
    assert run([*command, "--num-updates", "1"]) == 0
    kept, lost = (out / name for name in FILES["sintel"][:2])
    kept.write_bytes(b"kept")
    lost.unlink()
    assert run([*command, "--num-updates", "1"]) == 0
    assert kept.read_bytes() == b"kept"
    assert len(list(out.rglob("*.flo"))) == 4


def test_a_submission_of_another_revision_is_not_completed(weights, tmp_path, capsys):
    make_frames(tmp_path / "data", "sintel")
    command = ["submit", "sintel", str(tmp_path / "data"), "--out", str(tmp_path / "s"), "--partial"]
    command += ["--weights", str(weights), "--num-updates", "1", "--finish", "rigid"]
    assert [run(command), run(command)] == [0, 0]
    record = tmp_path / "s" / ".semraft.json"
    stored = json.loads(record.read_text("utf-8"))
    record.write_text(json.dumps(stored | {"version of the refinement": 9}))
    assert run(command) == 2
    assert "another version of the refinement" in capsys.readouterr().err
    record.write_text(json.dumps(["sintel", stored["test set"]]))
    assert run(command) == 1
    assert "choose another folder" in capsys.readouterr().err


def test_files_of_another_call_are_not_handed_in(
    weights: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for benchmark in ("sintel", "kitti"):
        make_frames(tmp_path / benchmark, benchmark)
    command = ["submit", "sintel", str(tmp_path / "sintel"), "--out", str(tmp_path / "s")]
    command += ["--weights", str(weights), "--partial", "--num-updates"]
    assert run([*command, "1"]) == 0
    assert run([*command, "2"]) == 2
    assert "--num-updates" in capsys.readouterr().err
    command = ["submit", "kitti", str(tmp_path / "kitti"), "--out", str(tmp_path / "k.zip"), *command[5:]]
    found = []
    for updates in ("1", "2"):
        assert run([*command, updates]) == 0
        found.append(read_independently("kitti", tmp_path / "k.zip", FILES["kitti"][0]))
    assert (found[0] != found[1]).any()


@pytest.mark.parametrize(
    ("benchmark", "lost", "message"),
    [
        ("sintel", "test/clean/wall/frame_0002.png", "missing between frame_0001.png and frame_0003.png"),
        ("sintel", "test/final/wall", "wall is in only one"),
    ],
)
def test_a_test_set_with_a_hole_is_refused(benchmark: str, lost: str, message: str, tmp_path: Path) -> None:
    make_frames(tmp_path, benchmark)
    first = tmp_path / "test/clean/wall/frame_0001.png"
    shutil.copy(first, first.with_name("frame_0003.png"))
    shutil.rmtree(tmp_path / lost) if (tmp_path / lost).is_dir() else (tmp_path / lost).unlink()
    with pytest.raises(ValueError, match=message):
        list(wanted_files("sintel", tmp_path))


@pytest.mark.parametrize(
    ("benchmark", "frames", "files"),
    [
        ("sintel", "test/clean/wall/frame_000{}.png", "clean/wall/frame_000{}.flo"),
        ("spring", "test/0003/frame_left/frame_left_000{}.png", "0003/flow_BW_left/flow_BW_left_000{}.flo5"),
    ],
)
def test_a_pair_starts_from_the_flow_before(
    benchmark: str, frames: str, files: str, weights: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(
        FRAMES,
        benchmark,
        [
            frames.format(frame).replace("clean", rendering)
            for frame in (1, 2, 3)
            for rendering in ("clean", "final")
        ],
    )
    first, second = (files.format(frame) for frame in ((1, 2) if benchmark == "sintel" else (3, 2)))
    make_frames(tmp_path / "data", benchmark)
    out = tmp_path / "out"
    command = [
        "submit",
        benchmark,
        str(tmp_path / "data"),
        "--out",
        str(out),
        "--weights",
        str(weights),
        "--partial",
    ]
    command += ["--num-updates", "1", "--device", "cpu", "--start", "previous"]
    assert run(command) == 0
    model, wanted = (
        semraft.load(weights),
        {entry.file: entry for entry in wanted_files(benchmark, tmp_path / "data")},
    )

    def predicted(name: str, start: str | np.ndarray) -> np.ndarray:
        images = (read_image(path) for path in wanted[name][1:])
        return semraft.predict(model, *images, 1, "float32", start=start)

    before = read_independently(benchmark, out, first)
    np.testing.assert_allclose(before, predicted(first, "zero"), atol=1e-3)
    found = read_independently(benchmark, out, second)
    np.testing.assert_allclose(found, predicted(second, carried_forward(before)), atol=1e-3)
    assert np.abs(found - predicted(second, "zero")).max() > 0.1
    (out / second).unlink()
    assert run(command) == 0
    np.testing.assert_array_equal(read_independently(benchmark, out, second), found)


def test_single_pairs_have_no_flow_before(
    weights: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    make_frames(tmp_path, "kitti")
    command = [
        "submit",
        "kitti",
        str(tmp_path),
        "--out",
        str(tmp_path / "out.zip"),
        "--weights",
        str(weights),
        "--partial",
    ]
    assert run([*command, "--start", "previous"]) == 2
    assert re.search("kitti.*no consecutive", capsys.readouterr().err)


@pytest.mark.parametrize(
    ("benchmark", "out", "says"),
    [
        ("kitti", "out.zip", "no test frames"),
        ("viper", "out", "VIPER scores"),
    ],
)
def test_wrong_calls(
    benchmark: str, out: str, says: str, weights: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    command = [
        "submit",
        benchmark,
        str(tmp_path),
        "--out",
        str(tmp_path / out),
        "--weights",
        str(weights),
        "--partial",
    ]
    assert run(command) == 2
    assert says in capsys.readouterr().err


@pytest.mark.parametrize("benchmark", FRAMES)
def test_an_incomplete_test_set_is_rejected_before_any_prediction(benchmark, weights, tmp_path, capsys):
    make_frames(tmp_path / "data", benchmark)
    out = tmp_path / ("out.zip" if benchmark.startswith("kitti") else "out")
    assert (
        run(["submit", benchmark, str(tmp_path / "data"), "--out", str(out), "--weights", str(weights)]) == 2
    )
    assert "--partial" in capsys.readouterr().err
    assert [path.name for path in tmp_path.iterdir()] == ["data"]


VIPER_PAIRS = [f"{number % 60 + 1:03d}_{number // 60:05d}" for number in range(2340)]
COMPLETE = {
    "kitti": (200, [f"testing/image_2/{n:06d}_{frame}.png" for n in range(200) for frame in (10, 11)]),
    "kitti-2012": (195, [f"testing/colored_0/{n:06d}_{frame}.png" for n in range(195) for frame in (10, 11)]),
    "sintel": (
        48,
        [
            f"test/{rendering}/{scene}/frame_{frame:04d}.png"
            for rendering in ("clean", "final")
            for scene in benchmark_files.SINTEL_SCENES
            for frame in (1, 2, 3)
        ],
    ),
    "spring": (
        3960,
        [
            f"spring/test/{scene:04d}/frame_{camera}/frame_{camera}_{frame + 1:04d}.png"
            for scene, count in benchmark_files.SPRING_FRAMES.items()
            for camera in ("left", "right")
            for frame in range(count)
        ],
    ),
    "viper": (
        2340,
        [f"test/img/{n:03d}/{n:03d}_{frame:05d}.jpg" for n in range(1, 61) for frame in range(40)],
    ),
}


@pytest.mark.parametrize("benchmark", COMPLETE)
def test_one_missing_frame_makes_a_test_set_incomplete(benchmark, tmp_path):
    count, frames = COMPLETE[benchmark]
    (tmp_path / "flow_frames.txt").write_text("\n".join(VIPER_PAIRS))
    for name in frames:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    wanted = list(wanted_files(benchmark, tmp_path))
    assert (len(wanted), benchmark_files.describe_missing(benchmark, wanted)) == (count, "")
    (tmp_path / frames[-1]).unlink()
    assert benchmark_files.describe_missing(benchmark, list(wanted_files(benchmark, tmp_path)))


@pytest.fixture
def iterations(monkeypatch):
    """Replace the network by a flow of (600, -600) px, and record the requested numbers of iterations."""
    requested = []

    def predict(model, image1, image2, num_updates, **options):
        requested.append(num_updates or model.validation_updates)
        return np.full((*SIZE, 2), (600, -600), np.float32)

    monkeypatch.setattr(submission, "predict", predict)
    return requested


@needs_symlinks
def test_kitti_2012_behind_a_link_gets_its_own_layout_and_fast_flow_is_clipped(weights, tmp_path, iterations):
    make_frames(tmp_path, "kitti-2012")
    (tmp_path / "testing/image_2").symlink_to("colored_0")
    submission.write_submission("kitti", semraft.load(weights), tmp_path, tmp_path / "a.zip", partial=True)
    flow = read_independently("kitti", tmp_path / "a.zip", "000007_10.png")
    assert (flow == (512 - 1 / 64, -512)).all()
    assert set(iterations) == {24}


def test_sintel_gets_32_iterations_unless_the_weights_state_a_number(weights, tmp_path, iterations):
    make_frames(tmp_path, "sintel")
    submission.write_submission("sintel", semraft.load(weights), tmp_path, tmp_path / "a", partial=True)
    shipped = semraft.load()
    submission.write_submission("sintel", shipped, tmp_path, tmp_path / "b", partial=True)
    assert iterations == [32] * 4 + [shipped.validation_updates] * 4 != [32] * 8


def test_the_packing_command_is_quoted():
    assert submission.packing_command("spring", Path("my flow; x")) == "flow_subsampling 'my flow; x'"


@pytest.mark.usefixtures("iterations")
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_an_archive_is_replaced_only_by_the_same_weights(weights, tmp_path):
    make_frames(tmp_path, "kitti")
    model = semraft.load(weights)
    for _ in range(2):
        submission.write_submission("kitti", model, tmp_path, tmp_path / "a.zip", partial=True)
    next(model.parameters()).data += 1
    with pytest.raises(ValueError, match=r"another input.*overwrite"):
        submission.write_submission("kitti", model, tmp_path, tmp_path / "a.zip", partial=True)


@pytest.mark.usefixtures("iterations")
@pytest.mark.filterwarnings("ignore:.*not the complete test set")
def test_only_the_archived_files_are_removed(weights, tmp_path, monkeypatch):
    write_archive = submission.write_archive

    def add_notes(out, folder, files):
        (folder / "notes.txt").touch()
        write_archive(out, folder, files)

    make_frames(tmp_path, "kitti")
    monkeypatch.setattr(submission, "write_archive", add_notes)
    submission.write_submission("kitti", semraft.load(weights), tmp_path, tmp_path / "a.zip", partial=True)
    assert [path.name for path in (tmp_path / "a.files").rglob("[!.]*.*")] == ["notes.txt"]
