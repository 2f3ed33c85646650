"""A repeated job gives the result of a fresh folder, and a refused job changes nothing."""

from argparse import Namespace
from uuid import uuid4

import numpy as np
import pytest
import torch
from PIL import Image

import semraft
from semraft.data.files.masks import write_mask
from semraft.data.frames import Cut
from semraft.inference.stream.options import read_fixed_mask
from semraft.storage.output_folder import OutputFolder
from semraft.storage.table_rows import read_table
from tests.unit.data.frames.clips import frame, write_clip
from tests.unit.inference.jobs.drives import write_folder
from tests.unit.inference.jobs.jobs import Shift, contents, predict_plain

pytestmark = pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
CELL = """
import torch
PX = {constant}
def offset():
    return {helper}
class Cell(torch.nn.Module):
    def forward(self, image1, image2, num_updates=1):
        return [0 * image1[:, :2] + PX + offset() + {literal}]
"""


class Configured(torch.nn.Module):
    def __init__(self, fixed=0, listed=0, named=0, buffered=0):
        super().__init__()
        self.fixed = (fixed,)
        self.listed = [listed]
        self.args = Namespace(px=named, **{uuid4().hex: 1})
        self.register_buffer("buffered", torch.tensor(float(buffered)), persistent=False)

    def forward(self, image1, image2, num_updates=1):
        return [0 * image1[:, :2] + self.fixed[0] + self.listed[0] + self.args.px + self.buffered]


def from_notebook(constant=0, helper=0, literal=0):
    cell = {"__name__": "notebook"}
    exec(CELL.format(constant=constant, helper=helper, literal=literal), cell)
    return cell["Cell"]()


def with_hook(px):
    network = Configured()
    network.register_forward_hook(lambda module, inputs, flows: [flows[0] + px])
    return network


@pytest.fixture
def frames(tmp_path):
    return write_folder(tmp_path / "in", [frame(number) for number in range(3)])


@pytest.fixture
def hood():
    return np.indices(frame(0).shape[:2])[0] > 50


@pytest.mark.parametrize(
    ("build", "name"),
    [
        *((Configured, name) for name in ("fixed", "listed", "named", "buffered")),
        *((from_notebook, name) for name in ("constant", "helper", "literal")),
        (with_hook, "px"),
    ],
)
@pytest.mark.extended
def test_a_network_that_differs_in_more_than_its_weights_is_run_again(frames, tmp_path, build, name):
    file = tmp_path / "out/f1.npy"
    for px in (1, 2):
        predict_plain(build(**{name: px}), frames, file.parent, formats=["npy"])
        assert np.load(file).mean() == px
    file.write_bytes(b"kept")
    predict_plain(build(**{name: 2}), frames, file.parent, formats=["npy"])
    assert file.read_bytes() == b"kept"


def test_a_network_that_logs_its_calls_stays_the_same(frames, tmp_path):
    network = Shift()
    for _ in range(2):
        predict_plain(network, frames, tmp_path / "out", formats=["npy"])
    assert len(network.calls) == 2


@pytest.mark.extended
def test_a_calibration_beside_the_frames_is_an_input(frames, tmp_path):
    frames = frames.rename(tmp_path / "image_0")
    table = tmp_path / "out/image_0_report.html"
    semraft.predict_files(Shift(), frames, table.parent, formats=["report"], fast=True)
    before = table.read_bytes()
    (tmp_path / "calib.txt").write_text("P0: 300 0 47.5 0 0 300 31.5 0 0 0 1 0\n")
    for out in (table.parent, tmp_path / "fresh"):
        semraft.predict_files(Shift(), frames, out, formats=["report"], fast=True)
    assert table.read_bytes() == (tmp_path / "fresh" / table.name).read_bytes() != before


@pytest.mark.extended
def test_classes_that_another_network_has_replaced_are_written_again(frames, tmp_path):
    first, second = (semraft.raft_tiny().add_heads(["segmentation"], seed=seed) for seed in (0, 1))
    labels = []
    for network, inputs in ((first, frames), (second, frames / "f0.png"), (first, frames)):
        predict_plain(network, inputs, tmp_path / "out", num_updates=1)
        labels.append((tmp_path / "out/f0_labels.png").read_bytes())
    assert labels[2] == labels[0] != labels[1]


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ({"formats": ["flo"]}, "f1.flo"),
        ({"start": "previous"}, "initial flow"),
        ({"overlay": "missing/o.mp4"}, "missing"),
        ({"cut": Cut(every=-1)}, "every"),
        ({"mask": "out/f0_moving.png"}, "also an input"),
        ({"objects": "out"}, "also an input"),
    ],
)
def test_a_refused_job_leaves_the_earlier_results(frames, hood, tmp_path, monkeypatch, options, named):
    monkeypatch.chdir(tmp_path)
    semraft.predict_files(Shift(1.0), frames, "out", formats=["flo"] if "objects" in options else ["npy"])
    (tmp_path / "out/f1.flo").write_bytes(b"ground truth")
    for number in range(2):
        write_mask(OutputFolder(tmp_path / "out").claim(f"f{number}_moving.png"), hood)
    before = contents(tmp_path)
    with pytest.raises(ValueError, match=named):
        semraft.predict_files(Shift(2.0), frames, "out", **{"formats": ["npy"], **options})
    assert contents(tmp_path) == before


