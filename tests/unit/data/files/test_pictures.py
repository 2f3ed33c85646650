"""Reading and writing images, id maps, color labels and masks."""

import struct
import zlib
from pathlib import Path

import cv2
import numpy as np
import pytest
from PIL import Image

from semraft import SemraftWarning
from semraft.data.files.masks import read_mask, write_mask
from semraft.data.files.pictures import (
    holds_ids,
    read_colors,
    read_dataset_image,
    read_ids,
    read_image,
    write_ids,
    write_image,
    write_palette,
)
from semraft.data.frames import frame_pairs
from semraft.inference.conversions import to_image_pairs
from semraft.sample import DamagedFile
from tests.unit.data.fake_trees import png16

HEIGHT, WIDTH = 7, 11


@pytest.fixture
def image(rng: np.random.Generator) -> np.ndarray:
    return rng.integers(0, 256, (HEIGHT, WIDTH, 3), dtype=np.uint8)


@pytest.fixture
def mask(rng: np.random.Generator) -> np.ndarray:
    return rng.random((HEIGHT, WIDTH)) > 0.3


# --- images


@pytest.mark.parametrize("suffix", ["png", "ppm", "PNG"])
def test_images_round_trip_exactly(tmp_path: Path, image: np.ndarray, suffix: str) -> None:
    write_image(tmp_path / f"a.{suffix}", image)
    np.testing.assert_array_equal(read_image(tmp_path / f"a.{suffix}"), image)


def test_images_are_rgb(tmp_path: Path) -> None:
    """A round trip would miss a reader and a writer that both swap the channels."""
    (tmp_path / "a.ppm").write_bytes(b"P6\n2 1\n255\n" + bytes([200, 100, 50, 7, 8, 9]))
    np.testing.assert_array_equal(read_image(tmp_path / "a.ppm"), [[(200, 100, 50), (7, 8, 9)]])
    write_image(tmp_path / "b.ppm", read_image(tmp_path / "a.ppm"))
    assert (tmp_path / "b.ppm").read_bytes().endswith(bytes([200, 100, 50, 7, 8, 9]))


def test_jpg_is_close(tmp_path: Path) -> None:
    ramp = np.linspace(10, 200, 64 * 96 * 3).reshape(64, 96, 3).astype(np.uint8)
    write_image(tmp_path / "a.jpg", ramp)
    assert np.abs(read_image(tmp_path / "a.jpg").astype(int) - ramp).mean() < 2


def test_grey_is_repeated_and_alpha_dropped(tmp_path: Path, image: np.ndarray) -> None:
    cv2.imwrite(str(tmp_path / "grey.png"), image[..., 0])
    cv2.imwrite(str(tmp_path / "alpha.png"), np.dstack([image[..., ::-1], image[..., 0]]))
    np.testing.assert_array_equal(read_image(tmp_path / "grey.png"), image[..., [0, 0, 0]])
    np.testing.assert_array_equal(read_image(tmp_path / "alpha.png"), image)


def test_one_16_bit_file_needs_its_bits_unless_it_uses_all(tmp_path: Path) -> None:
    path = png16(tmp_path / "a.png", 1000, 2000, 3000)
    for read in (read_image, lambda path: to_image_pairs(path, np.zeros((4, 4, 3), np.uint8))):
        with pytest.raises(ValueError, match=r"a\.png.*bits="):
            read(path)
    assert read_image(path, bits=12)[0, 0].tolist() == [62, 125, 187]
    path = png16(tmp_path / "b.png", 257, 2570, 25700)
    assert read_image(path)[0, 0].tolist() == [1, 10, 100]
    with pytest.raises(DamagedFile, match="has uint16 values"):
        read_dataset_image(path)


