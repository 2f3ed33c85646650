"""The help text of `semraft train RECIPE`, which lists the options with the recipe's values."""

import ast
import dataclasses
import inspect
import itertools
import textwrap
import typing
from collections.abc import Iterator
from typing import Any, Literal, NamedTuple

from semraft.cli.spellings import RUN_OPTIONS
from semraft.config import RunConfig, TermConfig, term_text

USUAL = {
    "data": (
        *("data.root", "data.train", "data.validation", "data.split", "data.crop", "data.validation-pairs"),
        *("data.train-split", "data.validate-on-train"),
        *("data.train-pairs", "data.truth", "data.truth-frac", "data.label-table", "data.damaged"),
        *("data.missing", "data.small-frames", "data.workers", "data.classes"),
    ),
    "run": (
        *("seed", "output", "device", "precision", "log-every", "validate-every", "checkpoint-every"),
        *("when-worse", "kernels", "compile", "deterministic", "tracker", "clearml-project"),
    ),
    "optimization": (
        *("optim.steps", "optim.batch", "optim.micro-batch", "optim.learning-rate", "optim.weight-decay"),
        *("optim.clip-norm", "optim.ema", "optim.head-lr", "num-updates", "validation-updates"),
        "start-step",
    ),
    "losses": (*("loss.terms", "loss.flow", "loss.gamma"),),
    "network": (
        *("model.weights", "model.arch", "model.heads", "model.conditioning", "model.batch-norm"),
        *("model.backbone", "model.decoder-layer", "model.freeze", "model.recompute"),
    ),
}
"""The options that `--help` lists, by group. `--help-all` also lists the remaining options."""
WIDTH = 80
INDENT = " " * 8


class Option(NamedTuple):
    """One command-line option."""

    name: str
    """The name, without the leading dashes."""
    value: str
    """The recipe's value, as it is written on the command line."""
    about: str


def train_help(recipe: str, config: RunConfig, everything: bool = False) -> str:
    """Format the common options in groups, or all options if `everything` is true."""
    options = {option.name: option for option in options_of(config)}
    groups = {group: [options.pop(name) for name in names] for group, names in USUAL.items()}
    others: dict[str, list[Option]] = {}
    for option in options.values() if everything else ():
        others.setdefault(option.name.rpartition(".")[0] or "other", []).append(option)
    groups |= {f"{group} (advanced)": advanced for group, advanced in others.items()}
    usage = f"usage: semraft train {recipe} [--OPTION VALUE ...]"
    lines = [usage, "", "Each option is shown with the recipe's value."]
    for title, members in groups.items():
        lines += ["", f"{title}:"]
        for option in members:
            flag = f"--{option.name}"
            spellings = [flag, *(short for short, long in RUN_OPTIONS.items() if long == flag)]
            lines.append(f"  {', '.join(spellings)} {option.value}".rstrip())
            lines += textwrap.wrap(option.about, WIDTH, initial_indent=INDENT, subsequent_indent=INDENT)
    if not everything:
        lines += ["", f"{len(options)} more options are listed by --help-all."]
    return "\n".join(lines)


def options_of(config: Any, prefix: str = "") -> Iterator[Option]:
    """Yield the options of a configuration with their values and help texts."""
    hints, abouts = typing.get_type_hints(type(config)), docstrings(type(config))
    for field in dataclasses.fields(config):
        name, value = prefix + field.name.replace("_", "-"), getattr(config, field.name)
        if dataclasses.is_dataclass(value):
            yield from options_of(value, f"{name}.")
            continue
        about, hint = abouts[field.name], hints[field.name]
        of_item = typing.get_args(hint)[0] if typing.get_origin(hint) is tuple else hint
        if typing.get_origin(of_item) is Literal:
            choices = [str(choice) for choice in typing.get_args(of_item)]
            about += f" Choices: {', '.join(choices)}."
        elif hint is bool:
            about += f" Disable it with --{prefix}no-{field.name.replace('_', '-')}."
        yield Option(name, format_value(value), about)


def docstrings(kind: type) -> dict[str, str]:
    """Return the docstring below each field of a class, by field name."""
    (definition,) = ast.parse(textwrap.dedent(inspect.getsource(kind))).body
    assert isinstance(definition, ast.ClassDef)
    return {
        field.target.id: " ".join(str(text.value.value).split())
        for field, text in itertools.pairwise(definition.body)
        if isinstance(field, ast.AnnAssign)
        and isinstance(field.target, ast.Name)
        and isinstance(text, ast.Expr)
        and isinstance(text.value, ast.Constant)
    }


def format_value(value: Any) -> str:
    """Format a value for the command line. Flags and None give an empty string."""
    if isinstance(value, tuple):
        return " ".join(map(format_value, value))
    if isinstance(value, TermConfig):
        return term_text(value)
    return "" if value is None or value is True or value is False else str(value)
