"""A verdict accounts for the initial weights and for the control that does not use the labels."""

import html
import json
import re
import shutil

import pytest

from semraft.config import changed, with_terms
from semraft.config.term import LABEL_TERMS
from semraft.losses.terms import TERMS
from semraft.results.analysis.controls import describe_difference, find_control
from semraft.results.analysis.runs import load_run
from semraft.results.report.report import write_report
from semraft.runs.find import find_runs
from semraft.studies.built_in.catalog import STUDIES
from tests.unit.results.analysis.fake_runs import make_config, make_run
from tests.unit.results.analysis.fake_studies import CENSUS, LABELS, plant
from tests.unit.results.summaries import summarize_study


def report(study):
    """Return the terminal text, the text of the page's header and first section, the page and the summary."""
    text = write_report([study], study / "report.html")
    page = (study / "report.html").read_text("utf-8")
    header = html.unescape(re.sub(r"<[^>]+>", "", page.partition("<header>")[2].partition("</section>")[0]))
    summary = json.loads((study / "summary.json").read_text("utf-8"))
    return " ".join(text.split()), " ".join(header.split()), page, summary


@pytest.mark.extended
def test_a_winner_that_ends_worse_than_its_start_is_reported(tmp_path):
    text, header, page, summary = report(plant(tmp_path, 1.5, base=0.0, census=-0.3))
    for shown in (text, header):
        assert '"census" is better than "base"' in shown
        assert '"census" got worse than the initial weights' in shown
    assert [entry["state"] for entry in summary["initial"]["changes"]] == ["worse", "worse"]
    assert "initial weights - 0 *1.500" in text
    for section in ("results", "differences", "pairs", "map", "curves"):
        assert "initial weights" in page.partition(f'<section id="{section}"')[2].partition("</section>")[0]
    assert len(find_runs(tmp_path)) == 6


@pytest.mark.extended
def test_each_variant_is_compared_with_the_start(tmp_path):
    *_, summary = report(plant(tmp_path, 1.7, base=0.0, census=-0.3, both=-0.6))
    texts = " ".join(change["text"] for change in summary["initial"]["changes"])
    assert re.search('"base" is worse .*"census" shows no significant .*"both" is better', texts)


@pytest.mark.extended
@pytest.mark.parametrize(("both", "claim"), [(-0.3, "undecided"), (-0.6, "better")])
def test_a_claim_about_labels_rests_on_the_control(tmp_path, both, claim):
    text, header, _, summary = report(plant(tmp_path, 2.5, base=0.0, census=-0.3, both=both))
    (test,) = summary["controls"]
    assert (test["variant"], test["against"], test["claim"]) == ("both", "census", claim)
    for shown in (text, header):
        assert ("so the labels help" in shown) == (claim == "better")
        assert re.search(r"has loss.terms census:\S+ signed-distance:1 instead of none", shown)


@pytest.mark.extended
def test_a_missing_control_and_a_missing_start_are_reported(tmp_path):
    text, header, _, summary = report(plant(tmp_path, None, base=0.0, both=-0.3))
    assert summary["initial"]["missing"] == ["base", "both"]
    assert not summary["controls"]
    for shown in (text, header):
        assert "cannot be credited to the labels" in shown
        assert "initial weights is missing" in shown


def test_a_run_outside_a_study_uses_its_own_first_validation(tmp_path):
    run = make_run(tmp_path / "run", validated=(0, 400))
    text = " ".join(write_report([run], tmp_path / "report.html").split())
    assert re.search(r"initial weights - 3\.000 .* world-base 1 \*2\.000", text)


def test_a_start_that_was_scored_on_other_pairs_is_not_used(tmp_path):
    study = plant(tmp_path, 1.5, base=0.0)
    shutil.rmtree(study / "initial")
    config = changed(make_config(), model={"weights": "small"})
    make_run(study / "initial" / "runs" / "base-seed0", steps=(), validated=(0,), config=config)
    assert report(study)[-1]["initial"]["missing"] == ["base"]


