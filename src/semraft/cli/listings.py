"""Print recipes and studies in groups."""

import shutil
import textwrap
from collections.abc import Mapping, Sequence
from typing import Annotated

import tyro

from semraft.cli.options import Json, print_table
from semraft.config.purpose import Purpose, purpose_of
from semraft.config.recipes import RECIPES

All = Annotated[bool, tyro.conf.arg(help="Also describe the experiments, which are otherwise only named.")]

Rows = Mapping[str, tuple[Purpose, str]]
"""The purpose and the description of each recipe or study, by name."""

ORIGINAL_RECIPES = (
    "viper-baseline",
    "viper-v1",
    "viper-6-iterations",
    "viper-segmentation",
    "viper-temporal",
    "viper-warp-flow",
    "viper-warp-backward",
    "viper-warp-predicted",
    "viper-occlusion-head",
    "viper-heads",
)
"""The recipes of the original study and of its next steps, in the order of that study."""

MIN_WIDTH, MAX_WIDTH = 80, 120
"""Descriptions are wrapped to the width of the terminal, within these limits."""


def recipes(json: Json = False, all: All = False) -> None:
    """List the recipes of `semraft train`, grouped by purpose."""
    from semraft.experiments.faults.altered_recipes import ALTERED_RECIPES

    every = RECIPES | ALTERED_RECIPES
    if json:
        print_table({name: recipe.about for name, recipe in every.items()}, json)
        return
    rows = {name: (purpose_of(r.config, r.experiment), r.about) for name, r in every.items()}
    print_groups(original_first(rows, ORIGINAL_RECIPES), all)


def original_first(rows: Rows, names: Sequence[str]) -> Rows:
    """Move the entries with these names to the group of the original study, in the given order."""
    original = {name: (Purpose.ORIGINAL, rows[name][1]) for name in names}
    return original | {name: row for name, row in rows.items() if name not in original}


def print_groups(rows: Rows, describe_experiments: bool = True) -> None:
    """Print names and their descriptions under one heading per purpose."""
    blocks = []
    for purpose in Purpose:
        group = {name: about for name, (found, about) in rows.items() if found is purpose}
        if not group:
            continue
        if describe_experiments or purpose not in (Purpose.EXPERIMENT, Purpose.FAULT):
            indent = max(map(len, group)) + 4
            entries = [_wrap(about, f"  {name}".ljust(indent)) for name, about in group.items()]
            blocks.append("\n".join([f"{purpose.value}:", *entries]))
        else:
            blocks.append(f"{purpose.value} (--all describes them):\n{_wrap(', '.join(group), '  ')}")
    print("\n\n".join(blocks))


def _wrap(text: str, prefix: str) -> str:
    width = min(max(shutil.get_terminal_size((MAX_WIDTH, 0)).columns, MIN_WIDTH), MAX_WIDTH)
    return textwrap.fill(
        text,
        width,
        initial_indent=prefix,
        subsequent_indent=" " * len(prefix),
        break_on_hyphens=False,  # Options and recipe names must stay in one piece.
    )
