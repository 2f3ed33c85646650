"""`report --out` saves the curves of the variants as a figure."""

import json
import sys
from xml.etree import ElementTree

import numpy as np
import pytest

from semraft.cli import main
from semraft.config.figures import FigureOptions
from semraft.results.report.report import write_report
from tests.unit.results.analysis.fake_runs import SPLIT, make_run, make_study
from tests.unit.results.analysis.fake_studies import plant

Figure = pytest.importorskip("matplotlib.figure").Figure
pytestmark = pytest.mark.extended


@pytest.fixture
def figures(monkeypatch):
    saved = []
    save = Figure.savefig
    monkeypatch.setattr(
        Figure, "savefig", lambda self, *args, **kw: (saved.append(self), save(self, *args, **kw))
    )
    return saved


def panels_of(figure):
    return {
        (axes.get_title().partition(" (")[0], " ".join(axes.get_ylabel().split())): axes
        for axes in figure.axes
    }


def logged(study, variant, split, metric):
    """Return a metric by seed and step."""
    logs = [
        path.read_text("utf-8").splitlines()
        for path in sorted(study.glob(f"runs/{variant}-seed*/metrics.jsonl"))
    ]
    return np.array(
        [[line[metric] for line in map(json.loads, log) if line["split"] == split] for log in logs]
    )


@pytest.mark.slow
@pytest.mark.parametrize(("suffix", "start"), [("pdf", b"%PDF"), ("svg", b"<?xml"), ("PNG", b"\x89PNG")])
def test_the_same_command_gives_the_same_figure(tmp_path, suffix, start):
    study = make_study(tmp_path, {"base": [0], "other": [-0.5]})
    out = tmp_path / f"curves.{suffix}"
    contents = []
    for _ in range(2):
        assert main.run(["report", str(study), "--out", str(out)]) == 0
        contents.append(out.read_bytes())
    assert contents[0].startswith(start)
    assert contents[0] == contents[1]
    assert not (study / "summary.json").exists()


def test_each_panel_has_the_mean_and_the_range_of_the_seeds(tmp_path, figures):
    study = make_study(tmp_path, {"base": [0, 0.2, 0.1], "v1": [-0.5, -0.1, -0.3]})
    write_report([study], tmp_path / "curves.svg")
    panels = panels_of(figures[0])
    sources = {
        (SPLIT, "EPE (px)"): (SPLIT, "epe"),
        (SPLIT, "Fl (%)"): (SPLIT, "fl"),
        ("training batches", "EPE (px)"): ("train", "epe"),
    }
    assert list(panels) == list(sources)
    for name, axes in panels.items():
        for variant, line, band in zip(("base", "v1"), axes.lines, axes.collections, strict=True):
            values = logged(study, variant, *sources[name])
            assert line.get_ydata() == pytest.approx(values.mean(axis=0))
            heights = band.get_paths()[0].vertices[:, 1]
            assert (heights.min(), heights.max()) == pytest.approx((values.min(), values.max()))


def test_curves_begin_at_the_initial_weights_and_show_an_unfinished_seed(tmp_path, figures):
    study = plant(tmp_path, 2.5, base=0, v1=-0.3)
    log = study / "runs/v1-seed2/metrics.jsonl"
    log.write_text(log.read_text("utf-8").replace('"step": 400', '"step": 250'), "utf-8")
    write_report([study], tmp_path / "curves.svg")
    lines = panels_of(figures[0])[SPLIT, "EPE (px)"].lines
    assert [line.get_xdata()[-1] for line in lines if line.get_linestyle() == ":"] == [250]
    means = [line.get_ydata()[-1] for line in lines if line.get_marker() in ("o", "s")]
    assert means == pytest.approx([logged(study, name, SPLIT, "epe")[:2].mean() for name in ("base", "v1")])
    assert {tuple(line.get_xydata()[0]) for line in lines} == {(0, 2.5)}
    labels = [text.get_text() for text in figures[0].legends[0].get_texts()]
    assert labels[:2] == ["base (2 of 3 seeds)", "v1 (2 of 3 seeds, 1 unfinished)"]
    assert labels[2:] == ["failed or unfinished seed", "seed outside the means"]


def test_a_study_that_broke_is_drawn_beyond_the_step_of_its_scores(tmp_path, figures):
    study = make_study(
        tmp_path, {"base": [0, 0.1], "v1": [-0.5, -0.3]}, steps=(100, 200, 300), validated=(100, 200, 300)
    )
    for run in (study / "runs").iterdir():
        (run / "verdict.json").write_text('{"state": "diverged", "first_step": 250}', "utf-8")
    write_report([study], tmp_path / "curves.svg")
    *curves, mark = figures[0].axes[0].lines
    assert {(line.get_linestyle(), line.get_xdata()[-1]) for line in curves} == {(":", 300)}
    assert mark.get_xdata()[0] == 200
    assert figures[0].legends[0].get_texts()[1].get_text() == "v1 (2 seeds, 2 diverged)"