@pytest.mark.parametrize(("low", "high"), [(0, 2**16), (0, 2**12), (7000, 7400)])
def test_python_scales_the_16_bit_files_of_a_pair_as_a_command_does(low, high, tmp_path, rng):
    paths = tmp_path / "0.png", tmp_path / "1.png"
    for path, span in zip(paths, ((high - low) // 5, high - low), strict=True):
        cv2.imwrite(str(path), rng.integers(low, low + span, (16, 24), np.uint16))
    (expected,) = frame_pairs(tmp_path).pairs
    ((image1, image2),) = to_image_pairs(*paths)
    assert np.array_equal(image1, expected.image1)
    assert np.array_equal(image2, expected.image2)


def test_exif_orientation_does_not_turn_the_grid(tmp_path: Path) -> None:
    """Rotating the image would break its alignment with the flow and the labels."""
    write_image(tmp_path / "a.jpg", np.full((16, 24, 3), 90, np.uint8))
    plain = (tmp_path / "a.jpg").read_bytes()
    # Orientation 6 rotates by 90 degrees.
    tiff = b"MM\0*\0\0\0\x08" + struct.pack(">HHHIHHI", 1, 0x0112, 3, 1, 6, 0, 0)
    exif = b"Exif\0\0" + tiff
    segment = b"\xff\xe1" + struct.pack(">H", len(exif) + 2) + exif
    (tmp_path / "b.jpg").write_bytes(plain[:2] + segment + plain[2:])
    assert cv2.imread(str(tmp_path / "b.jpg")).shape == (24, 16, 3)
    assert read_image(tmp_path / "b.jpg").shape == (16, 24, 3)


# --- ids, colors and masks


def indexed_png(path: Path, ids: np.ndarray, depth: int, color_type: int, extra: bytes = b"") -> Path:
    """Write an indexed PNG file by the specification, with `depth` bits per pixel and a red palette."""

    def chunk(kind: bytes, body: bytes) -> bytes:
        return struct.pack(">I", len(body)) + kind + body + struct.pack(">I", zlib.crc32(kind + body))

    height, width = ids.shape
    bits = np.unpackbits(ids[..., None], axis=-1)[..., 8 - depth :].reshape(height, -1)
    rows = b"".join(b"\0" + np.packbits(row).tobytes() for row in bits)
    palette = chunk(b"PLTE", bytes([255, 0, 0]) * 2**depth) if color_type == 3 else b""
    head = chunk(b"IHDR", struct.pack(">IIBBBBB", width, height, depth, color_type, 0, 0, 0))
    tail = chunk(b"IDAT", zlib.compress(rows)) + chunk(b"IEND", b"")
    path.write_bytes(b"\x89PNG\r\n\x1a\n" + head + palette + extra + tail)
    return path


@pytest.mark.parametrize("depth", [1, 2, 4, 8])
@pytest.mark.parametrize("color_type", [0, 3])
def test_ids_are_what_is_stored(
    tmp_path: Path, rng: np.random.Generator, depth: int, color_type: int
) -> None:
    """OpenCV would expand a palette to colors and return a 1-bit 1 as 255."""
    ids = rng.integers(0, 2**depth, (HEIGHT, WIDTH), dtype=np.uint8)
    path = indexed_png(tmp_path / "a.png", ids, depth, color_type)
    assert holds_ids(path)
    got = read_ids(path)
    assert got.dtype == np.uint8
    np.testing.assert_array_equal(got, ids)
    np.testing.assert_array_equal(read_mask(path), ids != 0)


def test_a_palette_with_transparency_still_gives_ids(tmp_path: Path) -> None:
    ids = np.arange(6, dtype=np.uint8).reshape(2, 3)
    body = b"tRNS" + bytes([0, 3])  # In a gray PNG file, these two bytes would make the value 3 transparent.
    transparency = struct.pack(">I", 2) + body + struct.pack(">I", zlib.crc32(body))
    np.testing.assert_array_equal(read_ids(indexed_png(tmp_path / "a.png", ids, 8, 3, transparency)), ids)


def test_palette_round_trip_keeps_ids_and_colours(tmp_path: Path, rng: np.random.Generator) -> None:
    ids = rng.integers(0, 32, (HEIGHT, WIDTH), dtype=np.uint8)
    palette = rng.integers(0, 256, (32, 3), dtype=np.uint8)
    write_palette(tmp_path / "a.png", ids, palette)
    np.testing.assert_array_equal(read_ids(tmp_path / "a.png"), ids)
    np.testing.assert_array_equal(read_colors(tmp_path / "a.png"), palette[ids])


@pytest.mark.parametrize(
    ("dtype", "highest", "read_as"),
    [(np.uint8, 255, np.uint8), (np.uint16, 65535, np.int32), (np.int32, 65535, np.int32)],
)
def test_ids_round_trip(
    tmp_path: Path, rng: np.random.Generator, dtype: type, highest: int, read_as: type
) -> None:
    ids = rng.integers(0, highest, (HEIGHT, WIDTH), endpoint=True).astype(dtype)
    ids[0, :2] = 0, highest
    write_ids(tmp_path / "a.png", ids)
    got = read_ids(tmp_path / "a.png")
    assert got.dtype == read_as
    np.testing.assert_array_equal(got, ids)


@pytest.mark.parametrize("wrong", [-1, 65536])
def test_ids_beyond_16_bits_are_refused(tmp_path: Path, wrong: int) -> None:
    with pytest.raises(ValueError, match=r"0\.\.65535"):
        write_ids(tmp_path / "a.png", np.array([[3, wrong]], np.int32))


def test_color_and_id_labels_are_not_confused(tmp_path: Path, image: np.ndarray) -> None:
    write_image(tmp_path / "colors.png", image)
    write_ids(tmp_path / "ids.png", image[..., 0])
    assert not holds_ids(tmp_path / "colors.png")
    with pytest.raises(DamagedFile, match="expected ids"):
        read_ids(tmp_path / "colors.png")
    with pytest.raises(DamagedFile, match="8-bit grayscale"):
        read_colors(tmp_path / "ids.png")
    np.testing.assert_array_equal(read_colors(tmp_path / "colors.png"), image)


def test_label_colours_of_16_bits_are_refused(tmp_path: Path) -> None:
    with pytest.raises(DamagedFile, match="16-bit RGB"):
        read_colors(png16(tmp_path / "a.png", 1000, 2000, 3000))


def test_label_colours_are_not_read_from_lossy_files(tmp_path: Path, image: np.ndarray) -> None:
    write_image(tmp_path / "a.jpg", image)
    for reader in (read_colors, read_ids, read_mask):
        with pytest.raises(DamagedFile, match="PNG"):
            reader(tmp_path / "a.jpg")


def test_masks_round_trip_and_colour_masks_are_read(tmp_path: Path, mask: np.ndarray) -> None:
    write_mask(tmp_path / "a.png", mask)
    np.testing.assert_array_equal(read_mask(tmp_path / "a.png"), mask)
    assert set(np.unique(read_ids(tmp_path / "a.png"))) == {0, 255}
    for channel in range(3):
        colors = np.zeros((HEIGHT, WIDTH, 3), np.uint8)
        colors[mask, channel] = 9
        write_image(tmp_path / "b.png", colors)
        np.testing.assert_array_equal(read_mask(tmp_path / "b.png"), mask)


@pytest.mark.parametrize(
    ("background", "foreground"),
    [
        ((0, 0, 0, 255), (255, 0, 0, 255)),
        ((0, 0, 0, 255), (255, 255, 255, 255)),
        ((255, 0, 255, 0), (0, 9, 0, 255)),
        ((0, 0, 0, 0), (0, 0, 0, 255)),
    ],
)
@pytest.mark.parametrize("order", [(0, 1), (1, 0), (2, 1)])
def test_a_palette_of_a_mask_means_its_colors(tmp_path, mask, background, foreground, order) -> None:
    palette = np.tile(np.uint8(foreground), (3, 1))
    palette[order[0]] = background
    for truth in (mask, np.ones_like(mask), np.zeros_like(mask)):
        image = Image.fromarray(np.uint8(order)[1 * truth])
        image.putpalette(palette.tobytes(), "RGBA")
        image.save(tmp_path / "a.png")
        np.testing.assert_array_equal(read_mask(tmp_path / "a.png"), truth)


VIRIDIS = [[68, 1, 84], [253, 231, 37]]


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("palette", [VIRIDIS, [[255, 255, 255], [255, 0, 0], [0, 0, 255]]])
def test_a_palette_without_black_means_its_indices(palette, tmp_path: Path, mask: np.ndarray) -> None:
    for truth in (mask, np.ones_like(mask), np.zeros_like(mask)):
        write_palette(tmp_path / "a.png", np.uint8(truth), np.uint8(palette))
        np.testing.assert_array_equal(read_mask(tmp_path / "a.png"), truth)


def test_a_palette_whose_black_is_unused_means_its_indices_and_is_reported(tmp_path, mask) -> None:
    for truth in (mask, np.zeros_like(mask)):
        write_palette(tmp_path / "a.png", np.uint8(truth), np.uint8(VIRIDIS + 254 * [[0, 0, 0]]))
        with pytest.warns(SemraftWarning, match=r"a\.png.*first color"):
            np.testing.assert_array_equal(read_mask(tmp_path / "a.png"), truth)


def test_a_palette_of_one_color_sets_the_mask_and_is_reported_unless_it_is_white(tmp_path, recwarn) -> None:
    for color, notices in (([255, 255, 255], 0), (VIRIDIS[0], 1)):
        write_palette(tmp_path / "a.png", np.zeros((HEIGHT, WIDTH), np.uint8), np.uint8([color]))
        assert read_mask(tmp_path / "a.png").all()
        assert len(recwarn) == notices


# --- format-specific corruption (see also test_damaged_files.py)


def test_a_jpg_without_its_end_is_refused_whatever_opencv_does(tmp_path: Path, image: np.ndarray) -> None:
    """OpenCV 4.10 fills in the missing rows of a truncated JPEG file without an error."""
    path = tmp_path / "a.jpg"
    write_image(path, image)
    path.write_bytes(path.read_bytes()[:-2])
    with pytest.raises(DamagedFile, match=r"JPEG .* truncated"):
        read_image(path)


def test_an_absurd_size_is_damaged(tmp_path: Path) -> None:
    data = bytearray(indexed_png(tmp_path / "a.png", np.ones((2, 3), np.uint8), 8, 0).read_bytes())
    for side in (10**5, 2**32 - 1):  # Larger than the data, and larger than the format allows.
        data[16:24] = struct.pack(">II", side, side)
        data[29:33] = struct.pack(">I", zlib.crc32(data[12:29]))
        (tmp_path / "a.png").write_bytes(data)
        with pytest.raises(DamagedFile, match=f"declares {side}x{side}"):
            read_ids(tmp_path / "a.png")
