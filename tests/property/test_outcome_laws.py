"""Whatever happens to the runs of a study, every form of its result is true and agrees with the others.

For a longer search, set SEMRAFT_OUTCOME_SEEDS to a range such as `0:5000`, and pass `-s` to see the counts.
"""

import json
import re
import shutil
from collections import Counter
from pathlib import Path

import numpy as np
import pytest

from semraft.evaluation import compared_runs as scoring
from semraft.results.analysis.answer import answer_lines
from semraft.results.analysis.caveats import warning_texts
from semraft.results.analysis.other_data import NewScores, choose_runs, compare_on
from semraft.results.analysis.runs import load_run
from semraft.results.analysis.study_selection import select_runs
from semraft.results.analysis.summary import NothingToCompare, compare
from semraft.results.report import report
from semraft.results.report.tables import tables
from semraft.results.report.text_forms import format_tables, full_text, short_summary
from semraft.runs.find import find_compared_runs
from semraft.runs.outcome import AMBIGUITY
from semraft.storage.pages.page import render_html
from tests.property import read_forms
from tests.property.drawn_courses import (
    CONTROLS,
    DIVERGENCES,
    DrawnStudy,
    draw_study,
    write_plan,
    write_study,
)
from tests.property.read_forms import Form, plain
from tests.tiers import search_seeds
from tests.unit.results.summaries import summarize_study

pytestmark = pytest.mark.extended

SEEDS = search_seeds("SEMRAFT_OUTCOME_SEEDS", 30, 150)
CREDIT = "labels help|comes from the labels"
NEW_NAMES = {"base": "zero", "v1": "base", "v1-plain": "a.b", "census": "control", "both": "plain"}


def summarize(study: DrawnStudy, folder):
    """Return the runs with scores, the broken ones without, and the summary as its file has it."""
    if study.is_folder:
        runs = [load_run(path) for path in find_compared_runs([folder / "runs"])]
        return runs, [], compare(runs, {}, runs[0].name.partition("-seed")[0])
    runs, numbers = summarize_study(folder, store=False)
    return runs, select_runs(folder).unfinished, json.loads(json.dumps(numbers, allow_nan=False))


def check_named_runs(study: DrawnStudy, text: str) -> None:
    listed = re.search(r"Runs that broke: (.*?)\.", text)
    expected = [f"{run.variant}-seed{run.seed}" for run in study.runs if run.is_broken]
    assert sorted(re.findall(r"(\S+) \(", listed[1]) if listed else []) == sorted(expected)
    assert bool(
        re.search(
            "broke|(?<!No run )(?<!No other run )diverged|collapsed", text.partition(" Curves A thin")[0]
        )
    ) == bool(expected)


def lacks_runs(study: DrawnStudy, *variants: str) -> bool:
    """Return whether the variants need a mark. Without a plan, only the other variants show a lack."""
    for name in variants:
        begun = {run.seed for run in study.runs_of(name) if run.progress}
        flawed = [run for run in study.runs_of(name) if not run.is_whole]
        others = ({run.seed for run in study.runs_of(other) if run.progress} for other in study.levels)
        if study.is_folder and not any(begun < seeds for seeds in others):
            flawed = [run for run in flawed if run.progress]
        if flawed:
            return True
    return False


def check_form(study: DrawnStudy, form: Form, numbers) -> None:
    """Check one form against the drawn runs, and against the records that it displays."""
    check_named_runs(study, form.text)
    for sentence in (*answer_lines(numbers), *warning_texts(numbers)):
        assert plain(sentence) in form.text
    in_percent = any(shown.size.endswith("%") for shown in form.differences.values())
    records = read_forms.read_json(numbers, "", in_percent)
    assert form.differences.keys() == records.differences.keys()
    for key, shown in form.differences.items():
        assert shown.is_marked == lacks_runs(study, *key[1:])
        assert shown.size == records.differences[key].size
        verdict = records.differences[key].verdict
        if shown.verdict != verdict and f"There is no verdict: {verdict}." in form.text:
            assert shown.verdict in ("", "no verdict")
        else:
            assert (shown.verdict or "not significant") == verdict
    means = {key: shown for key, shown in form.means.items() if key[1] in study.levels}
    assert not form.means or means.keys() == records.means.keys()
    for key, shown in means.items():
        seeds = {run["seed"] for run in numbers["runs"] if run["variant"] == key[1] and run["matched"]}
        assert seeds in (set(), set(numbers["seeds_of_means"]))
        assert shown.is_marked == (lacks_runs(study, key[1]) or not seeds)
        assert shown.epe == records.means[key].epe
        assert shown.is_best in (None, records.means[key].is_best)
        if shown.is_best:
            rivals = [mean.epe for (split, _), mean in form.means.items() if split == key[0]]
            assert not shown.is_marked
            assert float(shown.epe) == min(float(epe) for epe in rivals if epe != "-")


