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
def command_edits(command: str, options: Sequence[str]) -> Iterator[list[str]]:
    """Apply `--accept-edits` to a command, and yield its other options."""
    spellings = (ACCEPT, "--accept_edits") if command in ACCEPTING_COMMANDS else ()
    others = [word for word in options if word not in spellings]
    with ExitStack() as stack:
        if spellings and HELP_FLAGS & set(options):
            stack.callback(print, f"\n{ACCEPT_HELP}")
        if len(others) < len(options):
            from semraft.storage.identity import accepting_edits

            stack.enter_context(accepting_edits())
        yield others


def split_plugins(arguments: Sequence[str]) -> tuple[list[str], list[str]]:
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


@contextmanager
def command_plugins(command: str, plugins: Sequence[str], options: Sequence[str]) -> Iterator[None]:
    """Activate the plugins of a command. If the command prints its help, describe `--plugin` after it."""
    if HELP_FLAGS & set(options):
        try:
            yield
        finally:
            if command in PLUGIN_COMMANDS:
                print(f"\n{PLUGIN_HELP}")
        return
    with ExitStack() as stack:
        if plugins:
            if DEVICE_LOG in os.environ and os.getcwd() not in sys.path:
                sys.path.append(os.getcwd())  # A study's job may have started without it, with `python -P`.
            with fast_imports():
                stack.enter_context(use_plugins(plugins))
        yield
