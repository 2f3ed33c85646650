"""The report in Chromium: no console errors, working controls, and the numbers of the summary."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from playwright.sync_api import expect

from semraft.ops.class_lists import COMMON_LIST, class_records
from semraft.results.analysis.answer import entries_of
from semraft.results.analysis.conclusion import format_change, format_interval
from semraft.results.analysis.summary import compare
from semraft.results.diagnosis.diagnose import diagnose
from semraft.results.report.diagnosis_section import write_page as write_diagnosis
from semraft.results.report.report import write_page, write_report
from tests.unit.results.analysis.fake_runs import SPLIT, make_pair, make_study
from tests.unit.results.analysis.fake_runs import scale as scale_metrics
from tests.unit.results.browsing import opened
from tests.unit.results.diagnosis.made_runs import health, pulse, set_from, write_run
from tests.unit.results.summaries import finished_runs

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def study(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Write a study of two variants, three seeds and two pairs, of which one improves and one gets worse."""
    effects = {"base": (0.0,) * 3, "v1": (-0.3, -0.2, -0.25)}
    folder = tmp_path_factory.mktemp("study")
    study = make_study(folder, effects, steps=tuple(range(5, 401, 5)), validated=(100, 200, 300, 400))
    for run in (study / "runs").iterdir():
        shutil.rmtree(run / "pairs")
        (run / "pairs" / SPLIT).mkdir(parents=True)
        for pair_id, errors in (("s/003", (0.5, 1.25)), ("s/007", (2.0, 0.5))):
            arrays = make_pair(pair_id, errors[run.name.startswith("v1")], size=(70, 122))
            np.savez(run / "pairs" / SPLIT / f"{pair_id.replace('/', '_')}.npz", **arrays)
    (study / "runs" / "v1-seed1" / "verdict.json").write_text(
        '{"state": "worse", "first_step": 300, "causes": '
        '[{"name": "gradient-conflict", "evidence": "<cosine> -0.4"}]}'
    )
    return study


@pytest.fixture(scope="module")
def report(study: Path) -> Path:
    write_report([study], study / "report.html")
    return study / "report.html"


@pytest.fixture(scope="module")
def marked_report(study: Path, report: Path) -> Path:
    """Write the report of a summary in which v1-seed1 has diverged."""
    numbers = json.loads((study / "summary.json").read_text("utf-8"))
    (outcome,) = (entry for entry in numbers["run_outcomes"] if entry["run"] == "v1-seed1")
    cause = {"name": "gradient conflict", "evidence": "<cosine> -0.4"}
    outcome.update(kind="diverged", first_step=300, cause=cause)
    return render(study, numbers, "marked.html")


@pytest.fixture
def page(browser: Any, report: Path) -> Iterator[Any]:
    yield from opened(browser, report)


def render(study: Path, numbers: dict[str, Any], name: str) -> Path:
    write_page(finished_runs(study), numbers, study / name)
    return study / name


def numbers_in(value: Any) -> set[float]:
    """Collect every number in a JSON value."""
    if isinstance(value, dict):
        return {number for item in value.values() for number in numbers_in(item)}
    if isinstance(value, list):
        return {number for item in value for number in numbers_in(item)}
    return {float(value)} if isinstance(value, int | float) and not isinstance(value, bool) else set()


def shown_numbers(page: Any) -> list[tuple[float, str]]:
    script = "Array.from(document.querySelectorAll('data'), (e) => [Number(e.value), e.textContent])"
    return [(float(value), str(text)) for value, text in page.evaluate(script)]