@pytest.mark.extended
def test_every_path_may_start_in_the_home_folder(frames, hood, tmp_path, monkeypatch):
    monkeypatch.chdir(frames)
    for name in ("HOME", "USERPROFILE"):
        monkeypatch.setenv(name, str(tmp_path))
    write_mask(tmp_path / "hood.png", hood)
    semraft.calibrate("~/in", "~/c.yaml", field_of_view=70)
    semraft.predict_files(Shift(), "~/in", "~/o", overlay="~/o/o.avi", mask="~/hood.png", camera="~/c.yaml")
    assert {"c.yaml", "o/f1.flo", "o/o.avi"} <= contents(tmp_path).keys()


@pytest.mark.parametrize("convert", [torch.from_numpy, Image.fromarray])
def test_a_mask_may_be_a_tensor_or_a_pillow_image(hood, convert):
    np.testing.assert_array_equal(read_fixed_mask(convert(hood)), hood)


def test_a_mask_is_turned_upright_like_the_frame_that_it_was_painted_on(tmp_path):
    hood = np.tri(8, 12, dtype=bool)
    exif = Image.Exif()
    exif[274] = 3
    Image.fromarray(np.uint8(255 * hood[::-1, ::-1])).save(tmp_path / "hood.jpg", exif=exif)
    np.testing.assert_array_equal(read_fixed_mask(tmp_path / "hood.jpg"), hood)


@pytest.mark.extended
def test_the_gaps_of_every_video_are_reported_and_each_has_its_own_overlay(tmp_path):
    (tmp_path / "in/a").mkdir(parents=True)
    images = [frame(number) for number in range(5)]
    write_clip(tmp_path / "in/a/b.mkv", images)
    write_clip(tmp_path / "in/a_b.mkv", images, times_ms=[0, 100, 200, 300, 700])
    with pytest.warns(semraft.SemraftWarning, match=r"a_b\.mkv: frames are missing"):
        semraft.predict_files(Shift(), tmp_path / "in", overlay=tmp_path / "o.avi")
    assert len(list(tmp_path.glob("*.avi"))) == 2


@pytest.mark.extended
def test_one_table_of_boxes_for_several_videos_is_rejected(tmp_path):
    videos = [write_clip(tmp_path / f"{name}.mp4", [frame(number) for number in range(3)]) for name in "ab"]
    (tmp_path / "labels").mkdir()
    (tmp_path / "labels/det.txt").write_text("".join(f"{n},1,10,10,20,20,1,-1,-1,-1\n" for n in (1, 2, 3)))
    for objects in (tmp_path / "labels", tmp_path / "labels/det.txt"):
        with pytest.raises(ValueError, match=r"same labels to .*a\.mp4 and .*b\.mp4"):
            semraft.predict_files(Shift(), videos, tmp_path / "out", objects=objects, fast=True)
    assert not (tmp_path / "out").exists()
    rows = "".join(
        f"{name}_00000{n}.png,{left},10,40,30\n" for name, left in (("a", 8), ("b", 16)) for n in (0, 1)
    )
    (tmp_path / "named.csv").write_text(f"filename,x1,y1,x2,y2\n{rows}")
    options = {"objects": tmp_path / "named.csv", "fast": True, "formats": ["objects"]}
    semraft.predict_files(Shift(), videos, tmp_path / "out", **options)
    assert [read_table(tmp_path / f"out/{name}_objects.csv")[0]["left"] for name in "ab"] == ["8", "16"]


def test_a_rejected_pair_has_no_moving_fraction(tmp_path):
    frames = write_folder(tmp_path / "in", [np.full((64, 96, 3), gray, np.uint8) for gray in (90, 120)])
    semraft.predict_files(Shift(), frames, tmp_path, formats=["pairs"])
    (row,) = read_table(tmp_path / "in_pairs.csv")
    assert (row["status"], row["moving_frac"]) == ("no texture", "")


def test_flow_that_is_not_finite_is_reported(frames, tmp_path):
    with pytest.warns(semraft.SemraftWarning, match="2 of 2 pairs have NaN"):
        predict_plain(Shift(np.nan), frames, tmp_path / "out", formats=["npy"])
