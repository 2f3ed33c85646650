"""Every view of a study renders one judgment, whichever step and studies are chosen."""

import json
import re
import shutil

import pytest

from semraft.cli import main
from semraft.config import changed, with_terms
from semraft.results.report.report import write_report
from semraft.studies.study import Study
from tests.unit.results.analysis.fake_runs import SPLIT, make_config, make_run, make_study
from tests.unit.results.analysis.page import Page
from tests.unit.results.browsing import opened

pytestmark = pytest.mark.extended

EFFECTS = {"base": [0, 0.1, 0.2], "v1": [-0.5, -0.38, -0.31]}


def written(out, *paths, **options):
    write_report(paths, out, **options)
    return out.read_text("utf-8")


def first_table(markdown):
    return [line[2:-2].split(" | ") for line in markdown.split("\n\n")[1].splitlines()]


def edit_json(path, change):
    content = json.loads(path.read_bytes())
    change(content)
    path.write_text(json.dumps(content), "utf-8")


def test_the_deciding_metric_leads_the_first_table(tmp_path):
    study = make_study(tmp_path, EFFECTS)
    heading = first_table(written(tmp_path / "t.md", study / "runs", metric="epe_moving"))[0]
    assert heading[2:] == [f"{SPLIT} {name}" for name in ("EPE on moving objects (px)", "EPE (px)", "Fl (%)")]


def test_an_unfinished_study_counts_its_runs_and_compares_the_same_seeds(tmp_path):
    study = make_study(tmp_path, {"base": [0, 0.3, 0], "v1": [0.05, 0, 0]})
    for name in ("base-seed2", "v1-seed1", "v1-seed2"):
        shutil.rmtree(study / "runs" / name)
    markdown = written(tmp_path / "t.md", study)
    assert [row[:3] for row in first_table(markdown)[2:]] == [["base", "1", "2.000"], ["v1", "1", "2.050"]]
    assert "3 of 6 runs done" in markdown
    assert "problems" not in markdown
    page = written(tmp_path / "page.html", study)
    assert page.partition('id="health"')[2].partition("</table>")[0].count("-seed") == 6


def test_the_report_renews_the_page_of_a_study_that_has_gained_a_seed(tmp_path):
    study = make_study(tmp_path, EFFECTS)
    assert main.run(["report", str(study), "--out", str(study / "report.html")]) == 0
    edit_json(study / "study.json", lambda plan: plan["seeds"].append(3))
    assert main.run(["report", str(study), "--out", str(tmp_path / "t.csv")]) == 0
    assert "6 of 8 runs done" in Page((study / "report.html").read_text("utf-8")).text


def test_two_studies_keep_their_names(tmp_path):
    configs = {"base": make_config(), "RAFT + V1": with_terms(make_config(), "semantic-v1:1")}
    first = make_study(tmp_path, {"base": [0, 0.1], "RAFT + V1": [-0.5, -0.3]}, configs=configs)
    first = first.rename(tmp_path / "first")
    configs = {
        name: changed(make_config(), num_updates=count) for name, count in (("base", 3), ("ours_2", 2))
    }
    second = make_study(tmp_path, {"base": [1], "ours_2": [0.5]}, configs=configs).rename(tmp_path / "second")
    for paths in ((first, second), (first / "runs", second / "runs")):
        markdown = written(tmp_path / "t.md", *paths)
        rows = {row[0].replace("\\", ""): row[1] for row in first_table(markdown)[2:]}
        assert rows == dict.fromkeys(("first/base", "RAFT + V1", "second/base", "ours_2"), "1")
        assert not re.search("seeds? of [^|]* missing", markdown)


@pytest.mark.parametrize("name", [" a", "a ", "a  b", "a\nb", "initial weights"])
def test_a_variants_name_may_have_single_inner_spaces(name):
    fields = {"name": "mine", "about": "", "seeds": (0,)}
    Study(variants={"RAFT + V1 (ours)": make_config()}, base="RAFT + V1 (ours)", **fields)
    with pytest.raises(ValueError, match="variant name"):
        Study(variants={name: make_config()}, base=name, **fields)


@pytest.mark.slow
def test_generated_frames_are_called_so_in_every_form(tmp_path):
    study = make_study(tmp_path, EFFECTS)
    for path in study.glob("runs/*/environment.json"):
        edit_json(path, lambda record: record["data"]["validation"][SPLIT].update(generated=True))
    captions = re.findall(r"\\caption\{(.*)", written(tmp_path / "t.tex", study))
    assert captions
    assert all("generated frames" in caption for caption in captions)
    assert "On generated frames" in written(tmp_path / "t.csv", study / "runs")


@pytest.mark.slow
@pytest.mark.parametrize("suffix", ["html", "md", "tex", "csv"])
def test_no_form_holds_an_absolute_path(tmp_path, suffix):
    place = tmp_path / "Ann Lee"
    for name in ("a", "b"):
        weights = {"weights": str(place / name / "last.pt")}
        config = changed(
            make_config(), output=str(place / "out"), model=weights, data={"root": str(place / "data")}
        )
        run = make_run(place / name, config=config)
        edit_json(run / "environment.json", lambda record: record["warnings"].append(f"{place / 'x'} is old"))
    text = written(tmp_path / f"t.{suffix}", place)
    text = text.replace(r"\allowbreak{}", "").replace("\\", "")
    assert not re.search(f"Ann Lee|{tmp_path.name[:12]}", text)
    assert "a/last.pt" in text


@pytest.mark.slow
@pytest.mark.parametrize("size", [(1366, 650), (390, 700)])
def test_the_first_screen_has_the_interval_the_seeds_and_the_scenes(browser, tmp_path, size):
    study = make_study(tmp_path, EFFECTS)
    edit_json(study / "study.json", lambda plan: plan.update(note="A long note. " * 40))
    written(tmp_path / "page.html", study)
    for page in opened(browser, tmp_path / "page.html", size[0], height=size[1]):
        evidence = page.locator(".answer small").first
        assert re.search(r"interval \S+\s% to \S+\s%.* 3 seeds and 24 scenes", evidence.inner_text())
        box = evidence.bounding_box()
        assert box["y"] + box["height"] < size[1]
        assert "`" not in page.locator("body").inner_text()