def check_comparisons(study: DrawnStudy, numbers) -> None:
    """Check that whole variants are compared with their references, the base and their controls."""
    compared = read_forms.read_json(numbers, "").differences
    if not all(split["comparable"] for split in numbers["splits"].values()):
        assert any("not comparable" in text for text in warning_texts(numbers))
        assert not any(mean["best_in"] for mean in numbers["means"])
        return
    whole = {name for name in study.levels if all(run.is_whole for run in study.runs_of(name))}
    for name in whole - {numbers["base"]}:
        others = {study.against.get(name, "base"), "base"}
        if numbers["against"][name] in numbers["variants"]:
            others.add(CONTROLS.get(name))
        for other in others & whole - {name}:
            assert all((split, name, other) in compared for split in numbers["splits"])


def check_credit(study: DrawnStudy, numbers) -> set[str]:
    """Return the variants whose labels get credit, which needs wins over sound runs."""
    differences = read_forms.read_json(numbers, "").differences
    credited = set()
    for test in numbers["controls"]:
        name = test["variant"]
        rivals = {"base", CONTROLS[name], study.against.get(name, "base")}
        wins = [differences.get((test["split"], name, other)) for other in rivals]
        is_sound = all(run.truth == "sound" for run in study.runs_of(name, *rivals))
        deserves_credit = is_sound and all(win and win.verdict == "better" for win in wins)
        assert (test["claim"] == "better") == deserves_credit
        credited |= {name} if deserves_credit else set()
    assert bool(re.search(CREDIT, numbers["verdict"]["headline"])) == bool(credited)
    return credited


def check_kinds(study: DrawnStudy, numbers) -> None:
    """Check that a divergence is called one, and that a stored run's rise is called ambiguous."""
    kinds = {(entry["variant"], entry["seed"]): entry["kind"] for entry in numbers["run_outcomes"]}
    risen = [run for run in study.runs if run.course in (*DIVERGENCES, "overfitting", "memorizing")]
    if study.release == "present":
        for run in risen:
            assert (kinds[run.variant, run.seed] == "diverged") == (run.course in DIVERGENCES)
    assert (AMBIGUITY in numbers["verdict"]["headline"]) == (bool(risen) and study.release != "present")


def check_report(study: DrawnStudy, runs, numbers) -> None:
    forms = [
        read_forms.read_json(numbers, numbers["verdict"]["headline"]),
        read_forms.read_terminal(full_text(numbers)),
        read_forms.read_short_summary(short_summary(numbers)),
        read_forms.read_csv(format_tables(numbers, tables(numbers), Path("scores.csv"))),
        read_forms.read_markdown(format_tables(numbers, tables(numbers), Path("scores.md"))),
        read_forms.read_latex(format_tables(numbers, tables(numbers), Path("scores.tex"))),
    ]
    for form in forms:
        check_form(study, form, numbers)


def check_evaluation(study: DrawnStudy, folder, summary) -> None:
    """Give each run its own scores on the first set again, which must repeat the report."""
    for run in (folder / "runs").iterdir():
        (run / "checkpoints").mkdir()
        for step in (study.steps, summary["step"] or 0):
            (run / "checkpoints" / f"step-{step:06d}.pt").touch()
    chosen, split = choose_runs([folder / "runs" if study.is_folder else folder]), study.splits[0]
    scores = {}
    for run in chosen.runs:
        rows = [
            {"id": pair, "scene": pair, **row}
            for (name, pair), row in run.per_sample.items()
            if name == split
        ]
        scores[run.path] = NewScores(run.final(split)[1], rows)
    compared = scoring.ComparedRuns({}, scoring.Folders(chosen), *compare_on("other", chosen, scores))
    stored = json.loads(json.dumps(compared.to_json(), allow_nan=False))
    form = read_forms.read_json(stored, stored["answer"])
    for shown in (form, read_forms.read_terminal(compared.table())):
        check_form(study, shown, compared.numbers)
    check_credit(study, compared.numbers)
    assert stored["broken"] == summary["broken"]
    assert not (summary["step"] and "at the end" in stored["answer"])
    if not study.is_folder:
        reported = read_forms.read_json(summary, "").differences
        expected = {key[1:]: shown for key, shown in reported.items() if key[0] == split}
        assert {key[1:]: shown for key, shown in form.differences.items()} == expected


