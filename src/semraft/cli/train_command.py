"""The command `semraft train`, which turns its words into the arguments of `semraft.train`."""

import math
import os
import textwrap
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from semraft.cli import fast_imports
from semraft.cli.command_help import HELP_FLAGS
from semraft.cli.listings import ORIGINAL_RECIPES
from semraft.cli.options import parse_fields
from semraft.cli.spellings import separate_values
from semraft.cli.train_help import train_help
from semraft.config import RunConfig, to_json
from semraft.config.recipes import RECIPE_WEIGHTS, RECIPES
from semraft.config.resumable import RESUMABLE_FIELDS, list_resumable_options
from semraft.plugins.initial_weights import with_recipe_weights
from semraft.runs.checkpoints import LAST, kept_checkpoints
from semraft.runs.directory import CONFIG
from semraft.runs.request import require_run
from semraft.system.notices import flag_of
from semraft.training.faults.altered_recipes import ALTERED_RECIPES
from semraft.training.requested_run import is_main_process, read_recipe, read_request, resolve_request

SWITCHES = ("validate_only", "overwrite", "accept_weights", "print_config", "profile")
NUMBERS: dict[str, tuple[type, str, Callable[[float], bool]]] = {
    "max_minutes": (float, "minutes, 0 or more", lambda number: number >= 0),
    "stop_after": (int, "a step", lambda number: number >= 1 and number.is_integer()),
    "extend": (int, "a number of steps", lambda number: number >= 1 and number.is_integer()),
    "peak": (float, "a learning rate above 0", lambda number: 0 < number < math.inf),
}
"""The options that are not fields of the configuration. A number has a type, a description and a test."""


def train(arguments: Sequence[str]) -> None:
    """Train a recipe, repeat a run (--from RUN), or resume a run (--resume RUN)."""
    words = separate_values(arguments, ["--from", "--resume", *map(flag_of, (*NUMBERS, *RESUMABLE_FIELDS))])
    if not words or words[0] in HELP_FLAGS or ("--resume" in words and HELP_FLAGS & set(words)):
        print(train_help("RECIPE", RunConfig(), True) if words[:1] == ["--help-all"] else _overview())
        return
    command_options = _take_command_options(words)
    resume = words[:1] == ["--resume"]
    if resume and (names := sorted(command_options.keys() & {"validate_only", "profile"})):
        raise ValueError(f"{flag_of(names[0])} cannot resume a run: use --from RUN instead of --resume RUN")
    source, named = _take_source(words)
    if resume:
        _require_resumable(words)
    base, _ = read_recipe(source)
    if HELP_FLAGS & set(words):
        shown = with_recipe_weights(base, ()) if source in RECIPE_WEIGHTS else base
        print(train_help(named, shown, "--help-all" in words))
        return
    fields = parse_fields(base, words, f"train {named}")
    output = fields.pop("output", None)
    if command_options.get("print_config") or command_options.get("profile"):
        asked = read_request(source, output, resume, fields)
        config = resolve_request(asked, resume, command_options.get("extend", 0), command_options.get("peak"))
        print(to_json(config) if command_options.get("print_config") else _profile(config), end="")
        return
    with fast_imports():
        from semraft.training import api
    run = api.train(source, output, resume=resume, **command_options, **fields)
    if is_main_process() and not command_options.get("validate_only"):
        _print_summary(run)


def _overview() -> str:
    names = textwrap.fill(", ".join(ORIGINAL_RECIPES), break_on_hyphens=False)
    resumable = textwrap.fill(list_resumable_options(), 59, break_on_hyphens=False)
    return TRAIN_HELP.format(
        recipes=textwrap.indent(names, "  "), resumable=textwrap.indent(resumable, 20 * " ")
    )


def _take_command_options(words: list[str]) -> dict[str, Any]:
    """Remove the options of SWITCHES and NUMBERS from the words, and return their values."""
    command_options: dict[str, Any] = {name: True for name in SWITCHES if flag_of(name) in words}
    words[:] = [word for word in words if word not in map(flag_of, command_options)]
    for name, (kind, expected, fits) in NUMBERS.items():
        if (number := _take_number(words, flag_of(name), expected, fits)) is not None:
            command_options[name] = kind(number)
    if "peak" in command_options and "extend" not in command_options:
        raise ValueError("--peak is the rate of an extension: pass it with --resume RUN --extend STEPS")
    return command_options


