"""The report shows the numbers in the runs' files, opens offline, and escapes all names."""

import base64
import hashlib
import json
import re
import shutil
from pathlib import Path

import cv2
import numpy as np
import pytest

from semraft.results.analysis import study_selection
from semraft.results.analysis.runs import Run, load_run
from semraft.results.analysis.summary import compare
from semraft.results.report.pair_pictures import data_uri
from semraft.results.report.report import write_report
from semraft.results.report.text_forms import full_text
from semraft.system import IS_WINDOWS
from tests.unit.results.analysis.fake_runs import (
    SPLIT,
    make_environment,
    make_pair,
    make_run,
    make_scores,
    make_study,
)
from tests.unit.results.analysis.page import UPLOT, Page

FOUR = (
    ("world-base", 0, 2.0),
    ("world-base", 42, 3.0),
    ("world-semantic-v1", 0, 1.5),
    ("world-semantic-v1", 42, 2.25),
)

SIX = [(recipe, seed, 2.0) for recipe in ("world-base", "world-semantic-v1") for seed in (0, 1, 2)]


def make_four(folder: Path) -> list[Path]:
    return [make_run(folder / f"{recipe}-{seed}", recipe, seed, epe) for recipe, seed, epe in FOUR]


def render(folder: Path, runs: list[Path]) -> Page:
    write_report(runs, folder / "out" / "report.html")
    return Page((folder / "out" / "report.html").read_text("utf-8"))


@pytest.mark.extended
def test_no_runs_and_folders_that_are_none_are_refused(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="one run"):
        write_report([], tmp_path / "report.html")
    with pytest.raises(ValueError, match=r"no config\.json"):
        write_report([tmp_path], tmp_path / "report.html")
    assert not (tmp_path / "report.html").exists()


def test_every_number_of_the_tables_is_one_of_the_files(tmp_path: Path) -> None:
    page = render(tmp_path, make_four(tmp_path))
    results = [cell for cell in page.cells if cell.strata is None]
    shown = {(cell.row[1], cell.metric): cell for cell in results}
    assert len(results) == 6 * 8  # Two means and four seeds of eight key metrics.
    epe = [cell.value for cell in results if cell.metric == "epe"]
    assert epe == [2.5, 2.0, 3.0, 1.875, 1.5, 2.25]
    assert [cell.value for cell in results if cell.metric == "fl"] == [10 * value for value in epe]
    assert shown["42", "wauc"].value == make_scores(2.25)["wauc"]
    for cell in page.cells:
        decimals = len(cell.text.partition(".")[2])
        assert float(cell.text) == pytest.approx(cell.value, abs=0.5000001 * 10**-decimals)
    strata = {(cell.metric, cell.row[0]): cell.value for cell in page.cells if cell.strata == "epe"}
    assert strata["epe_moving", "moving"] == 2 * 1.875  # The last variant's column.


@pytest.mark.extended
@pytest.mark.extended
def test_the_best_variant_is_marked_in_every_column(tmp_path: Path) -> None:
    page = render(tmp_path, make_four(tmp_path))
    assert {cell.row[0] for cell in page.cells if cell.strata is None and cell.best} == {"world-semantic-v1"}
    assert {cell.metric for cell in page.cells if cell.strata is None and cell.best} == {
        "epe", "epe_image_mean", "epe_moving", "1px", "3px", "5px", "fl", "wauc"
    }  # fmt: skip


def test_the_summary_is_in_the_page_for_programs(tmp_path: Path) -> None:
    page = render(tmp_path, make_four(tmp_path))
    assert [run["metrics"]["epe"] for run in page.summary["runs"]] == [2.0, 3.0, 1.5, 2.25]
    (epe,) = [entry for entry in page.summary["comparisons"] if entry["metric"] == "epe"]
    assert (epe["difference"], epe["seeds"]) == (-0.625, 2)
    assert "\N{MINUS SIGN}0.625" in page.text


def test_curves_carry_the_values_of_the_files(tmp_path: Path) -> None:
    page = render(tmp_path, make_four(tmp_path)[:1])
    charts = [
        attributes for tag, attributes in page.tags if tag == "figure" and attributes.get("class") == "chart"
    ]
    lines = [json.loads(str(chart["data-chart"]))["lines"] for chart in charts]
    line = {
        "label": "world-base",
        "color": 0,
        "kind": "variant",
        "x": [200, 400],
        "y": [3.0, 2.0],
        "spread": [],
    }
    assert [line] in lines


