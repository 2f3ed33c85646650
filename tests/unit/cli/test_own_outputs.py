"""A command replaces its own earlier output, also in a copy of the folder, unless the user has changed it."""

import shutil
from pathlib import Path

import numpy as np
import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.config import ModelConfig
from semraft.data.files.pictures import write_ids, write_image
from semraft.evaluation.export.conversion import convert_weights
from semraft.models.weights import build_model
from semraft.storage.output_folder import RECORD
from tests.unit.data.frames.clips import frame
from tests.unit.inference.jobs.drives import write_folder
from tests.unit.inference.jobs.jobs import contents
from tests.unit.results.analysis.fake_runs import make_config, make_run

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
    assert sorted(path.name for path in Path().iterdir()) == sorted(["frames", name, RECORD])
    monkeypatch.chdir(shutil.copytree(".", "../there", copy_function=shutil.copyfile))
    assert run(arguments) == 0
    changed = Path(name).read_bytes() + b"# My note\n"
    Path(name).write_bytes(changed)
    assert run(arguments) == 2
    assert Path(name).read_bytes() == changed
    assert run([*arguments, "--overwrite"]) == run(arguments) == 0
    assert b"My note" not in Path(name).read_bytes()


@pytest.mark.parametrize(
    ("command", "name"),
    [
        (f"{EVALUATE} --json", "scores.json"),
        (f"{EVALUATE} --per-sample", "rows.csv"),
        (CALIBRATE, "camera.yaml"),
        pytest.param("convert small --layout torchvision", "small.safetensors", marks=pytest.mark.slow),
    ],
)
def test_an_output_is_replaced_until_it_is_changed(command, name, monkeypatch):
    check_own_output(command, name, monkeypatch)


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    [
        "report.html",
        "scores.csv",
        "scores.md",
        "scores.tex",
        "a.svg",
        pytest.param("a.png", marks=pytest.mark.slow),
    ],
)
def test_a_report_is_replaced_until_it_is_changed(trained, name, monkeypatch):
    check_own_output(f"report {trained} --out", name, monkeypatch)


def check_refusal(command, name, capsys, what="another input"):
    before = Path(name).read_bytes()
    assert run([*command.split(), name]) == 2
    assert f"{name} is a result of {what}" in capsys.readouterr().err
    assert Path(name).read_bytes() == before


def write_input(name, seed):
    if name.endswith(".flo"):
        semraft.write_flow(name, np.random.default_rng(seed).normal(size=(4, 6, 2)).astype(np.float32))
    else:
        convert_weights(build_model(ModelConfig(arch="tiny"), seed).eval(), Path(name), "semraft")


@pytest.mark.parametrize(
    ("command", "suffix", "name"),
    [
        ("convert {}", ".flo", "colors.png"),
        ("convert {}", ".pt", "out.safetensors"),
        pytest.param("convert {}", ".pt", "out.pth", marks=pytest.mark.slow),
        pytest.param(
            "evaluate {} zero --num-updates 1 --dataset world --size 64 64 --pairs 1 --json",
            ".pt",
            "out.json",
            marks=pytest.mark.slow,
        ),
        pytest.param("export {} --num-updates 1 --size 128 128", ".pt", "out.pt2", marks=pytest.mark.slow),
    ],
)
def test_an_output_follows_its_input_and_no_other(command, suffix, name, monkeypatch, capsys):
    mine, other, renamed = (stem + suffix for stem in ("private-name", "other", "renamed"))
    write_input(mine, 0)
    write_input(other, 1)
    assert run([*command.format(mine).split(), name]) == 0
    assert name == "out.json" or b"private-name" not in Path(name).read_bytes()
    what = "other weights" if suffix == ".pt" and "evaluate" not in command else "another input"
    check_refusal(command.format(other), name, capsys, what)

    monkeypatch.chdir(shutil.copytree(".", "../there"))
    write_input(mine, 2)
    assert run([*command.format(mine).split(), name]) == 0
    Path(mine).rename(renamed)
    assert run([*command.format(renamed).split(), name]) == 0


@pytest.mark.parametrize(("option", "name"), [("--json", "scores.json"), ("--per-sample", "rows.csv")])
def test_a_changed_digit_and_the_scores_of_another_method_are_kept(option, name, capsys):
    assert run([*EVALUATE.split(), option, name]) == 0
    check_refusal(f"{EVALUATE.replace('zero', 'dis')} {option}", name, capsys)
    Path(name).write_bytes(edited := Path(name).read_bytes().replace(b"0.0", b"0.5", 1))
    assert run([*EVALUATE.split(), option, name]) == 2
    assert Path(name).read_bytes() == edited


def test_scores_on_another_dataset_are_kept(capsys):
    assert run([*EVALUATE.split(), "--json", "scores.json"]) == 0
    check_refusal(f"{EVALUATE.replace('world', 'shapes')} --json", "scores.json", capsys)
    with pytest.raises(ValueError, match="another input"):
        semraft.evaluate("zero", "shapes", size=(64, 64), pairs=1, json="scores.json")
    semraft.evaluate("zero", "world", size=(64, 64), pairs=1, json="scores.json")


def test_the_scores_of_another_loaded_network_are_kept():
    def evaluate(name):
        semraft.evaluate(
            semraft.load(name), "world", size=(64, 64), pairs=1, num_updates=1, json="scores.json"
        )

    for seed in range(2):
        write_input(f"{seed}.pt", seed)
        evaluate("0.pt")
    with pytest.raises(ValueError, match=r"another input.*overwrite=True"):
        evaluate("1.pt")


def write_run(name, seed):
    make_run(Path(name), config=make_config(seed=seed))


@pytest.mark.parametrize(
    "name", ["page.html", "scores.md", "scores.csv", pytest.param("curves.pdf", marks=pytest.mark.slow)]
)
def test_a_named_report_follows_its_runs_and_no_others(name, capsys):
    write_run("mine/base-seed0", 0)
    write_run("other/base-seed1", 1)
    write_run("third/base-seed2", 2)
    assert run(["report", "mine", "--out", name]) == 0
    check_refusal("report other --out", name, capsys)

    Path("mine").rename("moved")
    write_run("moved/base-seed3", 3)
    assert run(["report", "moved", "--out", name]) == 0
    assert run(["report", "moved", "other", "--out", name]) == 0
    check_refusal("report moved third --out", name, capsys)
    assert [run(["report", name]) for name in ("other", "other", "third")] == [0, 0, 2]


def test_a_named_diagnosis_is_kept_from_another_run(capsys):
    write_run("mine", 0)
    write_run("other", 1)
    for _ in range(2):
        assert run(["diagnose", "mine", "--out", "page.html"]) == 0
    check_refusal("diagnose other --out", "page.html", capsys)


def test_converted_weights_that_the_user_has_saved_again_stay():
    assert run(["convert", "small", "mine.pth"]) == 0
    torch.save(torch.load("mine.pth"), "mine.pth")
    assert run(["convert", "small", "mine.pth"]) == 2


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
    monkeypatch.setattr("semraft.inference.label_frames.Labeler", OneCar)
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
