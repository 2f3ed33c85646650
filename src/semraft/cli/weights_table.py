"""Format the table that `semraft weights` prints. docs/weights.md has the same cells."""

import textwrap
from collections.abc import Mapping, Sequence
from itertools import zip_longest
from typing import Any

from semraft.cli.command_help import wrap
from semraft.config.architectures import ARCHITECTURES
from semraft.storage.shipped.catalog import ADVICE

COLUMNS = {
    "name": 17,
    "architecture": 12,
    "trained on": 23,
    "license": 7,
    "KITTI EPE / Fl": 14,
    "use it for": 17,
}
"""The heading and the width of each column."""
WIDTH = 100
NOTES = (
    "The scores are published ones, in px and %, on KITTI 2015's training pairs. (seen) marks weights that "
    "were trained on those pairs. `small` is included, and the other short names are downloaded on first "
    "use, as is any owner/repo on Hugging Face. --finish rigid adds the geometry to a prediction. --json "
    "adds the addresses and digests."
)

Rows = Mapping[str, Mapping[str, Any]]


def table_cells(rows: Rows) -> list[list[str]]:
    """Select the cells of the table from the result of `weights_table`."""
    cells = []
    for name in ADVICE:
        row = rows[name]
        data = row["about"].removeprefix("trained on ")
        cells.append([name, ARCHITECTURES[row["arch"]].title, data, row["license"], row["kitti"], row["use"]])
    return cells


def format_weights(rows: Rows) -> str:
    """Format the table, followed by the full names of the known files under their sources."""
    blocks = [_format_row(cells) for cells in (list(COLUMNS), *table_cells(rows))]
    blocks.append("\n".join(wrap(NOTES, width=WIDTH)))
    sources: dict[str, list[str]] = {}
    for name, row in rows.items():
        if "." in name or "/" in name:
            action = "Downloaded by name" if row["url"] else "Download these yourself"
            sources.setdefault(f"{action} from {row['source']}:", []).append(name)
    blocks += [
        "\n".join([heading, *wrap("  ".join(names), "  ", WIDTH)]) for heading, names in sources.items()
    ]
    return "\n\n".join(blocks)


def _format_row(cells: Sequence[str]) -> str:
    name, *others = cells
    if len(name) > COLUMNS["name"]:  # A name stays in one piece, so that it can be copied.
        return f"{name}\n{_format_row(['', *others])}"
    widths = COLUMNS.values()
    lines = zip_longest(*map(textwrap.wrap, cells, widths, strict=True), fillvalue="")
    return "\n".join("  ".join(map(str.ljust, line, widths, strict=True)).rstrip() for line in lines)
