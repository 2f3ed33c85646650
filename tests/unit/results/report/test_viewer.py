"""`semraft view` of a study, a folder of runs, and a folder of flow files."""

import json
import os

import cv2
import numpy as np
import pytest

from semraft.data.files.formats import write_flow
from semraft.results.report.gallery import file_for_browser
from semraft.results.report.viewer import REPORT, Pages
from tests.unit.results.analysis.fake_runs import make_run, make_study
from tests.unit.results.analysis.page import Page


def shown(folder, address="/"):
    return Page(Pages(folder).current(address).decode())


@pytest.mark.extended
def test_a_folder_of_runs_shows_their_report(tmp_path):
    pages = Pages(tmp_path)
    assert b"no runs" in pages.current()
    make_run(tmp_path / "base-seed0")
    make_run(tmp_path / "v1-seed0", "world-semantic-v1")
    assert Page(pages.current().decode()).summary["against"] == {"v1": "base"}
    cv2.imwrite(str(tmp_path / "frame.png"), np.zeros((4, 4, 3), np.uint8))
    assert ("a", {"href": REPORT}) in shown(tmp_path).tags
    assert shown(tmp_path, REPORT).summary["against"] == {"v1": "base"}


@pytest.mark.extended
def test_a_study_is_shown_before_and_after_its_runs_finish(tmp_path):
    running = make_study(tmp_path / "a", {"base": (0.0,), "v1": (-0.3,)}, steps=(100, 200), validated=())
    assert ("h3", "Training") in shown(running).outline
    finished = make_study(tmp_path / "b", {"base": (0.0,), "v1": (-0.3,)})
    described = json.loads((finished / "study.json").read_text("utf-8"))
    (finished / "study.json").write_text(json.dumps(described | {"question": "Does V1 help?"}))
    assert shown(finished).outline[0] == ("h1", "Does V1 help?")


@pytest.mark.parametrize(
    ("name", "encoding"), [("a.flo", None), ("a.png", "kitti"), ("a.png", "virtual-kitti")]
)
def test_flow_files_are_shown_as_color_images(tmp_path, name, encoding):
    flow = np.zeros((20, 40, 2), np.float32)
    flow[:, :20, 0], flow[:, 20:, 0] = 8, -8
    flow[:, :20, 1] = 0.05  # Just below the x axis, where the color wheel starts.
    write_flow(tmp_path / name, flow, encoding=encoding)
    cv2.imwrite(str(tmp_path / "photo.png"), np.full((4, 4, 3), 3000, np.uint16))
    page = shown(tmp_path)
    assert page.outline == [("h1", tmp_path.name), ("h2", "Flow"), ("h2", "Images")]
    assert page.text.index(name) < page.text.index("Images") < page.text.index("photo.png")
    content, kind = file_for_browser(Pages(tmp_path).file(f"/{name}"))
    image = cv2.imdecode(np.frombuffer(content, np.uint8), cv2.IMREAD_COLOR)[..., ::-1].astype(int)
    assert kind == "image/png"
    assert image[5, 5] == pytest.approx((255, 0, 0), abs=5)
    assert image[5, 30] == pytest.approx((0, 209, 255), abs=15)
    assert file_for_browser(tmp_path / "photo.png")[0] == (tmp_path / "photo.png").read_bytes()


def test_a_corrupt_flow_file_shows_the_reason(tmp_path):
    (tmp_path / "cut.flo").write_bytes(b"PIEH")
    content, kind = file_for_browser(tmp_path / "cut.flo")
    assert (kind, b"cut.flo" in content) == ("image/svg+xml", True)


def test_the_page_follows_old_files_that_are_copied_in_or_deleted(tmp_path):
    flow = np.zeros((4, 4, 2), np.float32)
    write_flow(tmp_path / "recent.flo", flow)
    pages = Pages(tmp_path)
    assert b"recent.flo" in pages.current()
    write_flow(tmp_path / "copied.flo", flow)
    os.utime(tmp_path / "copied.flo", (1e9, 1e9))
    assert b"copied.flo" in pages.current()
    (tmp_path / "copied.flo").unlink()
    assert b"copied.flo" not in pages.current()
