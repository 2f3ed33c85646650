"""The help text of `semraft predict`: examples and the common options, or all options in full."""

import dataclasses
import inspect
import re
import textwrap
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Literal, NamedTuple, get_args, get_origin

from semraft.cli.predict_command import predict
from semraft.cli.train_help import docstrings
from semraft.config.formats import FORMATS

WIDTH = 80
COLUMN = 24
"""The column at which the description of an option starts."""
EXAMPLES = {
    "The flow of two images, with a contact sheet": "frame1.png frame2.png --out flow",
    "A video that shows the flow of a drive": "clip.mp4 --overlay flow.mp4 --fast",
    "A page with the speed and the traffic": "clip.mp4 --out drive --formats report --objects detect",
    "Two training runs side by side": "clip.mp4 --weights runs/v1 --against runs/base --out both",
}
COMMON = {
    "output": {
        "out": "The folder to write to.",
        "overlay": "Write a video of the flow, and of the classes if the network has a decoder.",
        "formats": f"The files to write: {', '.join(FORMATS)}. Default: flo, kitti and color.",
    },
    "network": {
        "weights": "A name from `semraft weights`, a file or a run folder. Default: the included weights.",
        "against": "Show the flow of other weights too, and the difference.",
        "finish": "The post-processing: none, fused or rigid (scene geometry). "
        "Default: stored with the weights.",
        "device": "auto, cpu, cuda or cuda:N. Default: auto.",
    },
    "speed": {
        "fast": "Refine a classical flow instead of the network's.",
        "max-side": "Reduce larger frames to this longer side.",
    },
    "video": {
        "frames": "The range of frames, counted from 0.",
        "every": "Use only every Nth frame.",
        "frames-per-s": "The frame rate, if the input does not state it.",
        "restart": "Start again instead of resuming a stopped job.",
    },
    "objects": {
        "objects": "People and vehicles: files of masks or boxes, a pretrained detector, "
        "or the network's decoder.",
    },
    "camera": {
        "camera": "A camera file, as from `semraft calibrate`.",
        "camera-height": "The camera's height above the road, in meters.",
    },
}
"""The options that `--help` lists, each with a summary."""
ADVANCED = {
    "output": ("overlay-scale",),
    "network": ("num-updates", "start", "precision", "arch"),
    "speed": ("workers", "jobs", "ray", "kernels"),
    "video": ("track", "chapters", "independent", "average-classes"),
    "objects": (
        *("object-classes", "min-score", "model", "mask-model", "detect-every"),
        *("objects-format", "objects-start", "objects-step", "label-table"),
    ),
    "camera": ("intrinsics", "field-of-view", "fisheye", "mask"),
}
"""The options that `--help-all` adds to each group. It lists any others at the end."""
_PLACEHOLDERS = {int: "N", float: "X", Path: "PATH", str: "NAME", bool: ""}


class Option(NamedTuple):
    """One command-line option."""

    usage: str
    """The flag with its placeholder."""
    about: str


def exit_with_help(words: Sequence[str]) -> None:
    """Print the help and exit if a command line asks for it."""
    if {"-h", "--help", "--help-all"} & set(words):
        print(predict_help(everything="--help-all" in words))
        raise SystemExit(0)


def predict_help(everything: bool = False) -> str:
    """Format the examples and the common options in groups, or all options if `everything` is true."""
    summary, details, arguments = inspect.cleandoc(predict.__doc__ or "").split("\n\n")
    documented = re.findall(r"^ {4}(\w+): (.*(?:\n {8}.*)*)", arguments, re.MULTILINE)
    abouts = {name: " ".join(text.split()) for name, text in documented}
    options = dict(_list_options(abouts))
    lines = ["usage: semraft predict INPUT ... [OPTION ...]", "", summary, "", "examples:"]
    for purpose, command in EXAMPLES.items():
        lines += [f"  # {purpose}", f"  semraft predict {command}"]
    if not everything:
        for group, summaries in COMMON.items():
            lines += _section(
                group, [Option(options.pop(name).usage, text) for name, text in summaries.items()]
            )
        return "\n".join(
            [*lines, "", f"--help-all describes these options in full, and {len(options)} more."]
        )

    lines += ["", *textwrap.wrap(details, WIDTH), *_section("input", [Option("INPUT ...", abouts["inputs"])])]
    for group, summaries in COMMON.items():
        lines += _section(group, [options.pop(name) for name in (*summaries, *ADVANCED[group])])
    if options:
        lines += _section("other", list(options.values()))
    formats = [Option(name, f"NAME{kind.ending}: {kind.about}") for name, kind in FORMATS.items()]
    return "\n".join([*lines, *_section("formats", formats)])


def _section(title: str, options: Sequence[Option]) -> list[str]:
    lines = ["", f"{title}:"]
    for usage, about in options:
        start = f"  {usage}  ".ljust(COLUMN)
        if len(start) > COLUMN:
            lines.append(start.rstrip())
            start = " " * COLUMN
        lines += textwrap.wrap(
            about, WIDTH, initial_indent=start, subsequent_indent=" " * COLUMN, break_on_hyphens=False
        )
    return lines


def _list_options(abouts: dict[str, str]) -> Iterator[tuple[str, Option]]:
    """Yield the options that the parser derives from the command's signature."""
    for name, parameter in inspect.signature(predict).parameters.items():
        if dataclasses.is_dataclass(parameter.default):
            of_fields = docstrings(type(parameter.default))
            for field in dataclasses.fields(parameter.default):
                yield _describe(field.name, field.type, field.default, of_fields.get(field.name, ""))
        elif parameter.kind is not parameter.POSITIONAL_ONLY:
            yield _describe(name, parameter.annotation, parameter.default, abouts.get(name, ""))


def _describe(name: str, annotation: Any, default: object, about: str) -> tuple[str, Option]:
    placeholder = "NAME"
    choices: list[str] = []
    for part in _flatten(annotation):
        if isinstance(part, type):
            placeholder = _PLACEHOLDERS.get(part, placeholder)
        elif get_origin(part) is Literal and name != "formats":
            choices += get_args(part)
        placeholder = getattr(part, "metavar", None) or placeholder
        about = getattr(part, "help", None) or about
    if choices:
        about += f" Choices: {', '.join(choices)}."
    if default and default is not True and "Default" not in about:
        about += f" Default: {default}."
    flag = name.replace("_", "-")
    usage = f"--no-{flag}" if default is True else f"--{flag} {placeholder}"
    return flag, Option(usage.rstrip(), about)


def _flatten(annotation: Any) -> Iterator[Any]:
    """Yield an annotation and all of its parts. The metadata of `Annotated` comes after its type."""
    yield annotation
    for part in get_args(annotation):
        yield from _flatten(part)
