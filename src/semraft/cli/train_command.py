"""The command `semraft train`."""

import math
import os
import re
import sys
import textwrap
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from semraft.cli import fast_imports
from semraft.cli.command_help import HELP_FLAGS
from semraft.cli.listings import ORIGINAL_RECIPES
from semraft.cli.options import run_config
from semraft.cli.spellings import separate_values
from semraft.cli.train_help import train_help
from semraft.config import RunConfig, load_config, to_json
from semraft.config.resumable import RESUMABLE_FIELDS, list_resumable_options
from semraft.config.run_span import require_stop_step
from semraft.plugins.initial_weights import with_recipe_weights
from semraft.runs.checkpoints import kept_checkpoints
from semraft.runs.request import output_of, read_base, require_run
from semraft.runs.study_layout import study_of
from semraft.storage.output_tree import replace_if_asked
from semraft.storage.protected import RUN_ENTRIES
from semraft.system.notices import flag_of
from semraft.training.records.resuming import extend_run, plan_resumption

OWN_OPTIONS = (
    "--from",
    "--resume",
    "--extend",
    "--peak",
    "--max-minutes",
    "--stop-after",
    *map(flag_of, RESUMABLE_FIELDS),
)
"""The options whose values this module reads without the parser."""


def train(arguments: Sequence[str]) -> None:
    """Train a recipe, repeat a run (--from RUN), or resume a run (--resume RUN)."""
    from semraft.config.dataset_options import warn_of_unused_options
    from semraft.config.recipes import RECIPE_WEIGHTS, RECIPES
    from semraft.training.faults.altered_recipes import ALTERED_RECIPES

    is_main = os.environ.get("RANK", "0") == "0"
    arguments = separate_values(arguments, OWN_OPTIONS)
    asks_about_resuming = "--resume" in arguments and HELP_FLAGS & set(arguments)
    if not arguments or arguments[0] in ("-h", "--help") or asks_about_resuming:
        names = textwrap.fill(", ".join(ORIGINAL_RECIPES), break_on_hyphens=False)
        resumable = textwrap.indent(
            textwrap.fill(list_resumable_options(), 59, break_on_hyphens=False), 20 * " "
        )
        print(TRAIN_HELP.format(recipes=textwrap.indent(names, "  "), resumable=resumable))
        return
    if arguments[0] == "--help-all":
        print(train_help("RECIPE", RunConfig(), True))
        return
    words = [word for word in arguments if word not in ("--validate-only", "--print-config", "--overwrite")]
    if not words:
        raise ValueError(f"{arguments[0]} needs a recipe, which `semraft recipes` lists, or --from RUN")
    first, *rest = words
    validate_only = "--validate-only" in arguments
    if validate_only and first == "--resume":
        raise ValueError("--validate-only scores initial weights: use --from RUN instead of --resume RUN")
    minutes = _take_number(rest, "--max-minutes", "minutes, 0 or more", lambda number: number >= 0)
    last_step = _take_number(rest, "--stop-after", "a step", lambda n: n >= 1 and n.is_integer())
    profiled = "--profile" in rest
    if profiled and first == "--resume":
        raise ValueError("--profile cannot resume a run: use --from RUN instead of --resume RUN")
    rest = [option for option in rest if option != "--profile"]
    if first in ("--resume", "--from") and not rest:
        raise ValueError(f"{first} needs the folder of a run")
    if first == "--resume":
        run = earlier = require_run(Path(rest[0]))
        config = _resumed_config(run, rest[1:])
        resumption = plan_resumption(run, config.optim.steps)
        if resumption == "restart" and is_main:
            print(f"! {run} has no checkpoint to resume from, so it starts again", file=sys.stderr)
    elif "--extend" in rest:
        raise ValueError("--extend requires --resume RUN; for a new run, set --optim.steps")
    else:
        named = first
        if first == "--from":
            source = Path(rest.pop(0))
            named = f"--from {source}"
            base, earlier = read_base(source)
        elif recipe := (RECIPES | ALTERED_RECIPES).get(first):
            base = recipe.config
        else:
            raise ValueError(f"unknown recipe {first!r}: `semraft recipes --all` lists all recipes")
        if HELP_FLAGS & set(rest):
            if first in RECIPE_WEIGHTS:
                base = with_recipe_weights(base, ())
            print(train_help(named, base, "--help-all" in rest))
            return
        config = run_config(base, rest, f"train {first}", is_stored=first == "--from")
        run = output_of(config)
        if is_main and not study_of(run):  # A study compares the options with all of its runs.
            warn_of_unused_options([config])
        resumption = "restart"
    if "--overwrite" in arguments:
        request = partial(train, [word for word in arguments if word != "--overwrite"])
        read = [
            source if first == "--from" else "",
            config.model.weights,
            *re.split("[=,]", config.data.root),
        ]
        replace_if_asked(request, run, RUN_ENTRIES, True, read)
        return
    if first in ("--resume", "--from"):
        with fast_imports():
            from semraft.plugins.records import recorded_plugins, require_parts

            require_parts(config, recorded_plugins(earlier))
    stop_after = None if last_step is None else int(last_step)
    if stop_after:
        require_stop_step(config, stop_after)
    if "--print-config" in arguments:
        print(to_json(config), end="")
        return
    if profiled:
        _profile(config)
        return
    with fast_imports():
        from semraft.training.failure import require_success
    if resumption == "finished":
        if is_main:
            kept = ", ".join(path.name for path in kept_checkpoints(run)) or "none"
            print(f"{run} has finished its {config.optim.steps} steps; its remaining checkpoints: {kept}")
            require_success(run)
        return
    resume = resumption == "continue"
    # The time limit is not part of the configuration, because stopping and resuming does not change a run.
    max_minutes = math.inf if minutes is None else minutes
    with fast_imports():
        from semraft.training import loop
        from semraft.training.request import RunRequest
    if validate_only:
        loop.train(RunRequest(config, run, validate_only=True))
        return
    loop.train(RunRequest(config, run, resume=resume, max_minutes=max_minutes, stop_after=stop_after))
    if is_main:
        from semraft.training.progress.score_lines import summary_lines

        print(*summary_lines(run), f"run: {run}", sep="\n")
        require_success(run)


