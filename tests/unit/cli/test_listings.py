"""`semraft recipes` and `semraft study list` show the usual entries, and every entry once with `--all`."""

import json
import re

import pytest

from semraft.cli.main import run
from semraft.config import changed
from semraft.config.purpose import Purpose, purpose_of
from semraft.config.recipes import WORLD


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (
            ["recipes"],
            {
                "viper-v1": Purpose.ORIGINAL,
                "world-base": Purpose.START,
                "files-semantic": Purpose.OWN_DATA,
                "virtual-kitti-baseline": Purpose.PUBLIC_DATA,
                "pretrain-3": Purpose.PRETRAINING,
                "viper-overfit-100": Purpose.EXPERIMENT,
                "fault-flow-scale": Purpose.FAULT,
            },
        ),
        (
            ["study", "list"],
            {
                "viper": Purpose.ORIGINAL,
                "viper-softmax": Purpose.ORIGINAL,
                "smoke": Purpose.START,
                "files": Purpose.OWN_DATA,
                "streets": Purpose.PUBLIC_DATA,
                "answer": Purpose.EXPERIMENT,
                "divergence": Purpose.FAULT,
            },
        ),
    ],
)
def test_listings_are_grouped_by_purpose(command, expected, capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "100")
    assert run([*command, "--json"]) == 0
    names = list(json.loads(capsys.readouterr().out))
    assert run(command) == 0
    usual = capsys.readouterr().out
    assert max(map(len, usual.splitlines())) <= 100
    listed = re.findall(r"(?m)^  (\S+)", usual)
    first, *_, unusual = expected
    assert first in listed
    assert unusual not in listed
    assert run([*command, "--all"]) == 0
    groups = {
        Purpose(block.partition(":\n")[0]): re.findall(r"(?m)^  (\S+)", block)
        for block in capsys.readouterr().out.split("\n\n")
    }
    assert list(groups) == list(dict.fromkeys(expected.values()))
    assert sorted(name for group in groups.values() for name in group) == sorted(names)
    assert all(name in groups[purpose] for name, purpose in expected.items())


def test_a_new_recipe_is_grouped_by_its_data():
    assert purpose_of(changed(WORLD, data={"train": "world:0.5,files:0.5"})) is Purpose.OWN_DATA
    assert purpose_of(changed(WORLD, data={"train": "world,spring"})) is Purpose.PUBLIC_DATA
    assert purpose_of(changed(WORLD, data={"validation": ("kitti-2012",)})) is Purpose.PUBLIC_DATA
