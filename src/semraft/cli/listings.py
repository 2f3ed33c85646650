"""Print recipes and studies in groups."""

import shutil
from collections.abc import Mapping, Sequence
from typing import Annotated, NamedTuple

import tyro

from semraft.cli.command_help import wrap
from semraft.cli.options import Json, print_table
from semraft.config.purpose import Purpose, purpose_of
from semraft.config.recipes import RECIPES

All = Annotated[bool, tyro.conf.arg(help="List every entry, including experiments.")]


class Entry(NamedTuple):
    """A recipe or a study in a listing."""

    purpose: Purpose
    about: str


USUAL_GROUPS = (Purpose.ORIGINAL, Purpose.START, Purpose.OWN_DATA, Purpose.PUBLIC_DATA)
"""The groups that are listed without `--all`. Together they fit on one screen."""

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
    "viper-objects",
)
"""The recipes of the original study and of its next steps, in the order of that study."""

MIN_WIDTH, MAX_WIDTH = 80, 120
"""Descriptions are wrapped to the width of the terminal, within these limits."""


def recipes(json: Json = False, all: All = False) -> None:
    """List the recipes of `semraft train`, grouped by purpose."""
    from semraft.training.faults.altered_recipes import ALTERED_RECIPES

    every = RECIPES | ALTERED_RECIPES
    if json:
        print_table({name: recipe.about for name, recipe in every.items()}, json)
        return
    entries = {
        name: Entry(purpose_of(recipe.config, recipe.experiment), recipe.about)
        for name, recipe in every.items()
    }
    advice = "For overfitting and for Virtual KITTI with V1, see `semraft study list`."
    print_groups(entries, ORIGINAL_RECIPES, all, advice)


def print_groups(
    entries: Mapping[str, Entry], original: Sequence[str], everything: bool, advice: str
) -> None:
    """Print names and their descriptions under one heading per purpose.

    Args:
        original: The names in the group of the original study, in their order.
        everything: Print all groups, instead of the usual ones and a closing line with `advice`.
    """
    groups: dict[Purpose, dict[str, str]] = {purpose: {} for purpose in Purpose}
    for name in dict.fromkeys([*original, *entries]):
        entry = entries[name]
        groups[Purpose.ORIGINAL if name in original else entry.purpose][name] = entry.about
    shown = list(Purpose) if everything else USUAL_GROUPS
    blocks = [_format_group(purpose, groups[purpose]) for purpose in shown if groups[purpose]]
    if not everything:
        hidden = len(entries) - sum(len(groups[purpose]) for purpose in shown)
        blocks.append(f"{_wrap(advice, '')}\n--all lists {hidden} more, such as experiments.")
    print("\n\n".join(blocks))


def _format_group(purpose: Purpose, descriptions: Mapping[str, str]) -> str:
    indent = max(map(len, descriptions)) + 4
    lines = [_wrap(about, f"  {name}".ljust(indent)) for name, about in descriptions.items()]
    return "\n".join([f"{purpose.value}:", *lines])


def _wrap(text: str, prefix: str) -> str:
    width = min(max(shutil.get_terminal_size((MAX_WIDTH, 0)).columns, MIN_WIDTH), MAX_WIDTH)
    return "\n".join(wrap(text, prefix, width))
