"""A study is interrupted several times, and its owner goes on working in between."""

import html
import json
import os
import random
import re
import sys
from concurrent.futures import Future
from contextlib import contextmanager, nullcontext
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch

from semraft.cli.main import run
from semraft.config import ModelConfig
from semraft.evaluation.export.conversion import convert_weights
from semraft.models.weights import build_model
from semraft.results.report import report
from semraft.studies import runner
from semraft.studies.job import training_command
from tests.e2e.small_study import write_inputs

pytestmark = [
    pytest.mark.extended,
    pytest.mark.filterwarnings("ignore::semraft.SemraftWarning"),
]

STUDY = """
import semraft
from loss_scale import SCALE
from semraft.config import changed, with_terms
from semraft.config.recipes import RECIPES
from semraft.studies import Study


def values(inputs):
    return SCALE * (inputs.prediction.flow.abs().sum(dim=1) * (inputs.labels1 == 0)).mean()


TERMS = dict(mine=semraft.Term(values=values, needs=("labels1",)))
base = changed(
    RECIPES["files-base"].config,
    data=dict(crop=(64, 64), workers=0),
    optim=dict(steps=2, batch=1),
    num_updates=1,
    validation_updates=1,
    saved_pairs=0,
)
variants = dict(base=base, mine=with_terms(base, "mine:1"))
study = Study(name="mine", about="", variants=variants, base="base", seeds=(0, 1))
"""
RUNS = ("base-seed0", "mine-seed0", "base-seed1", "mine-seed1")


class Desk:
    """The files of a study's owner, and the things that the owner does to them."""

    def __init__(self, folder, seed):
        self.folder = folder
        self.rng = random.Random(seed)
        self.data = folder / "yard"
        self.weights = folder / "start.safetensors"
        self.stop_in = None

    def set_up(self):
        write_inputs()
        Path("mine.py").write_text(STUDY, "utf-8")
        Path("loss_scale.py").write_text("SCALE = 1\n", "utf-8")
        self.convert_again()

    def study(self, stop_in=None):
        """Run the study, or only until the run `stop_in` has made one step."""
        self.stop_in = stop_in
        paths = map(os.path.relpath, (self.folder / "mine.py", self.folder / "st", self.data, self.weights))
        file, out, root, weights = paths
        return run(["study", "run", file, "--out", out, "--data.root", root, "--weights", weights])

    def submit(self, job):
        command = training_command(job)[3:]
        if job.steps and job.name == self.stop_in:
            assert run([*command, "--max-minutes", "0"]) == 75
            raise KeyboardInterrupt
        future = Future()
        future.set_result(run(command))
        return future

    def results(self):
        weights = [
            torch.load(self.folder / "st/runs" / name / "checkpoints/last.pt")["model"] for name in RUNS
        ]
        return weights, json.loads((self.folder / "st/summary.json").read_text("utf-8"))

    def convert_again(self, seed=0):
        convert_weights(build_model(ModelConfig(arch="tiny"), seed).eval(), self.weights, "semraft")

    def convert_to_another_format(self):
        self.weights.unlink()
        self.weights = self.folder / f"start-{self.rng.randrange(1000)}.pt"
        self.convert_again()

    def unpack_some_instances(self):
        header, *rows = (self.data / "pairs.csv").read_text("utf-8").splitlines()
        if "instances1" not in header:
            rows = [f"{header},instances1", *(f"{row},{k}i.png" for k, row in enumerate(rows))]
            (self.data / "pairs.csv").write_text("\n".join(rows), "utf-8")
        for k in self.rng.sample(range(6), 4):
            cv2.imwrite(str(self.data / f"{k}i.png"), np.full((64, 72), self.rng.randrange(9), np.uint8))

    def delete_the_instances(self):
        for file in self.data.glob("*i.png"):
            file.unlink()

    def move_the_data(self):
        self.data = self.data.rename(self.folder / f"yard-{self.rng.randrange(1000)}")

    def write_comments(self):
        for name in ("mine.py", "loss_scale.py"):
            self.edit(name, "\n", "  # A remark.\n")

    def change_directory(self):
        place = self.folder / f"elsewhere-{self.rng.randrange(1000)}"
        place.mkdir()
        (place / "loss_scale.py").write_text("SCALE = 0", "utf-8")
        os.chdir(place)
        sys.path.insert(0, str(place))

    def edit(self, name, old, new):
        file = self.folder / name
        file.write_text(file.read_text("utf-8").replace(old, new), "utf-8")
        return name

    def edit_the_neighbor(self):
        return self.edit("loss_scale.py", "1", "5")

    def edit_the_loss(self):
        return self.edit("mine.py", "abs()", "square()")

    def replace_the_weights(self):
        self.convert_again(seed=1)
        return self.weights.name

    def edit_a_flow(self):
        file = self.data / f"{self.rng.randrange(6)}.npy"
        np.save(file, -np.load(file))
        return file.name

    def edit_a_frame(self, suffix="b.png"):
        file = self.data / f"{self.rng.randrange(6)}{suffix}"
        cv2.imwrite(str(file), cv2.imread(str(file), cv2.IMREAD_UNCHANGED)[::-1])
        return file.name

    def edit_the_labels(self):
        return self.edit_a_frame(".png")

    def delete_a_frame(self):
        file = self.data / f"{self.rng.randrange(6)}a.png"
        file.unlink()
        return file.name


