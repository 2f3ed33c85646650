"""Select and read the files that earlier releases have written."""

import csv
import json
import pickle
from contextlib import suppress
from dataclasses import MISSING, fields
from pathlib import Path
from pkgutil import resolve_name

import numpy as np
import pytest
import torch

import semraft
from semraft.compat.stored_runs import with_begun_variants
from semraft.studies.experiments.catalog import STUDIES
from tests.releases.documented import stable_table, value_of
from tests.releases.history import RELEASES, ROOT
from tests.releases.write_files import prepare_built_in_studies
from tests.releases.write_streams import STREAMS
from tests.turns import choose_by_commit
from tests.unit.video.sequence.drives import SIZE, drive_frames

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
    "a8932df7": "lenses",
}
"""The kind of files that CI opens from a release in its turn. `make test-all` opens all kinds from all.

CI leaves out the graphs, the jobs with cars, whose kernels take minutes to compile, and the histories. The
runs and weights of the kind "edits" have a history too.
"""
REFERENCES = {"temporal": "segmentation", "warp-backward": "warp-flow"}


def files_of(kind, releases=RELEASES):
    """Run a test on one kind of files (see WRITERS in conftest.py) that each of these releases writes."""
    in_ci = RELEASES[0], choose_by_commit(RELEASES[1:-1]), RELEASES[-1]
    cases = [
        pytest.param(
            (commit, kind),
            id=commit,
            marks=() if commit in in_ci and kind == OPENED_IN_CI[commit] else pytest.mark.slow,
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


def assert_same_protocols(monkeypatch):
    """A study rejects a folder whose variants have other settings, so it could not be resumed."""
    started = {file.parent.name for file in Path("built-in").glob("*/study.json")}
    assert {"smoke", "answer", "movers-start"} <= started
    for job in Path("built-in").glob("*/jobs/*.json"):  # A variant without a run accepts all changes.
        folder = job.parent.parent / "runs" / job.stem
        folder.mkdir(parents=True)
        (folder / "config.json").touch()
    # `study run` continues the stored variants of a study that has other variants today.
    for name in started & STUDIES.keys():
        monkeypatch.setitem(STUDIES, name, with_begun_variants(STUDIES[name], Path("built-in", name), ""))
    prepare_built_in_studies()


def assert_pickled_fields_are_restored():
    """A failure means that a new field of a stable dataclass is not the last one, or has no default."""
    stable = {id(value_of(name)) for name in stable_table(ROOT)}
    pickles = pickle.loads(Path("dataclasses.pickle").read_bytes())
    promised = []
    for path in pickles:
        with suppress(ImportError, AttributeError):  # An internal class may be gone.
            if id(resolve_name(path)) in stable:
                promised.append(path)
    assert len(promised) > 10
    for path in promised:
        names, content = pickles[path]
        record = pickle.loads(content)
        for field in fields(record):
            default = field.default if field.default_factory is MISSING else field.default_factory()
            expected = field.name if field.name in names else default
            assert repr(getattr(record, field.name)) == repr(expected), path  # A default may be NaN.


def assert_pickled_stream_is_new(name):
    """Check that a stream of `write_pickled_streams` gives the results of one that is created today."""
    old = pickle.loads(Path("streams.pickle").read_bytes())[name]
    new = semraft.Stream(semraft.load(device="cpu"), **STREAMS[name])
    car = np.zeros(SIZE, np.float32)
    car[50:70, 60:90] = 0.9
    labels = (car > 0, car, None) if name == "rigid" else (None, None, None)
    for frame, objects in zip(drive_frames()[:3], labels, strict=True):
        found, expected = (stream.push(frame, objects) for stream in (old, new))
    np.testing.assert_array_equal(found.flow, expected.flow)
    assert found.speed_m_s == expected.speed_m_s
    assert [one.box for one in found.objects] == [one.box for one in expected.objects]
    old.reset()
    assert old.push(frame) is None