@pytest.mark.extended
@pytest.mark.parametrize("hostile", ["<script>alert(1)</script>", "\"'><img src=x onerror=alert(1)>"])
def test_untrusted_names_are_text(tmp_path: Path, hostile: str) -> None:
    environment = make_environment() | {"warnings": [hostile], "commit": hostile[:20]}
    environment["data"]["left_out"] = [hostile]
    environment["data"]["train"][0]["name"] = hostile
    environment["classes"][0]["name"] = hostile
    # Windows forbids angle brackets in the name of a folder.
    name = "'&lt;" if IS_WINDOWS else hostile.replace("/", "_")
    split = "&lt;val" if IS_WINDOWS else "<b>val"
    run = make_run(tmp_path / name, recipe=f"{hostile}", environment=environment)
    text = (run / "metrics.jsonl").read_text("utf-8").replace(SPLIT, split)
    (run / "metrics.jsonl").write_text(text, "utf-8")
    (run / "pairs" / SPLIT).rename(run / "pairs" / split)
    np.savez_compressed(run / "pairs" / split / "scene_000003.npz", **make_pair(hostile))
    plain = render(tmp_path / "plain", [make_run(tmp_path / "run")])
    page = render(tmp_path, [run])
    for tag in ("script", "b", "img"):
        found, expected = ([t for t, _ in p.tags].count(tag) for p in (page, plain))
        assert found == expected, tag
    assert not [a for _, a in page.tags if "onerror" in a]
    assert hostile in page.text


@pytest.mark.extended
def test_untrusted_names_of_variants_scenes_and_causes_are_text(tmp_path: Path) -> None:
    pages = []
    for name in ("plain", "\"'><img src=x onerror=alert(1)>"):
        folder = tmp_path / str(len(pages))
        ids = [f"{name}/{number}" for number in range(9)]
        runs = [
            make_run(folder / f"{number}", recipe, seed, 2.0 - number, environment=make_environment(ids))
            for number, (recipe, seed) in enumerate((("world-base", 0), (f"semantic {name}", 0)))
        ]
        (runs[1] / "verdict.json").write_text(
            json.dumps({"state": name, "first_step": 200, "causes": [{"name": name, "evidence": name}]})
        )
        for run in runs:
            np.savez_compressed(run / "pairs" / SPLIT / "0.npz", **make_pair(ids[0]))
        pages.append(render(folder, runs))
    plain, hostile = pages
    assert [tag for tag, _ in plain.tags] == [tag for tag, _ in hostile.tags]
    assert not [attributes for _, attributes in hostile.tags if "onerror" in attributes]
    assert "#differences" in [attributes.get("href") for _, attributes in hostile.tags]


@pytest.mark.extended
def test_the_page_opens_offline(tmp_path: Path) -> None:
    page = render(tmp_path, make_four(tmp_path))
    for tag, attributes in page.tags:
        for name in ("src", "href", "xlink:href", "srcset", "action"):
            if (value := attributes.get(name)) is not None:
                assert value.startswith(("data:image/", "#")), f"{tag} {name}={value[:60]}"
    assert not re.search(r"https?:|@import|url\(", page.html.replace(UPLOT, ""))
    policy = next(str(a["content"]) for tag, a in page.tags if tag == "meta" and a.get("http-equiv"))
    script = page.html.rpartition("<script>")[2].partition("</script>")[0]
    digest = base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()
    assert "Copyright (c) 2022 Leon Sorokin" in script  # uPlot's license requires this notice.
    assert "default-src 'none'" in policy
    assert f"script-src 'sha256-{digest}'" in policy  # Otherwise the browser would block the script.


def test_an_interrupted_run_still_has_a_page(tmp_path: Path) -> None:
    page = render(tmp_path, [make_run(tmp_path / "cut", steps=(100,), validated=())])
    assert re.search("No run.*validated", page.text)
    assert re.search("cut: unfinished.*step 100 of 400", page.text)
    (tmp_path / "cut" / "metrics.jsonl").unlink()
    assert "Too few training steps" in render(tmp_path, [tmp_path / "cut"]).text


@pytest.mark.extended
def test_a_metric_with_a_single_value_gets_no_chart(tmp_path: Path) -> None:
    page = render(tmp_path, [make_run(tmp_path / "run", validated=(400,))])
    charts = [json.loads(a["data-chart"]) for _, a in page.tags if "data-chart" in a]
    assert {chart["axis"] for chart in charts} == {"step", "iteration"}
    assert all(len(line["x"]) > 1 for chart in charts for line in chart["lines"])


def test_a_folder_of_runs_is_compared_with_its_base_by_the_given_metric(tmp_path: Path) -> None:
    make_run(tmp_path / "runs" / "a-seed0", "world-semantic-v1", epe=1.0)
    make_run(tmp_path / "runs" / "base-seed0")
    write_report([tmp_path / "runs"], tmp_path / "report.html", metric="fl_moving")
    page = Page((tmp_path / "report.html").read_text("utf-8"))
    assert (page.summary["against"], page.summary["verdict"]["metric"]) == ({"a": "base"}, "fl_moving")
    assert page.cells[0].metric == "fl_moving"
    with pytest.raises(ValueError, match=r"^metric"):
        write_report([make_study(tmp_path, {"base": (0.0,)})], tmp_path / "report.html", metric="fl")


def test_incomparable_runs_are_reported_and_not_ranked(tmp_path: Path) -> None:
    other = make_environment(ids=("scene/000099",))
    runs = [
        make_run(tmp_path / "a"),
        make_run(tmp_path / "b", "world-semantic-v1", epe=1.0, environment=other),
    ]
    page = render(tmp_path, runs)
    first = next(index for index, (_, a) in enumerate(page.tags) if a.get("class") == "stop")
    assert first < next(index for index, (tag, _) in enumerate(page.tags) if tag == "table")
    assert "world-val: other pairs" in page.text
    assert not [cell for cell in page.cells if cell.best]