HARMLESS = (
    Desk.convert_again,
    Desk.convert_to_another_format,
    Desk.unpack_some_instances,
    Desk.delete_the_instances,
    Desk.move_the_data,
    Desk.write_comments,
    Desk.change_directory,
)
HARMFUL = (
    Desk.edit_the_neighbor,
    Desk.edit_the_loss,
    Desk.replace_the_weights,
    Desk.edit_a_flow,
    Desk.edit_a_frame,
    Desk.edit_the_labels,
    Desk.delete_a_frame,
)


@contextmanager
def desk_in(folder, seed, with_page=False):
    with pytest.MonkeyPatch.context() as patch:
        desk = Desk(folder, seed)
        patch.chdir(folder)
        patch.setattr(sys, "path", list(sys.path))
        patch.setattr(runner, "engine", lambda *_, **__: lambda: nullcontext(desk.submit))
        if not with_page:
            patch.setattr(report, "write_page", lambda *_: None)
        sys.modules.pop("loss_scale", None)
        desk.set_up()
        yield desk


def first_then_slow(first, *others):
    return [first, *(pytest.param(value, marks=pytest.mark.slow) for value in others)]


@pytest.fixture(scope="module")
def undisturbed(tmp_path_factory):
    with desk_in(tmp_path_factory.mktemp("undisturbed"), 0) as desk:
        assert desk.study() == 0
        return desk.results()


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 1, 2])
def test_harmless_work_changes_neither_the_weights_nor_the_verdict(seed, undisturbed, tmp_path, capsys):
    with desk_in(tmp_path, seed) as desk:
        actions = desk.rng.sample(HARMLESS, len(HARMLESS))
        for number, name in enumerate(RUNS[:3]):
            assert desk.study(stop_in=name) == 1
            for action in [*actions[number::3], desk.rng.choice(HARMLESS)]:
                action(desk)
        assert desk.study() == 0
        weights, summary = desk.results()
    torch.testing.assert_close(weights, undisturbed[0], rtol=0, atol=0)
    assert summary["verdict"]["results"]
    assert summary["verdict"] == undisturbed[1]["verdict"]
    printed = "".join(capsys.readouterr())
    assert "changed" not in printed
    assert "different versions" not in printed


@pytest.mark.slow
@pytest.mark.parametrize("action", first_then_slow(*HARMFUL))
def test_a_harmful_change_is_named_in_the_terminal_and_in_the_report(action, tmp_path, capsys):
    with desk_in(tmp_path, action.__name__, with_page=True) as desk:
        assert desk.study(stop_in=RUNS[2]) == 1
        desk.rng.choice([Desk.move_the_data, Desk.write_comments])(desk)
        name = action(desk)
        capsys.readouterr()
        assert desk.study() == 2
    assert name in capsys.readouterr().err
    summary = json.loads((tmp_path / "st/summary.json").read_text("utf-8"))
    (sentence,) = [summary["outdated"]] if name.endswith(".py") else summary["changes"]
    assert name in sentence
    shown = re.sub("</?(code|span)>", "", (tmp_path / "st/report.html").read_text("utf-8"))
    assert sentence.replace("`", "") in html.unescape(shown)  # The page sets commands as code.
    assert not name.endswith(".py") or "--retrain" in sentence


@pytest.mark.slow
@pytest.mark.parametrize(
    ("action", "name"), [(Desk.edit_the_neighbor, "loss_scale.py"), (Desk.edit_a_flow, "flow of")]
)
def test_a_change_between_two_jobs_of_one_command_is_named(action, name, tmp_path, capsys):
    def submit(job):
        if job.name == RUNS[3]:
            action(desk)
        if job.name == RUNS[3] and action is Desk.edit_a_flow:  # A study notices it before the run ends.
            run([*training_command(job)[3:], "--max-minutes", "0"])
            return Future()
        return Desk.submit(desk, job)

    with desk_in(tmp_path, 0, with_page=True) as desk:
        desk.submit = submit
        desk.study()
    assert name in capsys.readouterr().err
    assert name in (tmp_path / "st/report.html").read_text("utf-8")
