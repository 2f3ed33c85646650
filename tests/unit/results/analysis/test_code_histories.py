"""Seeds form one variant if their code has the same history."""

from dataclasses import replace

import pytest

from semraft.results.analysis.inputs import describe_versions
from semraft.results.analysis.runs import load_run
from semraft.results.analysis.variants import variants
from tests.unit.results.analysis.fake_runs import make_run


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    return load_run(make_run(tmp_path_factory.mktemp("runs") / "run", "world-base"))


def with_plugin(history):
    """Record a version of a plugin for each letter, together with a plugin that never changes."""
    records = [
        {"name": f"{name}.py", "sha256": code, "parts": [f"loss term {name}"], "code": {".": code}}
        for version in history
        for name, code in (("mine", version), ("other", "x"))
    ]
    return {"plugins": records}


def with_edits(history):
    """Record an edit for each letter. "-" is the published code, and "?" is a release without the record."""
    edits = [
        {"after_step": step, "files": {} if version == "-" else {"models/update.py": version}}
        for step, version in enumerate(history)
        if version != "?"
    ]
    return {"edits": edits} if edits else {}


def seeds_of(run, record, histories):
    return [replace(run, seed=seed, environment=record(one)) for seed, one in enumerate(histories.split())]


def groups_of(runs):
    return [[run.seed for run in group] for group in variants(runs).values()]


@pytest.mark.parametrize("record", [with_plugin, with_edits])
@pytest.mark.parametrize(
    ("histories", "expected"),
    [
        ("ab ab ab", [[0, 1, 2]]),
        ("aba aba", [[0, 1]]),
        ("a ab b ab", [[0], [1, 3], [2]]),
        ("ab ba aba a", [[0], [1], [2], [3]]),
    ],
)
def test_each_history_is_a_variant(run, record, histories, expected):
    runs = seeds_of(run, record, histories)
    assert groups_of(runs) == expected
    assert len(describe_versions(runs)) == (len(expected) > 1)


@pytest.mark.parametrize(
    ("histories", "expected"),
    [
        ("? ?a ?a a", [[0, 1, 2, 3]]),
        ("? -a -a", [[0, 1, 2]]),
        ("? ?a b", [[0, 1], [2]]),
        ("? a -", [[0, 2], [1]]),
    ],
)
def test_only_recorded_edits_divide_a_variant(run, histories, expected):
    assert groups_of(seeds_of(run, with_edits, histories)) == expected


def test_a_missing_record_is_reported_and_makes_no_edited_run_a_duplicate(run):
    runs = [replace(one, seed=0) for one in seeds_of(run, with_edits, "? a")]
    assert groups_of(runs) == [[0], [0]]
    (sentence,) = describe_versions(runs).values()
    assert "may have" in sentence
