"""The page of a drive plays the overlay of its job in Chromium."""

import shutil
from contextlib import nullcontext

import pytest
from playwright.sync_api import expect

import semraft
from semraft.data.frames import Cut
from semraft.inference.writers.tables import PairFacts
from tests.unit.data.frames.clips import write_clip
from tests.unit.inference.jobs.drives import drive_frames
from tests.unit.inference.writers.drive_rows import encounter, make_rows, write, write_video
from tests.unit.results.browsing import opened, serving

pytestmark = [pytest.mark.extended, pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")]

SOUGHT_TIME = """async (video) => {
  if (video.seeking) await new Promise((resolve) => (video.onseeked = resolve));
  return video.currentTime;
}"""


@pytest.fixture(scope="module")
def moved(tmp_path_factory):
    """The moved results of a range of frames with a stop at 0.4 s. The overlay lay outside and is gone."""
    home = tmp_path_factory.mktemp("drive")
    clip = write_clip(home / "a #1.mp4", drive_frames(), times_ms=range(0, 600, 100))
    with pytest.MonkeyPatch.context() as patch:
        status = property(lambda facts: "standing" if facts.frame >= 3 else "driving")
        patch.setattr(PairFacts, "status", status)
        options = {"formats": ["pairs", "report"], "overlay": home / "flow.mp4", "cut": Cut(1), "fast": True}
        semraft.predict_files(semraft.load(), clip, home / "out", **options)
    (home / "flow.mp4").unlink()
    return shutil.move(home / "out", tmp_path_factory.mktemp("elsewhere") / "moved")


def read_time(page):
    return page.locator("video").evaluate(SOUGHT_TIME)


def wait_for_video(page):
    expect(page.locator("video")).to_have_js_property("readyState", 4)


@pytest.mark.parametrize(("is_served", "width"), [(False, 1280), (True, 390)])
def test_a_click_on_a_stop_shows_it_and_a_table_is_downloaded(browser, moved, is_served, width):
    with serving(moved) if is_served else nullcontext(moved / "a #1_report.html") as address:
        for page in opened(browser, address, width, height=700):
            if is_served:
                page.get_by_role("link", name="a #1").click()
            wait_for_video(page)
            expect(page.locator("#stops td")).to_have_text(["0:00.2", "0:00.4", "0.20 s", "0:00.3"])
            page.locator("#stops a").first.click()
            assert read_time(page) == pytest.approx(0.2, abs=0.01)
            with page.expect_download() as download:
                page.get_by_role("link", name="a #1_pairs.csv").click()
            assert download.value.suggested_filename == "a #1_pairs.csv"
            assert download.value.path().read_bytes() == (moved / "a #1_pairs.csv").read_bytes()
            expect(page.locator("video")).to_be_in_viewport(ratio=1)
            assert page.evaluate("document.documentElement.scrollWidth") == width


def test_the_chart_the_timeline_and_an_encounter_lead_to_their_moments(browser, tmp_path):
    rows = make_rows(41)
    rows["time"] += 8.7
    video = write_video(tmp_path / "a.webm", len(rows))
    write(tmp_path / "a_report.html", rows, encounters=[encounter(12)], video=video)
    for page in opened(browser, tmp_path / "a_report.html"):
        wait_for_video(page)
        for key in ("ArrowRight", "ArrowRight", "Enter"):
            page.locator(".chart").press(key)
        assert read_time(page) == pytest.approx(0.1, abs=0.01)
        for selector, time_s in (
            (".u-over", 2.0),
            (".encounters label", 1.2),
            (".timeline", 2.05),
            (".mark", 1.2),
        ):
            page.locator(selector).click()
            assert read_time(page) == pytest.approx(time_s, abs=0.02)


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_page_without_its_video_shows_a_picture(browser, tmp_path, is_replaced):
    video = write_video(tmp_path / "a.webm", 9)
    write(
        tmp_path / "a_report.html", make_rows(9), encounters=[encounter(3)], video=video, overlay=(3, b"jpeg")
    )
    (tmp_path / "a.webm").unlink()
    if is_replaced:
        write_video(tmp_path / "a.webm", 20)
    with browser.new_page() as page:
        page.goto((tmp_path / "a_report.html").as_uri())
        expect(page.get_by_text("a.webm is missing")).to_be_visible()
        expect(page.locator("video")).to_be_hidden()
        expect(page.locator("a[href^='a.webm']")).to_have_count(0)
