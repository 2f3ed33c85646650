"""The first examples of the README and the manual give the results that the renderer knows."""

import csv
import json
import os
import re
import shutil
import tomllib
import warnings
from contextlib import chdir
from itertools import chain
from pathlib import Path

import av
import numpy as np
import pytest
from benchmarks.tools.constraints import write_constraints
from benchmarks.tools.wheel_check import ROOT, find_block, find_commands
from packaging.requirements import Requirement

import semraft
from semraft.cli import main
from tests.unit.inference.objects.pretrained.tiny_models import save_tiny_models

TRUE_SPEED_M_S = 12.0
SMALLER = ["--size", "144", "480", "--frames", "20"]
SIZES = [
    pytest.param(SMALLER, id="smaller", marks=pytest.mark.extended),
    pytest.param([], id="as-printed", marks=pytest.mark.slow),
]
MIN_HEIGHT_FRAC = 0.08
"""A vehicle counts from this fraction of the frame's height on, which a car has up to about 40 m."""


@pytest.fixture(scope="module", params=SIZES)
def example(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Run the commands of the example drive, and return their folder."""
    folder = tmp_path_factory.mktemp("example")
    synthesize, predict = find_commands("docs/predict.md", "data synthesize")
    with chdir(folder):
        assert main.run(synthesize + request.param) == 0
        assert main.run(predict) == 0
    return folder


def read_table(path: Path) -> list[dict[str, str]]:
    return list(csv.DictReader(path.read_text(encoding="utf-8").splitlines()))


def test_the_example_has_the_true_speed(example: Path) -> None:
    speeds = [float(row["speed_m_s"]) for row in read_table(example / "flow" / "drive_pairs.csv")]
    assert np.median(speeds) == pytest.approx(TRUE_SPEED_M_S, rel=0.05)
    assert speeds == pytest.approx([TRUE_SPEED_M_S] * len(speeds), rel=0.15)
    assert f"{3.6 * TRUE_SPEED_M_S:.0f} km/h" in (ROOT / "docs/predict.md").read_text(encoding="utf-8")


def test_the_example_tells_driving_vehicles_from_parked_ones(example: Path) -> None:
    labels = json.loads((example / "drive.labels.json").read_text(encoding="utf-8"))
    classes = {one["id"]: one["name"] for one in labels["categories"]}
    rows = read_table(example / "flow" / "drive_objects.csv")
    found = {(int(row["frame"]), int(row["id"])): row for row in rows if row["source"] == "labeled"}
    last = labels["images"][-1]
    frames = range(3, last["id"])  # A track needs a few frames to measure a speed.
    verdicts = {"ahead": [], "oncoming": [], "parked": []}
    for one in labels["annotations"]:
        is_near = one["bbox"][3] >= MIN_HEIGHT_FRAC * last["height"]
        if is_near and classes[one["category_id"]] != "person" and one["image_id"] in frames:
            kind = {0.0: "parked", TRUE_SPEED_M_S: "ahead"}.get(one["attributes"]["speed_m_s"], "oncoming")
            verdicts[kind].append(found[one["image_id"], one["track_id"]]["moving"] == "1")
    assert min(map(len, verdicts.values())) >= len(frames)
    assert np.mean(verdicts["ahead"]) > 0.9
    assert np.mean(verdicts["oncoming"]) > 0.8
    assert np.mean(verdicts["parked"]) < 0.05


def repeat_every_fifth_frame(source: Path, target: Path) -> None:
    """Raise a video's rate from 20 to 24 frames per second, as a converter does."""
    with av.open(str(source)) as original, av.open(str(target), "w") as padded:
        stream = padded.add_stream("mpeg4", 24, {"qmin": "2", "qmax": "2"})
        stream.codec_context.height = original.streams.video[0].codec_context.height
        stream.codec_context.width = original.streams.video[0].codec_context.width
        for number, frame in enumerate(original.decode(video=0)):
            for _ in range(2 if number % 5 == 2 else 1):
                padded.mux(stream.encode(av.VideoFrame.from_ndarray(frame.to_ndarray(), frame.format.name)))
        padded.mux(stream.encode(None))


@pytest.mark.parametrize(
    "copy",
    [shutil.copy, pytest.param(repeat_every_fifth_frame, marks=pytest.mark.slow)],
    ids=["plain", "repeated-frames"],
)
def test_the_stream_has_the_true_speed(example: Path, copy, tmp_path: Path) -> None:
    copy(example / "drive.mp4", tmp_path / "drive.mp4")
    shutil.copy(example / "drive.camera.yaml", tmp_path)
    lines = []
    with chdir(tmp_path):
        exec(find_block("docs/python.md", "semraft.Stream"), {"print": lambda *line: lines.append(line)})
    speeds = [line[2] for line in lines if len(line) == 4]  # The longer lines describe objects.
    later_half = [speed for speed in speeds[len(speeds) // 2 :] if speed is not None]
    assert len(later_half) > len(speeds) / 3
    assert np.median(later_half) == pytest.approx(TRUE_SPEED_M_S, rel=0.07)


@pytest.mark.parametrize("page", ["README.md", "docs/python.md"])
def test_the_python_call_yields_every_pair_of_the_video(example: Path, page: str) -> None:
    lines = []
    names = {"print": lambda *line: lines.append(line)}
    with chdir(example):
        exec(find_block(page, "predict_video"), names)
    assert len(lines) == len(read_table(example / "flow" / "drive_pairs.csv"))
    assert names["picture"].shape == (*names["result"].flow.shape[:2], 3)


@pytest.mark.extended
def test_the_command_for_your_own_video_runs(tmp_path: Path) -> None:
    (command,) = find_commands("docs/predict.md", "--objects detect")
    models = save_tiny_models(tmp_path / "models")
    tiny = ["--model", str(models / "detector"), "--mask-model", str(models / "sam")]
    video = ["mine.mp4", "--layout", "video", "--size", "96", "160", "--frames", "3"]
    with chdir(tmp_path):
        assert main.run(["data", "synthesize", *video]) == 0
        assert main.run(command + tiny) == 0
    with av.open(str(tmp_path / command[command.index("--overlay") + 1])) as overlay:
        assert len(list(overlay.decode(video=0))) == 2


@pytest.mark.extended
def test_the_first_example_needs_no_file(tmp_path: Path) -> None:
    names = {}
    with chdir(tmp_path), warnings.catch_warnings(action="error"):
        exec(find_block("README.md", "semraft.predict("), names)
    pair = names["pair"]
    errors_px = np.linalg.norm(names["flow"] - pair.flow, axis=-1)[pair.valid]
    assert errors_px.mean() < 0.5 * np.linalg.norm(pair.flow, axis=-1)[pair.valid].mean()
    frame, colors = np.hsplit(semraft.read_image(tmp_path / "flow.png"), 2)
    assert np.array_equal(frame, pair.image1)
    assert np.array_equal(colors, semraft.flow_to_image(names["flow"]))


def test_no_page_replaces_the_editable_installation() -> None:
    text = "".join(
        page.read_text(encoding="utf-8") for page in [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")]
    )
    of_the_clone = re.findall(r"""pip install[^`\n]*? ['"]?\.(?![\w/])""", text)
    assert of_the_clone
    assert [command for command in of_the_clone if " -e " not in command] == []


def test_every_requirement_has_a_tested_version(tmp_path: Path) -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    write_constraints(tmp_path / "pins.txt")
    tested = dict(re.findall(r"(?m)^([\w-]+)==([\w.]+)", (tmp_path / "pins.txt").read_text("utf-8")))
    for text in chain(project["dependencies"], *project["optional-dependencies"].values()):
        requirement = Requirement(text)
        assert tested[requirement.name] in requirement.specifier, text


def test_uv_needs_no_other_index_until_the_user_selects_one() -> None:
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["tool"]["uv"]
    assert all(index["explicit"] for index in settings["index"])
    if os.environ.get("CI"):  # A user's clone may hold a choice, but no commit may.
        assert "sources" not in settings
