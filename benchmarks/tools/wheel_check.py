"""Install semraft from a wheel and from this clone's git URL, and try it with each given Python.

    python -m benchmarks.tools.wheel_check python3.14 python3.15

Each environment gets the newest dependencies, as a user's does. It has no development tools and cannot import
this checkout. The check needs a package index.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import textwrap
from pathlib import Path
from zipfile import ZipFile

import numpy as np
from benchmarks.tools.rendered_car import Thing, render_street
from PIL import Image

from semraft import evaluate_flow
from semraft.data.files.pictures import write_image

ROOT = Path(__file__).parents[2]
EXTRAS = "clearml,ray,spring,export,labels"
SMALL = (
    "--device cpu --optim.steps 2 --optim.batch 1 "
    "--data.world.size 64 96 --data.crop 64 64 --data.validation-pairs 2"
)
TRAIN = f"train world-semantic-v1 --out run {SMALL}"
STUDY = f"study run boundaries.py --out study --seeds 0 1 {SMALL}"
WITH_BOXES = "predict drive.mp4 --objects boxes.json --frames 0 6 --out boxes --formats npy objects"
WITH_CLASSES = (
    "predict street/image1.png street/image2.png --objects street/classes.png --label-table label-ids "
    "--out classes --formats npy"
)
CITYSCAPES_ROAD, CITYSCAPES_BUILDING, CITYSCAPES_CAR = 7, 11, 26
MAX_CAR_FL = 5
"""Without labels, that car has three times as many outliers."""
DIAGNOSE = "diagnose run/checkpoints/last.pt --json"
VERSIONS = textwrap.dedent("""
    import importlib.resources, platform, av, torch
    assert (importlib.resources.files("semraft") / "py.typed").is_file()
    print(platform.python_version(), f"torch {torch.__version__}", f"PyAV {av.__version__}", sep=" | ")
""")


def find_block(page: str, words: str) -> str:
    """Return a page's only code block that contains some words."""
    text = (ROOT / page).read_text(encoding="utf-8")
    blocks = re.findall(r"^```\w[^\n]*\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
    (block,) = (block for block in blocks if words in block)
    return block


def find_commands(page: str, words: str) -> list[list[str]]:
    """Return the arguments of the `semraft` commands in a page's block that contains some words."""
    lines = find_block(page, words).replace("\\\n", " ").splitlines()
    return [shlex.split(line, comments=True)[1:] for line in lines if line.startswith("semraft ")]


def build(place: Path) -> Path:
    """Build the sdist from this checkout and the wheel from the sdist, and return the wheel's path.

    Raises:
        AssertionError: The wheel lacks a tracked file of the package.
    """
    run_backend("build_sdist", ROOT, place)
    (source,) = place.glob("*.tar.gz")
    shutil.unpack_archive(source, place, filter="data")
    run_backend("build_wheel", place / source.name.removesuffix(".tar.gz"), place)
    (built,) = place.glob("*.whl")
    listed = subprocess.run(
        ["git", "ls-files"], cwd=ROOT / "src", check=True, stdout=subprocess.PIPE, text=True
    )
    lacking = set(listed.stdout.splitlines()) - set(ZipFile(built).namelist())
    assert not lacking, f"{built.name} lacks {sorted(lacking)}"
    return built


def run_backend(hook: str, project: Path, out: Path) -> None:
    """Call setuptools directly, because an environment that uv has created has no pip."""
    program = f"import sys, setuptools.build_meta as backend; backend.{hook}(sys.argv[1])"
    subprocess.run([sys.executable, "-c", program, out], cwd=project, check=True, stdout=subprocess.DEVNULL)


def write_boxes(labels: Path, boxes: Path) -> None:
    """Copy a COCO file without its masks."""
    document = json.loads(labels.read_text(encoding="utf-8"))
    for annotation in document["annotations"]:
        del annotation["segmentation"]
    boxes.write_text(json.dumps(document), encoding="utf-8")


def write_street(folder: Path) -> tuple[np.ndarray, np.ndarray]:
    """Write a pair with a row of cars, and its class map. Return the true flow and the nearest car's mask."""
    things = Thing(-3, 7.5, np.pi, 0.7), Thing(-3, 13, np.pi, 0.1)
    (image1, truth, ids), (image2, _, _) = (render_street(frame, things, (208, 560)) for frame in (0, 1))
    folder.mkdir()
    write_image(folder / "image1.png", image1)
    write_image(folder / "image2.png", image2)
    classes = np.where(np.arange(len(ids))[:, None] < len(ids) // 2, CITYSCAPES_BUILDING, CITYSCAPES_ROAD)
    Image.fromarray(np.where(ids > 0, CITYSCAPES_CAR, classes).astype(np.uint8)).save(folder / "classes.png")
    return truth, ids == 1


def check(python: str, url: str, wheel: Path) -> str:
    """Install semraft from a URL, train, run the manual's study and drive, and return a table row.

    The drive is predicted with masks and with boxes, and a pair with a class map. The trained checkpoint is
    diagnosed. The extras are only resolved, from the wheel.
    """
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    with tempfile.TemporaryDirectory() as place:

        def run(*command: str) -> str:
            return subprocess.run(
                command, cwd=place, env=environment, check=True, stdout=subprocess.PIPE, text=True
            ).stdout.strip()

        run(python, "-m", "venv", "env")
        programs = Path(place, "env", "bin")
        install = [str(programs / "pip"), "install", "-q", "--only-binary=:all:"]
        run(*install, "--no-compile", url)
        versions = run(str(programs / "python"), "-c", VERSIONS)
        Path(place, "boundaries.py").write_text(find_block("docs/tutorial.md", "Study("), encoding="utf-8")
        for arguments in [TRAIN.split(), STUDY.split(), *find_commands("docs/predict.md", "data synthesize")]:
            run(str(programs / "semraft"), *arguments)
        assert Path(place, "study", "report.html").is_file(), "the study wrote no report"
        write_boxes(Path(place, "drive.labels.json"), Path(place, "boxes.json"))
        run(str(programs / "semraft"), *WITH_BOXES.split())
        objects = Path(place, "boxes", "drive_objects.csv").read_text(encoding="utf-8")
        assert ",car," in objects, "no box became a car"
        truth, car = write_street(Path(place, "street"))
        run(str(programs / "semraft"), *WITH_CLASSES.split())
        (flow,) = Path(place, "classes").glob("*.npy")
        car_fl = evaluate_flow(np.load(flow), truth, car)["fl"]
        assert car_fl < MAX_CAR_FL, f"the nearest car of the class map has {car_fl:.0f} % outliers"
        (diagnosed,) = json.loads(run(str(programs / "semraft"), *DIAGNOSE.split()))["checkpoints"]
        assert diagnosed["upsampling"], "the checkpoint's upsampling was not measured"
        run(str(programs / "python"), "-c", find_block("docs/python.md", "semraft.Stream"))
        run(*install, "--dry-run", f"{wheel}[{EXTRAS}]")
        written = ", ".join(sorted({path.suffix for path in Path(place, "flow").glob("[!.]*")}))
        return f"| {versions} | {written} | {EXTRAS.replace(',', ', ')} |"


def main() -> None:
    """Check both sources with every Python on the command line."""
    with tempfile.TemporaryDirectory() as place:
        wheel = build(Path(place))
        for python in sys.argv[1:]:
            for url in (wheel.as_uri(), f"git+{ROOT.as_uri()}"):
                print(check(python, url, wheel), flush=True)


if __name__ == "__main__":
    main()
