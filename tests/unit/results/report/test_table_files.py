"""`report --out` writes tables with the numbers of the page, in which names stay text."""

import csv
import json
import re
from pathlib import Path

import pytest

from semraft.cli import main
from semraft.results.analysis.variants import format_value
from semraft.results.report.report import write_report
from tests.latex import compile_paper, needs_latex
from tests.unit.results.analysis.fake_runs import SPLIT, make_run, make_study
from tests.unit.results.analysis.fake_studies import plant
from tests.unit.results.summaries import summarize_study

ODD_NAMES = ("=a_b&c|d", "[x]*y*%#$~^{z}\\", '<b>"q"--`k`', "größe-λ")


def written(folder: Path, out: Path) -> str:
    write_report([folder], out)
    return out.read_text("utf-8")


def odd_runs(folder: Path) -> Path:
    for number, name in enumerate(("base", *ODD_NAMES)):
        make_run(folder / "runs" / f"{'run' if number else 'base'}{number}", recipe=name, epe=2 + number / 8)
    return folder / "runs"


@pytest.mark.extended
def test_the_csv_has_the_means_and_the_differences_of_the_summary(tmp_path):
    study = plant(tmp_path, 2.5, base=0, v1=-0.3, control=-0.1)
    rows = {row["variant"]: row for row in csv.DictReader(written(study, tmp_path / "t.CSV").splitlines())}
    assert not (study / "summary.json").exists()
    page = written(study, tmp_path / "page.html")
    numbers = json.loads((study / "summary.json").read_text("utf-8"))
    assert list(rows) == ["initial weights", "base", "v1", "control"]
    assert [rows["v1"][name] for name in ("split", "seeds", "step", "against")] == [SPLIT, "3", "400", "base"]
    assert [rows["initial weights"][name] for name in ("epe", "epe_std", "seeds")] == ["2.500", "", ""]
    assert (rows["base"]["epe"], rows["base"]["epe_difference"]) == ("2.010", "")
    assert (rows["v1"]["epe_difference"], rows["v1"]["epe_verdict"]) == ("-0.300", "better")
    for mean in numbers["means"]:
        for metric in ("epe", "fl", "1px", "wauc"):
            for column, key in ((metric, "metrics"), (f"{metric}_std", "spread")):
                assert rows[mean["variant"]][column] == format_value(metric, mean[key][metric])
                assert f">{rows[mean['variant']][column]}</data>" in page
    interval = numbers["verdict"]["results"][0]["changes"][0]["interval"]
    ends = [float(rows["v1"][f"epe_{end}"]) for end in ("low", "high")]
    assert ends == [round(interval[end], 3) for end in ("low", "high")]


@pytest.mark.parametrize(
    ("suffix", "best", "difference"),
    [
        (".md", "**1.710 ± ", r"\| v1 \| control \| 3 \| −0.200 .* better"),
        (".tex", r"\textbf{1.710 $\pm$ ", r"against control, 3 seeds.*\nv1 & \$-\$0.200 .* better"),
    ],
)
@pytest.mark.extended
def test_a_papers_table_has_the_best_mean_and_the_comparison_with_the_control(
    tmp_path, suffix, best, difference
):
    text = written(plant(tmp_path, 0, base=0, v1=-0.3, control=-0.1), tmp_path / f"t{suffix}")
    assert best in text
    assert re.search(difference, text)


def with_two_sets(folder: Path, **scores: float) -> Path:
    """Write a study of two variants and two seeds whose runs were also validated on kitti."""
    study = make_study(folder, {"base": [0, 0.1], "temporal-consistency": [-0.5, -0.3]})
    for path in study.glob("runs/*/metrics.jsonl"):
        lines = [json.loads(line) for line in path.read_text("utf-8").splitlines()]
        lines += [line | {"split": "kitti", "fl": 12.5} for line in lines if line["split"] == SPLIT]
        more = scores if "temporal" in path.parent.name else {}
        path.write_text("".join(json.dumps(line | more) + "\n" for line in lines), "utf-8")
    return study


@pytest.mark.parametrize("scores", [{}, {"miou_pct": 41.0}])
def test_the_first_table_has_the_main_scores_of_every_set(tmp_path, scores):
    study = with_two_sets(tmp_path, **scores)
    lines = written(study, tmp_path / "t.md").splitlines()
    caption, heading, base, variant = (lines[at].strip("| ").split(" | ") for at in (0, 2, 4, 5))
    metrics = ["EPE (px)", "Fl (%)", *["mIoU (%)"] * len(scores)]
    assert all(word in caption[0] for word in (SPLIT, "kitti", "step 400", "standard deviation"))
    of_kitti = ["pooled EPE (px)", *metrics]
    assert heading[2:] == [*(f"{SPLIT} {name}" for name in metrics), *(f"kitti {name}" for name in of_kitti)]
    assert base[heading.index("kitti EPE (px)")].startswith(f"{1.01 * 2.055:.3f} ± ")  # The mean over images.
    means = {mean["variant"]: mean["metrics"]["epe"] for mean in summarize_study(study)[1]["means"]}
    assert base[2].startswith(f"{means['base']:.3f} ± ")
    assert variant[2].startswith(f"**{means['temporal-consistency']:.3f} ± ")
    assert (base[-1], variant[-1]) == (("-", "41.00 ± 0.00") if scores else ("**12.50 ± 0.00**",) * 2)
    latex = written(study, tmp_path / "t.tex")
    captions, labels = (re.findall(rf"\\{command}\{{.*", latex) for command in ("caption", "label"))
    assert len(set(captions)) == len(set(labels)) == len(captions)
    assert not re.search(r"table\*.*\n.caption.(Scores|Paired)", latex)  # The answer fits one column.


