"""The options on a user's code, `--plugin` and `--accept-edits`, which all commands share."""

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager

from semraft.cli import fast_imports
from semraft.cli.command_help import HELP_FLAGS
from semraft.plugins.registry import use_plugins
from semraft.runs.device_log import DEVICE_LOG

PLUGIN_HELP = (
    "--plugin FILE.py  Import a file or module whose dicts TERMS, DATASETS or\n"
    "                  ARCHITECTURES add loss terms, datasets or networks. The\n"
    "                  option can be repeated."
)
PLUGIN_COMMANDS = (
    *("train", "study run", "evaluate", "predict", "submit", "convert", "diagnose"),
    *("data check", "data pack", "losses", "datasets", "architectures"),
)
"""The commands on which a plugin has an effect. `diagnose` needs one only for a plugin's checkpoint."""

ACCEPT = "--accept-edits"
ACCEPT_HELP = (
    "--accept-edits    Use weights or runs although you have edited code that\n"
    "                  they were trained with. Pass it for a harmless edit."
)
ACCEPTING_COMMANDS = (
    *("train", "adapt", "study run", "report", "diagnose"),
    *("evaluate", "predict", "submit", "convert", "export", "demo"),
)


@contextmanager
def applying_code_options(command: str, arguments: Sequence[str]) -> Iterator[list[str]]:
    """Apply both options to a command, and yield its other options. Their help follows the command's."""
    plugins, options = _split_plugins(arguments)
    spellings = (ACCEPT, "--accept_edits") if command in ACCEPTING_COMMANDS else ()
    others = [word for word in options if word not in spellings]
    with ExitStack() as stack:
        if len(others) < len(options):
            from semraft.storage.identity import accepting_edits

            stack.enter_context(accepting_edits())
        if HELP_FLAGS & set(options):
            for commands, text in ((ACCEPTING_COMMANDS, ACCEPT_HELP), (PLUGIN_COMMANDS, PLUGIN_HELP)):
                if command in commands:
                    stack.callback(print, f"\n{text}")
        elif plugins:
            if DEVICE_LOG in os.environ and os.getcwd() not in sys.path:
                sys.path.append(os.getcwd())  # A study's job may have started without it, with `python -P`.
            with fast_imports():
                stack.enter_context(use_plugins(plugins))
        yield others


def _split_plugins(arguments: Sequence[str]) -> tuple[list[str], list[str]]:
    """Split a command line into the values of `--plugin` and all other words."""
    plugins, others, words = [], [], iter(arguments)
    for word in words:
        option, equals, value = word.partition("=")
        if option != "--plugin":
            others.append(word)
            continue
        value = value if equals else next(words, "")
        if not value or value.startswith("--"):
            raise ValueError("--plugin needs a Python file or the name of a module")
        plugins.append(value)
    return plugins, others
