"""One small request for each command, with its function, its outputs, and mistakes that it must refuse."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import semraft
from semraft.data.files.pictures import write_ids
from tests.contract import workspace
from tests.contract.workspace import OTHER_FRAMES, OTHER_RUN, OTHER_WEIGHTS, RUN

OUT = Path("new/out")
ABSENT = Path("absent")
ARGUMENT = ""
"""The key of a request's positional argument."""


@dataclass(frozen=True)
class Entry:
    request: dict
    """The options by their names in Python. Each `Path` is an input, unless it is listed as an output."""
    mistakes: tuple[dict, ...] = ()
    """Changes of the request that make it invalid."""
    results: tuple[str, ...] = ()
    """Patterns of the files that are the outcome. By default, the outcome is the printed text."""
    files: tuple[str, ...] = ()
    """The options that name an output file."""
    folder: str = ""
    """The option that names an output folder."""
    other: dict | None = None
    """A change of the request that gives the same outputs another input. Each command that writes has one."""
    option: dict | None = None
    """A change of an option that makes it another request. Each command that writes has one, or is listed
    in `test_every_command_has_an_entry`."""
    edited: tuple[str, ...] = ()
    """Patterns of outputs that the user may edit, and that a repetition would write. Default: `results`."""
    changes: tuple[Callable[[], None], ...] = ()
    """Edits of the inputs."""
    function: Callable | None = None
    """The same request in Python."""
    function_writes: bool = True
    """False if semraft returns the result, and the test's function writes it."""
    resumption: dict | None = None
    """The request that continues after an interruption, if it is another one."""
    runs_jobs: bool = False
    """Whether the command starts runs. They train in the test's process, where they catch signals."""
    exit_codes: tuple[int, ...] = (0,)
    """The exit codes of a request that was carried out."""


def train(out, **options):
    source = options.pop("from")
    data = {name.removeprefix("data."): options.pop(name) for name in list(options) if "data." in name}
    semraft.train(source, out, resume=True, data=data, model={"weights": options.pop("weights")}, **options)


def evaluate(weights, plugin, **options):
    semraft.evaluate(weights, plugins=plugin, **options)


def predict(inputs, weights, plugin, **options):
    semraft.predict_files(semraft.load(weights, plugins=plugin), inputs, **options)


def label(frames, out, **options):
    found = {f"f{at}.png": semraft.label(f"{frames}/f{at}.png", **options) for at in range(3)}
    folder = Path(out).expanduser() / "instances"
    folder.mkdir(parents=True, exist_ok=True)
    for name, objects in found.items():
        write_ids(folder / name, objects.ids)


NETWORK = {"weights": "difference", "plugin": Path("net.py")}
LISTING = Entry({"json": True}, mistakes=({"plugin": ABSENT / "net.py"},))

