"""Select and read the files that earlier releases have written."""

import csv
import json
from pathlib import Path

import pytest
import torch

from tests.releases.history import RELEASES

OPENED_IN_CI = {
    "77f29d0": "training",
    "60f3d2a": "training",
    "a4455f6": "labels",
    "91fde0ab": "labels",
    "2f4e4668": "labels",
    "04810795": "prediction",
    "9e34d34d": "labels",
    "288a55ef": "classes",
    "afe0309e": "objects",
    "0bb8fdbc": "checksums",
    "9d6a8887": "requests",
    "ee03b355": "labels",
    "15d8aa31": "edits",
    "f8811813": "scales",
    "68f83cd0": "references",
    "8d1aeec1": "streams",
}
"""The kind of files that CI opens from each release. `make test-all` opens all kinds from all releases.

CI leaves out the graphs, the jobs with cars, whose kernels take minutes to compile, and the histories. The
runs and weights of the kind "edits" have a history too.
"""


def files_of(kind, releases=RELEASES):
    """Run a test on one kind of files (see WRITERS in conftest.py) that each of these releases writes."""
    cases = [
        pytest.param(
            (commit, kind), id=commit, marks=() if kind == OPENED_IN_CI[commit] else pytest.mark.slow
        )
        for commit in releases
    ]
    return pytest.mark.parametrize("written", cases, indirect=True)


def last_checkpoint(folder):
    return torch.load(f"{folder}/checkpoints/last.pt")


def training_lines(folder):
    lines = map(json.loads, Path(folder, "metrics.jsonl").read_text("utf-8").splitlines())
    return [line for line in lines if line["split"] == "train"]


def rows_of(table):
    return list(csv.DictReader(Path(table).read_text("utf-8").splitlines()))


def read_json(path):
    return json.loads(Path(path).read_text("utf-8"))


def assert_same_losses(folder, reference):
    for resumed, whole in zip(training_lines(folder), training_lines(reference), strict=True):
        expected = {key: value for key, value in whole.items() if key.endswith(("_loss", "gradient_norm"))}
        assert {key: resumed[key] for key in expected} == pytest.approx(expected, rel=1e-2)
