"""The commands and programs in the documents run."""

import importlib.util
import json
import re
from collections.abc import Callable
from functools import wraps
from itertools import product
from pathlib import Path
from types import ModuleType

import benchmarks.tools.torchvision_here  # noqa: F401
import cv2
import numpy as np
import pytest
import torch
from tensorboard.backend.event_processing.event_multiplexer import EventMultiplexer

from semraft.cli import main, study_commands, train_command
from semraft.config import ModelConfig, RunConfig, to_json
from semraft.config.recipes import RECIPES
from semraft.data import DATASETS
from semraft.models.weights import build_model
from semraft.studies import Study
from tests.e2e.jobs import run_jobs_in_this_process
from tests.manual import DOCS, PAGES, ROOT, SHORT_RUN, commands_of, files_of, mentioned_in
from tests.unit.inference.objects.pretrained.tiny_models import save_tiny_models
from tests.unit.results.analysis.page import Page

QUICKER = {
    "--pairs 50": "--pairs 1 --size 64 96",
    "--optim.steps 200 --validate-every 100": f"{SHORT_RUN} --num-updates 1 --data.world.size 64 96",
    'optim={"steps": 200}': 'optim={"steps": 2, "batch": 2}, data={"validation_pairs": 2, "crop": (64, 64),'
    ' "workers": 0, "world": {"size": (64, 96)}}',
    "seeds=(0, 1, 2)": "seeds=(0,)",
    "validate_every=200": "validate_every=2, saved_pairs=1, num_updates=1, validation_updates=1",
}
"""Replacements that make the tutorial's commands faster."""
TWO_STEPS = (
    "--data.root kitti=kitti --data.train world --data.validation kitti --data.world.size 64 96 "
    f"--model.arch tiny --num-updates 1 {SHORT_RUN}"
)
"""The options of the runs that the page about curves compares."""
STANDS_FOR = {
    "$@": "world-base",
    "$TOY": "--optim.steps=12",
    "BENCHMARK": "kitti",
    "COMMAND": "predict",
    "N": "1",
    "STEPS": "1",
    "NAME": "viper",
    "RECIPE": "world-base",
    "STUDY": "smoke",
    # ptlflow may be missing, and tests/unit/models/test_ptlflow_network.py runs its networks.
    "ptlflow:rapidflow": "small",
    "rapidflow-things-0377c8fa.ckpt": "small",
    # The reader writes these files, and other tests run them.
    "FILE": "smoke",
    "mine.py": "smoke",
    "tutorial/boundaries.py": "smoke",
    **{file.name: str(file) for file in (ROOT / "examples").glob("*.py")},
}
"""Replacements for the placeholders in the pages' commands."""


def imported(name: str, text: str, folder: Path) -> ModuleType:
    file = folder / f"{name}.py"
    file.write_text(text)
    spec = importlib.util.spec_from_file_location(name, file)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


