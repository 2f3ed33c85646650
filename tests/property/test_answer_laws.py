"""The answer of every built-in study is true for any scores, in the terminal, the page and summary.json.

The laws read the texts as a user would, and compare them with the drawn errors. For a longer search, set
SEMRAFT_ANSWER_SEEDS to a range such as `100:130`.
"""

import fnmatch
import html
import json
import os
import re
from itertools import product

import numpy as np
import pytest

from semraft.results.analysis.initial import scored_starts
from semraft.results.analysis.study_selection import select_runs
from semraft.results.report.report import write_page
from semraft.results.report.text_forms import full_text, short_summary
from semraft.runs.study_layout import START
from semraft.studies.built_in.catalog import STUDIES
from tests.manual import selections_of_guide
from tests.property.drawn_studies import SPLITS, UNFINISHED, Drawn, draw_outcome, write_outcome
from tests.unit.results.summaries import summarize_study

pytestmark = pytest.mark.extended

SEEDS = range(*map(int, os.environ.get("SEMRAFT_ANSWER_SEEDS", "0:1").split(":")))
OF_THE_GUIDE = selections_of_guide()
"""These selections include the README's."""
SELECTIONS = [
    *((name, "") for name in STUDIES),
    *((name, "*") for name, study in STUDIES.items() if study.optional),
    *OF_THE_GUIDE,
    ("viper-next", "base,temporal"),
    ("viper-next", "segmentation,temporal"),
]
IN_CI = [
    ("viper", ""),
    ("viper-overfit", ""),
    ("viper-then-virtual-kitti", ""),
    ("files", "*"),
    ("viper-next", "segmentation,temporal"),
]

NAME = r'"([\w.+-]+)"'
NAMES = r'((?:"[\w.+-]+"(?:, | and )?)+)'
REGIONS = {"all pixels": "", "people and vehicles": "_objects", "moving objects": "_moving"}
CREDIT = r"(?i)labels (help|improve)|comes from the labels"


def plain(text):
    return " ".join(html.unescape(re.sub(r"<[^>]+>", " ", text)).split())


def sentences_of(answer, drawn):
    """Yield each sentence with its validation sets. A sentence that names none holds for all."""
    for sentence in re.split(r"(?<=\.) ", answer):
        words = re.findall(r"[\w-]+", re.sub(NAME, "", sentence))
        yield sentence, [split for split in SPLITS if split in words] or drawn.splits


def read_changes(answer, drawn):
    """Return the words that follow each stated (state, validation set, variant, reference)."""
    stated = {}
    for sentence, splits in sentences_of(answer, drawn):
        pattern = rf"{NAMES} (?:is|are) (better|worse) than (?:its control )?{NAME}(.*)"
        for names, state, other, rest in re.findall(pattern, sentence):
            first, has_cost, cost = re.split(", ", rest)[0].partition("but worse")
            for split, variant in product(splits, re.findall(NAME, names)):
                stated[state, split, variant, other] = first
                if has_cost:
                    stated["worse", split, variant, other] = cost
    return stated


def required_pairs(drawn, summary):
    for split, variant in product(drawn.splits, drawn.variants):
        for other in sorted({summary["base"], drawn.study.against.get(variant, variant)} - {variant}):
            if drawn.is_testable(variant, other):
                yield split, variant, other


