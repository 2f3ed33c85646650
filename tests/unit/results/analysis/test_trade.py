"""The answer covers all pixels and the people and vehicles, and never calls a trade simply better."""

import html
import re
from dataclasses import replace

import numpy as np
import pytest

from semraft.config import with_terms
from semraft.metrics import measure, pool
from semraft.ops.classes import CLASSES
from semraft.results.analysis.object_scores import add_objects
from semraft.results.analysis.summary import compare
from semraft.results.report.report import write_page
from semraft.results.report.text_forms import full_text
from tests.unit.results.analysis.fake_runs import SPLIT, make_config, make_study, scale
from tests.unit.results.summaries import finished_runs

TERMS = {"base": (), "objects": ("class-weight:0.5",), "control": ("class-weight:0.5,labels=none",)}
NOISE = (0.0, 0.004, -0.004)
TRADE = "better on people and vehicles but worse on all pixels"


@pytest.fixture(scope="module")
def equal_runs(tmp_path_factory):
    """Return three variants that differ only by noise. Like old runs, they have scores only by class."""
    configs = {name: with_terms(make_config(), *terms) for name, terms in TERMS.items()}
    effects = {name: np.roll(NOISE, shift) for shift, name in enumerate(TERMS)}
    folder = tmp_path_factory.mktemp("trade")
    return finished_runs(make_study(folder, effects, 12, kind=np.zeros(12), configs=configs))


def planted(runs, **factors):
    """Scale the errors of the named variants by (all pixels, objects). Each run measures the objects."""
    scaled = []
    for run in runs:
        overall, objects = factors.get(run.name.partition("-seed")[0], (1, 1))
        run = scale(run, SPLIT, {"epe": overall, "epe_car": objects, "epe_moving": objects})
        add_objects(run.final(SPLIT)[1])
        scaled.append(run)
    return scaled


def result_of(numbers):
    return numbers["verdict"]["results"][0]


@pytest.mark.extended
@pytest.mark.parametrize("metric", ["epe", "epe_objects", "epe_moving", "fl", "epe_occluded"])
@pytest.mark.parametrize("factors", [(1.1, 0.8), (0.9, 1.2)])
def test_a_trade_is_a_trade_whichever_metric_decides(equal_runs, metric, factors):
    numbers = compare(planted(equal_runs, objects=factors), {}, "base", metric=metric)
    won, lost = ("epe_objects", "epe") if factors[0] > 1 else ("epe", "epe_objects")
    for entry in (result_of(numbers), *numbers["controls"]):
        assert entry["state"] == "trade"
        assert won in entry["better_in"]
        assert lost in entry["worse_in"]
    assert numbers["controls"][0]["claim"] == "trade"
    answer = numbers["verdict"]["headline"]
    assert " but worse " in answer
    assert not re.search(r'better than (its control )?"(base|control)"(?! on | in )|labels help', answer)


@pytest.mark.extended
def test_the_page_and_the_terminal_give_both_changes_with_their_intervals(equal_runs, tmp_path):
    runs = planted(equal_runs, objects=(1.1, 0.8))
    numbers = compare(runs, {}, "base")
    write_page(runs, numbers, tmp_path / "report.html")
    page = html.unescape(re.sub(r"<[^>]+>", " ", (tmp_path / "report.html").read_text(encoding="utf-8")))
    interval = r"\S+ to \S+"
    rows = {
        page: rf"\+10\.0 %, 95 % interval \S+ % to \S+ % -20\.0 %, 95 % interval \S+ % to \S+ % ▲▼ {TRADE}",
        full_text(numbers): rf"3 \S+ \+10\.0 % {interval} worse .* 3 \S+ -20\.0 % {interval} better",
    }
    for text, row in rows.items():
        text = " ".join(text.replace("\N{MINUS SIGN}", "-").split())
        for reference, words in (("base", '"base"'), ("control", 'its control "control"')):
            assert re.search(f"objects {reference} {row}", text)
            assert f"{words} on people and vehicles by 20.0 % but worse on all pixels by 10.0 %" in text