def verdicts_of(numbers, names):
    form = read_forms.read_json(numbers, "")
    return (
        {(split, names[name]): mean for (split, name), mean in form.means.items()},
        {(key[0], names[key[1]], names[key[2]]): shown for key, shown in form.differences.items()},
        {(test["split"], names[test["variant"]]): test["claim"] for test in numbers["controls"]},
        {(names[run["variant"]], run["seed"]): run["kind"] for run in numbers["run_outcomes"]},
    )


def check_renaming(study: DrawnStudy, folder, numbers, rng) -> None:
    names = {name: NEW_NAMES[name] for name in rng.permutation(list(study.levels)).tolist()}
    earlier = (folder / "runs").rename(folder / "earlier")
    (folder / "runs").mkdir()
    for run in list(earlier.iterdir()):
        name, _, seed = run.name.partition("-seed")
        run.rename(folder / "runs" / f"{names[name]}-seed{seed}")
    write_plan(study, folder, names)
    renamed = summarize_study(folder, store=False)[1]
    assert verdicts_of(renamed, {name: name for name in names.values()}) == verdicts_of(numbers, names)


def check_refusal(study: DrawnStudy, message: str) -> None:
    assert not any(run.progress == 1 for run in study.runs_of("base"))
    assert set(re.findall(r'"(.*?)"', message)) == {run.variant for run in study.runs if run.truth != "sound"}


def check_study(seed: int, folder, pages: list[str], counts: Counter) -> None:
    rng = np.random.default_rng(seed)
    study = draw_study(rng)
    if not any(run.progress for run in study.runs):
        return
    write_study(study, folder, rng)
    counts.update(run.course for run in study.runs)
    try:
        runs, unfinished, numbers = summarize(study, folder)
    except NothingToCompare as error:
        counts["studies without a report"] += 1
        check_refusal(study, str(error))
        return
    counts["studies"] += 1
    expected = {(run.variant, run.seed) for run in study.runs if run.is_broken}
    assert {(entry["variant"], entry["seed"]) for entry in numbers["broken"]} == expected
    check_kinds(study, numbers)
    check_report(study, runs, numbers)
    check_comparisons(study, numbers)
    credited = check_credit(study, numbers)
    for name in {test["variant"] for test in numbers["controls"] if test["interval"] and not test["remark"]}:
        is_sound = all(run.course == "sound" for run in study.runs_of(name, CONTROLS[name], "base"))
        if is_sound and study.levels[name] == study.levels[CONTROLS[name]]:
            # Chance has it easiest if the variant and its control both beat the base.
            case = "with a gain" if study.levels[name] < study.levels["base"] else "without a gain"
            counts[f"idle labels {case}"] += 1
            counts[f"false credits {case}"] += name in credited
    counts["credits"] += len(credited)
    has_pair_scores = (
        study.keeps_pair_scores if numbers["step"] else any(run.progress == 1 for run in study.runs)
    )
    # These three cost more than all other checks, so the studies take turns.
    if seed % 3 == 0:
        report.write_page(runs, numbers, folder / "report.html", (), unfinished)
        check_form(study, read_forms.read_page(pages.pop()), numbers)
    elif seed % 3 == 1 and has_pair_scores:
        check_evaluation(study, folder, numbers)
    elif not study.is_folder:
        check_renaming(study, folder, numbers, rng)


@pytest.mark.slow
def test_every_form_is_true_for_any_courses_of_the_runs(tmp_path, monkeypatch):
    pages: list[str] = []
    monkeypatch.setattr(report, "write_html", lambda _, *parts, **__: pages.append(render_html(*parts)))
    monkeypatch.setattr(scoring, "remarks_on_runs", lambda *_: [])  # No network is scored.
    counts: Counter = Counter()
    failures = {}
    for seed in SEEDS:
        try:
            check_study(seed, tmp_path / "study", pages, counts)
        except AssertionError as error:
            failures[seed] = error
        shutil.rmtree(tmp_path / "study", ignore_errors=True)
    print(dict(counts))
    if failures:
        raise ExceptionGroup(f"the studies {list(failures)} break a law", list(failures.values())[:3])
    assert counts["credits"] > 0
    for case in ("with a gain", "without a gain"):
        assert counts[f"false credits {case}"] <= 0.05 * counts[f"idle labels {case}"]
