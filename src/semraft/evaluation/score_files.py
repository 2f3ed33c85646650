"""The files that `evaluate` writes: the metrics as JSON, the rows of the pairs as CSV, and a paper's file."""

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import combinations
from pathlib import Path
from typing import Any

from semraft.config.figures import FigureOptions
from semraft.evaluation.evaluate import Evaluation
from semraft.evaluation.per_sample import format_per_sample
from semraft.evaluation.score_identity import Scored
from semraft.results.report.paper_figure import require_matplotlib
from semraft.storage.atomic import is_device, write_text
from semraft.storage.output_file import Kind, OutputFile
from semraft.storage.paths import STANDARD_OUTPUT
from semraft.storage.suffixes import FIGURES, TABLES, refuse_other_format, require_format
from semraft.system.notices import option


@dataclass
class ScoreFiles:
    """The paths to write to. An empty one is not written."""

    scored: Scored | None = field(default=None, init=False)
    """What the files will hold. `score` states it once it has selected the pairs."""
    json: str = ""
    per_sample: str = ""
    inputs: Sequence[str] = ()
    """The methods and the dataset."""
    overwrite: bool = False
    out: str = ""
    """The tables or the figure for a paper."""
    ids: Sequence[str] = ()
    """The pairs that the user has chosen."""
    figure: FigureOptions = FigureOptions()

    @property
    def has_figure(self) -> bool:
        """Whether `out` is a figure."""
        return Path(self.out).suffix.lower() in FIGURES

    @property
    def exist(self) -> bool:
        """Whether writing would replace a file."""
        return any(Path(text).is_file() for text in (self.json, self.per_sample, self.out))

    def require_writable(self, inputs: Collection[object]) -> None:
        """Raise a ValueError if a file cannot be written, or would replace an input or the other file."""
        if self.out:
            require_format(Path(self.out), {"tables": TABLES, "a figure": FIGURES})
        self.figure.check(Path(self.out))
        refuse_other_format(Path(self.json), (".json",), "json")
        refuse_other_format(Path(self.per_sample), (".csv",), "per_sample")
        require_matplotlib(Path(self.out))
        paths = {name: Path(text) for name in ("json", "per_sample", "out") if (text := getattr(self, name))}
        for (name, path), (other, other_path) in combinations(paths.items(), 2):
            if path.resolve() == other_path.resolve() and not is_device(path):
                raise ValueError(
                    f"{option(name)} and {option(other)} both write to {path}: use different files"
                )
        for name in paths:
            if getattr(self, name) != STANDARD_OUTPUT:
                self.output_file(name).check(*inputs)

    def write(self, evaluations: dict[str, Evaluation], comparison: Mapping[str, Any] | None = None) -> None:
        """Write the files. The `comparison` of some runs replaces the usual content of the JSON file."""
        if self.json:
            entries = describe_evaluations(evaluations)
            content = comparison or (entries if len(entries) > 1 else entries.popitem()[1])
            self._write("json", json.dumps(content, indent=2, allow_nan=False) + "\n")
        if self.per_sample:
            line_end = "\n" if self.per_sample == STANDARD_OUTPUT else "\r\n"
            self._write("per_sample", format_per_sample(evaluations, line_end))

    def list_written(self) -> list[str]:
        """Return a line that names each file."""
        names = {"scores": self.json, "pairs": self.per_sample}
        names["figure" if self.has_figure else "tables"] = self.out
        files = {what: name for what, name in names.items() if name not in ("", STANDARD_OUTPUT)}
        return [f"{what}: {name}" for what, name in files.items() if not is_device(Path(name))]

    def output_file(self, name: str) -> OutputFile:
        """Return the output of one of the three options."""
        kind: Kind = "report" if name == "out" else "scores"
        path = Path(getattr(self, name))
        options = vars(self.figure) if name == "out" else {}
        identity = self.scored.identify(self.inputs, path, options) if self.scored else None
        return OutputFile(path, kind, self.overwrite, identity, argument=name)

    def _write(self, name: str, text: str) -> None:
        if getattr(self, name) == STANDARD_OUTPUT:
            print(text, end="")
            return
        with self.output_file(name).writing() as path:
            write_text(path, text)


def describe_evaluations(evaluations: Mapping[str, Evaluation]) -> dict[str, dict[str, Any]]:
    """Convert each evaluation to JSON values."""
    return {name: {"checkpoint": name, **evaluation.to_json()} for name, evaluation in evaluations.items()}