@pytest.mark.parametrize(("metric", "state"), [("epe", "undecided"), ("epe_objects", "better")])
def test_a_gain_only_on_the_objects_is_called_just_that(equal_runs, metric, state):
    numbers = compare(planted(equal_runs, objects=(1, 0.8)), {}, "base", metric=metric)
    result = result_of(numbers)
    assert (result["state"], result["better_in"], result["worse_in"]) == (state, ["epe_objects"], [])
    assert result["outcome"] == "better on people and vehicles" + ", with no clear change on all pixels" * (
        metric == "epe"
    )
    assert "the labels help on people and vehicles." in numbers["verdict"]["headline"]


@pytest.mark.parametrize(
    ("objects", "control", "claim"),
    [
        ((0.9, 0.8), (1, 1), "better"),
        ((1.1, 0.8), (1.1, 1), "trade"),
        ((1.1, 0.8), (1.3, 1), "trade"),
        ((1, 1), (1, 1.2), "no gain"),
        ((1, 1.2), (1, 1), "worse"),
        ((1.1, 0.8), (1.1, 0.8), "undecided"),
    ],
)
def test_the_claim_about_labels_covers_both_errors_and_both_references(equal_runs, objects, control, claim):
    numbers = compare(planted(equal_runs, objects=objects, control=control), {}, "base")
    assert [(test["against"], test["claim"]) for test in numbers["controls"]] == [("control", claim)]


@pytest.mark.parametrize(("metric", "tests"), [("epe", 4), ("epe_objects", 4), ("epe_moving", 6)])
def test_the_correction_counts_every_metric_of_the_answer(equal_runs, metric, tests):
    numbers = compare(planted(equal_runs, objects=(1.01, 0.99)), {}, "base", metric=metric)
    family = [entry for entry in numbers["comparisons"] if entry["metric"] in (metric, "epe", "epe_objects")]
    first = min(family, key=lambda entry: entry["crossed"]["p"])
    assert first["p_holm"] == pytest.approx(tests * first["crossed"]["p"])


def test_the_initial_weights_show_the_trade_too(equal_runs):
    runs = planted(equal_runs, objects=(1.1, 0.8))
    start = planted(equal_runs[:1])[0]
    start = replace(start, logged={SPLIT: {0: start.final(SPLIT)[1]}})
    numbers = compare(runs, {}, "base", metric="epe_objects", scored=[start])
    assert result_of(numbers)["from_initial"] == "trade"
    assert re.search(
        '"objects" is better than the initial weights .* but worse', numbers["initial"]["changes"][1]["text"]
    )


@pytest.mark.extended
def test_old_runs_get_the_region_only_beside_a_new_run_or_if_it_decides(equal_runs):
    def old():
        return [scale(run, SPLIT, {}) for run in equal_runs]

    runs = old()
    numbers = compare(runs, {}, "base")
    assert result_of(numbers)["not_measured"] == ["epe_objects"]
    assert "people and vehicles is not measured" in " ".join(full_text(numbers).split())
    assert result_of(compare(old(), {}, "base", metric="epe_objects"))["metric"] == "epe_objects"
    mixed = old()[:3] + planted(equal_runs[3:], objects=(1.1, 0.8))
    assert result_of(compare(mixed, {}, "base"))["outcome"] == TRADE


def test_the_classes_of_an_old_run_pool_to_the_scores_of_a_new_one(rng):
    flow, flow_gt = rng.normal(0, 3, (2, 9, 14, 2))
    labels = rng.integers(0, 11, (9, 14), dtype=np.uint8)
    names = [entry.name for entry in CLASSES]
    new = pool([measure(flow, flow_gt, rng.random((9, 14)) < 0.8, labels=labels, class_names=names)])
    old = {name: value for name, value in new.items() if not name.endswith("_objects")}
    add_objects(old)
    assert {"epe_objects", "fl_objects", "valid_objects"} <= old.keys()
    assert old == pytest.approx({name: new[name] for name in old})
