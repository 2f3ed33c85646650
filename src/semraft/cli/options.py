"""Options and table printing that several commands share."""

from collections.abc import Sequence
from dataclasses import fields, is_dataclass
from json import dumps
from typing import Annotated, Any, Literal

import tyro
from tyro.conf import FlagCreatePairsOff, arg

from semraft.cli.spellings import with_flags
from semraft.config import KernelChoice, RunConfig, TermConfig, parse_term, term_text

NAME_LISTS = (
    "--data.validation",
    "--data.pictures-only",
    "--data.no-truth-in",
    "--model.heads",
    "--model.freeze",
)
"""The options of a run that take several names."""

Json = Annotated[bool, arg(help="Print JSON instead of text.")]
UnscaledMask = Annotated[
    tuple[str, ...] | None,
    tyro.conf.arg(
        metavar="[PATTERN ...]",
        help="The checkpoints that were trained without RAFT's factor 0.25 on the mask of the upsampling: "
        "files, folders or patterns such as 'v1*'. Without a value, it means all files of other code.",
    ),
]
Names = Annotated[
    str,
    arg(
        metavar="PATTERN",
        help="How the paths of other code's runs state their seeds, as in '{variant}_{seed}'.",
    ),
]
Overwrite = Annotated[
    FlagCreatePairsOff[bool],
    arg(help="Replace an existing output, even if you have changed it or it comes from another input."),
]
StartAgain = Annotated[
    FlagCreatePairsOff[bool],
    arg(help="Replace an earlier output that is in the way. It is moved to the subfolder .semraft-earlier."),
]
DatasetName = Annotated[str, arg(help="A name that `semraft datasets` lists.", metavar="NAME")]
Weights = Annotated[
    str,
    arg(
        help="A name from `semraft weights`, a weights file, a run folder (its last checkpoint), a folder "
        "or owner/repo of Hugging Face, or the name of a plugin's pretrained network.",
        metavar="WEIGHTS",
    ),
]
Arch = Annotated[
    str,
    arg(
        help="The network that the file of weights belongs to: ptlflow:NAME, or a plugin's network, which "
        "may also have its own weights.",
        metavar="NAME",
    ),
]
MaxSide = Annotated[
    int | None,
    arg(
        help="The working resolution: reduce larger frames to this longer side. The flow is scaled back to "
        "the size of the frames.",
        metavar="PX",
    ),
]
NumUpdates = Annotated[
    int | None,
    arg(help="Number of flow update iterations. Default: the value stored with the weights, or 24."),
]
Finish = Annotated[
    Literal["as-validated", "none", "fused", "rigid"],
    arg(
        help="Post-processing of the flow. rigid: refine it with the geometry of the scene and the motions "
        "of its objects. fused: take a classical flow where that matches the frames better. none: keep the "
        "network's flow. Default: rigid for a video. Otherwise the value stored with the weights, which is "
        "rigid for the included weights and the runs that start from them."
    ),
]
Device = Annotated[str, arg(help="The device to run on: auto, cpu, cuda or cuda:N.", metavar="DEVICE")]
Kernels = Annotated[
    KernelChoice,
    arg(help="auto: semraft's kernels for the device, if they work. plain: only PyTorch operations."),
]


def print_table(rows: dict[str, Any], as_json: bool) -> None:
    """Print each name with its description, or all rows as JSON."""
    if as_json:
        print(dumps(rows, indent=2))
        return
    width = max(map(len, rows))
    for name, about in rows.items():
        print(f"{name:{width}}  {about}")


def _split_at_commas(options: Sequence[str]) -> list[str]:
    """Let the options in NAME_LISTS take `a,b` like `a b`, because --data.train separates names by commas."""
    words: list[str] = []
    for word, flag, value in with_flags(options):
        if flag.replace("_", "-") not in NAME_LISTS or "," not in value:
            words.append(word)
            continue
        if word.startswith("--"):
            words.append(flag)
        words += value.replace(",", " ").split()
    return words


def parse_fields(default: RunConfig, options: Sequence[str], command: str) -> dict[str, Any]:
    """Return the fields that command-line options set, with a dict for each group."""
    config, stated = apply_options(default, options, command)

    def select(old: Any, new: Any, prefix: str) -> dict[str, Any]:
        selected = {}
        for name, value in ((field.name, getattr(new, field.name)) for field in fields(new)):
            if is_dataclass(value):
                if group := select(getattr(old, name), value, f"{prefix}{name}."):
                    selected[name] = group
            elif prefix + name in stated or value != getattr(old, name):
                selected[name] = value
        return selected

    return select(default, config, "")


def apply_options(default: RunConfig, options: Sequence[str], command: str) -> tuple[RunConfig, set[str]]:
    """Return `default` with the values of the command-line options, and the dotted names of their fields."""
    options = _split_at_commas(options)
    # Parse the terms first, because tyro would hide the reason for an invalid one.
    for word, flag, value in with_flags(options):
        if flag == "--loss.terms" and word != flag:
            parse_term(value)
    term = tyro.constructors.PrimitiveConstructorSpec(
        nargs=1,
        metavar="NAME:WEIGHT[,OPTION=VALUE...]",
        instance_from_str=lambda text: parse_term(text[0]),
        is_instance=lambda value: isinstance(value, TermConfig),
        str_from_instance=lambda term: [term_text(term)],
    )
    registry = tyro.constructors.ConstructorRegistry()
    registry.primitive_rule(lambda info: term if info.type is TermConfig else None)
    config = tyro.cli(RunConfig, default=default, args=options, prog=f"semraft {command}", registry=registry)
    flags = {word.partition("=")[0] for word in options if word.startswith("--")}
    return config, {flag.removeprefix("--").replace("-", "_") for flag in flags}
