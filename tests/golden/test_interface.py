"""The Python names, the commands and the options that a release's manual has shown still exist.

`make golden` adds what the present manual shows to interface.json. To break an entry, delete it there, and
give the upgrade step in the changelog.
"""

import inspect
import json
import re
from pathlib import Path

import pytest

import semraft
from semraft import losses
from semraft.cli.main import COMMANDS
from tests.documented import broken_parameters, manual_text, parameters_of, shown_names, value_of
from tests.e2e import commands

GOLDEN = Path(__file__).with_name("interface.json")
LISTINGS = ("recipes", "study list", "losses", "datasets", "architectures")
FULL_HELP = {"train": "world-base --help-all", "predict": "--help-all"}
OPTION = r"(?<![\w-])--[a-z][\w.-]*\w"

pytestmark = pytest.mark.extended


def options_of(command):
    """Return the options in a command's help."""
    arguments = f"{command} {FULL_HELP.get(command, '--help')}".split()
    return set(re.findall(OPTION, commands.semraft(*arguments).stdout))


def entries_of(listing):
    """Return the names that a command such as `semraft recipes` lists."""
    return set(json.loads(commands.semraft(*listing.split(), "--json").stdout))


def shown_members(name, words):
    """Return the public methods and properties of a class whose names are among the manual's words."""
    kind = value_of(name)
    members = vars(kind).items() if inspect.isclass(kind) else ()
    functions = [key for key, value in members if inspect.isfunction(value) or isinstance(value, property)]
    return [f"{name}:{key}" for key in functions if key[0] != "_" and key in words]


def with_the_present_manual(promised):
    """Return the promised interface together with what the present manual shows."""
    code = " ".join(re.findall(r"(?s)```.*?```|`[^`\n]+`", manual_text()))
    words = set(re.findall(r"(?:[.`]|def )(\w+)[`(,) \n]", code))
    options = set(re.findall(OPTION, code))
    entries = set(re.findall(r"[\w+-]+", code))
    names = [*shown_names(), *(member for name in shown_names() for member in shown_members(name, words))]

    def joined(part, key, shown):
        return " ".join(sorted(shown.union(promised[part].get(key, "").split())))

    return {
        "python": {name: " ".join(parameters_of(name)) for name in sorted({*names, *promised["python"]})},
        "options": {name: joined("options", name, options_of(name) & options) for name in COMMANDS},
        "listings": {name: joined("listings", name, entries_of(name) & entries) for name in LISTINGS},
    }


def find_breaks(promised):
    """Map each entry of the promised interface that a program could not use to what it lacks."""
    lacking = {}
    for name, parameters in promised["python"].items():
        try:
            lacking[name] = broken_parameters(parameters.split(), parameters_of(name))
        except ImportError, AttributeError:
            lacking[name] = "it does not exist"
    for command, options in promised["options"].items():
        lacking[command] = set(options.split()) - options_of(command)
    for listing, entries in promised["listings"].items():
        lacking[f"entries of {listing}"] = set(entries.split()) - entries_of(listing)
    return {name: lack for name, lack in lacking.items() if lack}


def test_the_interface_of_the_manual_is_kept(request):
    promised = json.loads(GOLDEN.read_text("utf-8"))
    assert find_breaks(promised) == {}
    if request.config.getoption("--update-golden"):
        GOLDEN.write_text(json.dumps(with_the_present_manual(promised), indent=1) + "\n", "utf-8")


def test_the_manual_shows_every_exported_name():
    exported = {f"{module.__name__}.{name}" for module in (semraft, losses) for name in module.__all__}
    assert exported - set(shown_names()) == set()


@pytest.mark.parametrize(
    ("present", "broken"),
    [
        ("a b= * c= d=", []),
        ("a= b= c=", []),
        ("b= a * c=", ["a", "b="]),
        ("a b * c=", ["b", "b="]),
        ("a * b= c=", ["b="]),
        ("a b=", ["c="]),
        ("a b= * c= d", ["d"]),
    ],
)
def test_a_broken_call_is_recognized(present, broken):
    assert broken_parameters(["a", "b=", "*", "c="], present.split()) == broken