@pytest.mark.parametrize(("width", "scheme"), [(1440, "light"), (390, "dark")])
def test_it_opens_without_complaint_and_fits_its_window(
    browser: Any, report: Path, width: int, scheme: str
) -> None:
    for page in opened(browser, report, width, scheme):
        page.evaluate("document.querySelectorAll('details').forEach((details) => (details.open = true))")
        assert page.evaluate("document.documentElement.scrollWidth") == width
        expect(page.locator(".viewer:visible")).to_have_count(2)
        assert page.locator(".chart").count() > 8
        empty = "[...document.querySelectorAll('img')].filter((image) => !image.naturalWidth).length"
        assert page.evaluate(empty) == 0  # This includes the charts that were never scrolled into view.


BELOW_OR_BESIDE = """(selector) => [...document.querySelectorAll(selector)].map((element) => {
  const box = element.getBoundingClientRect();
  return !box.height || box.top < 0 || box.bottom > innerHeight || box.right > innerWidth;
})"""
CUT_OFF = """[...document.querySelectorAll(".scroll")]
  .filter((box) => !box.closest(".chart") && box.scrollWidth > box.clientWidth)
  .map((box) => box.querySelector("table").outerHTML.slice(0, 200))"""


@pytest.mark.parametrize("variants", [1, 9])
def test_the_first_screen_has_question_answer_and_images(browser: Any, tmp_path: Path, variants: int) -> None:
    effects = {
        f"signed-distance-with-a-long-name-{n}": tuple(-px - n / 4 for px in (0.3, 0.28, 0.31))
        for n in range(variants)
    }
    study = make_study(tmp_path, {"base": (0.0,) * 3, **effects})
    question = "Does a semantic loss improve the flow of moving objects that have no ground truth?"
    described = json.loads((study / "study.json").read_text("utf-8")) | {
        "question": question,
        "metric": "epe_moving",
    }
    (study / "study.json").write_text(json.dumps(described))
    for run in (study / "runs").iterdir():
        shutil.rmtree(run / "pairs")
        (run / "pairs" / SPLIT).mkdir(parents=True)
        for pair_id in ("s/006", "s/007", "s/008"):
            np.savez(run / "pairs" / SPLIT / f"{pair_id[2:]}.npz", **make_pair(pair_id, size=(90, 60)))
    write_report([study], tmp_path / "report.html")
    for page in opened(browser, tmp_path / "report.html", width=1280, height=800):
        assert page.locator("h1").inner_text() == question
        assert "EPE on moving objects" in page.locator(".setup").inner_text()
        assert 'better than "base"' in page.locator(".answer").inner_text()
        first_screen = "h1, .answer, .main-charts canvas, .panels img"
        assert page.evaluate(BELOW_OR_BESIDE, first_screen) == [False] * 7
        assert page.locator(".panels img").evaluate_all(
            "images => images.every((image) => image.naturalWidth)"
        )
        page.evaluate("document.querySelectorAll('details').forEach((details) => (details.open = true))")
        assert page.evaluate(CUT_OFF) == []


@pytest.mark.slow
@pytest.mark.parametrize("variants", [2, 6])
def test_the_first_screen_shows_the_trade(browser: Any, tmp_path: Path, variants: int) -> None:
    effects = {f"objects-no-labels-{n}": (0.3 + n, 0.28 + n, 0.31 + n) for n in range(variants - 1)}
    runs = finished_runs(make_study(tmp_path, {"base": (0.0,) * 3, **effects}))
    runs = [scale_metrics(run, SPLIT, {"epe_car": 1 if "base" in run.name else 0.2}) for run in runs]
    for run in runs:
        run.environment["classes"] = class_records(COMMON_LIST)
    write_page(runs, compare(runs, {}, "base", metric="epe_objects"), tmp_path / "report.html")
    for page in opened(browser, tmp_path / "report.html", width=1280, height=800):
        assert "but worse on all pixels" in page.locator(".answer").inner_text()
        assert page.evaluate(BELOW_OR_BESIDE, ".answer, .main-charts .chart") == [False, False]
        assert page.evaluate(CUT_OFF) == []
        page.set_viewport_size({"width": 390, "height": 800})
        page.wait_for_function("() => document.documentElement.scrollWidth === 390")
        assert page.locator(".changes").evaluate("(table) => table.getBoundingClientRect().right") <= 390


