"""Photographs with an EXIF orientation. Pillow is the reference."""

import numpy as np
import pytest
from PIL import Image

import semraft
from semraft.cli.main import run
from semraft.data.frames import frame_pairs, single_frames
from semraft.inference.conversions import to_images
from tests.unit.data.files.photographs import save_photograph
from tests.unit.data.streets import FLOW, frame, save


def open_files(root, table):
    (root / "pairs.csv").write_text(table)
    (root / "classes.csv").write_text("id,name,common\n0,road,road")
    return semraft.open_dataset("files", root)


@pytest.mark.parametrize("suffix", ["jpg", "png", "webp"])
def test_inference_reads_every_orientation_upright(tmp_path, suffix):
    path = tmp_path / f"a.{suffix}"
    for orientation in range(10):
        upright = save_photograph(path, orientation).astype(int)
        for image in (*to_images("image", path), next(single_frames([path]).frames).image):
            np.testing.assert_allclose(image, upright, atol=3)  # JPEG decoders round differently.


def test_a_labeled_photograph_is_upright_in_a_dataset_and_its_pack(tmp_path):
    upright = save_photograph(tmp_path / "a.png", 6)
    save(tmp_path / "mask.png", 0 * upright[..., 0])
    np.testing.assert_array_equal(open_files(tmp_path, "image1,labels1\na.png,mask.png")[0].image1, upright)
    options = [
        "--dataset",
        "files",
        "--split",
        "train",
        "--images",
        "files",
        "--out",
        str(tmp_path / "pack"),
    ]
    assert run(["data", "pack", str(tmp_path), *options]) == 0
    np.testing.assert_array_equal(semraft.open_dataset("files", tmp_path / "pack")[0].image1, upright)


def test_a_mask_of_the_stored_size_keeps_the_stored_pixels(tmp_path):
    save_photograph(tmp_path / "a.png", 6)
    save(tmp_path / "mask.png", 0 * frame(0)[..., 0])
    with pytest.warns(semraft.SemraftWarning, match="EXIF"):
        sample = open_files(tmp_path, "image1,labels1\na.png,mask.png")[0]
    np.testing.assert_array_equal(sample.image1, frame(0))


def test_frames_with_flow_keep_the_stored_pixels(tmp_path):
    for name in "ab":
        save_photograph(tmp_path / f"{name}.png", 3)
    save(tmp_path / "a.flo", FLOW)
    dataset = open_files(tmp_path, "image1,image2,flow\na.png,b.png,a.flo")
    with pytest.warns(semraft.SemraftWarning, match="a.png has an EXIF.*another grid"):
        semraft.evaluate("zero", dataset)
    found = frame_pairs([tmp_path / "a.png", tmp_path / "b.png"])
    assert len(list(found.pairs)) == 1
    assert ["a.png is turned by its EXIF" in notice for notice in found.notices] == [True]
    sample = dataset[0]
    np.testing.assert_array_equal([sample.image1, sample.image2], [frame(0)] * 2)


@pytest.mark.parametrize("orientation", [2, 3, 4])
def test_a_turn_that_the_size_cannot_confirm_is_reported(tmp_path, capsys, orientation):
    upright = save_photograph(tmp_path / "a.png", orientation)
    save_photograph(tmp_path / "b.png", 1)
    save_photograph(tmp_path / "c.png", orientation)
    save(tmp_path / "mask.png", 0 * upright[..., 0])
    dataset = open_files(tmp_path, "image1,labels1\na.png,mask.png\nb.png,mask.png\nc.png,mask.png")
    with pytest.warns(semraft.SemraftWarning, match="a.png is turned by its EXIF"):
        np.testing.assert_array_equal(dataset[0].image1, upright)
    assert run(["data", "check", str(tmp_path), "--dataset", "files"]) == 0
    (warning,) = (line for line in capsys.readouterr().out.splitlines() if "EXIF" in line)
    assert [f"{name}.png" in warning for name in "abc"] == [True, False, True]


@pytest.mark.parametrize("exif", [b"Exif\0\0", b"Exif\0\0no TIFF data", b"Exif\0\0II*\0"])
def test_corrupt_exif_data_leaves_the_stored_pixels(tmp_path, exif):
    Image.fromarray(frame(0)).save(tmp_path / "a.jpg", exif=exif)
    stored = semraft.read_image(tmp_path / "a.jpg")
    np.testing.assert_array_equal(semraft.read_image(tmp_path / "a.jpg", upright=True), stored)
