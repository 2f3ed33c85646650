"""`semraft train RECIPE --help` lists the common options first, and shows values as a user types them."""

import re

import pytest

from semraft.cli import main
from semraft.cli.train_help import USUAL, options_of
from semraft.config import RunConfig
from semraft.config.recipes import RECIPES
from semraft.training.faults.altered_recipes import ALTERED_RECIPES
from tests.run_options import run_config


def listed(capsys: pytest.CaptureFixture[str], *arguments: str) -> list[str]:
    """Return the options of a help text in order."""
    assert main.run(["train", *arguments]) == 0
    return re.findall(r"(?m)^  --([a-z][\w.-]*)", capsys.readouterr().out)


def test_help_lists_the_usual_options_and_no_bug(capsys: pytest.CaptureFixture[str]) -> None:
    found = listed(capsys, "world-base", "--help")
    assert found == [name for names in USUAL.values() for name in names]
    assert found[:2] == ["data.root", "data.train"]
    assert "altered" not in found


def test_help_all_lists_every_option_once(capsys: pytest.CaptureFixture[str]) -> None:
    found = listed(capsys, "fault-v1-weight", "--help-all")
    every = [option.name for option in options_of(ALTERED_RECIPES["fault-v1-weight"].config)]
    assert sorted(found) == sorted(every)
    assert len(set(found)) == len(found) > 70


@pytest.mark.parametrize("name", ["files-semantic", "viper-baseline", "fault-v1-weight"])
def test_values_are_those_that_are_typed(name: str) -> None:
    config = run_config((RECIPES | ALTERED_RECIPES)[name].config, [], "train")
    words: list[str] = []
    for option in options_of(config):
        assert option.about
        if option.value:
            words += [f"--{option.name}", *option.value.split()]
    assert run_config(RunConfig(), words, "train") == config