def check_changes(answer, drawn, summary):
    stated = read_changes(answer, drawn)
    for change, places in stated.items():
        accidents = {accident for (name, _), accident in drawn.accidents.items() if name in change[2:]}
        if accidents & {"worsened", "overfitted"}:
            continue  # Their final errors are not the drawn ones.
        metrics = drawn.metrics(*change)
        assert metrics, f"false change: {change}"
        for words, suffix in REGIONS.items():
            assert words not in places or {f"epe{suffix}", f"fl{suffix}"} & metrics, f"false region: {change}"
    # The table holds a control's own comparisons, and a set that repeats the result of another.
    on_any_set = {(state, variant, other) for state, _, variant, other in stated}
    controls = {result["variant"] for result in summary["verdict"]["results"] if result["is_control"]}
    for split, variant, other in required_pairs(drawn, summary):
        if variant not in controls and drawn.metrics("worse", split, variant, other):
            assert ("worse", variant, other) in on_any_set, f"omitted harm: {variant}"
        is_asked = variant not in controls and other == summary["against"][variant]
        if is_asked and drawn.study.metric in drawn.metrics("better", split, variant, other):
            assert ("better", variant, other) in on_any_set, f"omitted gain: {variant}"
    for sentence, splits in sentences_of(answer, drawn):
        pattern = rf"{NAMES} shows no significant difference from (?:its control )?{NAME}"
        for names, other in re.findall(pattern, sentence):
            for state, split, variant in product(("better", "worse"), splits, re.findall(NAME, names)):
                assert (state, split, variant, other) not in stated, f"contradiction: {sentence}"
                paired = drawn.finished_seeds(variant) & drawn.finished_seeds(other)
                broken = drawn.broken_seeds(variant) | drawn.broken_seeds(other)
                assert not paired & broken, f"hidden break: {sentence}"
                assert not drawn.has_idle_loss(variant), f"idle loss without effect: {sentence}"
    assert not (stated and "no comparison" in answer), "contradiction: something is compared"


def check_labels(answer, drawn, summary):
    controls = {test["variant"]: test["against"] for test in summary["controls"]}
    assert not any(map(drawn.uses_labels, controls.values())), f"control with labels: {controls}"
    for sentence, splits in sentences_of(answer, drawn):
        if not re.search(rf"{CREDIT}|labels do harm|labels trade|no effect of the labels", sentence):
            continue
        variants = re.findall(NAME, sentence)[:1]
        for split, variant in product(splits, variants):
            assert variant in controls, f"claim without a control: {sentence}"
            assert not drawn.has_idle_loss(variant), f"claim on an idle loss: {sentence}"
            gains = drawn.metrics("better", split, variant, controls[variant])
            harms = drawn.metrics("worse", split, variant, controls[variant])
            if re.search(CREDIT, sentence):
                if drawn.is_testable(variant, summary["base"]):
                    gains &= drawn.metrics("better", split, variant, summary["base"])
                    harms |= drawn.metrics("worse", split, variant, summary["base"])
                assert gains, f"false credit: {sentence}"
                assert not (harms and "labels help" in sentence), f"credit despite harm: {sentence}"
            elif "labels do harm" in sentence or "labels trade" in sentence:
                assert harms or drawn.broken_seeds(variant), f"false blame: {sentence}"
            elif drawn.is_testable(variant, controls[variant]):
                assert not harms, f"denied harm: {sentence}"
                assert drawn.study.metric not in gains, f"denied gain: {sentence}"


