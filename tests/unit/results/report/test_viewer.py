"""`semraft view` of a study, a folder of runs, and a folder of flow files."""

import io
import json
import os
from http.client import HTTPConnection

import cv2
import numpy as np
import pytest
import werkzeug.utils

import semraft
from semraft.cli.main import run
from semraft.data.files.formats import write_flow
from semraft.results.report.report import write_report
from semraft.results.report.shown_files import draw_file
from semraft.results.report.viewer import LIVE_REPORT, Pages, make_server
from semraft.storage.checksums import is_truncated
from semraft.storage.pages.page import render_message
from tests.systems import needs_symlinks
from tests.unit.results.analysis.fake_runs import make_run, make_study
from tests.unit.results.analysis.page import Page
from tests.unit.results.browsing import serving


def get(site, address, **headers):
    connection = HTTPConnection(site.removeprefix("http://"))
    try:
        connection.request("GET", address, headers=headers)
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()


def shown(folder, address="/"):
    return Page(Pages(folder).current(address))


@pytest.mark.extended
def test_a_folder_of_runs_shows_their_report(tmp_path):
    pages = Pages(tmp_path)
    assert "no runs" in pages.current()
    make_run(tmp_path / "base-seed0")
    make_run(tmp_path / "v1-seed0", "world-semantic-v1")
    assert Page(pages.current()).summary["against"] == {"v1": "base"}
    cv2.imwrite(str(tmp_path / "frame.png"), np.zeros((4, 4, 3), np.uint8))
    assert ("a", {"href": LIVE_REPORT}) in shown(tmp_path).tags
    assert shown(tmp_path, LIVE_REPORT).summary["against"] == {"v1": "base"}


@pytest.mark.extended
def test_a_study_is_shown_before_and_after_its_runs_finish(tmp_path):
    running = make_study(tmp_path / "a", {"base": (0.0,), "v1": (-0.3,)}, steps=(100, 200), validated=())
    assert ("h3", "Training") in shown(running).outline
    finished = make_study(tmp_path / "b", {"base": (0.0,), "v1": (-0.3,)})
    described = json.loads((finished / "study.json").read_text("utf-8"))
    (finished / "study.json").write_text(json.dumps(described | {"question": "Does V1 help?"}))
    assert shown(finished).outline[0] == ("h1", "Does V1 help?")


