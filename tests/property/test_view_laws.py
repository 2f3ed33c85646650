"""For any study, step and metric, all views agree on the winner and on each failed seed.

For a longer search, set SEMRAFT_VIEW_SEEDS to a range such as `0:1000`.
"""

import csv
import json
import re
from dataclasses import replace

import numpy as np
import pytest

from semraft.results.analysis.summary import NothingToCompare
from semraft.results.report.report import write_report
from tests.property.drawn_courses import VALIDATIONS, DrawnStudy, draw_study, write_study
from tests.property.read_forms import plain, text_of, unescape_latex
from tests.tiers import search_seeds

Figure = pytest.importorskip("matplotlib.figure").Figure
pytestmark = pytest.mark.extended

SEEDS = search_seeds("SEMRAFT_VIEW_SEEDS", 5, 20)
LABELS = {"epe": "EPE (px)", "epe_boundary": "EPE near class boundaries (px)"}


def draw_request(folder, rng):
    """Write a study whose two metrics can have different winners, and draw the options of its report."""
    study = draw_study(rng)
    factors = {name: rng.choice([1.4, 2.0, 2.6]) for name in study.levels}
    study = replace(study, splits=("sintel",), keeps_pair_scores=True, boundary_factors=factors)
    write_study(study, folder, rng)
    metric = str(rng.choice(list(LABELS)))
    begun = [run.progress for run in study.runs if run.progress]
    validations = int(VALIDATIONS * (min if study.is_folder else max)(begun, default=0))
    step = int(rng.integers(validations + 1)) * study.steps // VALIDATIONS or None
    if study.is_folder:
        return study, metric, {"paths": [folder / "runs"], "step": step, "metric": metric}
    plan = json.loads((folder / "study.json").read_bytes())
    (folder / "study.json").write_text(json.dumps(plan | {"metric": metric}), "utf-8")
    return study, metric, {"paths": [folder], "step": step}


def read_first_table(markdown):
    """Return the heading of the first score, and each variant's mean, boldness and remark."""
    heading, _, *rows = (line[2:-2].split(" | ") for line in markdown.split("\n\n")[1].splitlines())
    cells = {
        row[0]: (re.search(r"[\d.]+|-", row[2])[0], "**" in row[2], row[-1] * (heading[-1] == "remark"))
        for row in rows
    }
    return heading[2], cells


def read_figure(figure, step):
    """Return the legend's text, the mean at a step, and the number of dotted seeds of each variant."""
    legend = figure.legends[0]
    shown = {}
    for key, text in zip(legend.legend_handles, legend.get_texts(), strict=True):
        lines = [line for line in figure.axes[0].lines if line.get_color() == key.get_color()]
        means = [dict(line.get_xydata()).get(step) for line in lines if line.get_marker() == key.get_marker()]
        name, _, seeds = plain(text.get_text()).partition(" (")
        shown[name] = seeds, next(iter(means), None), sum(line.get_linestyle() == ":" for line in lines)
    return shown


def check_failures(study: DrawnStudy, texts, table, figure):
    broken = [run for run in study.runs if run.is_broken]
    for text in texts:
        listed = re.search(r"Runs that broke: (.*?)\.", plain(text))
        named = re.findall(r"(\S+) \(", listed[1]) if listed else []
        assert sorted(named) == sorted(f"{run.variant}-seed{run.seed}" for run in broken)
    for name in study.levels:
        count = sum(run.variant == name for run in broken)
        if name in table:
            assert ("broke" in table[name][2]) == bool(count)
            assert not (count and table[name][1])
        if name in figure:
            seeds, _, dotted = figure[name]
            assert sum(map(int, re.findall(r"(\d+) (?:diverged|collapsed|stopped)", seeds))) == count
            has_curve = [run for run in broken if run.variant == name and run.progress >= 1 / VALIDATIONS]
            assert dotted >= len(has_curve)


def check_winner(numbers, metric, table, figure):
    """Return the number of comparisons that the table and the figure both show."""
    means = {name: float(mean) for name, (mean, _, _) in table.items() if mean != "-"}
    lines = {name: mean for name, (_, mean, _) in figure.items() if mean is not None and np.isfinite(mean)}
    for name in lines.keys() & means.keys():
        assert lines[name] == pytest.approx(means[name], abs=6e-4)
    winners = [name for name, (_, is_bold, _) in table.items() if is_bold]
    assert all(means[name] == min(means.values()) for name in winners)
    seeds = {
        name: {
            str(run["seed"]) for run in numbers["run_outcomes"] if run["variant"] == name and run["matched"]
        }
        for name in lines
    }
    compared = 0
    for entry in numbers["comparisons"]:
        name, other = entry["variant"], entry["against"]
        if entry["metric"] != metric:
            continue
        assert {"better": other, "worse": name}.get(entry["state"]) not in winners
        if {name, other} <= lines.keys():
            assert seeds[name] == seeds[other]
            paired = np.mean([entry["by_seed"][seed] for seed in seeds[name]])
            assert lines[name] - lines[other] == pytest.approx(paired, abs=1e-6)
            compared += 1
    return compared


def check_views(seed, folder, figures):
    study, metric, request = draw_request(folder, np.random.default_rng([seed, 1]))
    if not any(run.progress for run in study.runs):
        return 0
    try:
        terminal = write_report(out=folder / "page.html", details=False, **request)
    except NothingToCompare:
        return 0
    for suffix in ("md", "tex", "csv", "svg"):
        write_report(out=folder / f"page.{suffix}", **request)
    page, markdown, latex, cells = (
        (folder / f"page.{end}").read_text("utf-8") for end in ("html", "md", "tex", "csv")
    )
    numbers = json.loads(re.search('id="summary">(.*?)</script>', page)[1])
    rows = " ".join(cell for row in csv.reader(cells.splitlines()) for cell in row)
    texts = [
        terminal,
        text_of(page.partition("<script type")[0].partition("<body")[2]),
        markdown.replace("\\", ""),
        unescape_latex(latex),
        rows,
    ]
    heading, table = read_first_table(markdown)
    figure = figures.pop()
    assert plain(figure.axes[0].get_ylabel()) == LABELS[metric] == heading.removeprefix("sintel ")
    shown = read_figure(figure, numbers["step"] or study.steps)
    check_failures(study, texts, table, shown)
    for test in numbers["controls"]:
        is_sound = all(run.is_whole for run in study.runs_of(test["variant"], test["against"], "base"))
        assert test["claim"] == "undecided" or is_sound or study.is_folder
    return check_winner(numbers, metric, table, shown)


def test_all_views_agree_for_any_step_and_metric(tmp_path, monkeypatch):
    figures = []
    monkeypatch.setattr(Figure, "savefig", lambda self, *_, **__: figures.append(self))
    compared, failures = 0, {}
    for seed in SEEDS:
        try:
            compared += check_views(seed, tmp_path / str(seed), figures)
        except AssertionError as error:
            failures[seed] = error
    if failures:
        raise ExceptionGroup(f"the studies {list(failures)} break a law", list(failures.values())[:3])
    assert compared > len(SEEDS) / 2
