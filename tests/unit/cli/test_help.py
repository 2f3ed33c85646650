"""The list of commands follows the manual, and each command's help describes that command."""

import json
import re
from pathlib import Path

import pytest

import semraft
from semraft.cli.completion import words_of
from semraft.cli.main import COMMANDS, GROUPS, run

PAGE = Path(__file__).parents[3] / "docs/reference/commands.md"


def test_the_commands_are_grouped_as_in_the_manual(capsys):
    assert run(["--help"]) == 0
    sections = re.findall(r"(?m)^(.+):\n((?: .*\n)+)", capsys.readouterr().out)
    printed = [(task, re.findall(r"(?m)^  (\w+(?: \w+)?)  ", rows)) for task, rows in sections]
    rows = re.findall(r"(?m)^\| ([a-z ]+) \| (.*`.*) \|$", PAGE.read_text("utf-8"))
    assert printed == [(task, re.findall(r"`([a-z ]+)`", cell)) for task, cell in rows]
    assert sorted(name for _, names in printed for name in names) == sorted(COMMANDS)


@pytest.mark.parametrize("group", GROUPS)
def test_a_group_describes_itself(group, capsys):
    assert run([group, "--help"]) == 0
    text = " ".join(capsys.readouterr().out.split())
    assert text.startswith(f"usage: semraft {group} COMMAND")
    assert semraft.__doc__ not in text


@pytest.mark.parametrize("command", [name for name in COMMANDS if name not in ("train", "predict")])
def test_each_option_has_a_description_a_named_value_and_at_most_one_default(command, capsys):
    with pytest.raises(SystemExit) as ended:
        run([*command.split(), "--help"])
    assert ended.value.code == 0
    text = capsys.readouterr().out
    assert text.startswith(f"usage: semraft {command}")
    assert not re.search(r"\b(STR|None)\b|''", text)
    entries = dict(re.findall(r"(?m)^  (\S+)(.*(?:\n   .*)*)", text))
    for name, about in entries.items():
        assert about.endswith("."), name
        assert about.lower().count("default:") <= 1, name
    if command != "study run":  # It also takes the options of a run.
        listed = {name.replace("--no-", "--") for name in entries}
        assert set(words_of(command, COMMANDS[command])) <= listed | {"--out", "--weights"}


def test_the_overview_leads_to_the_original_study(capsys):
    assert run(["--help"]) == 0
    text = " ".join(capsys.readouterr().out.split())
    assert all(name in text for name in ("VIPER", "V1", "study run viper", "original-study.md"))


def test_a_study_with_a_misleading_name_points_to_the_right_one(capsys):
    assert run(["study", "list", "--json"]) == 0
    assert "streets" in json.loads(capsys.readouterr().out)["answer"]["about"]