def test_a_number_that_is_none_is_a_dash(tmp_path: Path) -> None:
    run = make_run(tmp_path / "run")
    lines = [json.loads(line) for line in (run / "metrics.jsonl").read_text("utf-8").splitlines()]
    lines[-1]["epe"] = None
    (run / "metrics.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines), "utf-8")
    page = render(tmp_path, [run])
    assert "epe" not in {cell.metric for cell in page.cells}
    assert page.html.count('data-metric="epe">-</td>') == 2  # In the results, and by stratum.
    assert page.summary["runs"][0]["metrics"]["epe"] is None


def test_a_run_given_twice_counts_once(tmp_path: Path) -> None:
    run = make_run(tmp_path / "run")
    assert len(render(tmp_path, [run, run / ".." / "run"]).summary["runs"]) == 1


@pytest.mark.extended
@pytest.mark.extended
def test_the_report_of_a_study_reads_every_run_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    study = make_study(tmp_path, {"base": (0.0,) * 2, "v1": (-0.3, -0.2)})
    read: list[str] = []

    def counted(path: Path) -> Run:
        read.append(path.name)
        return load_run(path)

    monkeypatch.setattr(study_selection, "load_run", counted)
    write_report([study], tmp_path / "report.html")
    assert read == ["base-seed0", "base-seed1", "v1-seed0", "v1-seed1"]


def test_the_terminal_shows_the_same_numbers(tmp_path: Path) -> None:
    runs = make_four(tmp_path)
    text = write_report(runs, tmp_path / "report.html")
    loaded = [load_run(run) for run in runs]
    assert text == full_text(compare(loaded, {}, "world-base"))
    lines = text.splitlines()
    assert lines[0] == 'Question: Is "world-semantic-v1" better than "world-base"?'
    assert lines[1].startswith("Answer:")
    title = next(index for index, line in enumerate(lines) if line.startswith("All scores"))
    columns, base, variant = (re.split("  +", line) for line in lines[title + 1 : title + 4])
    assert columns[:4] == ["variant", "seeds", "step", "overall EPE (px)"]
    assert base[:4] == ["world-base", "2", "400", "2.500 ± 0.707"]
    assert variant[3].startswith("*1.875 ±")
    assert "overall EPE is 1.875 px" in " ".join(text.split())
    assert any(re.match("! Every run: .*kitti: no root", line) for line in lines)
    cut = load_run(make_run(tmp_path / "cut", steps=(100,), validated=()))
    text = full_text(compare([cut], {}, "world-base"))
    assert re.search(r"(?s)\n! cut: unfinished.*No validation", text)


@pytest.mark.slow
def test_six_runs_of_twelve_hd_pairs_stay_below_8_mb(tmp_path: Path) -> None:
    """The size is extrapolated from reports of one and two pairs."""
    rng = np.random.default_rng(0)
    coarse = rng.integers(0, 256, (90, 160, 3), dtype=np.uint8)
    photo = cv2.resize(coarse, (640, 360), interpolation=cv2.INTER_CUBIC) // 2
    photo += rng.integers(0, 16, (360, 640, 3), dtype=np.uint8)
    assert len(data_uri(photo, "photo")) > 50_000  # A real frame of this size has 45 000.
    runs = [make_run(tmp_path / f"{recipe}-{seed}", recipe, seed) for recipe, seed, _ in SIX]
    for run in runs:
        shutil.rmtree(run / "pairs")
        (run / "pairs" / SPLIT).mkdir(parents=True)
    sizes = []
    for name in ("one", "two"):
        for run in runs:
            noise = cv2.resize(rng.normal(0, 2, (36, 64, 2)).astype(np.float32), (640, 360))
            noise += rng.normal(0, 0.05, noise.shape)
            arrays = make_pair(name, size=(360, 640)) | {"image1": photo, "image2": photo[::-1]}
            arrays["flow"] = (arrays["flow_gt"] + noise).astype(np.float16)
            np.savez(run / "pairs" / SPLIT / f"{name}.npz", **arrays)
        write_report(runs, tmp_path / "report.html")
        sizes.append((tmp_path / "report.html").stat().st_size)
    assert sizes[0] + 11 * (sizes[1] - sizes[0]) < 8e6, f"with one and two pairs: {sizes} bytes"


@pytest.mark.extended
def test_omitting_a_split_s_images_equals_saving_none(tmp_path: Path) -> None:
    runs, out = make_four(tmp_path), tmp_path / "report.html"
    write_report(runs, out)
    before = out.read_text("utf-8")
    for run in runs:
        shutil.copytree(run / "pairs" / SPLIT, run / "pairs" / "kitti")
    write_report(runs, out)
    assert out.read_text("utf-8").count("data:image") > before.count("data:image")
    write_report(runs, out, without_pictures=["kitti"])
    assert out.read_text("utf-8") == before
    with pytest.raises(ValueError, match=r"'kiti'.*kitti, world-val"):
        write_report(runs, out, without_pictures=["kiti"])