def _take_source(words: list[str]) -> tuple[str | Path, str]:
    """Remove the recipe or the run from the words. Return it, and its name in messages."""
    if not words:
        raise ValueError("the command needs a recipe, which `semraft recipes` lists, or --from RUN")
    first = words.pop(0)
    if first in RECIPES | ALTERED_RECIPES:
        return first, first
    if first not in ("--resume", "--from"):
        raise ValueError(f"unknown recipe {first!r}: `semraft recipes --all` lists all recipes")
    if not words:
        raise ValueError(f"{first} needs the folder of a run")
    source = Path(words.pop(0))
    return source if first == "--from" and source.exists() else require_run(source), f"{first} {source}"


def _require_resumable(words: Sequence[str]) -> None:
    """Raise a ValueError unless all options may follow `--resume RUN`."""
    others = list(words)
    for name in RESUMABLE_FIELDS:
        _take(others, flag_of(name))
    if others:
        raise ValueError(
            f"--resume cannot change the settings of a run: remove {' '.join(others)}, and add steps with "
            "--extend or start a new run with --from RUN (`semraft train --help` lists what may change)"
        )


def _print_summary(run: Path) -> None:
    from semraft.training.progress.score_lines import summary_lines

    if (run / CONFIG).exists() and not (run / LAST).exists():
        kept = ", ".join(path.name for path in kept_checkpoints(run)) or "none"
        print(f"{run} has finished; its remaining checkpoints: {kept}")
    else:
        print(*summary_lines(run), f"run: {run}", sep="\n")


def _take(options: list[str], name: str) -> list[str]:
    """Remove each `NAME VALUE` from the options, and return the last one, or no words if there is none."""
    taken: list[str] = []
    while name in options:
        place = options.index(name)
        taken, options[place : place + 2] = options[place : place + 2], []
    return taken


def _take_number(options: list[str], name: str, expected: str, fits: Callable[[float], bool]) -> float | None:
    """Remove `NAME NUMBER` from the options and return the number, or None if the option is absent."""
    if not (taken := _take(options, name)):
        return None
    text = "".join(taken[1:])
    try:
        number = float(text)
    except ValueError:
        number = math.nan
    if not fits(number):
        raise ValueError(f"{name} is {text!r}: expected {expected}")
    return number


def _profile(config: RunConfig) -> str:
    """List the time that each part of a training step takes, without writing a run."""
    if config.output:
        raise ValueError(f"--profile does not write a run: remove --output {config.output}")
    if int(os.environ.get("WORLD_SIZE", "1")) > 1:
        raise ValueError("--profile measures one process: start it without torchrun")
    from semraft.training.progress.profile import profile

    return "".join(f"{line}\n" for line in profile(config))


TRAIN_HELP = """usage: semraft train RECIPE [--data.root ROOT] [--weights NAME] [--out RUN] ...
       semraft train --from RUN [OPTION ...]
       semraft train --resume RUN [--extend STEPS [--peak RATE]]

examples:
  semraft train world-base --out runs/first
        Train a tiny network on synthetic scenes. This needs no dataset.
  semraft train viper-v1 --data.root viper=data/viper --weights raft-things
        Fine-tune RAFT on VIPER with the semantic loss of the original study.

recipes of the original study (`semraft recipes` describes them and others):
{recipes}

options:
  --from RUN        Repeat a run from its folder or its config.json.
  --resume RUN      Continue a run. The result is bit-identical to an
                    uninterrupted run on a CPU, and on a GPU with
                    --deterministic. Only these settings may change:
{resumable}
  --extend STEPS    Train for more steps than planned, with the same optimizer
                    state and sample order. A new learning-rate cycle follows
                    the planned last step.
  --peak RATE       The highest rate of that cycle. Default: the previous peak.
  --max-minutes M   Save a checkpoint after M minutes and exit with code 75.
  --stop-after STEP Pause the run after the validation of this step.
  --overwrite       Replace the run in --out, which moves to a subfolder.
  --accept-weights  Start although the step or the factor 0.25 of the weights
                    contradicts the run.
  --print-config    Print the configuration as JSON, without training.
  --validate-only   Score the initial weights, without training.
  --profile         Time the parts of a step, without training.

`semraft train RECIPE --help` lists the common settings with the recipe's
values, and --help-all lists every setting. Under torchrun, the same command
trains on several GPUs or machines (docs/clusters.md)."""