@pytest.mark.slow
def test_a_chart_zooms_by_touch_and_keeps_its_step_on_a_key(browser: Any, tmp_path: Path) -> None:
    steps = tuple(range(20, 401, 20))
    write_report(
        [make_study(tmp_path, {"base": (0.0,)}, steps=steps, validated=steps)], tmp_path / "report.html"
    )
    for page in opened(browser, tmp_path / "report.html", width=390, height=800):
        chart = page.locator(".chart").first
        chart.focus()
        for key in (*["ArrowRight"] * 3, "+"):
            page.keyboard.press(key)
        assert chart.locator(".tip").inner_text().startswith("step 60")
        page.keyboard.press("Escape")
        assert chart.evaluate("(figure) => figure.chart.zoom()") is None
        box = chart.locator(".u-over").bounding_box()
        session = page.context.new_cdp_session(page)
        for kind, fractions in (("Start", [0.25]), ("Move", [0.5]), ("Move", [0.75]), ("End", [])):
            points = [{"x": box["x"] + part * box["width"], "y": box["y"] + 50} for part in fractions]
            session.send("Input.dispatchTouchEvent", {"type": f"touch{kind}", "touchPoints": points})
        page.wait_for_function("() => document.querySelector('.chart').chart.zoom()")
        assert chart.evaluate("(figure) => figure.chart.zoom()") == pytest.approx(
            {"min": 115, "max": 305}, abs=3
        )


BROKEN_WORDS = """[...document.querySelectorAll("thead th")].flatMap((cell) =>
  [...cell.childNodes].filter((node) => node.nodeType === Node.TEXT_NODE).flatMap((node) =>
    [...node.data.matchAll(/[a-z0-9]+/gi)].filter((word) => {
      const range = new Range();
      range.setStart(node, word.index);
      range.setEnd(node, word.index + word[0].length);
      return range.getClientRects().length > 1;
    }).map((word) => word[0])))"""


def test_no_header_breaks_inside_a_word(page: Any) -> None:
    for width in (1100, 768, 390):
        page.set_viewport_size({"width": width, "height": 800})
        assert page.evaluate(BROKEN_WORDS) == []


def test_every_number_of_the_page_is_one_of_the_summary(page: Any, study: Path) -> None:
    numbers = json.loads((study / "summary.json").read_text("utf-8"))
    known = numbers_in(numbers)
    shown = shown_numbers(page)
    table_cells = page.locator("main td data").count()
    assert len(shown) >= table_cells > 0
    for value, text in shown:
        assert value in known, text
        plain = text.replace("\N{MINUS SIGN}", "-")
        if plain.startswith("<"):
            assert value < float(plain[1:])
        else:
            decimals = len(plain.partition(".")[2])
            assert float(plain) == pytest.approx(value, abs=0.5000001 * 10**-decimals)
    (table,) = page.locator(".changes").all_inner_texts()
    (row,) = entries_of(numbers, "v1", SPLIT)
    assert row["changes"]
    for change in row["changes"]:
        assert format_change(change, change["difference"]) in " ".join(table.split())
        assert format_interval(change) in " ".join(table.split())
    assert page.evaluate("JSON.parse(document.getElementById('summary').textContent)") == numbers


@pytest.mark.slow
def test_the_page_shows_the_summary_it_is_given(browser: Any, study: Path, report: Path) -> None:
    numbers = json.loads((report.parent / "summary.json").read_text("utf-8"))
    for entry in numbers["comparisons"]:
        if entry["metric"] == "epe":
            entry["difference"], entry["relative_pct"][0] = -77.123, -66.6
    for page in opened(browser, render(study, numbers, "other.html")):
        texts = [text for _, text in shown_numbers(page)]
        assert "\N{MINUS SIGN}77.123" in texts
        assert "\N{MINUS SIGN}66.6" in texts