def _resumed_config(run: Path, words: Sequence[str]) -> RunConfig:
    """Return the configuration of a run with the options that follow `--resume RUN`."""
    options = list(words)
    accepted = [word for name in RESUMABLE_FIELDS for word in _take(options, flag_of(name))]
    steps = _take_number(options, "--extend", "a number of steps", lambda n: n >= 1 and n.is_integer())
    peak = None
    if steps is not None:
        peak = _take_number(options, "--peak", "a learning rate above 0", lambda n: 0 < n < math.inf)
    config = load_config(run / "config.json")
    if options:
        raise ValueError(
            f"--resume cannot change the settings of a run: remove {' '.join(options)}, and add steps with "
            "--extend or start a new run with --from RUN (`semraft train --help` lists what may change)"
        )
    if accepted:
        config = run_config(config, accepted, "train --resume", is_stored=True)
    return config if steps is None else extend_run(run, config, int(steps), peak)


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


def _profile(config: RunConfig) -> None:
    """Print the time that each part of a training step takes, without writing a run."""
    if config.output:
        raise ValueError(f"--profile does not write a run: remove --output {config.output}")
    if int(os.environ.get("WORLD_SIZE", "1")) > 1:
        raise ValueError("--profile measures one process: start it without torchrun")
    from semraft.training.progress.profile import profile

    print(*profile(config), sep="\n")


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
  --print-config    Print the configuration as JSON, without training.
  --validate-only   Score the initial weights, without training.
  --profile         Time the parts of a step, without training.

`semraft train RECIPE --help` lists the common settings with the recipe's
values, and --help-all lists every setting. Under torchrun, the same command
trains on several GPUs or machines (docs/clusters.md)."""