def test_names_stay_text(tmp_path):
    runs = odd_runs(tmp_path)
    rows = list(csv.DictReader(written(runs, tmp_path / "t.csv").splitlines()))
    assert [row["variant"] for row in rows] == ["base", f"'{ODD_NAMES[0]}", *ODD_NAMES[1:]]
    markdown = written(runs, tmp_path / "t.md")
    assert r"| =a\_b&amp;c\|d | 1 | 400 | 2.125 |" in markdown
    assert "<b>" not in markdown
    assert r"=a\_b\&c\textbar{}d & 1 & 400 & 2.125 &" in written(runs, tmp_path / "t.tex")


@pytest.mark.slow
@needs_latex
@pytest.mark.parametrize("layout", ["twocolumn", pytest.param("onecolumn", marks=pytest.mark.slow)])
def test_the_tables_fit_a_paper_without_packages(tmp_path, layout):
    written(odd_runs(tmp_path), tmp_path / "odd.tex")
    written(plant(tmp_path, 2.5, base=0, v1=-0.3, control=-0.1), tmp_path / "scores.tex")
    written(with_one_survivor(tmp_path / "broken"), tmp_path / "broken.tex")
    written(with_two_sets(tmp_path / "wide", miou_pct=41.0), tmp_path / "wide.tex")
    names = ["base", "W" * 60, *(f"RAFT + V{number} (with a LONG name)" for number in range(22))]
    written(make_study(tmp_path / "long", dict.fromkeys(names, (900,)), scenes=2), tmp_path / "long.tex")
    compile_paper(tmp_path, ["odd", "scores", "broken", "wide", "long"], layout=layout)


@pytest.mark.slow
@needs_latex
def test_the_figure_is_legible_in_one_column(tmp_path):
    pytest.importorskip("matplotlib")
    write_report([with_two_sets(tmp_path, miou_pct=41.0)], tmp_path / "curves.pdf")
    compile_paper(tmp_path, [], ["curves.pdf"])


@pytest.mark.parametrize(("name", "code"), [("scores.xlsx", 2), ("page.HTM", 0), ("page", 0)])
def test_the_page_is_not_written_under_the_suffix_of_another_format(tmp_path, capsys, name, code):
    run = make_run(tmp_path / "run")
    assert main.run(["report", str(run), "--out", str(tmp_path / name)]) == code
    assert (tmp_path / name).exists() == (code == 0)
    assert (".tex" in capsys.readouterr().err) == bool(code)


def test_a_table_follows_the_step_and_spares_the_records_of_a_run(tmp_path):
    study = make_study(tmp_path, {"base": [0], "other": [-0.5]})
    assert main.run(["report", str(study), "--step", "200", "--out", str(tmp_path / "t.csv")]) == 0
    rows = csv.DictReader((tmp_path / "t.csv").read_text("utf-8").splitlines())
    assert [(row["step"], row["epe"]) for row in rows] == [("200", "3.000"), ("200", "2.500")]
    assert main.run(["report", str(study), "--out", str(study / "runs/base-seed0/per_sample.csv")]) == 2


def with_one_survivor(folder: Path) -> Path:
    """Write a study in which two seeds of the best variant diverged before their last step."""
    study = plant(folder, 2.5, base=0, v1=-0.3, control=-0.1)
    for seed in (1, 2):
        (study / f"runs/v1-seed{seed}/metrics.jsonl").write_text("", "utf-8")
        (study / f"runs/v1-seed{seed}/verdict.json").write_text('{"state": "diverged"}', "utf-8")
    return study


@pytest.mark.extended
@pytest.mark.parametrize("suffix", [".csv", ".md", ".tex"])
def test_a_lone_survivor_is_marked_and_never_bold(tmp_path, suffix):
    text = written(with_one_survivor(tmp_path), tmp_path / f"t{suffix}")
    rows = [
        line for line in text.splitlines() if "1.720" in line and not re.match(r"(\S*noindent )?On ", line)
    ]
    assert rows
    assert all(re.search("2 of 3|dagger", row) for row in rows)
    assert not re.search(r"textbf|\*\*\d", text)
    assert "v1-seed1 (diverged), v1-seed2 (diverged)" in text


@pytest.mark.extended
def test_the_csv_keeps_its_columns_and_ends_with_the_control(tmp_path):
    text = written(plant(tmp_path, 0, base=0, v1=-0.3, control=-0.3), tmp_path / "t.csv")
    _, v1, _ = csv.DictReader(text.splitlines())
    assert list(v1).index("remark") == list(v1).index("epe_verdict") + 1
    assert (v1["epe_verdict"], v1["control"], v1["control_claim"]) == ("better", "control", "undecided")
    assert (float(v1["epe_control_difference"]), v1["epe_control_verdict"]) == (0, "not significant")


@pytest.mark.parametrize("suffix", [".csv", ".md", ".tex"])
def test_runs_that_are_not_comparable_are_named(tmp_path, suffix):
    make_run(tmp_path / "runs/base")
    make_run(tmp_path / "runs/other", "other", steps=(200,), validated=(200,))
    assert "not comparable" in written(tmp_path / "runs", tmp_path / f"t{suffix}")


def test_the_first_table_marks_significance_and_latex_has_typographic_quotes(tmp_path):
    latex = written(make_study(tmp_path, {"base": [0] * 3, "V1 (λ=0.5)": [-0.3] * 3}), tmp_path / "t.tex")
    base, variant = re.findall(r"^(?:base|V1).*", latex.partition(r"\end{table}")[0], re.MULTILINE)
    assert (r"\ddagger" in base, r"\ddagger" in variant) == (False, True)
    assert r"\textquotedblleft{}V1 ($\lambda$=0.5)\textquotedblright{}" in latex