@pytest.mark.extended
def test_the_tutorial(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    page = tmp_path / "tutorial.md"
    text = (DOCS / "tutorial.md").read_text("utf-8")
    for said, done in QUICKER.items():
        assert said in text
        text = text.replace(said, done)
    page.write_text(text)
    monkeypatch.chdir(tmp_path)
    run_jobs_in_this_process(monkeypatch)
    for name, content in files_of(page).items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(content)
    demo, *commands = commands_of(page)
    assert demo == ["demo"]  # It takes minutes, and has its own tests.
    for command in commands:
        try:
            code = main.run(command)
        except SystemExit as ended:  # --help
            code = int(ended.code or 0)
        assert code == 0, command
    assert (tmp_path / "tutorial" / "boundaries" / "report.html").stat().st_size > 10_000
    assert "weighted" in capsys.readouterr().out


@pytest.mark.extended
def test_how_to_compare_curves(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    page = DOCS / "studies.md"
    text = page.read_text("utf-8")
    monkeypatch.chdir(tmp_path)
    kitti = ["--layout", "kitti", "--train", "1", "--val", "1", "--size", "64", "96"]
    assert main.run(["data", "synthesize", "kitti", *kitti]) == 0
    for recipe, seed in product(("viper-baseline", "viper-v1"), ("0", "42")):
        assert main.run(["train", recipe, "--seed", seed, *TWO_STEPS.split()]) == 0
    runs = sorted(str(run) for run in Path("runs").iterdir())
    (report,) = (command for command in commands_of(page) if command[:2] == ["report", "runs"])
    assert main.run(report) == 0

    figures = [tag for name, tag in Page(Path("curves.html").read_text("utf-8")).tags if name == "figure"]
    drawn = {
        str(tag["aria-label"]): json.loads(str(tag["data-chart"])) for tag in figures if "data-chart" in tag
    }
    (tag_filter,) = re.findall(r"`(\^.*\$)`", text)
    board = EventMultiplexer().AddRunsFromDirectory("runs").Reload()
    named = re.findall(r"^\| `(\S+)` \| `(\w+)`: `(\w+)` \|$", text, re.MULTILINE)
    assert sorted(board.Runs()) == [Path(run).name for run in runs]
    for run in board.Runs():
        tags = board.Runs()[run]["scalars"]
        assert {tag for tag in tags if re.search(tag_filter, tag)} == {name for name, _, _ in named}
        lines = [
            json.loads(line) for line in Path("runs", run, "metrics.jsonl").read_text("utf-8").splitlines()
        ]
        for name, split, metric in named:
            logged = {line["step"]: line[metric] for line in lines if line["split"] == split}
            assert {event.step: event.value for event in board.Scalars(run, name)} == pytest.approx(logged)
            curves = {line["label"].partition(" (")[0]: line for line in drawn[f"{name} over step"]["lines"]}
            assert curves[run.replace("-seed", " seed ")]["x"] == list(logged) == [1, 2]
            assert curves[run.replace("-seed", " seed ")]["y"] == pytest.approx(
                list(logged.values()), rel=1e-4
            )
            assert len(curves[f"{run.partition('-seed')[0]} mean of 2"]["interval"][0]) == 2


@pytest.mark.extended
def test_commands_on_two_frames(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """ONNX exports take longer, so they have separate tests."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "runs/mine/checkpoints").mkdir(parents=True)
    for name in ("runs/mine/checkpoints/best.pt", "raft-small.pth"):
        model = build_model(ModelConfig(arch="small"), 1)
        torch.save({"semraft": 1, "arch": "small", "model": model.state_dict()}, name)
    public = "raft_small_C_T_V2-01064c6d.pth"
    assert main.run(["convert", "raft-small.pth", public, "--layout", "torchvision"]) == 0
    rng = np.random.default_rng(0)
    clip = cv2.VideoWriter("clip.mp4", cv2.VideoWriter_fourcc(*"mp4v"), 10, (72, 64))
    for name in ("frame1.png", "frame2.png", "frame3.png"):
        frame = rng.integers(0, 256, (64, 72, 3), dtype=np.uint8)
        cv2.imwrite(name, frame)
        clip.write(frame)
    clip.release()
    models = save_tiny_models(tmp_path / "models")
    commands = [
        *commands_of(DOCS / "predict.md", "", "Choose the output files"),
        *commands_of(DOCS / "objects.md"),
        *commands_of(DOCS / "weights.md", "Convert weights"),
    ]
    for command in commands:
        fewer = ["--num-updates", "1"] if command[0] == "predict" else []
        if command[0] == "label" or "detect" in command:
            fewer += ["--model", str(models / "detector"), "--mask-model", str(models / "sam")]
        assert main.run([{"100": "0", "400": "2"}.get(word, word) for word in command] + fewer) == 0, command
    written = ("flow/frame1.flo", "flow/frame1_sheet.png", "out.mp4", "mine.safetensors")
    assert all((tmp_path / name).stat().st_size > 1000 for name in written)


DIFFERENCE = """<ir_version: 9, opset_import: ["": 18]>
difference (uint8[1, H, W, 3] image1, uint8[1, H, W, 3] image2) => (float[1, H, W, 2] flow) {
    before = Cast<to = 1>(image1)
    after = Cast<to = 1>(image2)
    change = Sub(after, before)
    first = Constant<value_ints = [0]>()
    last = Constant<value_ints = [2]>()
    axis = Constant<value_ints = [3]>()
    flow = Slice(change, first, last, axis)
}"""
"""A network with the interface of `semraft export`, whose flow is the change in red and green."""


@pytest.mark.extended
def test_the_example_for_onnxruntime(tmp_path: Path) -> None:
    import onnx.parser

    onnxruntime = pytest.importorskip("onnxruntime")

    example = imported("onnx_flow", (ROOT / "examples" / "onnx_flow.py").read_text("utf-8"), tmp_path)
    network, clip, out = (str(tmp_path / name) for name in ("a.onnx", "clip.avi", "out.mp4"))
    onnx.save(onnx.parser.parse_model(DIFFERENCE), network)
    frames = np.random.default_rng(0).integers(0, 256, (2, 66, 70, 3), dtype=np.uint8)
    flow = example.flow_of(onnxruntime.InferenceSession(network), *frames)
    assert np.array_equal(flow, (frames[1].astype(np.float32) - frames[0])[..., :2])
    video = cv2.VideoWriter(clip, cv2.VideoWriter.fourcc(*"MJPG"), 10, (70, 66))
    for frame in (*frames, frames[0]):
        video.write(frame)
    video.release()
    example.main(network, clip, out)
    assert cv2.VideoCapture(out).get(cv2.CAP_PROP_FRAME_COUNT) == 2


@pytest.fixture
def parsed_only(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """Make `main.run` parse a command without running it."""

    def idle(function: Callable[..., int | None]) -> Callable[..., int | None]:
        return wraps(function)(lambda *_, dataset="world", **__: DATASETS[dataset] and None)

    def base_only(study: Study, folder: Path, change: Callable[[RunConfig], object], *_: object) -> Study:
        change(study.variants[study.base])  # One is enough; some studies have thirty variants.
        return study

    trained = ("train", "study run")  # Their options depend on their first argument.
    commands = {name: run if name in trained else idle(run) for name, run in main.COMMANDS.items()}
    monkeypatch.setattr(main, "COMMANDS", commands)
    monkeypatch.setattr("semraft.training.loop.train", lambda request: request.run)
    monkeypatch.setattr(train_command, "_profile", lambda *_: "")
    (tmp_path / "checkpoints").mkdir()
    (tmp_path / "checkpoints" / "last.pt").touch()
    monkeypatch.setattr(train_command, "require_run", lambda run: tmp_path)
    (tmp_path / "config.json").write_text(to_json(RECIPES["world-base"].config), "utf-8")
    monkeypatch.setattr(train_command, "_print_summary", lambda _: None)
    monkeypatch.setattr(study_commands, "configure_study", base_only)
    monkeypatch.setattr("semraft.studies.runner.run_study", lambda *_: {})


@pytest.mark.extended
@pytest.mark.usefixtures("parsed_only")
@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_commands_of_a_page_are_understood(page: Path) -> None:
    for command in commands_of(page) + mentioned_in(page):
        words = [STANDS_FOR.get(word, word) for word in command if word != "..."]
        try:
            code = main.run(words)
        except SystemExit as ended:  # Raised for --help and for parser errors.
            code = int(ended.code or 0)
        assert code == 0, f"semraft {' '.join(command)}"


def test_every_prediction_names_its_output():
    predictions = [words for page in PAGES for words in commands_of(page) if words[:1] == ["predict"]]
    assert [words for words in predictions if not {"--out", "--overlay", "--help"} & set(words)] == []
