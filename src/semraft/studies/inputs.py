"""The record of what a study's command has found out about the files that its runs read."""

import json
from pathlib import Path

from semraft.runs.directory import write_text
from semraft.runs.study_layout import INPUTS, StudyInputs, read_inputs


class InputsChanged(ValueError):
    """Raised if a study cannot continue because a file that its runs have read has changed."""


def record_inputs(folder: Path, found: StudyInputs) -> None:
    """Update a study's record. Earlier names of its weights stay, because its runs have recorded them."""
    stored = read_inputs(folder)
    inputs = stored | found
    inputs["weights"] = stored.get("weights", {}) | found.get("weights", {})
    if inputs != stored:
        write_text(folder / INPUTS, json.dumps(inputs, indent=2) + "\n")
