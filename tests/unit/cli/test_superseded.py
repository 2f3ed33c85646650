"""A superseded name runs as it always did, after one line that names its successor."""

import pytest

import semraft
from semraft.cli import study_commands
from semraft.cli.main import run
from semraft.config import changed, load_config
from semraft.config.recipes import RECIPES
from semraft.studies.experiments.catalog import STUDIES
from semraft.system.notices import SemraftWarning


@pytest.mark.parametrize(
    ("command", "successors"),
    [
        ("train viper-semantic-v1 --print-config", ["viper-v1"]),
        ("train viper-decoder --print-config", ["viper-segmentation"]),
        (
            "train world-base --model.heads decoder occlusion --print-config",
            ["segmentation", "warp-occlusion"],
        ),
        ("train viper-heads --print-config", []),
        ("study run overfit", ["viper-overfit"]),
        ("study run viper-overfit", []),
    ],
)
def test_a_command_names_the_successor_in_one_line(command, successors, monkeypatch, capsys):
    monkeypatch.setattr(study_commands, "_run", lambda *_: {})
    assert run(command.split()) == 0
    notice = capsys.readouterr().err
    assert len(notice.splitlines()) == bool(successors)
    assert all(f"by {name}" in notice for name in successors)


def test_python_names_the_successor(monkeypatch, tmp_path):
    trained = []
    monkeypatch.setattr("semraft.training.loop.train", lambda config, *_: trained.append(config))
    with pytest.warns(SemraftWarning, match="viper-v1"):
        semraft.train("viper-semantic-v1", output=tmp_path)
    assert [term.weight for term in trained[0].loss.terms] == [0.5]


def test_every_successor_exists_and_is_current():
    of_recipes = RECIPES | {f"the study {name}": study for name, study in STUDIES.items()}
    for entries, known in ((RECIPES, of_recipes), (STUDIES, STUDIES)):
        successors = {entry.superseded_by for entry in entries.values()} - {""}
        assert {known[name].superseded_by for name in successors} == {""}


def test_print_config_shows_the_options_and_writes_nothing(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    assert run(["train", "--print-config", "viper-v1", "--optim.steps", "7"]) == 0
    assert list(tmp_path.iterdir()) == []
    (tmp_path / "printed.json").write_text(capsys.readouterr().out)
    assert load_config("printed.json") == changed(RECIPES["viper-v1"].config, optim={"steps": 7})
    assert run(["train", "--print-config"]) == 2