@pytest.mark.parametrize(
    ("name", "encoding"),
    [("a.flo", None), ("a.npy", None), ("a.npz", None), ("a.png", "kitti"), ("a.png", "virtual-kitti")],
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
    content, kind = draw_file(tmp_path / name, "flow")
    image = cv2.imdecode(np.frombuffer(content, np.uint8), cv2.IMREAD_COLOR)[..., ::-1].astype(int)
    assert kind == "image/png"
    assert image[5, 5] == pytest.approx((255, 0, 0), abs=5)
    assert image[5, 30] == pytest.approx((0, 209, 255), abs=15)
    with serving(tmp_path) as site:
        assert get(site, f"/{name}") == (200, content)
        assert get(site, "/photo.png") == (200, (tmp_path / "photo.png").read_bytes())


def test_a_corrupt_flow_file_shows_the_reason(tmp_path):
    (tmp_path / "cut.flo").write_bytes(b"PIEH")
    content, kind = draw_file(tmp_path / "cut.flo", "flow")
    assert (kind, b"cut.flo" in content) == ("image/svg+xml", True)


def test_the_page_follows_old_files_that_are_copied_in_or_deleted(tmp_path):
    flow = np.zeros((4, 4, 2), np.float32)
    write_flow(tmp_path / "recent.flo", flow)
    pages = Pages(tmp_path)
    assert "recent.flo" in pages.current()
    write_flow(tmp_path / "copied.flo", flow)
    os.utime(tmp_path / "copied.flo", (1e9, 1e9))
    assert "copied.flo" in pages.current()
    (tmp_path / "copied.flo").unlink()
    assert "copied.flo" not in pages.current()


def test_a_page_is_rendered_again_only_after_a_change(tmp_path):
    pages = Pages(tmp_path)
    first = pages.current()
    assert pages.current() is first
    (tmp_path / "notes.txt").touch()
    assert pages.current() is not first


def test_only_the_pictures_and_pages_inside_the_folder_are_served(tmp_path, capfd):
    folder = tmp_path / "flow"
    (folder / "scene").mkdir(parents=True)
    for path in (folder / "scene" / "a b_flow.png", tmp_path / "secret.png"):
        cv2.imwrite(str(path), np.zeros((4, 4, 3), np.uint8))
    private = ("notes.txt", "mine.html", "summary.json", "diagnosis.html")
    for name in private:
        (folder / name).write_text("private")
    make_run(tmp_path / "outside")
    outside = ("../secret.png", "%2e%2e/secret.png", "..%5Csecret.png", "../outside/diagnosis.html")
    wrong = ("scene", "gone.png", "a%00.png", "%ff.png", "x" * 5000, (tmp_path / "secret.png").as_posix())
    with serving(folder) as site:
        status, page = get(site, "/")
        assert (status, b"scene/a%20b_flow.png" in page, b"notes.txt" in page) == (200, True, False)
        assert get(site, "/scene/a%20b_flow.png")[0] == 200
        for name in (*private, *outside, *wrong):
            status, page = get(site, f"/{name}")
            assert (status, b'<a href="/">' in page) == (404, True), name
        assert get(site, "/", Host="elsewhere.example")[0] == 403
        assert get(site, "/", Host="localhost")[0] == 200  # A browser omits port 80 from the header.
    assert capfd.readouterr().err == ""


@needs_symlinks
def test_no_link_leads_out_of_the_folder(tmp_path):
    (tmp_path / "flow").mkdir()
    (tmp_path / "secret.png").write_bytes(b"secret")
    (tmp_path / "flow" / "link.png").symlink_to(tmp_path / "secret.png")
    (tmp_path / "flow" / "run").symlink_to(make_run(tmp_path / "outside"))
    with serving(tmp_path / "flow") as site:
        assert [get(site, address)[0] for address in ("/link.png", "/run/diagnosis.html")] == [404, 404]


def test_ranges_of_a_file_are_served(tmp_path):
    (tmp_path / "a.mp4").write_bytes(bytes(range(100)))
    with serving(tmp_path) as site:
        assert get(site, "/a.mp4", Range="bytes=10-12") == (206, bytes([10, 11, 12]))
        assert get(site, "/a.mp4", Range="bytes=-2") == (206, bytes([98, 99]))
        assert get(site, "/a.mp4", Range="bytes=100-")[0] == 416


def test_seeking_reads_only_the_requested_range(tmp_path, monkeypatch):
    (tmp_path / "a.mp4").write_bytes(bytes(2**22))
    sizes = []

    class CountingFile(io.FileIO):
        def read(self, size=-1):
            sizes.append(len(content := super().read(size)))
            return content

    monkeypatch.setattr(werkzeug.utils, "open", CountingFile, raising=False)
    with serving(tmp_path) as site:
        assert get(site, "/a.mp4", Range=f"bytes={2**21}-{2**21 + 999}") == (206, bytes(1000))
    assert 1000 <= sum(sizes) <= 2**16


def write_results(folder, *names):
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(f"{name}\n".encode())


def test_the_gallery_shows_the_video_first_and_each_current_pair_once(tmp_path):
    current = ["z.mp4", "a_pairs.csv", "a_1_flow.png", "a_1_moving.png", "a_2.flo"]
    hidden = [".semraft-earlier/a_0_flow.png", ".semraft-jobs/key/part_0.mp4", ".a_3.flo"]
    write_results(tmp_path, *current, *hidden, "a_1.flo", "notes.csv")
    for name in ("a_1_kitti.png", "a_2_kitti.png", "a_2.npy"):
        write_flow(tmp_path / name, np.zeros((4, 4, 2), np.float32), encoding="kitti")
    addresses = (tag.get("src") or tag.get("href") or "" for _, tag in shown(tmp_path).tags)
    assert [address[1:].partition("?")[0] for address in addresses if address[:1] == "/"] == current
    with serving(tmp_path) as site:
        assert get(site, "/a_pairs.csv") == (200, b"a_pairs.csv\n")
        assert get(site, "/notes.csv")[0] == 404


def test_the_page_changes_when_an_image_is_replaced(tmp_path):
    write_results(tmp_path, "a_flow.png")
    pages = Pages(tmp_path)
    first = pages.current()
    os.utime(tmp_path / "a_flow.png", (1e9, 1e9))
    assert pages.current() != first


def test_a_busy_port_is_named_with_its_option(tmp_path, capsys):
    with make_server(tmp_path, 0) as server:
        host, port = server.server_address
        assert host == "127.0.0.1"
        assert run(["view", str(tmp_path), "--port", str(port)]) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert f"port {port}" in line
    assert "--port 0" in line


@pytest.mark.extended
def test_a_study_serves_its_stored_pages_but_no_outdated_diagnosis(tmp_path):
    study = make_study(tmp_path, {"base": (0.0,), "v1": (-0.3,)})
    write_report([study], study / "report.html")
    diagnosis = study / "runs" / "v1-seed0" / "diagnosis.html"
    diagnosis.write_text("<title>semraft: stored</title>")
    with serving(study) as site:
        assert get(site, "/summary.json") == (200, (study / "summary.json").read_bytes())
        assert b"semraft: stored" in get(site, "/runs/v1-seed0/diagnosis.html")[1]
        (study / "report.html").write_text("<title>semraft: kept</title><body></body>")
        assert b'kept</title><body><nav><a href="/">' in get(site, "/report.html")[1]
        assert get(site, "/runs/v1-seed0/config.json")[0] == 404
        os.utime(diagnosis, (1e9, 1e9))
        assert b"diagnosis of v1-seed0" in get(site, "/runs/v1-seed0/diagnosis.html")[1]


def write_any(path):
    """Write an intact file of the format that its name states."""
    noise = np.random.default_rng(0).integers(0, 256, (32, 48, 3), np.uint8)
    if path.suffix in (".mp4", ".webm"):
        with semraft.Overlay(path, 10, 1.0) as overlay:
            for _ in range(3):
                overlay.append(noise)
    elif path.suffix in (".html", ".csv"):
        path.write_text(
            render_message("a", "b") if path.suffix == ".html" else "frame,speed,turn\n1,23.5,0\n", "utf-8"
        )
    elif path.suffix == ".json":
        path.write_text(json.dumps({"settings": {"fast": True}, "pairs": 3}), "utf-8")
    elif path.name.endswith((".jpg", "_flow.png")):
        cv2.imwrite(str(path), noise)
    else:
        write_flow(path, noise[..., :2].astype(np.float32), encoding="kitti")


@pytest.mark.parametrize("kept_frac", [0, 0.5, 0.9])
@pytest.mark.parametrize(
    "ending",
    [
        *("_flow.png", "_kitti.png", ".flo", ".pfm", ".npy", ".npz", ".jpg"),
        *(".mp4", ".webm", "_report.html", "_pairs.csv", "_settings.json", ".flo5"),
    ],
)
def test_the_page_names_a_file_only_if_it_is_truncated(tmp_path, ending, kept_frac, capfd):
    if ending == ".flo5":
        pytest.importorskip("h5py")
    write_any(path := tmp_path / f"a{ending}")
    assert "truncated" not in shown(tmp_path).text
    os.truncate(path, int(kept_frac * path.stat().st_size))
    assert f"a{ending} is truncated" in shown(tmp_path).text
    assert capfd.readouterr().err == ""


def test_a_cut_file_is_named_at_its_sample_which_shows_an_intact_one(tmp_path):
    for name in ("a_flow.png", "a.flo", "b_flow.png", "b.flo", "c_flow.png"):
        write_any(tmp_path / name)
    for name in ("a_flow.png", "b.flo"):
        os.truncate(tmp_path / name, 100)
    text = shown(tmp_path).text.partition("no valid flow")[2]
    order = ["a.flo", "a_flow.png is truncated", "b_flow.png", "b.flo is truncated", "c_flow.png"]
    assert sorted(order, key=text.index) == order


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("a_pairs.csv", b"frame,speed\r\n1,23.5\r\n2,"),
        ("a_pairs.csv", b'frame;note\n1;"a; b"\n2;c'),
        ("a_trajectory.txt", b"0 1.5 2\n1 1.5 2"),
        ("metrics.jsonl", b'{"step": 1}\n{"step": 2}'),
    ],
)
def test_a_file_that_only_lacks_its_last_line_break_is_whole(tmp_path, name, content):
    (tmp_path / name).write_bytes(content)
    assert not is_truncated(tmp_path / name)
    (tmp_path / name).write_bytes(content[: content.rindex(b"\n") + 2])
    assert is_truncated(tmp_path / name)