@pytest.mark.slow
def test_the_slider_and_the_flicker(page: Any) -> None:
    viewer = page.locator(".viewer").first
    slide = viewer.locator(".slide")
    slide.focus()
    page.keyboard.press("Home")
    edge = "document.querySelector('.stage').style.getPropertyValue('--edge')"
    assert page.evaluate(edge) == "0%"
    for _ in range(3):
        page.keyboard.press("ArrowRight")
    assert page.evaluate(edge) == "3%"
    left, right = (viewer.locator(f".stage .{side}").get_attribute("src") for side in ("over", "under"))
    assert left != right
    viewer.locator(".left").select_option("Ground truth")
    truth = page.locator(".pair").first.locator("img[data-layer='Ground truth']").get_attribute("src")
    assert viewer.locator(".stage .over").get_attribute("src") == truth
    viewer.locator(".flicker").click()
    page.wait_for_selector(".stage.second")
    viewer.locator(".flicker").click()
    assert page.locator(".stage.flickering").count() == 0


def test_pairs_are_sorted_by_gain_or_loss(page: Any) -> None:
    names = page.locator(".pair > summary")
    assert [text[:5] for text in names.all_inner_texts()] == ["s/007", "s/003"]
    page.get_by_role("button", name="Largest loss first").click()
    assert [text[:5] for text in names.all_inner_texts()] == ["s/003", "s/007"]


PIXELS = """(figure) => {
  const canvas = document.querySelectorAll(".chart")[figure].querySelector("canvas");
  const surface = new OffscreenCanvas(canvas.width, canvas.height);
  const copy = surface.getContext("2d", { willReadFrequently: true });
  copy.drawImage(canvas, 0, 0);
  return copy.getImageData(0, 0, canvas.width, canvas.height);
}"""
INK = f"""([figure, color]) => {{
  const {{ data, width }} = ({PIXELS})(figure);
  const wanted = getComputedStyle(document.documentElement).getPropertyValue(`--c${{color}}`).trim();
  const parts = [1, 3, 5].map((at) => parseInt(wanted.slice(at, at + 2), 16));
  const marked = [];
  for (let i = 0; i < data.length; i += 4) {{
    const apart = parts.reduce((sum, part, channel) => sum + Math.abs(data[i + channel] - part), 0);
    if (apart < 24 && data[i + 3] > 200) marked.push((i / 4) % width, Math.floor(i / 4 / width));
  }}
  return marked;
}}"""


def ink(page: Any, figure: int, color: int) -> np.ndarray:
    """Return the (x, y) pixels of a chart's canvas that have exactly a variant's color."""
    return np.reshape(page.evaluate(INK, [figure, color]), (-1, 2))


def titled(page: Any, title: str) -> int:
    """Return the index of the last chart with this title. Training charts follow validation charts."""
    names = page.locator(".chart").evaluate_all("figures => figures.map((f) => f.ariaLabel)")
    return int(len(names) - 1 - names[::-1].index(title))


def scale(page: Any, figure: int, axis: str) -> tuple[float, float]:
    found = page.evaluate(f"(({{min, max}}) => [min, max])(charts[{figure}].plot.scales.{axis})")
    return found[0], found[1]


@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_every_curve_is_drawn_where_its_values_are(browser: Any, report: Path, scheme: str) -> None:
    for page in opened(browser, report, scheme=scheme):
        for figure in range(page.locator(".chart").count()):
            assert len(ink(page, figure, 1)) > 100, figure
        epe = titled(page, "EPE on world-val by iteration over iteration")
        for color in (0, 1):  # Both curves fall, and base has the larger error. Canvas y points down.
            left, right = (part[:, 1].mean() for part in split_in_x(ink(page, epe, color)))
            assert left < right
        assert ink(page, epe, 0)[:, 1].min() < ink(page, epe, 1)[:, 1].min()


