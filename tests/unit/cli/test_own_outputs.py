"""A command replaces its own earlier output, also in a copy of the folder, unless the user has changed it."""

import shutil
from pathlib import Path

import numpy as np
import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.data.files.pictures import write_ids, write_image
from semraft.drive.optics.camera_file import format_camera
from semraft.inference.objects.labeling import labeler
from tests.unit.data.frames.clips import frame
from tests.unit.video.sequence.drives import write_folder
from tests.unit.video.sequence.jobs import contents

pytestmark = pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")

EVALUATE = "evaluate zero --dataset world --size 64 64 --pairs 1"
CALIBRATE = "calibrate frames --field-of-view 80 --camera-height 1.3 --out"
LABEL = "label frames --out frames"


@pytest.fixture(autouse=True)
def in_folder_with_inputs(tmp_path, monkeypatch):
    (tmp_path / "here").mkdir()
    monkeypatch.chdir(tmp_path / "here")
    write_folder(Path("frames"), [frame(number) for number in range(3)])


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    folder = tmp_path_factory.mktemp("trained") / "run"
    command = "train world-base --optim.steps 1 --data.workers 0 --data.validation-pairs 1 --out"
    assert run([*command.split(), str(folder)]) == 0
    return folder


def check_own_output(command, name, monkeypatch):
    arguments = [*command.split(), name]
    Path(name).touch()
    assert run(arguments) == 0
    assert sorted(path.name for path in Path().iterdir()) == sorted(["frames", name])
    monkeypatch.chdir(shutil.copytree(".", "../there", copy_function=shutil.copyfile))
    assert run(arguments) == 0
    changed = Path(name).read_bytes() + b"# My note\n"
    Path(name).write_bytes(changed)
    assert run(arguments) == 2
    assert Path(name).read_bytes() == changed


@pytest.mark.parametrize(
    ("command", "name"),
    [
        (f"{EVALUATE} --json", "scores.json"),
        (f"{EVALUATE} --per-sample", "rows.csv"),
        (CALIBRATE, "camera.yaml"),
        ("convert small --layout princeton", "small.pth"),
        ("convert small --layout torchvision", "small.safetensors"),
    ],
)
def test_an_output_is_replaced_until_it_is_changed(command, name, monkeypatch):
    check_own_output(command, name, monkeypatch)


@pytest.mark.extended
@pytest.mark.parametrize("name", ["report.html", "scores.csv", "scores.md", "scores.tex"])
def test_a_report_is_replaced_until_it_is_changed(trained, name, monkeypatch):
    check_own_output(f"report {trained} --out", name, monkeypatch)


def test_converted_weights_that_the_user_has_saved_again_stay():
    assert run(["convert", "small", "mine.pth"]) == 0
    torch.save(torch.load("mine.pth"), "mine.pth")
    assert run(["convert", "small", "mine.pth"]) == 2


@pytest.mark.parametrize(("height", "code"), [("1.3", 0), ("1.65", 2)])
def test_a_camera_file_without_a_seal_is_replaced_unless_it_was_corrected(height, code):
    text = format_camera(semraft.calibrate("frames", field_of_view=80, camera_height=1.3))
    Path("camera.yaml").write_text(text.replace("camera_height_m: 1.3", f"camera_height_m: {height}"))
    assert run([*CALIBRATE.split(), "camera.yaml"]) == code


class OneCar:
    """A labeler that sees one car in the whole image."""

    description = "one car"
    notice = ""

    def __init__(self, *options):
        pass

    def __call__(self, image):
        self.classes = self.instances = np.ones(image.shape[:2], np.uint8)
        return self


def test_label_keeps_corrections_and_the_labels_of_another_input(monkeypatch, capsys):
    monkeypatch.setattr(labeler, "Labeler", OneCar)
    assert run(LABEL.split()) == 0
    write_ids(Path("frames/instances/f0.png"), np.zeros(frame(0).shape[:2], np.uint8))
    corrected = Path("frames/instances/f0.png").read_bytes()
    write_image(Path("frames/f3.png"), frame(3))
    monkeypatch.chdir(shutil.move(Path.cwd(), Path.cwd().with_name("there")))
    assert run(LABEL.split()) == 0
    assert Path("frames/instances/f0.png").read_bytes() == corrected
    assert Path("frames/instances/f3.png").exists()

    write_folder(Path("other"), [frame(number) for number in range(4, 7)])
    before = contents(Path())
    assert run(["label", "other", "--out", "frames"]) == 2
    assert "another input" in capsys.readouterr().err
    assert contents(Path()) == before
