"""Select and read the files that earlier releases have written."""

import csv
import json
from pathlib import Path

import pytest
import torch

from tests.releases.history import RELEASES

SLOW = {
    ("a4455f6", "training"),
    ("91fde0ab", "training"),
    ("91fde0ab", "labels"),
    ("2f4e4668", "training"),
    ("2f4e4668", "prediction"),
    ("04810795", "training"),
    ("04810795", "labels"),
    ("9e34d34d", "labels"),
    ("9e34d34d", "prediction"),
    ("288a55ef", "training"),
    ("288a55ef", "labels"),
    ("288a55ef", "prediction"),
    ("afe0309e", "classes"),
    ("afe0309e", "training"),
    ("afe0309e", "labels"),
    ("afe0309e", "prediction"),
    ("0bb8fdbc", "classes"),
    ("0bb8fdbc", "objects"),
    ("0bb8fdbc", "training"),
    ("0bb8fdbc", "labels"),
    ("0bb8fdbc", "prediction"),
    ("9d6a8887", "classes"),
    ("9d6a8887", "objects"),
    ("9d6a8887", "checksums"),
    ("9d6a8887", "training"),
    ("9d6a8887", "labels"),
    ("9d6a8887", "prediction"),
    ("ee03b355", "training"),
    ("ee03b355", "prediction"),
    ("ee03b355", "classes"),
    ("ee03b355", "objects"),
    ("ee03b355", "checksums"),
    ("ee03b355", "requests"),
    ("ee03b355", "cars"),
    ("ee03b355", "histories"),
    ("15d8aa31", "training"),
    ("15d8aa31", "labels"),
    ("15d8aa31", "prediction"),
    ("15d8aa31", "classes"),
    ("15d8aa31", "objects"),
    ("15d8aa31", "checksums"),
    ("15d8aa31", "requests"),
    ("15d8aa31", "histories"),
    ("15d8aa31", "cars"),
    ("f8811813", "training"),
    ("f8811813", "labels"),
    ("f8811813", "prediction"),
    ("f8811813", "classes"),
    ("f8811813", "objects"),
    ("f8811813", "checksums"),
    ("f8811813", "requests"),
    ("f8811813", "histories"),
    ("f8811813", "cars"),
    ("f8811813", "edits"),
}
"""The files that only `make test-all` opens. CI opens the same kind from another release, except
for the jobs with cars, whose kernels take minutes to compile, and for the histories. The runs and weights
of the kind "edits" have a history too."""


def files_of(kind, releases=RELEASES):
    """Run a test on one kind of files (see WRITERS in conftest.py) that each of these releases writes."""
    cases = [
        pytest.param((commit, kind), id=commit, marks=pytest.mark.slow if (commit, kind) in SLOW else ())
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