def check_breaks(answer, drawn, summary):
    """Check the sentences on broken runs with which an answer begins, and return its other sentences."""
    expected = {(name, seed) for name in drawn.variants for seed in drawn.broken_seeds(name)}
    assert {(entry["variant"], entry["seed"]) for entry in summary["broken"]} == expected
    sentences = [text for text, _ in sentences_of(answer, drawn) if not re.match(r"In \d+ runs? of", text)]
    counts = {}
    pattern = rf"(?:(\d+) of \d+ seeds|The only seed) of (?:each of )?{NAMES}"
    while sentences and (match := re.match(pattern, sentences[0])):
        sentence = sentences.pop(0)
        for name in re.findall(NAME, match[2]):
            counts[name] = int(match[1] or 1)
            if any(drawn.accidents[name, seed] == "diverged" for seed in drawn.broken_seeds(name)):
                assert f"step {drawn.middle_step + 1} " in sentence, f"false step: {sentence}"
    assert counts == {name: len(drawn.broken_seeds(name)) for name, _ in expected}
    while sentences and re.search(
        r"worse than the initial|^No (other )?run (got worse|diverged)", sentences[0]
    ):
        assert not (expected and sentences[0].startswith("No run")), "denied break"
        sentences.pop(0)
    runs = [(name, seed) for name in drawn.variants for seed in drawn.study.seeds]
    if {drawn.accidents.get(run) for run in runs} & {"missing", "interrupted"}:
        done = sum(len(drawn.finished_seeds(name)) for name in drawn.variants)
        assert f" {done} of {len(runs)} run" in sentences.pop(0)
    assert summary["before_break"] or not expected
    if summary["before_break"] and (earlier := summary["before_break"]["results"]):
        assert summary["before_break"]["step"] == drawn.middle_step
        for row in earlier:
            if drawn.before_break().is_testable(row["variant"], row["against"]):
                for state in ("better", "worse"):
                    true = drawn.metrics(state, row["split"], row["variant"], row["against"])
                    assert {*row[f"{state}_in"]} == true & {change["metric"] for change in row["changes"]}
    return " ".join(sentences)


def check_compared(drawn, summary):
    """Check that each variant is compared with its reference, if both have the same length."""
    study = drawn.study
    assert summary["variants"] == {name: list(study.seeds) for name in drawn.variants}
    steps = {name: study.variants[name].optim.steps for name in drawn.variants}
    if study.base in steps and set(study.against.values()) <= steps.keys():
        assert summary["against"] == {
            name: study.against.get(name, study.base) for name in steps if name != study.base
        }
    expected = {
        (name, other) for name, other in summary["against"].items() if steps[name] == steps.get(other)
    }
    assert {(result["variant"], result["against"]) for result in summary["verdict"]["results"]} == expected


def check_accidents(answer, drawn, summary):
    remarks = dict.fromkeys(UNFINISHED, "left out") | {"not finite": "diverged"}
    accidents = [(name, what) for (name, _), what in drawn.accidents.items() if what in remarks]
    expected = [
        (name, remarks[what]) for name, what in accidents if what in UNFINISHED or drawn.broken_seeds(name)
    ]
    compared = [result["variant"] for result in summary["verdict"]["results"] if not result["is_control"]]
    expected += [(name, "never acted") for name in compared if drawn.has_idle_loss(name)]
    sentences = [sentence for sentence, _ in sentences_of(answer, drawn)]
    for name, remark in expected:
        if remark == "left out":
            assert any(run.startswith(f"{name}-seed") for run in summary["missing"])
            assert any(remark in warning["text"] for warning in summary["warnings"])
        else:
            assert any(f'"{name}"' in one and remark in one for one in sentences), f"omitted {remark}: {name}"
    worse = {(entry["variant"], entry["seed"]) for entry in summary["run_outcomes"] if entry["worse_scores"]}
    for (name, seed), accident in drawn.accidents.items():
        if accident == "overfitted" and not drawn.study.variants[name].model.has_frozen_flow:
            assert (name, seed) in worse, f"omitted validation: {name}"
            assert re.search("got worse(, the first of them)? from step", answer)


def check_tables(drawn, summary, short, page):
    entries = [*summary["verdict"]["results"], *summary["further"], *summary["controls"]]
    rows = {(entry["split"], entry["variant"], entry["against"]): entry for entry in entries}
    on_page = dict(re.findall(r'(?s)<table class="text changes">.*?>on ([\w-]+)<(.*?)</table>', page))
    in_terminal = dict(re.findall(r"(?s)\non ([\w-]+) +against(.*?\n)(?=\n)", short))
    for pair in required_pairs(drawn, summary):
        split, variant, other = pair
        assert pair in rows, f"omitted comparison: {pair}"
        (row,) = [one for one in on_page[split].split("<tr>") if plain(one).startswith(f"{variant} {other} ")]
        shown = {change["metric"] for change in rows[pair]["changes"]}
        for state in ("better", "worse"):
            expected = drawn.metrics(state, *pair) & shown
            assert set(rows[pair][f"{state}_in"]) == expected, f"false summary: {pair}"
            assert (state in plain(row)) == bool(expected), f"false page: {pair}"
        if other == summary["base"] and drawn.metrics("worse", *pair):
            line = rf"\n{re.escape(variant)} +{re.escape(other)} .*worse"
            assert re.search(line, in_terminal.get(split, "")), f"omitted row: {pair}"


