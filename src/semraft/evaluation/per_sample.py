"""The table per_sample.csv, which has one row of metrics per pair."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from semraft.evaluation.evaluate import Evaluation
from semraft.storage.atomic import write_text
from semraft.storage.spreadsheet import format_csv


def pair_rows(evaluations: Mapping[str, Evaluation]) -> list[dict[str, Any]]:
    """Return the rows of all pairs, each with the key of its evaluation as `split`."""
    return [{"split": split, **row} for split, scored in evaluations.items() for row in scored.per_sample]


def write_per_sample(path: Path, evaluations: Mapping[str, Evaluation]) -> None:
    """Write the table of `format_per_sample` atomically."""
    write_text(path, format_per_sample(evaluations, line_end="\r\n"))


def format_per_sample(evaluations: Mapping[str, Evaluation], line_end: str) -> str:
    """Format per_sample.csv, with one row per pair. The column `split` holds the evaluation's key.

    The columns are split, id, scene, the metrics over all pixels, the metrics of each stratum, and the pixel
    counts behind the scores of heads. A cell is empty if the pair has no pixel in that stratum.
    """
    rows = pair_rows(evaluations)
    row_keys = {name for row in rows for name in row}
    # The pooled metrics contain every name of the rows, in an order that does not depend on the pairs.
    ordered = dict.fromkeys(name for scored in evaluations.values() for name in scored.metrics)
    columns = ["split", "id", "scene", *(name for name in ordered if name in row_keys)]
    columns += sorted(row_keys.difference(columns))
    cells = ([row.get(name, "") for name in columns] for row in rows)
    return format_csv([columns, *cells], line_end=line_end)
