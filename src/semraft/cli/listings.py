"""Print recipes and studies in groups."""

import shutil
import textwrap
from collections.abc import Mapping

from semraft.config.purpose import Purpose

MIN_WIDTH, MAX_WIDTH = 80, 120
"""Descriptions are wrapped to the width of the terminal, within these limits."""


def print_groups(rows: Mapping[str, tuple[Purpose, str]]) -> None:
    """Print names and their descriptions under one heading per purpose."""
    width = min(max(shutil.get_terminal_size((MAX_WIDTH, 0)).columns, MIN_WIDTH), MAX_WIDTH)
    blocks = []
    for purpose in Purpose:
        group = {name: about for name, (found, about) in rows.items() if found is purpose}
        indent = " " * (max(map(len, group), default=0) + 4)
        entries = [
            textwrap.fill(
                about,
                width,
                initial_indent=f"  {name}".ljust(len(indent)),
                subsequent_indent=indent,
                break_on_hyphens=False,  # Options and recipe names must stay in one piece.
            )
            for name, about in group.items()
        ]
        if entries:
            blocks.append("\n".join([f"{purpose.value}:", *entries]))
    print("\n\n".join(blocks))
