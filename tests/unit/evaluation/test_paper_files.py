"""`evaluate --out` writes the tables of several methods, or the figure of their flows and errors."""

import csv
import itertools
import re
from pathlib import Path

import numpy as np
import pytest

import semraft
from semraft.cli.main import run
from semraft.data.synthetic.world.export import synthesize
from semraft.evaluation import costs
from semraft.results.analysis.runs import SavedPair
from semraft.results.report.pair_figure import ScoredPair, write_pair_figure
from tests.latex import compile_paper, needs_latex
from tests.unit.results.analysis.fake_runs import make_pair

pytestmark = pytest.mark.extended

FACTORS = {"near": 0.9, "far": 0.5, "reversed": -1.0}
DATA = ("--dataset", "kitti", "--root", "kitti")


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """Write three pairs in KITTI's layout, and their ground truth times each factor as a method's flow."""
    folder = tmp_path_factory.mktemp("methods")
    synthesize(folder / "kitti", "kitti", train=3, val=0, size=(64, 96), seed=0, progress=False)
    for name, factor in FACTORS.items():
        (folder / name).mkdir()
        for file in (folder / "kitti/training/flow_occ").glob("*.png"):
            flow, valid = semraft.read_flow(file, "kitti")
            semraft.write_flow(
                folder / name / f"{file.stem}.flo", np.float32(factor) * flow * valid[..., None]
            )
    return folder


@pytest.fixture(autouse=True)
def inside(folder, monkeypatch):
    monkeypatch.chdir(folder)


def flows(*names):
    return [word for name in names for word in ("--flow", str(Path(name).absolute()))]


def test_the_table_has_every_folder_and_marks_a_flow_that_is_worse_than_none(tmp_path, capsys):
    assert run(["evaluate", "zero", *flows(*FACTORS), *DATA, "--out", str(tmp_path / "t.md")]) == 0
    (notice,) = (line for line in capsys.readouterr().out.splitlines() if "zero flow" in line)
    assert "reversed" in notice
    text = (tmp_path / "t.md").read_text("utf-8")
    caption, table = text.split("\n\n")[:2]
    assert "generated frames" in caption
    assert str(Path.cwd()) not in text
    rows = {row[1].strip(" ./"): row for row in (line.split("|") for line in table.splitlines()[2:])}
    zero = semraft.evaluate("zero", "kitti", root="kitti").metrics
    assert f"{zero['epe']:.3f}" != f"{zero['epe_image_mean']:.3f}"
    for name, factor in (FACTORS | {"zero": 0}).items():
        assert float(rows[name][2].strip(" *")) == pytest.approx(
            (1 - factor) * zero["epe_image_mean"], abs=1e-3
        )
        assert ("**" in rows[name][2], "zero flow" in rows[name][-2]) == (name == "near", name == "reversed")


def test_a_network_has_its_parameters_and_the_time_without_its_first_call(tmp_path, monkeypatch):
    clock_s = itertools.accumulate([0, 9, 0, 0.03, 0, 0.01, 0, 0.02])
    monkeypatch.setattr(costs, "perf_counter", clock_s.__next__)
    network = semraft.load()
    methods = {"=ours": network, "zero": "zero"}
    semraft.evaluate(methods, "kitti", root="kitti", num_updates=1, finish="none", out=tmp_path / "t.csv")
    ours, zero = csv.DictReader((tmp_path / "t.csv").read_text("utf-8").splitlines())
    assert int(ours["parameters"]) == sum(tensor.numel() for tensor in network.parameters())
    assert (ours["variant"], float(ours["time_ms"]), zero["time_ms"]) == ("'=ours", 20, "")


def test_the_figure_shows_the_chosen_pairs_on_one_scale(tmp_path, monkeypatch):
    figures = []
    figure_class = pytest.importorskip("matplotlib.figure").Figure
    monkeypatch.setattr(figure_class, "savefig", lambda self, *_, **__: figures.append(self))
    ids = [pair.id for pair in semraft.open_dataset("kitti", "kitti", "val").pairs[:0:-1]]
    results = semraft.evaluate(
        None, "kitti", root="kitti", flow=["near", "far"], ids=ids, out=tmp_path / "f.png"
    )
    titles = [" ".join(axes.get_title("left").split()) for axes in figures[0].axes]
    for at, pair_id in enumerate(ids):
        frame, truth, *methods = titles[6 * at : 6 * at + 6]
        assert (frame, truth, methods[::2]) == (f"{pair_id} (generated)", "ground truth", ["near", "far"])
        scores = [text.get_text() for text in figures[0].texts[3 * at + 1 : 3 * at + 3]]
        for name, title in zip(results, scores, strict=True):
            assert f"EPE {results[name].per_sample[at]['epe']:.3f} px" in title
        # With a scale for each method, errors that are proportional would give the same image.
        near, far = (figures[0].axes[6 * at + place].images[0].get_array() for place in (3, 5))
        assert far.mean() > near.mean() + 1


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ("--out t.html", "t.html"),
        ("--json t.csv", "t.csv"),
        ("--out t.md --width 5", "--width"),
        ("--ids absent", "absent"),
        ("--ids a --pairs 1", "--pairs"),
        ("--out t.md --json t.md", "t.md"),
    ],
)
def test_a_mistake_is_named_before_anything_is_written(options, named, capsys):
    before = set(Path().iterdir())
    assert run(["evaluate", "zero", *DATA, *options.split()]) == 2
    assert named in capsys.readouterr().err
    assert set(Path().iterdir()) == before


@pytest.mark.slow
@needs_latex
def test_the_table_and_the_figure_fit_a_paper(tmp_path):
    pytest.importorskip("matplotlib")
    ids = [pair.id for pair in semraft.open_dataset("kitti", "kitti", "val").pairs]
    for name in ("scores.tex", "pairs.pdf"):
        assert (
            run(["evaluate", "zero", *flows(*FACTORS), *DATA, "--ids", *ids, "--out", str(tmp_path / name)])
            == 0
        )
    assert re.search(r"\\label\{tab:scores-main\}", (tmp_path / "scores.tex").read_text("utf-8"))
    compile_paper(tmp_path, ["scores.tex"], ["pairs.pdf"])


@pytest.mark.parametrize("name", ["g.tex", "g.csv", "g.svg"])
def test_a_method_that_used_the_geometry_is_marked(name, tmp_path):
    pytest.importorskip("matplotlib")
    options = ["--finish", "rigid", "--pairs", "1", "--out", str(tmp_path / name)]
    assert run(["evaluate", *flows("near"), *DATA, *options]) == 0
    assert "near + geometry" in (tmp_path / name).read_text("utf-8").partition(r"\end{tabular}")[0]


def test_a_variant_shows_the_deciding_metric_and_its_change_in_error(tmp_path):
    pytest.importorskip("matplotlib")
    base, better = (SavedPair(**make_pair("a", error_px) | {"id": "a"}) for error_px in (1.0, 0.5))
    scores = {"valid": 1.0, "epe": 1.181, "epe_objects": 1.055}
    pairs = [{"base": ScoredPair(base, scores), "new": ScoredPair(better, scores)}]
    write_pair_figure(pairs, tmp_path / "f.svg", "epe_objects", {"new": "base"})
    text = (tmp_path / "f.svg").read_text("utf-8")
    assert "people and vehicles 1.055 px" in text
    assert "change from base" in text
    assert "lines: people" in text
