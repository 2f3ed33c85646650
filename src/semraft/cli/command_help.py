"""The help text of a command, which is derived from its signature and its docstring."""

import dataclasses
import inspect
import re
import textwrap
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Literal, NamedTuple, get_args, get_origin, get_type_hints

from tyro.conf import Positional

from semraft.cli.train_help import WIDTH, docstrings, format_value

HELP_FLAGS = frozenset({"-h", "--help", "--help-all"})
COLUMN = 24
"""The column at which the description of an option starts."""


class Argument(NamedTuple):
    """An option or a positional argument."""

    usage: str
    """The placeholder of the value, after the flag if there is one."""
    about: str
    is_required: bool = False


def command_help(command: str, function: Callable[..., object]) -> str:
    """Format the help of a command from its function, or from the dataclass of its options."""
    arguments = list_arguments(function).values()
    options = [argument for argument in arguments if argument.usage.startswith("--")]
    positional = [argument for argument in arguments if argument not in options]
    usage = [argument.usage if argument.is_required else f"[{argument.usage}]" for argument in positional]
    usage += [option.usage for option in options if option.is_required]
    if options:
        usage.append("[OPTION ...]")
    lines = wrap(" ".join(["semraft", command, *usage]), "usage: ")
    for paragraph in paragraphs_of(function):
        lines += ["", *wrap(paragraph)]
    return "\n".join([*lines, *format_section("arguments", positional), *format_section("options", options)])


def paragraphs_of(function: Callable[..., object]) -> list[str]:
    """Return the paragraphs of a docstring that precede its arguments."""
    return inspect.cleandoc(function.__doc__ or "").partition("\n\nArgs:")[0].split("\n\n")


def wrap(text: str, start: str = "", width: int = WIDTH) -> list[str]:
    """Break a text into lines that are aligned behind `start`."""
    indent = " " * len(start)
    return textwrap.wrap(
        text,
        width,
        initial_indent=start,
        subsequent_indent=indent,
        break_on_hyphens=False,
        break_long_words=False,
    )


def format_section(title: str, arguments: Iterable[Argument], column: int = COLUMN) -> list[str]:
    """Return the lines of a titled list of arguments, or no lines if the list is empty."""
    lines = []
    for argument in arguments:
        start = f"  {argument.usage}  ".ljust(column)
        if len(start) > column or not argument.about:
            lines.append(start.rstrip())
            start = " " * column
        lines += wrap(argument.about, start)
    return ["", f"{title}:", *lines] if lines else []


def list_arguments(function: Callable[..., object]) -> dict[str, Argument]:
    """Return the arguments that the parser derives from a function or a dataclass, by their names."""
    hints = get_type_hints(function, include_extras=True)
    abouts = docstrings(function) if isinstance(function, type) else _documented_arguments(function)
    arguments: dict[str, Argument] = {}
    for name, parameter in inspect.signature(function).parameters.items():
        if dataclasses.is_dataclass(parameter.default):  # Each of its fields is an option.
            arguments |= list_arguments(type(parameter.default))
        else:
            arguments[name.replace("_", "-")] = _describe(parameter, hints[name], abouts.get(name, ""))
    return arguments


def _documented_arguments(function: Callable[..., object]) -> dict[str, str]:
    section = inspect.cleandoc(function.__doc__ or "").partition("\nArgs:")[2]
    entries = re.findall(r"^ {4}(\w+): (.*(?:\n {8}.*)*)", section, re.MULTILINE)
    return {name: " ".join(text.split()) for name, text in entries}


def _describe(parameter: inspect.Parameter, hint: Any, about: str) -> Argument:
    parts = list(_flatten(hint))
    placeholder = _placeholder(parameter.name, hint)
    flag = parameter.name.replace("_", "-")
    for part in parts:
        if hasattr(part, "metavar"):  # It is a `tyro.conf.arg`.
            flag = part.name or flag
            placeholder = part.metavar or placeholder
            about = part.help or about
    choices = [str(choice) for part in parts if get_origin(part) is Literal for choice in get_args(part)]
    if choices and parameter.name != "formats":  # The formats have a section of their own.
        about += f" Choices: {', '.join(choices)}."
    is_required = parameter.default is parameter.empty
    if not is_required and "Default" not in about and (default := format_value(parameter.default)):
        about += f" Default: {default}."
    if parameter.kind is parameter.POSITIONAL_ONLY or Positional in parts:
        return Argument(placeholder, about, is_required)
    if bool in parts:
        return Argument(f"--no-{flag}" if parameter.default else f"--{flag}", about)
    return Argument(f"--{flag} {placeholder}", about, is_required)


def _placeholder(name: str, hint: Any) -> str:
    """Return the word that stands for a value if its annotation states none."""
    inner = get_args(hint)
    if get_origin(hint) is tuple:
        return " ".join(
            "..." if item is ... else _placeholder(name.removesuffix("s"), item) for item in inner
        )
    if inner and get_origin(hint) is not Literal:  # The type is annotated or optional.
        return _placeholder(name, inner[0])
    return {int: "N", float: "X"}.get(hint, name.rpartition("_")[2].upper())


def _flatten(hint: Any) -> Iterator[Any]:
    """Yield an annotation and all of its parts. The metadata of `Annotated` comes after its type."""
    yield hint
    for part in get_args(hint):
        yield from _flatten(part)
