"""A study ends with a short text that agrees with its report, whatever its results are."""

import re

import numpy as np
import pytest

from semraft.config import with_terms
from semraft.results.analysis import records
from semraft.results.analysis.answer import table_rows
from semraft.results.analysis.summary import compare
from semraft.results.report.text_forms import short_summary
from semraft.results.report.text_layout import WIDTH
from tests.unit.results.analysis.fake_runs import SPLIT, make_config, make_study, scale
from tests.unit.results.summaries import finished_runs

TERMS = {
    "base": (),
    "v1": ("semantic-v1:1",),
    "v1-no-labels": ("semantic-v1:1,labels=none",),
    "cars": ("class-weight:0.5,classes=Car",),
    "cars-no-labels": ("class-weight:0.5,classes=Car,labels=none",),
}


@pytest.fixture(scope="module")
def equal_runs(tmp_path_factory):
    configs = {name: with_terms(make_config(), *terms) for name, terms in TERMS.items()}
    effects = {name: (1 + n) * np.array([0, 0.001, -0.001]) for n, name in enumerate(TERMS)}
    folder = tmp_path_factory.mktemp("short")
    return finished_runs(make_study(folder, effects, 9, np.zeros(9), configs, validated=(400,)))


def planted(runs, split, factors):
    return [scale(run, split, factors.get(run.name.partition("-seed")[0], {})) for run in runs]


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(6))
def test_any_result_gives_plain_sentences_and_a_short_table(equal_runs, seed):
    rng = np.random.default_rng(seed)
    runs = equal_runs
    for split in (SPLIT, "kitti", "sintel")[: 1 + seed % 3]:
        factors = {name: {key: rng.choice([0.8, 1, 1, 1.2]) for key in ("epe", "epe_car")} for name in TERMS}
        runs = planted(runs, split, factors)
    numbers = compare(runs, {}, "base", metric="epe_objects")
    answer = numbers["verdict"]["headline"]
    assert max(sentence.count(";") for sentence in answer.split(". ")) <= 2
    assert "(" not in answer
    rows = [row for row in table_rows(numbers) if "no-labels" not in row["variant"]]
    results = [(row["variant"], row["against"], row["better_in"], row["worse_in"]) for row in rows]
    stated = [result for row, result in zip(rows, results, strict=True) if row["text"] in answer]
    assert stated == [r for at, r in enumerate(results) if at < 4 or (any(r[2:]) and r not in results[:at])]
    assert answer.count(". ") == len(stated)
    text = short_summary(numbers)
    assert answer in " ".join(text.split())
    assert max(map(len, text.splitlines())) <= WIDTH
    assert "! Every run: not validated on kitti" in text


@pytest.mark.extended
def test_a_control_is_described_by_what_it_does(equal_runs):
    numbers = compare(equal_runs, {}, "base")
    of_v1, of_cars = (test["control_does"] for test in numbers["controls"])
    assert "semantic-v1:1,labels=none" in of_v1
    assert of_cars in " ".join(short_summary(numbers).split())


def test_a_metric_that_is_not_available_is_not_called_deciding(equal_runs):
    numbers = compare(equal_runs, {}, "base", metric="epe_forklift")
    assert "deciding metric" not in numbers["setup"]
    assert "overall EPE decides" in numbers["setup"]
    assert re.search(r"\n! .*forklift.*not available", short_summary(numbers))


def test_the_records_declare_the_keys_of_a_summary(equal_runs):
    numbers = compare(equal_runs, {}, "base")
    examples = {
        records.Summary: numbers,
        records.Verdict: numbers["verdict"],
        records.Result: numbers["verdict"]["results"][0],
        records.Comparison: numbers["comparisons"][0],
        records.ControlResult: numbers["controls"][0],
    }
    for record, example in examples.items():
        assert record.__required_keys__ <= example.keys() <= record.__annotations__.keys()