def test_a_logarithmic_axis_has_plain_numbers(tmp_path, figures):
    write_report(
        [make_run(tmp_path / "run", epe=0.15, validated=(100, 200, 300, 400))], tmp_path / "curves.svg"
    )
    axes = figures[0].axes[0]
    ticks = {label.get_text() for label in axes.get_yticklabels(which="both")}
    assert axes.get_yscale() == "log"
    assert {"0.2", "0.5", "1", "2"} <= ticks
    assert not any("e" in tick for tick in ticks)


def test_names_stay_text(tmp_path):
    names = ("base", "_a$b^$c", "<b>&")
    for number, name in enumerate(names):
        make_run(tmp_path / "runs" / f"run{number}", recipe=name)
    write_report([tmp_path / "runs"], tmp_path / "curves.svg")
    texts = set(ElementTree.parse(tmp_path / "curves.svg").getroot().itertext())
    assert {f"{name} (1 seed)" for name in names} <= texts


def test_a_missing_extra_or_curve_is_named(tmp_path, capsys, monkeypatch):
    run = make_run(tmp_path / "run", steps=(), validated=())
    command = ["report", str(run), "--out", str(tmp_path / "curves.pdf")]
    assert main.run(command) == 2
    assert "no run has logged" in capsys.readouterr().err
    monkeypatch.setitem(sys.modules, "matplotlib", None)
    assert main.run(command) == 2
    assert "matplotlib>=" in capsys.readouterr().err
    assert not (tmp_path / "curves.pdf").exists()


def write_divergence(folder):
    steps = range(5000, 100_001, 5000)
    for variant, slope in (("base", 0), ("v1", 1e-4)):
        errors = {step: 2 + 2000 / step + slope * max(step - 55_000, 0) for step in steps}
        rows = "".join(f"{step},{error},{error},{1 - error / 10},7\n" for step, error in errors.items())
        (folder / f"{variant}-seed0.csv").write_text(f"Step,kitti-epe,epe,3px,my/tag\n{rows}", "utf-8")
    return folder


def test_the_user_chooses_the_curves_the_steps_and_the_width(tmp_path, figures, capsys):
    command = ["report", str(write_divergence(tmp_path)), "--out", str(tmp_path / "curves.svg")]
    assert (
        main.run([*command, *["--curves", "my/*", "kitti-epe", "--steps", "50000", "70000", "--width", "6"]])
        == 0
    )
    assert len(capsys.readouterr().out.splitlines()) < 30
    panels = panels_of(figures[0])
    assert (list(panels), figures[0].get_figwidth()) == ([("my/tag", "value"), ("kitti", "EPE (px)")], 6)
    axes = panels["kitti", "EPE (px)"]
    assert {tuple(line.get_xdata()[[0, -1]]) for line in axes.lines} == {(50_000, 70_000)}
    assert axes.get_ylim()[1] > 3.5
    for mistake, named in (
        ("--curves kiti-epe", "kitti-epe"),
        ("--steps 1 9", "--steps"),
        ("--width 90", "inches"),
    ):
        assert main.run([*command, "--overwrite", *mistake.split()]) == 2
        assert named in capsys.readouterr().err


def test_a_loss_is_drawn_at_each_iteration(tmp_path, figures):
    log = make_run(tmp_path / "run") / "metrics.jsonl"
    log.write_text(
        log.read_text("utf-8").replace('_000": 3.0', '_000": 3.0, "flow_loss_iter_001": 2.0'), "utf-8"
    )
    write_report([log.parent], tmp_path / "curves.svg", figure=FigureOptions(curves=("flow_loss_iter",)))
    (axes,) = figures[0].axes
    assert [set(line.get_ydata()) for line in axes.lines] == [{3.0}, {2.0}]


def test_a_divergence_shows_the_cited_curves_in_their_earlier_range(tmp_path, figures):
    write_report([write_divergence(tmp_path)], tmp_path / "curves.svg")
    assert "3 px accuracy" in [label for _, label in panels_of(figures[0])]
    axes = figures[0].axes[0]
    assert 2.4 < axes.get_ylim()[1] < 3
    assert "6.52" in axes.texts[0].get_text()


def test_the_bare_name_of_a_metric_selects_its_validation_curves(tmp_path, figures):
    study = make_study(tmp_path, {"base": [0]}, scenes=2)
    write_report([study], tmp_path / "curves.svg", figure=FigureOptions(curves=("epe_moving",)))
    assert list(panels_of(figures[0])) == [(SPLIT, "EPE on moving objects (px)")]
