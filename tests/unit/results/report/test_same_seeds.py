"""Every mean that stands beside another covers the same seeds."""

import csv
import json
import re
import shutil

import pytest

from semraft.config import changed
from semraft.results.analysis.study_selection import select_runs
from semraft.results.report.figures import plot_runs, step_curves
from semraft.results.report.report import write_report
from tests.property import read_forms
from tests.unit.results.analysis.fake_runs import SPLIT, make_config, make_run, make_study
from tests.unit.results.summaries import summarize_study

pytestmark = pytest.mark.extended

EFFECTS = {"base": [0, 0.3, 0.3], "v1": [0.05, 0.35, 0.35], "mine": [0.02, 0.21, 0.18]}
"""Seed 0 is lucky, so a variant that has only this seed looks the best."""


def write_study(folder, is_planned=True, **seeds):
    """Write a study in which some variants have only some seeds."""
    study = make_study(folder, EFFECTS, scenes=2, validated=(400,))
    for name, kept in seeds.items():
        for seed in {0, 1, 2} - set(kept):
            shutil.rmtree(study / "runs" / f"{name}-seed{seed}")
    plan = json.loads((study / "study.json").read_bytes()) | ({"variant_seeds": seeds} if is_planned else {})
    (study / "study.json").write_text(json.dumps(plan), "utf-8")
    return study


def written(path, suffix):
    write_report([path], out := path.parent / f"report{suffix}")
    return out.read_text("utf-8")


@pytest.mark.parametrize(("is_planned", "part"), [(True, ""), (False, ""), (True, "runs")])
def test_a_variant_with_fewer_seeds_does_not_look_better(tmp_path, is_planned, part):
    path = write_study(tmp_path, is_planned, v1=[0]) / part
    markdown = written(path, ".md")
    forms = [
        read_forms.read_markdown(markdown),
        read_forms.read_csv(written(path, ".csv")),
        read_forms.read_page(page := written(path, ".html")),
    ]
    for form in forms:
        means = {name: mean.epe for (_, name), mean in form.means.items()}
        assert means == {"base": "2.000", "v1": "2.050", "mine": "2.020"}
        assert not any(mean.is_best for mean in form.means.values())
        assert not re.search(r"2\.(210|147)", form.text)  # The means over all three seeds.
    assert re.search(r"same seeds.*\n\n.*\n.*\n\| base \| 1 \| 2\.000 ", markdown)
    assert forms[0].differences[SPLIT, "mine", "base"].size == "-0.063"
    assert "\N{MINUS SIGN}0.063" not in page.partition('id="results"')[2].partition("</section>")[0]


def test_the_curves_have_the_means_of_the_table(tmp_path):
    study = write_study(tmp_path, v1=[0, 1])
    runs, numbers = summarize_study(study)
    curves = step_curves(plot_runs([*runs, *select_runs(study).unfinished], numbers), SPLIT, "epe")
    ends = [curve.y[-1] for curve in curves if curve.kind == "variant"]
    assert ends == pytest.approx([2.155, 2.205, 2.12])
    assert ends == pytest.approx([mean["metrics"]["epe"] for mean in numbers["means"]])


def test_a_variant_without_the_common_seed_has_only_its_runs_and_its_difference(tmp_path):
    rows = csv.DictReader(written(write_study(tmp_path, v1=[0], mine=[1]), ".csv").splitlines())
    assert [(row["variant"], row["epe"], row["epe_difference"]) for row in rows] == [
        ("base", "2.000", ""),
        ("v1", "2.050", "0.050"),
        ("mine", "", "-0.090"),
        ("mine seed 1", "2.220", ""),
    ]


def test_the_initial_weights_of_each_seed_are_averaged_over_the_same_seeds(tmp_path):
    for name, seed in (("base", 0), ("base", 1), ("v1", 0)):
        config = changed(make_config(name, seed), model={"weights": f"old-seed{seed}/last.pt"})
        make_run(tmp_path / "runs" / f"{name}-seed{seed}", epe=2 + seed, validated=(0, 400), config=config)
    rows = csv.DictReader(written(tmp_path / "runs", ".csv").splitlines())
    assert {row["variant"]: row["epe"] for row in rows} == {
        "initial weights": "3.000",
        "base": "2.000",
        "v1": "2.000",
    }