def split_in_x(points: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
    middle = (points[:, 0].min() + points[:, 0].max()) / 2
    return points[points[:, 0] < middle], points[points[:, 0] >= middle]


@pytest.mark.slow
def test_without_scripts_tables_hold_the_numbers_of_the_curves(browser: Any, marked_report: Path) -> None:
    context = browser.new_context(java_script_enabled=False)
    page = context.new_page()
    page.goto(marked_report.as_uri())
    assert page.locator(".chart table:visible").count() == page.locator(".chart").count() > 8
    rows = page.locator(".chart").first.locator("tr").all_inner_texts()
    assert rows[0].split() == ["step", "100", "200", "300", "400"]
    assert rows[4].split() == ["base", "mean", "of", "3", "5.01", "4.01", "3.01", "2.01"]
    assert "300: v1 seed 1: diverged from here" in rows[-1]
    context.close()


@pytest.mark.slow
def test_curves_are_read_and_looked_at_closely(page: Any) -> None:
    chart = page.locator(".chart").first
    chart.scroll_into_view_if_needed()
    box = chart.locator(".u-over").bounding_box()
    at = [box["x"] + share * box["width"] for share in (0.05, 0.34, 0.7)]
    middle = box["y"] + box["height"] / 2
    page.mouse.move(at[1], middle)
    tip = chart.locator(".tip").inner_text()
    assert "step 200" in tip
    assert "base mean of 3" in tip
    assert "4.01 (4.00 to 4.02)" in tip
    before, low_before = scale(page, 0, "x"), scale(page, 0, "y")[0]
    drawn = ink(page, 0, 1)
    page.mouse.move(at[0], middle)
    page.mouse.down()
    page.mouse.move(at[2], middle, steps=4)
    page.mouse.up()
    assert scale(page, 0, "x") == pytest.approx((115, 310), abs=3)
    assert scale(page, 0, "y")[0] > low_before + 0.5
    assert not np.array_equal(ink(page, 0, 1), drawn)
    assert page.get_by_role("button", name="Reset zoom").is_enabled()
    page.get_by_role("button", name="Reset zoom").click()
    assert scale(page, 0, "x") == before == (100, 400)
    assert page.get_by_role("button", name="Reset zoom").is_disabled()
    page.mouse.move(0, 0)
    assert chart.locator(".tip").is_hidden()


def test_the_keyboard_reaches_charts_and_cells(page: Any) -> None:
    chart = page.locator(".chart").first
    chart.focus()
    page.keyboard.press("ArrowRight")
    page.keyboard.press("ArrowRight")
    assert "step 200" in chart.locator(".tip").inner_text()
    page.keyboard.press("+")
    page.keyboard.press("Escape")
    cell = page.locator(".strata td[data-tip]").first
    cell.focus()
    assert "over 3 seeds" in page.locator(".bubble").inner_text()


def test_smoothing_and_picking_out_a_variant(page: Any) -> None:
    training = titled(page, "total_loss over step")
    raw = ink(page, training, 1)
    page.get_by_role("button", name="Smoothed").click()
    assert not np.array_equal(ink(page, training, 1), raw)
    page.get_by_role("button", name="Smoothed").click()
    assert np.array_equal(ink(page, training, 1), raw)
    assert len(ink(page, training, 0)) > 100
    page.locator(".legend button[data-variant='1']").click()
    assert len(ink(page, training, 0)) == 0
    assert len(ink(page, training, 1)) > 100
    page.locator(".legend button[data-variant='1']").click()
    assert len(ink(page, training, 0)) > 100


def test_losses_over_a_decade_have_a_logarithmic_axis(page: Any) -> None:
    training = titled(page, "total_loss over step")
    low, high = scale(page, training, "y")
    assert 1 < low < 2
    ys = ink(page, training, 1)[:, 1]
    half_way = page.evaluate(f"charts[{training}].plot.valToPos({(low * high) ** 0.5}, 'y', true)")
    top, height = page.evaluate(f"(({{top, height}}) => [top, height])(charts[{training}].plot.bbox)")
    assert half_way == pytest.approx(top + height / 2, abs=2)
    assert ys.min() < half_way < ys.max()


def test_bands_lie_around_means_of_seeds(page: Any) -> None:
    series = page.evaluate("charts[0].plot.data.map((column) => column[1])")
    edges = page.evaluate("charts[0].plot.bands.map((band) => band.series)")
    assert len(edges) == 2
    for upper, lower in edges:
        mean = lower + 1
        seeds = series[upper - 3 : upper]
        assert (series[lower], series[upper]) == (min(seeds), max(seeds))
        assert series[mean] == pytest.approx(sum(seeds) / 3)
    figure = titled(page, "world-val-1px over step")
    pale = "(part, i) => i % 4 == 3 && part > 30 && part < 50"
    light = f"(figure) => ({PIXELS})(figure).data.filter({pale}).length"
    with_bands = page.evaluate(light, figure)
    page.evaluate(f"charts[{figure}].plot.bands.length = 0; charts[{figure}].plot.redraw()")
    assert with_bands > page.evaluate(light, figure) + 50


@pytest.mark.slow
def test_a_run_that_went_wrong_is_shown_with_the_place(page: Any, marked_report: Path) -> None:
    page.goto(marked_report.as_uri())
    rows = [" ".join(row.split()) for row in page.locator("#health > div tbody tr").all_inner_texts()]
    assert len(rows) == 6
    assert rows[4] == "v1-seed1 diverged 400 of 400 300 Cause: gradient conflict. <cosine> -0.4"
    assert rows[5] == "v1-seed2 healthy 400 of 400 - -"
    assert marks_of(page) > 4
    page.evaluate("charts[0].pickOut(2)")  # This fades both variants, but not the marker.
    (at,) = np.unique(ink(page, 0, 1)[:, 0].round(-1))
    assert at == pytest.approx(page.evaluate("charts[0].plot.valToPos(300, 'x', true)"), abs=6)
    page.locator(".chart").first.focus()
    for _ in range(3):
        page.keyboard.press("ArrowRight")
    assert "v1 seed 1: diverged from here" in page.locator(".chart .tip").first.inner_text()


def marks_of(page: Any) -> int:
    return int(page.evaluate("charts.filter((chart) => chart.marks.length).length"))


@pytest.mark.slow
@pytest.mark.parametrize(("width", "scheme"), [(1440, "light"), (390, "dark")])
def test_the_page_of_a_diagnosis(browser: Any, tmp_path: Path, width: int, scheme: str) -> None:
    pulses = set_from(pulse({"epe_px": 8.0, "first_epe_px": 8.0}), rate_ratio=30.0)
    pulses[-1]["flow_loss"] = None
    bad = write_run(tmp_path / f"a-{'long-' * 20}<i>name", pulses=pulses, healths=health(moved=30))
    good = write_run(tmp_path / "good", pulses=pulse(noise=1), healths=health())
    write_diagnosis(diagnose(bad, good), tmp_path / "diagnosis.html")
    for page in opened(browser, tmp_path / "diagnosis.html", width, scheme):
        assert page.evaluate("document.documentElement.scrollWidth") == width
        assert page.locator("h1").inner_text() == bad.name
        assert page.locator(".chart").count() == marks_of(page) == 6
        assert all(len(ink(page, figure, 0)) > 20 for figure in range(6))
        command = page.locator(".verdict .command")
        assert command.inner_text().startswith("semraft diagnose ")
        command.click()  # One click selects the whole command.
        assert page.evaluate("getSelection().toString()") == command.inner_text()
        chart = page.locator(".chart").nth(1)
        chart.focus()
        page.keyboard.press("ArrowRight")
        assert "good" in chart.locator(".tip").inner_text()
