"""The files that `evaluate` writes: the metrics as JSON, and the rows of the pairs as CSV."""

import json
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from semraft.evaluation.evaluate import Evaluation
from semraft.evaluation.per_sample import format_per_sample
from semraft.storage.atomic import is_device, write_text
from semraft.storage.output_file import OutputFile
from semraft.storage.output_inputs import Sources
from semraft.storage.paths import STANDARD_OUTPUT
from semraft.system.notices import option


class ScoreFiles(NamedTuple):
    """The paths to write to. An empty one is not written."""

    json: str = ""
    per_sample: str = ""
    inputs: Sequence[str] = ()
    """The methods and the dataset."""
    overwrite: bool = False

    @property
    def exist(self) -> bool:
        """Whether writing would replace a file."""
        return any(Path(text).is_file() for text in (self.json, self.per_sample))

    def require_writable(self, inputs: Collection[object]) -> None:
        """Raise a ValueError if a file cannot be written, or would replace an input or the other file."""
        is_same = (
            self.json and self.per_sample and Path(self.json).resolve() == Path(self.per_sample).resolve()
        )
        if is_same and not is_device(Path(self.json)):
            raise ValueError(
                f"{option('json')} and {option('per_sample')} both write to {self.json}: use different files"
            )
        for name in ("json", "per_sample"):
            if getattr(self, name) not in ("", STANDARD_OUTPUT):
                self._open(name).check(*inputs)

    def write(self, evaluations: dict[str, Evaluation], comparison: Mapping[str, Any] | None = None) -> None:
        """Write the files. The `comparison` of some runs replaces the usual content of the JSON file."""
        if self.json:
            entries = describe_evaluations(evaluations)
            content = comparison or (entries if len(entries) > 1 else entries.popitem()[1])
            self._write("json", json.dumps(content, indent=2, allow_nan=False) + "\n")
        if self.per_sample:
            line_end = "\n" if self.per_sample == STANDARD_OUTPUT else "\r\n"
            self._write("per_sample", format_per_sample(evaluations, line_end))

    def _open(self, name: str) -> OutputFile:
        path = Path(getattr(self, name))
        return OutputFile(path, "scores", self.overwrite, Sources.of(self.inputs, path), argument=name)

    def _write(self, name: str, text: str) -> None:
        if getattr(self, name) == STANDARD_OUTPUT:
            print(text, end="")
            return
        with self._open(name).writing() as path:
            write_text(path, text)


NO_FILES = ScoreFiles()


def describe_evaluations(evaluations: Mapping[str, Evaluation]) -> dict[str, dict[str, Any]]:
    """Convert each evaluation to JSON values."""
    return {name: {"checkpoint": name, **evaluation.to_json()} for name, evaluation in evaluations.items()}
