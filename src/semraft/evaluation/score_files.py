"""The files that `evaluate` writes: the metrics as JSON, and the rows of the pairs as CSV."""

import json
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from semraft.evaluation.evaluate import Evaluation
from semraft.evaluation.per_sample import format_per_sample, write_per_sample
from semraft.runs.outputs.checks import require_distinct, require_writable
from semraft.runs.outputs.sources import SOURCES, claim_output
from semraft.storage.atomic import write_text
from semraft.storage.paths import STANDARD_OUTPUT


class ScoreFiles(NamedTuple):
    """The paths to write to. An empty one is not written."""

    json: str = ""
    per_sample: str = ""
    inputs: Sequence[str] = ()
    """The methods and the dataset, which the JSON file records by their digests."""

    @property
    def exist(self) -> bool:
        """Whether writing would replace a file."""
        return any(Path(text).is_file() for text in (self.json, self.per_sample))

    def require_writable(self, inputs: Collection[object]) -> None:
        """Raise a ValueError if a file cannot be written, or would replace an input or the other file."""
        paths = {name: Path(text) for name in ("json", "per_sample") if (text := getattr(self, name))}
        require_distinct(paths)
        for name, path in paths.items():
            if getattr(self, name) != STANDARD_OUTPUT:
                require_writable(path, "scores", *inputs, argument=name)
        self._claim_json()

    def _claim_json(self) -> dict[str, str]:
        """Return the entry by which the JSON file recognizes its inputs."""
        if self.json in ("", STANDARD_OUTPUT):
            return {}
        return {SOURCES: " ".join(claim_output(Path(self.json), self.inputs))}

    def write(self, evaluations: dict[str, Evaluation], comparison: Mapping[str, Any] | None = None) -> None:
        """Write the files. The `comparison` of some runs replaces the usual content of the JSON file."""
        if self.json and comparison:
            _write_object(self.json, {**comparison, **self._claim_json()})
        elif self.json:
            write_json(self.json, evaluations, self._claim_json())
        if self.per_sample == STANDARD_OUTPUT:
            print(format_per_sample(evaluations, line_end="\n"), end="")
        elif self.per_sample:
            write_per_sample(Path(self.per_sample), evaluations)


NO_FILES = ScoreFiles()


def write_json(path: str, evaluations: dict[str, Evaluation], notes: Mapping[str, str] | None = None) -> None:
    """Write one evaluation as a JSON object, or several as an object with one entry per checkpoint."""
    contents = {name: {**entry, **(notes or {})} for name, entry in describe_evaluations(evaluations).items()}
    _write_object(path, contents if len(contents) > 1 else contents.popitem()[1])


def describe_evaluations(evaluations: Mapping[str, Evaluation]) -> dict[str, dict[str, Any]]:
    """Convert each evaluation to JSON values."""
    return {name: {"checkpoint": name, **evaluation.to_json()} for name, evaluation in evaluations.items()}


def _write_object(path: str, content: Mapping[str, Any]) -> None:
    text = json.dumps(content, indent=2, allow_nan=False)
    if path == STANDARD_OUTPUT:
        print(text)
    else:
        write_text(path, text + "\n")
