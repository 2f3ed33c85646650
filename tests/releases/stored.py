"""Select and read the files that earlier releases have written."""

import csv
import json
from pathlib import Path

import pytest
import torch

from tests.releases.history import RELEASES


def files_of(kind, releases=RELEASES):
    """Run a test on the files of "training", "prediction" or "classes" that each of these releases writes."""
    return pytest.mark.parametrize("written", [(one, kind) for one in releases], ids=releases, indirect=True)


def last_checkpoint(folder):
    return torch.load(f"{folder}/checkpoints/last.pt")


def training_lines(folder):
    lines = map(json.loads, Path(folder, "metrics.jsonl").read_text("utf-8").splitlines())
    return [line for line in lines if line["split"] == "train"]


def rows_of(table):
    return list(csv.DictReader(Path(table).read_text("utf-8").splitlines()))