def test_a_cut_signature_and_a_cut_fragment_are_noticed(tmp_path):
    (tmp_path / "a.png").write_bytes(b"\x89PN")
    boxes = b"".join(
        (24).to_bytes(4) + name + bytes(16) for name in (b"ftyp", b"moov", *[b"moof", b"mdat"] * 2)
    )
    (tmp_path / "whole.mp4").write_bytes(boxes)
    (tmp_path / "cut.mp4").write_bytes(boxes[:-5])
    assert [is_truncated(tmp_path / name) for name in ("a.png", "cut.mp4", "whole.mp4")] == [
        True,
        True,
        False,
    ]


def test_bytes_after_the_end_of_an_image_are_no_damage(tmp_path):
    write_any(path := tmp_path / "a.jpg")
    path.write_bytes(path.read_bytes() + bytes(1000))
    assert not is_truncated(path)


def test_the_viewer_does_not_serve_any_truncated_page_as_a_whole_one(tmp_path):
    write_any(path := tmp_path / "a_report.html")
    os.truncate(path, path.stat().st_size // 2)
    with serving(tmp_path) as site:
        assert b"is truncated" in get(site, "/a_report.html")[1]


def test_a_depth_is_drawn_and_other_arrays_are_omitted(tmp_path):
    depth = np.tile(np.linspace(2, 50, 40, dtype=np.float32), (20, 1))
    depth[0] = np.nan
    np.save(tmp_path / "a_depth.npy", depth)
    np.save(tmp_path / "matrix.npy", np.eye(3))
    np.save(tmp_path / "objects.npy", np.array([{}]))
    np.savez(tmp_path / "camera.npz", matrix=np.eye(3), distortion=np.zeros(5))
    assert [tag["data-name"] for name, tag in shown(tmp_path).tags if name == "figure"] == ["a_depth.npy"]
    with serving(tmp_path) as site:
        image = cv2.imdecode(np.frombuffer(get(site, "/a_depth.npy")[1], np.uint8), cv2.IMREAD_GRAYSCALE)
        assert get(site, "/camera.npz")[0] == 404
    assert image[0, 20] == 0 < image[5, 0] < image[5, 20] < image[5, 39]


def test_the_files_of_a_datasets_sample_stand_together(tmp_path):
    kinds = {"flow": ".npz", "img": ".jpg", "cls": ".jpg"}
    names = [f"train/{kind}/{scene}/1{suffix}" for scene in "ab" for kind, suffix in kinds.items()]
    for name in names:
        (tmp_path / name).parent.mkdir(parents=True)
        write_any(tmp_path / name)
    assert [tag["data-name"] for name, tag in shown(tmp_path).tags if name == "figure"] == names
