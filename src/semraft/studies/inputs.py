"""The record of what a study's command has found out about the files that its runs read."""

import json
from pathlib import Path

from semraft.runs.study_layout import INPUTS, StudyInputs, read_inputs
from semraft.storage.atomic import write_text
from semraft.storage.output_tree import OutputExists


class InputsChanged(ValueError):
    """Raised if a study cannot continue because a file that its runs have read has changed."""


class OtherData(InputsChanged, OutputExists):
    """Raised if the runs of a study have read other data than a command names."""


def record_inputs(folder: Path, current_inputs: StudyInputs) -> None:
    """Update a study's record. Earlier weights and plugins stay, because its runs have recorded them."""
    stored_inputs = read_inputs(folder)
    inputs = stored_inputs | current_inputs
    inputs["weights"] = stored_inputs.get("weights", {}) | current_inputs.get("weights", {})
    inputs["plugins"] = stored_inputs.get("plugins", {}) | current_inputs.get("plugins", {})
    if inputs != stored_inputs:
        write_text(folder / INPUTS, json.dumps(inputs, indent=2) + "\n")
