"""The command and `semraft.train` turn the same request into the same configuration."""

from pathlib import Path

import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.config import changed, to_json
from semraft.config.recipes import RECIPES
from semraft.plugins.registry import use_plugins
from tests.unit.plugins import networks

pytestmark = pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")


@pytest.fixture
def trained(tmp_path, monkeypatch):
    """Store a run of a plugin's network, and collect the requests of the loop instead of training."""
    monkeypatch.chdir(tmp_path)
    torch.save(networks.WithBatchNorm().state_dict(), "plain.pth")
    Path("stored").mkdir()
    stored = changed(RECIPES["world-base"].config, model={"arch": "random", "weights": "plain.pth"})
    Path("stored/config.json").write_text(to_json(stored), "utf-8")
    calls = []
    monkeypatch.setattr("semraft.training.loop.train", calls.append)
    monkeypatch.setattr("semraft.training.progress.score_lines.summary_lines", lambda *_: [])
    with use_plugins(networks):
        yield calls


@pytest.mark.parametrize(
    ("base", "model", "expected"),
    [
        ("files-segmentation", {"arch": "pretrained", "weights": "small"}, ("pretrained", "small")),
        ("files-segmentation", {"arch": "pretrained"}, ("pretrained", "plugin:pretrained")),
        ("world-base", {"weights": "small"}, ("small", "small")),
        ("viper-v1", {"weights": "sea-raft-spring"}, ("auto", "sea-raft-spring")),
        ("--from stored", {"weights": "plain.pth"}, ("random", "plain.pth")),
    ],
)
def test_the_command_and_the_function_keep_stated_weights(base, model, expected, trained):
    assert run(["train", *base.split(), *(f"--model.{name}={value}" for name, value in model.items())]) == 0
    semraft.train(base.split()[-1], model=model)
    assert trained[0] == trained[1]
    assert (trained[0].config.model.arch, trained[0].config.model.weights) == expected


@pytest.mark.parametrize("source", ["--from", "--resume"])
def test_options_without_a_field_take_an_equal_sign_and_underscores(source, trained):
    assert run(["train", source, "stored", "--max-minutes", "3"]) == 0
    assert run(["train", f"{source}=stored", "--max_minutes=3"]) == 0
    assert trained[0] == trained[1]


def test_a_run_resumes_with_another_spelling_of_its_weights(trained):
    model = {"arch": "random", "weights": Path("plain.pth").absolute()}
    semraft.train("world-base", "stored", resume=True, model=model)
    assert trained[0].config.model.weights == "plain.pth"


@pytest.mark.usefixtures("trained")
def test_the_folder_of_a_configuration_file_does_not_become_the_run():
    Path("stored/config.json").rename("mine.json")
    assert semraft.train("mine.json", resume=True) == Path("runs/world-base-seed0")