def check_outcome(drawn, folder, rng):
    """Check all laws, and return the answer."""
    if start := drawn.study.start:
        check_outcome(draw_outcome(start, list(start.variants), rng), folder / START, rng)
    write_outcome(drawn, folder, rng)
    runs, numbers = summarize_study(folder)
    write_page(runs, numbers, folder / "report.html", scored_starts(folder), select_runs(folder).unfinished)
    page = (folder / "report.html").read_text("utf-8")
    summary = json.loads((folder / "summary.json").read_text("utf-8"))
    short = short_summary(numbers)
    print(drawn.accidents, short, sep="\n")
    answer = summary["verdict"]["headline"]
    on_page = re.sub("<small>.*?</small>", "", re.search(r'<p class="answer.*', page)[0])
    for shown in (short, full_text(numbers), on_page):
        assert answer in plain(shown)
    check_changes(check_breaks(answer, drawn, summary), drawn, summary)
    check_labels(answer, drawn, summary)
    check_accidents(answer, drawn, summary)
    check_tables(drawn, summary, short, page)
    if not drawn.accidents:
        check_compared(drawn, summary)
    return answer


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(
    ("name", "only"),
    [pytest.param(*one, marks=() if one in IN_CI else pytest.mark.slow) for one in SELECTIONS],
)
def test_the_answer_is_true_for_any_outcome(name, only, seed, tmp_path):
    study = STUDIES[name]
    variants = [one for one in study.variants if one not in study.optional]
    if only:
        variants = [one for pattern in only.split(",") for one in fnmatch.filter(study.variants, pattern)]
    rng = np.random.default_rng([seed, *f"{name} {only}".encode()])
    check_outcome(draw_outcome(study, variants, rng), tmp_path, rng)


@pytest.mark.slow
@pytest.mark.parametrize("errors", [(1.3, 1.2), (1.3, 1.3), (0.8, 0.8)])
@pytest.mark.parametrize("steps", [("segmentation", "temporal"), ("warp-flow", "warp-backward")])
def test_a_step_that_builds_on_another_shows_nothing_about_labels(steps, errors, tmp_path, rng):
    drawn = Drawn(STUDIES["viper-next"], ["base", *steps], ("kitti",))
    for name, error in zip(drawn.variants, (1.0, *errors), strict=True):
        drawn.errors[name, "kitti"] = {"epe": error, "epe_objects": error}
    assert "labels" not in check_outcome(drawn, tmp_path, rng)


def test_a_control_that_keeps_other_labels_is_compared_without_a_claim(tmp_path, rng):
    drawn = Drawn(STUDIES["real"], ["real-base", "real-pictures", "real-labels"], ("kitti",))
    for name, error in zip(drawn.variants, (1.0, 0.9, 0.8), strict=True):
        drawn.errors[name, "kitti"] = {"epe": error}
    assert "cannot be credited" in check_outcome(drawn, tmp_path, rng)


def test_the_demos_trade_is_credited_to_the_labels(tmp_path, rng):
    study = STUDIES["viper-demo"]
    drawn = Drawn(study, list(study.variants), ("world-val",))
    drawn.errors = {(name, "world-val"): {"epe": 1.0, "epe_objects": 1.0} for name in study.variants}
    drawn.errors["objects", "world-val"] = {"epe": 1.057, "epe_objects": 0.819}
    assert "comes from the labels" in check_outcome(drawn, tmp_path, rng)
