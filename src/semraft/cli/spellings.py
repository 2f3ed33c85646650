"""The equivalent spellings of a command line.

`--out` and `--weights` work in every command that writes an output or reads weights.
The options of a run are named after its configuration, and some commands take these values by position. This
module translates each spelling into the one that the command's parser has.
"""

import inspect
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import takewhile

from semraft.storage.paths import expand_home

FIRST = "first argument"
LAST = "last argument"
SEVERAL = "further arguments"
RUN_OPTIONS = {"--out": "--output", "--weights": "--model.weights"}
"""The common spellings, each with its name in a run's configuration."""
_TARGETS = {
    "train": RUN_OPTIONS | {"--arch": "--model.arch"},
    "study run": {"--out": "--out", "--weights": "--model.weights", "--arch": "--model.arch"},
    "evaluate": {"--weights": SEVERAL},
    "convert": {"--weights": FIRST, "--out": LAST},
    "export": {"--weights": FIRST, "--out": LAST},
    "data synthesize": {"--out": FIRST},
}
"""What the common spellings mean in the commands that do not have them as plain options."""


def spellings_of(command: str, function: Callable[..., object]) -> dict[str, str]:
    """Map each spelling that a command accepts to its parser's option, or to a position."""
    parameters = inspect.signature(function).parameters
    targets = {name: name for name in RUN_OPTIONS if name.removeprefix("--") in parameters}
    targets |= _TARGETS.get(command, {})
    return targets | {RUN_OPTIONS[name]: target for name, target in targets.items() if name in RUN_OPTIONS}


def translate_spellings(command: str, function: Callable[..., object], arguments: Sequence[str]) -> list[str]:
    """Rewrite a command's arguments for its parser.

    Raises:
        ValueError: An option that replaces a positional argument is repeated or has no value.
    """
    spellings = spellings_of(command, function)
    positional: dict[str, list[str]] = {FIRST: [], SEVERAL: [], LAST: []}
    words = []
    remaining = _expand_home_folder(arguments)
    while remaining:
        name, equals, value = remaining.pop(0).partition("=")
        target = spellings.get(name, name)
        if name not in spellings or target not in positional:
            words.append(target + equals + value)
            continue
        values = [value]
        if not equals:
            values = _leading_values(remaining if target == SEVERAL else remaining[:1])
            del remaining[: len(values)]
        if not any(values):
            raise ValueError(f"{name} needs a value")
        if positional[target] and target != SEVERAL:  # The second weights would become the output.
            raise ValueError(f"{name} is given twice: remove one")
        positional[target] += values
    leading = _leading_values(words)
    return [*positional[FIRST], *leading, *positional[SEVERAL], *words[len(leading) :], *positional[LAST]]


def separate_values(arguments: Sequence[str], flags: Collection[str]) -> list[str]:
    """Write all options with hyphens, and those in `flags` as `--flag VALUE` instead of `--flag=VALUE`."""
    words = []
    for word in arguments:
        flag, equals, value = word.partition("=")
        if word.startswith("--"):
            flag = flag.replace("_", "-")
        words += [flag, value] if equals and flag in flags else [flag + equals + value]
    return words


def with_flags(arguments: Sequence[str]) -> Iterator[tuple[str, str, str]]:
    """Yield each word with the option that it belongs to, and with the value that it holds."""
    flag = ""
    for word in arguments:
        value = word
        if word.startswith("--"):
            flag, _, value = word.partition("=")
        yield word, flag, value


def _expand_home_folder(arguments: Sequence[str]) -> list[str]:
    """Expand a leading `~`, which a shell leaves in quotes, after an equal sign, and on Windows."""
    # Runs and studies store the paths of their data as they are written, and compare them as text.
    return [
        word if flag.startswith("--data.") else word.removesuffix(value) + expand_home(value)
        for word, flag, value in with_flags(arguments)
    ]


def _leading_values(words: Sequence[str]) -> list[str]:
    """Return the words before the first option."""
    return list(takewhile(lambda word: not word.startswith("-"), words))
