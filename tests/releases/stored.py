"""Select and read the files that earlier releases have written."""

import csv
import json
import pickle
from contextlib import suppress
from dataclasses import MISSING, fields
from pathlib import Path
from pkgutil import resolve_name

import pytest
import torch

from semraft.studies.begun_variants import with_begun_variants
from semraft.studies.experiments.catalog import STUDIES
from tests.releases.documented import stable_table, value_of
from tests.releases.history import RELEASES, ROOT
from tests.releases.kinds import KINDS
from tests.releases.write_files import prepare_built_in_studies

REFERENCES = {"temporal": "segmentation", "warp-backward": "warp-flow"}


def files_of(kind, since=RELEASES[0]):
    """Run a test on one kind of files, from the releases of KINDS that are not older than `since`.

    CI opens only the first and the last of all releases.
    """
    first, last = RELEASES[0], RELEASES[-1]
    cases = [
        pytest.param((commit, kind), id=commit, marks=() if commit in (first, last) else pytest.mark.slow)
        for commit in RELEASES[RELEASES.index(since) :]
        if commit in (*KINDS[kind].releases, last)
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
