"""The scores of each pair at every validation of a run, in validations/step-NNNNNN.npz.

A file has the rows and columns of per_sample.csv. It holds arrays, because the report of a study reads
millions of these values.
"""

import math
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from jaxtyping import Float64

from semraft.storage.atomic import atomic_write
from semraft.storage.npz import read_npz
from semraft.system.files import remove_file

VALIDATIONS = "validations"
_KEYS = ("split", "id", "scene")
_LAYOUT = {**dict.fromkeys(_KEYS, ("str", "N")), "names": ("str", "M"), "values": ("float64", "N M")}


class PairScores(NamedTuple):
    """The scores of one validation, with one row per pair and one column per metric."""

    pairs: list[tuple[str, str]]
    """The split and the id of each pair."""
    scenes: list[str]
    names: list[str]
    values: Float64[np.ndarray, "N M"]
    """The scores. A metric that was not measured for a pair is NaN."""

    def rows(self) -> dict[tuple[str, str], dict[str, float]]:
        """Return the scores by pair and metric."""
        rows = zip(self.pairs, self.values.tolist(), strict=True)
        return {pair: dict(zip(self.names, row, strict=True)) for pair, row in rows}


def write_pair_scores(run: Path, step: int, rows: Sequence[Mapping[str, Any]]) -> None:
    """Write the scores of a validation atomically. Each row has a `split`, an `id`, a `scene` and numbers."""
    names = list(dict.fromkeys(name for row in rows for name in row if name not in _KEYS))
    keys: dict[str, Any] = {key: np.array([row[key] for row in rows]) for key in _KEYS}
    values = np.array([[row.get(name, math.nan) for name in names] for row in rows], np.float64)
    (run / VALIDATIONS).mkdir(exist_ok=True)
    with atomic_write(scores_file(run, step)) as file:
        np.savez_compressed(file, names=np.array(names), values=values, **keys)


def read_pair_scores(run: Path, step: int) -> PairScores:
    """Read the scores of the validation at one of `scored_steps`.

    Raises:
        DamagedFile: The file is corrupt.
    """
    arrays = read_npz(scores_file(run, step), _LAYOUT)
    pairs = list(zip(arrays["split"].tolist(), arrays["id"].tolist(), strict=True))
    return PairScores(pairs, arrays["scene"].tolist(), arrays["names"].tolist(), arrays["values"])


def scored_steps(run: Path) -> list[int]:
    """Return the steps that have per-pair scores, in ascending order. Runs before release 0.6.0 have none."""
    matches = (re.fullmatch(r"step-(\d{6,})\.npz", path.name) for path in (run / VALIDATIONS).glob("*"))
    return sorted(int(match[1]) for match in matches if match)


def forget_pair_scores(run: Path, after_step: int = -1) -> None:
    """Delete the scores of the validations after a step, or by default of all validations."""
    for step in scored_steps(run):
        if step > after_step:
            remove_file(scores_file(run, step))


def scores_file(run: Path, step: int) -> Path:
    """Return the file with the scores of a step."""
    return run / VALIDATIONS / f"step-{step:06d}.npz"
