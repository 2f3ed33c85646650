"""Tables of scores, which the benchmarks print and store in benchmarks/results/stored/tables."""

import argparse
import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

import semraft
from semraft.inference.revision import METHOD_REVISION

STORED = Path(__file__).with_name("stored") / "tables"
STORED_TIMES = STORED.with_name("times.json")
Cell = str | float | None


@dataclass(frozen=True)
class Table:
    """Scores, and the version of semraft that they were measured with.

    Attributes:
        columns: The title of each column, and the format of its numbers, such as ".1f".
        rows: The cells of each row. None stands for a score that was not measured.
    """

    columns: dict[str, str]
    rows: Sequence[Sequence[Cell]]
    release: str = semraft.__version__
    method_revision: int = METHOD_REVISION

    def to_markdown(self) -> str:
        lines = [list(self.columns), ["---"] * len(self.columns)]
        for row in self.rows:
            lines.append([format_cell(*both) for both in zip(row, self.columns.values(), strict=True)])
        return "\n".join(map(format_row, lines))


def format_cell(cell: Cell, number_format: str) -> str:
    if cell is None:
        return "not measured"
    return cell if isinstance(cell, str) else format(cell, number_format)


def format_row(cells: Sequence[object]) -> str:
    return f"| {' | '.join(map(str, cells))} |".replace("  ", " ")


def print_row(*cells: object) -> None:
    print(format_row(cells), flush=True)


def print_header(*cells: str) -> None:
    print()
    print_row(*cells)
    print_row(*["---"] * len(cells))


def add_store_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--store", action="store_true", help="Replace the manual's stored scores.")


def report_table(name: str, table: Table, store: bool) -> None:
    """Print a table, and store it if that is wanted."""
    print(f"\n{table.to_markdown()}", flush=True)
    if store:
        STORED.mkdir(exist_ok=True)
        text = json.dumps(asdict(table), indent=1, default=float, allow_nan=False)
        (STORED / f"{name}.json").write_text(text + "\n", "utf-8")


def load_tables() -> dict[str, Table]:
    """Read all stored tables, by name."""
    return {file.stem: Table(**json.loads(file.read_text("utf-8"))) for file in sorted(STORED.glob("*.json"))}


def load_times() -> dict[str, Table]:
    """Read the tables that `benchmarks.timing.performance` has stored, by name."""
    return {name: Table(**table) for name, table in json.loads(STORED_TIMES.read_text("utf-8")).items()}
