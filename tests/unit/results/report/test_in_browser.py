"""The charts' values, the pairs' labels and `semraft view` in Chromium."""

import json
import os
import re
import shutil
import statistics

import av
import cv2
import numpy as np
import pytest
from playwright.sync_api import expect

from semraft.cli import main
from semraft.results.analysis.summary import compare
from semraft.results.report import gallery
from semraft.results.report.report import write_page, write_report
from tests.unit.results.analysis.fake_runs import SPLIT, make_pair, make_study
from tests.unit.results.browsing import opened, serving
from tests.unit.results.summaries import finished_runs

pytestmark = pytest.mark.extended

POLL_MS = 10_000


def make_noisy_study(folder, variants=("base", "v1"), seeds=2):
    """Write a study with 80 noisy training losses, 4 validations, and the pairs s/001 to s/003."""
    effects = {variant: (-0.1 * index,) * seeds for index, variant in enumerate(variants)}
    study = make_study(folder, effects, steps=tuple(range(5, 401, 5)), validated=(100, 200, 300, 400))
    random = np.random.default_rng(0)
    for run in sorted((study / "runs").iterdir()):
        lines = [json.loads(line) for line in (run / "metrics.jsonl").read_text("utf-8").splitlines()]
        for line in lines:
            if line["split"] == "train":
                line["total_loss"] += random.random()
            elif line["step"] == 200:
                line["epe"] += 0.3 + random.random()
        (run / "metrics.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))
        shutil.rmtree(run / "pairs")
        (run / "pairs" / SPLIT).mkdir(parents=True)
        for number in (1, 2, 3):
            np.savez(run / "pairs" / SPLIT / f"{number}.npz", **make_pair(f"s/00{number}"))
    return study


@pytest.fixture(scope="module")
def report(tmp_path_factory):
    study = make_noisy_study(tmp_path_factory.mktemp("study"), ("base", "v1", "v2", "v3"), seeds=4)
    write_report([study], study / "report.html")
    return study / "report.html"


def read_tip(chart, presses):
    """Move the cursor of a chart with the keyboard, and return the numbers in each row of its tooltip."""
    chart.blur()
    chart.evaluate("(figure) => figure.scrollIntoView({block: 'center', behavior: 'instant'})")
    chart.focus()
    for _ in range(presses):
        chart.press("ArrowRight")
    rows = chart.locator(".tip div:has(b)").evaluate_all(
        "rows => rows.map((row) => [row.childNodes[1].data, row.lastChild.textContent])"
    )
    return {label: [float(number) for number in re.findall(r"[\d.]+", text)] for label, text in rows}


@pytest.mark.slow
def test_smoothed_means_and_bands_are_those_of_the_smoothed_seeds(browser, report):
    for page in opened(browser, report):
        charts = [
            page.locator(f"#curves .chart[aria-label^='{name} ']") for name in ("total_loss", f"{SPLIT}-epe")
        ]
        raw = [read_tip(chart, 2) for chart in charts]
        page.get_by_role("button", name="Smoothed").click()
        for chart, before in zip(charts, raw, strict=True):
            rows = read_tip(chart, 2)
            assert rows["v1 seed 0"] != before["v1 seed 0"]
            lines = chart.evaluate("({chart}) => [chart.lines[0].y, chart.drawn[0].y]")
            assert lines[1][:2] == pytest.approx([lines[0][0], statistics.mean(lines[0][:2])])
            seeds = [rows[f"v1 seed {seed}"][0] for seed in range(4)]
            mean, *ends = rows["v1 mean of 4"]
            assert mean == pytest.approx(statistics.mean(seeds), abs=2e-3)
            assert ends == pytest.approx([min(seeds), max(seeds)], rel=5e-3)  # They have three digits.
            band = chart.evaluate(
                "({chart}) => chart.plot.bands[1].series.map((column) => chart.plot.data[column][1])"
            )
            assert band == pytest.approx([max(seeds), min(seeds)], abs=2e-3)


@pytest.mark.slow
@pytest.mark.parametrize(("width", "height"), [(1280, 800), (390, 700)])
def test_the_values_lie_outside_their_plot_and_inside_the_window(browser, report, width, height):
    for page in opened(browser, report, width, height=height):
        for index, block in ((0, "start"), (1, "center"), (2, "end")):
            chart = page.locator("#curves .chart").nth(index)
            chart.evaluate("(figure, block) => figure.scrollIntoView({block, behavior: 'instant'})", block)
            plot = chart.locator(".u-over").bounding_box()
            for fraction in (0.02, 0.5, 0.98):
                page.mouse.move(plot["x"] + fraction * plot["width"], plot["y"] + plot["height"] - 2)
                tip = chart.locator(".tip")
                expect(tip).to_contain_text("v3 mean of 4")
                assert tip.evaluate("(tip) => tip.scrollHeight <= tip.clientHeight")
                box = tip.bounding_box()
                assert 0 <= box["x"] <= width - box["width"]
                assert 0 <= box["y"] <= height - box["height"]
                assert any(
                    box[start] >= plot[start] + plot[size] or plot[start] >= box[start] + box[size]
                    for start, size in (("x", "width"), ("y", "height"))
                )


def test_the_flicker_names_the_picture_that_it_shows(browser, report):
    for page in opened(browser, report, has_fake_clock=True):
        stage = page.locator(".stage").first
        page.locator("select.left").first.select_option("Frame 1")
        page.locator("select.right").first.select_option("Ground truth")
        assert stage.inner_text().split("\n") == ["Frame 1", "Ground truth"]
        page.get_by_role("button", name="Flicker").first.click()
        seen = set()
        for _ in range(6):
            script = "(stage) => [stage.innerText, getComputedStyle(stage.querySelector('.over')).visibility]"
            seen.add(tuple(stage.evaluate(script)))
            page.clock.fast_forward(450)
        assert seen == {("Frame 1", "visible"), ("Ground truth", "hidden")}


def test_pairs_show_the_number_by_which_they_are_sorted(browser, tmp_path):
    runs = finished_runs(make_noisy_study(tmp_path))
    numbers = compare(runs, {}, "base", metric="epe_moving")
    for run in runs:  # Every pair gains in overall EPE, and s/002 has no moving object.
        changes = {"s/001": 0.5, "s/002": np.nan, "s/003": -0.25}
        for pair, change in changes.items():
            run.per_sample[SPLIT, pair]["epe_moving"] = 2 + change * ("v1" in run.name)
    write_page(runs, numbers, tmp_path / "report.html")
    gain, loss, without = (
        f"s/003 {SPLIT}: gain of 0.250 px in EPE on moving objects",
        f"s/001 {SPLIT}: loss of 0.500 px in EPE on moving objects",
        f"s/002 {SPLIT}: no EPE on moving objects",
    )
    for page in opened(browser, tmp_path / "report.html"):
        expect(page.locator(".pair > summary")).to_have_text([gain, loss, without])
        page.get_by_role("button", name="Largest loss first").click()
        expect(page.locator(".pair > summary")).to_have_text([loss, gain, without])


def poll(page):
    """Let the page ask once whether it has changed."""
    with page.expect_response(lambda response: response.request.method == "HEAD") as answer:
        page.clock.fast_forward(POLL_MS)
    return answer.value.headers["etag"].strip('"')


@pytest.mark.slow
def test_the_viewer_updates_only_after_a_change_and_keeps_the_state(browser, tmp_path):
    study = make_noisy_study(tmp_path, ("base", "v1", "v2"))
    for run in (study / "runs").glob("v2-*"):
        run.rename(tmp_path / run.name)
    state = """() => ({
      pressed: [...document.querySelectorAll('[aria-pressed=true]')].map((button) => button.textContent),
      open: [...document.querySelectorAll('details[open] > summary')].map((name) => name.firstChild.data),
      zoomed: charts.filter((chart) => chart.zoom()).map((chart) => [chart.figure.ariaLabel, chart.zoom()]),
      names: [...document.querySelectorAll('.pair[open] .over-name')].map((name) => name.textContent),
      top: document.querySelector('#curves').getBoundingClientRect().top,
    })"""
    with serving(study) as site:
        for page in opened(browser, f"{site}/#results", has_fake_clock=True):
            page.add_style_tag(content="html { scroll-behavior: auto; }")
            for index in (0, 1):  # This closes the first pair, and opens the second.
                page.locator(".pair > summary").nth(index).click()
            page.locator(".pair[open] select.left").select_option("Frame 2")
            for name in ("Largest loss first", "v1", "Smoothed"):
                page.get_by_role("button", name=name, exact=True).click()
            page.locator("#curves .chart").nth(1).press("+")
            page.evaluate("document.querySelector('#curves').scrollIntoView(); window.isFirstLoad = true")
            before = page.evaluate(state)
            assert [len(before[name]) for name in ("pressed", "names", "zoomed")] == [3, 1, 1]
            version = page.locator("script[data-version]").get_attribute("data-version")
            os.utime(study / "study.json")
            assert poll(page) == version
            assert page.evaluate("window.isFirstLoad")
            for run in list(tmp_path.glob("v2-*")):
                run.rename(study / "runs" / run.name)
            with page.expect_event("load"):
                page.clock.run_for(POLL_MS)
            expect(page.locator(".legend")).to_contain_text("v2")
            # A browser scrolls by whole pixels, whereas the layout has fractions.
            assert page.evaluate(state) == before | {"top": pytest.approx(before["top"], abs=0.99)}


@pytest.mark.slow
def test_a_stored_page_keeps_its_zoom_updates_and_links_home(browser, tmp_path):
    study = make_noisy_study(tmp_path)
    stored = study / "report.html"
    write_report([study], stored)
    zooms = "() => charts.map((chart) => chart.zoom()).filter(Boolean)"
    with serving(study) as site:
        for page in opened(browser, f"{site}/report.html", has_fake_clock=True):
            page.locator("#curves .chart").nth(1).press("+")
            (zoom,) = page.evaluate(zooms)
            stored.write_text(stored.read_text("utf-8").replace("</h1>", " (new)</h1>"), "utf-8")
            with page.expect_event("load"):
                page.clock.run_for(POLL_MS)
            expect(page.locator("h1")).to_contain_text("(new)")
            assert page.evaluate(zooms) == [zoom]
            page.get_by_role("link", name="main page").click()
            expect(page).to_have_url(f"{site}/")


@pytest.mark.slow
@pytest.mark.parametrize("width", [1280, 390])
def test_health_lists_a_stopped_run_and_links_to_its_diagnosis(browser, tmp_path, width):
    study = make_noisy_study(tmp_path, seeds=3)
    log = study / "runs" / "v1-seed2" / "metrics.jsonl"
    lines = log.read_text("utf-8").splitlines(keepends=True)
    log.write_text("".join(line for line in lines if json.loads(line)["step"] <= 150))
    with serving(study) as site:
        for page in opened(browser, site, width):
            row = page.locator("#health > .scroll tr", has_text="v1-seed2")
            expect(row).to_contain_text(re.compile("unfinished.*150 of 400.*has not failed"))
            chart = page.locator(f"#curves .chart[aria-label^='{SPLIT}-epe ']")
            assert "v1 seed 2 (unfinished)" in read_tip(chart, 1)
            assert "v1 mean of 2" in read_tip(chart, 4)
            assert page.evaluate("document.documentElement.scrollWidth") == width
            boxes = page.locator("#health .scroll, .verdict .scroll")
            assert boxes.evaluate_all("boxes => boxes.every((box) => box.scrollWidth <= box.clientWidth)")
            row.get_by_role("link").click()
            expect(page.locator("h1")).to_have_text("v1-seed2")
            page.get_by_role("link", name="main page").click()
            expect(page.locator("#health")).to_be_visible()


@pytest.mark.slow
def test_the_report_and_its_diagnosis_name_the_same_heavy_term(browser, tmp_path):
    command = (
        "train world-base --weights small --loss.terms semantic-v1:200 --optim.learning-rate 1e-3 "
        "--optim.steps 60 --optim.batch 1 --data.crop 64 96 --data.world.size 64 96 --data.world.scenes 8 "
        "--data.validation-pairs 2 --data.validate-on-train --data.workers 0 --num-updates 2 "
        "--validation-updates 2 --validate-every 20 --health-every 4 --device cpu --precision float32"
    )
    assert main.run([*command.split(), "--out", str(tmp_path / "run")]) == 1
    with serving(tmp_path / "run") as site:
        for page in opened(browser, site):
            expect(page.locator("#health tbody").first).to_contain_text(
                re.compile("term dominant.*--experiments", re.S)
            )
            page.locator("#health a").click()
            expect(page.locator(".verdict")).to_contain_text(re.compile("term dominant.*--experiments", re.S))
            expect(page.locator("body")).not_to_contain_text(re.compile("has no effect|does not come from"))


def test_a_stored_report_links_only_to_diagnoses_that_exist(browser, tmp_path):
    study = make_noisy_study(tmp_path)
    assert main.run(["diagnose", str(study / "runs" / "v1-seed1")]) == 0
    write_report([study], study / "report.html")
    for page in opened(browser, study / "report.html"):
        page.locator("#health a").click()
        expect(page.locator("h1")).to_have_text("v1-seed1")


def test_a_wrong_address_links_home(browser, tmp_path, capfd):
    with serving(tmp_path) as site, browser.new_page() as page:
        for address, status in (("gone.html", 404), ("x" * 5000, 404), ("x" * 70_000, 414)):
            assert page.goto(f"{site}/{address}").status == status
            page.get_by_role("link", name="main page").click()
            expect(page.locator("h1")).to_have_text(tmp_path.name)
    assert "Traceback" not in capfd.readouterr().err


def test_a_video_can_be_sought(browser, tmp_path):
    with av.open(str(tmp_path / "a.webm"), "w") as container:
        stream = container.add_stream("libvpx", rate=10, width=64, height=48)
        for level in range(40):
            container.mux(stream.encode(av.VideoFrame.from_ndarray(np.full((48, 64, 3), level, np.uint8))))
        container.mux(stream.encode())
    seek = """(video) => new Promise((resolve) => {
      video.onseeked = () => resolve(video.currentTime);
      video.currentTime = 3;
    })"""
    with serving(tmp_path) as site:
        for page in opened(browser, site):
            expect(page.locator("video")).to_have_js_property("duration", 4)
            assert page.locator("video").evaluate(seek) == 3


def test_the_gallery_shows_all_files_in_the_order_of_their_numbers(browser, tmp_path, monkeypatch):
    monkeypatch.setattr(gallery, "SAMPLES_PER_PAGE", 8)
    names = [f"f_{number}.png" for number in range(12)]
    for name in names:
        cv2.imwrite(str(tmp_path / name), np.zeros((4, 4, 3), np.uint8))
    with serving(tmp_path) as site:
        for page in opened(browser, f"{site}/files", width=390):
            expect(page.locator("figcaption")).to_have_text(names[:8])
            expect(page.locator("figure img").first).to_have_js_property("naturalWidth", 4)
            page.get_by_role("link", name="Next").first.click()
            expect(page.locator("figcaption")).to_have_text(names[8:])
            page.get_by_role("link", name="main page").click()
            expect(page).to_have_url(re.compile(r"\d/$"))