def test_a_control_may_differ_only_in_what_uses_labels(tmp_path):
    def run(name, *terms, **changes):
        return load_run(
            make_run(tmp_path / name, config=changed(with_terms(make_config(), *terms), **changes))
        )

    base, both = run("base"), run("both", "census:1,where=things", LABELS)
    others = {
        "stronger": run("stronger", "census:2"),
        "longer": run("longer", "census:1", optim={"steps": 800}),
        "other-pixels": run("other-pixels", CENSUS),
        "on-things": run("on-things", "census:1,where=things"),
    }
    assert find_control(both, base, others) is None
    assert find_control(both, base, others | {"census": run("census", "census:1")}) == "census"
    assert "optim.steps 800 instead of 400" in describe_difference(others["longer"], base)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("v1", "control", "state", "claim"),
    [
        (-0.3, -0.3, "better", "undecided"),
        (-0.3, 0.0, "better", "better"),
        (-0.3, -0.6, "better", "worse"),
        (0.0, 0.6, "undecided", "no gain"),
    ],
)
def test_the_summary_says_whether_v1_helps_and_whether_the_labels_do(tmp_path, v1, control, state, claim):
    _, summary = summarize_study(plant(tmp_path, 2.5, base=0.0, v1=v1, control=control))
    assert summary["verdict"]["results"][0]["state"] == state
    assert [(test["against"], test["claim"]) for test in summary["controls"]] == [("control", claim)]


@pytest.mark.extended
def test_an_unfinished_control_credits_nothing_to_the_labels(tmp_path):
    study = plant(tmp_path, 2.5, base=0.0, v1=-0.3, control=0.0)
    shutil.rmtree(study / "runs" / "control-seed2")
    assert [test["claim"] for test in summarize_study(study)[1]["controls"]] == ["undecided"]


@pytest.mark.parametrize(
    ("term", "candidate", "expected"),
    [
        ("semantic-v1:1", "semantic-v1:0.5,labels=none", None),
        ("semantic-v1:1,normalize=valid", "semantic-v1:1,labels=none", None),
        ("smoothness:1,boundary=instance,mask=same-label", "smoothness:1,labels=none", "candidate"),
        ("semantic-v1:1,mask=same-label", "semantic-v1:1,labels=none,mask=flow", None),
        ("label-warp:1", "smoothness:1,labels=none", "base"),
        ("census:1,mask=same-label", "census:1", None),
        ("census:1,mask=same-label", "census:1,mask=none", "candidate"),
        ("class-weight:0.5", "class-weight:0.5,labels=none", "candidate"),
        ("class-weight:0.5,classes=car", "class-weight:0.5,classes=car,labels=none", "candidate"),
        ("class-weight:0.5,classes=car", "class-weight:0.5,labels=none", None),
        ("class-weight:0.5", "class-weight:0.1,labels=none", None),
        ("class-weight:0.5", "class-weight:0.5,classes=road+building+vegetation+car", None),
        ("class-weight:0.5", "boundary-weight:0.5,labels=none", None),
    ],
)
def test_a_control_keeps_what_a_term_does_without_labels(tmp_path, term, candidate, expected):
    runs = {
        name: load_run(make_run(tmp_path / name, config=with_terms(make_config(), *terms)))
        for name, terms in {"base": (), "run": (term,), "candidate": (candidate,)}.items()
    }
    assert find_control(runs["run"], runs["base"], runs) == expected


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        ({}, None),
        ({"truth": "static"}, None),
        ({"truth_frac": 0.5}, None),
        ({"truth_frac": 0.0}, "candidate"),
    ],
)
def test_pixels_without_ground_truth_are_a_control_only_if_they_are_all_pixels(tmp_path, data, expected):
    runs = {
        name: load_run(
            make_run(tmp_path / name, config=changed(with_terms(make_config(), *terms), data=data))
        )
        for name, terms in {"base": (), "run": ("census:1,where=things",), "candidate": (CENSUS,)}.items()
    }
    assert find_control(runs["run"], runs["base"], runs) == expected


@pytest.mark.parametrize("study", ["viper-demo", "viper-next"])
def test_each_variant_has_its_own_words(tmp_path, study):
    base, *others = (
        load_run(make_run(tmp_path / name, config=config)) for name, config in STUDIES[study].variants.items()
    )
    texts = {describe_difference(run, base) for run in others}
    assert len(texts) == len(others)


def test_the_list_of_label_terms_matches_the_terms():
    reading = {name for name, term in TERMS.items() if "labels1" in term.needs}
    assert reading | {"temporal-consistency"} == set(LABEL_TERMS)