ENTRIES = {
    "demo": Entry(
        {"out": OUT},
        mistakes=({"device": "gpu"},),
        results=("new/out/drive/scores.json", "new/out/runs/*/per_sample.csv"),
        folder="out",
        runs_jobs=True,
    ),
    "train": Entry(
        {"from": Path("settings.json"), "out": OUT, "weights": Path("tiny.pth"), "data.root": Path("yard")},
        mistakes=(
            {"weights": ABSENT},
            {"data.root": ABSENT},
            {"data.crop": (128, 128)},
            {"data.split": ABSENT},
            {"device": "gpu"},
        ),
        results=("new/out/checkpoints/last.pt", "new/out/per_sample.csv"),
        folder="out",
        changes=(workspace.edit_settings, workspace.edit_truth, workspace.write_weights),
        function=train,
        resumption={"resume": OUT},
        option={"seed": 3},
        other={"weights": OTHER_WEIGHTS},
    ),
    "adapt": Entry(
        {ARGUMENT: Path("drive"), "out": OUT, "weights": Path("tiny.pth"), "steps": 0, "frames_per_s": 10.0},
        mistakes=({"weights": ABSENT}, {"objects": ABSENT}, {"mask": ABSENT}, {"device": "gpu"}),
        results=("new/out/targets/**/*.png", "new/out/targets/pairs.csv"),
        folder="out",
        changes=(workspace.edit_frames,),
        function=semraft.adapt,
        option={"frames_per_s": 12.0},
        other={"weights": OTHER_WEIGHTS},
    ),
    "study run": Entry(
        {ARGUMENT: Path("mine.py"), "out": OUT, "only": "base", "data.root": Path("yard")},
        mistakes=(
            {"only": "bass"},
            {"data.root": ABSENT},
            {"weights": ABSENT},
            {"device": "gpu"},
            {"launcher": "absent --fast"},
        ),
        results=("new/out/runs/*/per_sample.csv",),
        folder="out",
        changes=(workspace.edit_settings, workspace.edit_truth),
        runs_jobs=True,
        other={"optim.batch": 2},
        option={"num_updates": 2},
    ),
    "study status": Entry(
        {ARGUMENT: Path("st")}, mistakes=({ARGUMENT: Path("yard")},), changes=(workspace.remove_run,)
    ),
    "evaluate": Entry(
        {
            ARGUMENT: Path("tiny.pth"),
            "plugin": Path("net.py"),
            "dataset": "files",
            "root": Path("yard"),
            "held_out": Path("held.txt"),
            "num_updates": 1,
            "json": Path("scores.json"),
            "per_sample": Path("rows.csv"),
        },
        mistakes=({"pairs": 0}, {"per_sample": ABSENT / "rows.csv"}, {"json": Path("yard/../rows.csv")}),
        results=("scores.json",),
        files=("json", "per_sample"),
        changes=(workspace.write_weights, workspace.edit_truth),
        function=evaluate,
        other={ARGUMENT: "zero"},
        option={"pairs": 1},
        edited=("scores.json", "rows.csv"),
    ),
    "predict": Entry(
        {ARGUMENT: Path("frames"), **NETWORK, "out": OUT, "overlay": Path("flow.mp4"), "frames_per_s": 10.0},
        mistakes=(
            {"max_side": 9},
            {"objects": ABSENT},
            {"camera": ABSENT},
            {"overlay": Path("flow.txt")},
            {"overlay": Path("held.txt/flow.mp4")},
        ),
        results=("new/out/*.flo", "new/out/*.png"),
        files=("overlay",),
        folder="out",
        changes=(workspace.edit_plugin, workspace.edit_frames),
        function=predict,
        option={"num_updates": 2},
        other={ARGUMENT: OTHER_FRAMES},
        edited=("new/out/f0.flo", "new/out/frames_settings.json", "flow.mp4"),
    ),
    "calibrate": Entry(
        {ARGUMENT: Path("frames"), "out": Path("camera.yaml"), "frames_per_s": 10.0, "field_of_view": 70.0},
        mistakes=({"field_of_view": 400.0}, {"known_speed": (60.0, 50.0)}, {"mask": ABSENT}),
        results=("camera.yaml",),
        files=("out",),
        changes=(workspace.edit_frames,),
        function=semraft.calibrate,
        option={"field_of_view": 80.0},
        other={ARGUMENT: OTHER_FRAMES},
    ),
    "label": Entry(
        {ARGUMENT: Path("frames"), "out": OUT},
        mistakes=({"device": "gpu"}, {ARGUMENT: ABSENT}, {ARGUMENT: Path("held.txt")}),
        results=("new/out/instances/*.png",),
        folder="out",
        changes=(workspace.edit_frames,),
        function=label,
        function_writes=False,
        option={"min_score": 0.9},
        other={ARGUMENT: OTHER_FRAMES},
    ),
    "convert": Entry(
        {"weights": Path("tiny.pth"), "out": Path("mixed.pth"), "mix_with": RUN},
        mistakes=({"mix_frac": 2.0}, {"mix_with": "small"}, {"out": Path("mixed.txt")}),
        results=("mixed.pth",),
        option={"mix_frac": 0.1},
        files=("out",),
        changes=(workspace.write_weights,),
        other={"weights": OTHER_WEIGHTS},
    ),
    "export": Entry(
        {
            **NETWORK,
            "weights": "exportable",
            "num_updates": 1,
            "out": Path("graph.pt2"),
            "format": "torch-export",
            "size": (128, 128),
        },
        mistakes=({"size": (9, 9)}, {"num_updates": 0}),
        results=("graph.pt2",),
        option={"num_updates": 2},
        files=("out",),
        changes=(workspace.edit_plugin,),
        other={"weights": OTHER_WEIGHTS},
    ),
    "submit": Entry(
        {ARGUMENT: ("sintel", Path("sintel")), **NETWORK, "out": OUT, "partial": True},
        mistakes=({"max_side": 9}, {"num_updates": 0}, {"objects": ABSENT}),
        results=("new/out/**/*.flo",),
        option={"num_updates": 2},
        folder="out",
        changes=(workspace.edit_plugin, workspace.edit_frames),
        other={"weights": OTHER_WEIGHTS},
    ),
    "report": Entry(
        {ARGUMENT: Path("st"), "out": Path("page.html")},
        mistakes=({"metric": "speed"}, {"step": 9}, {ARGUMENT: Path("yard")}),
        results=("page.html",),
        files=("out",),
        changes=(workspace.remove_run,),
        option={"metric": "fl"},
        other={ARGUMENT: OTHER_RUN},
    ),
    "view": Entry({ARGUMENT: Path("frames"), "port": 0}, mistakes=({ARGUMENT: ABSENT}, {"port": 70000})),
    "diagnose": Entry(
        {ARGUMENT: RUN, "out": Path("page.html")},
        mistakes=({"against": ABSENT}, {ARGUMENT: Path("st")}),
        results=("page.html",),
        files=("out",),
        changes=(workspace.replace_run,),
        other={ARGUMENT: OTHER_RUN},
    ),
    "data synthesize": Entry(
        {"out": OUT, "layout": "kitti", "train": 1, "val": 0, "size": (64, 72)},
        mistakes=({"size": (0, 0)}, {"train": -1}, {"layout": "video"}, {"seed": -1}),
        results=("new/out/**/*.png",),
        folder="out",
        other={"seed": 1},
        option={"size": (64, 80)},
    ),
    "data describe": Entry(
        {ARGUMENT: Path("frames"), "out": OUT},
        mistakes=({"flow": "*.flo"}, {"bits": 3}, {ARGUMENT: ABSENT}),
        results=("new/out/*.csv",),
        folder="out",
        changes=(workspace.edit_frames,),
        other={ARGUMENT: OTHER_FRAMES},
    ),
    "data check": Entry(
        {ARGUMENT: Path("yard"), "dataset": "files", "pairs": 1},
        mistakes=({"dataset": "kitti"}, {"split": "test"}),
        changes=(workspace.damage_frame,),
        exit_codes=(0, 1),
    ),
    "data pack": Entry(
        {ARGUMENT: Path("yard"), "dataset": "files", "out": OUT},
        mistakes=({"dataset": "kitti"}, {"split": ("train", "test")}, {"workers": -1}),
        results=("new/out/*/**/*.*",),
        folder="out",
        changes=(workspace.edit_truth,),
        other={"images": "files"},
        option={"split": "val"},
        edited=("new/out/manifest.json",),
    ),
    "study list": LISTING,
    "weights": LISTING,
    "recipes": LISTING,
    "losses": LISTING,
    "datasets": LISTING,
    "architectures": Entry({"plugin": Path("net.py")}, LISTING.mistakes),
    "completion": Entry({}, LISTING.mistakes),
}
