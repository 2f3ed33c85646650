"""Readers and writers for image files: frames, label ids and label colors.

Every reader raises FileNotFoundError for a missing file and DamagedFile for a file with unexpected content.
Invalid arguments raise ValueError. The size of an image is read from its header before it is decoded: for PNG
by `png`, for PPM and PGM as in netpbm's ppm(5) and pgm(5), and for JPEG, BMP and WebP by Pillow.
Other formats are rejected, even if OpenCV supports them.
"""

import io
import os
import re
import struct
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np
from jaxtyping import Int32, Integer, Shaped, UInt8, UInt16
from PIL.BmpImagePlugin import BmpImageFile
from PIL.Image import DecompressionBombError
from PIL.ImageFile import ImageFile
from PIL.JpegImagePlugin import JpegImageFile
from PIL.WebPImagePlugin import WebPImageFile

from semraft.data.files import png
from semraft.data.files.orientation import UPRIGHT, orientation_in, turn_upright
from semraft.sample import Choose, DamagedFile, FramePart, Window
from semraft.storage.atomic import write_bytes
from semraft.storage.npz import MAX_PIXELS, require_size
from semraft.storage.paths import user_path
from semraft.storage.records import read_bytes

_PNM = re.compile(rb"P([1-6])(?:\s+#[^\n]*)*\s+(\d{1,9})(?:\s+#[^\n]*)*\s+(\d{1,9})\s")
JPEG_SIGNATURE = b"\xff\xd8"
_JPEG_END = b"\xff\xd9"
MAX_JPEG_PIXELS = 512
"""Maximum number of pixels per byte of a JPEG file. Each 8x8 block needs at least one bit."""
JPEG_MASK = "is a JPEG file, whose compression changes the labels: export the masks again as PNG files"


class Grid(NamedTuple):
    """The stored height and width of an image, and its EXIF orientation."""

    size: tuple[int, int]
    orientation: int


def read_image(
    path: Path | str, part: FramePart | None = None, bits: int | None = None, upright: bool = False
) -> UInt8[np.ndarray, "H W 3"]:
    """Read a JPEG, PNG, PPM, BMP or WebP image as 8-bit RGB.

    A grayscale image is repeated in all three channels, and an alpha channel is dropped.

    Args:
        path: The image file.
        part: The window to read, and the size that the image must have. Default: the whole image.
        bits: The number of bits that a 16-bit file uses. It is required unless its values need all 16.
        upright: Whether to apply the EXIF orientation of a photograph. By default the stored pixels are
            returned, which are the grid of a ground-truth flow.

    Raises:
        WrongSize: If the image does not have the size that `part` requires.
        DamagedFile: If the file is corrupt, has an unsupported format, or has more than `MAX_PIXELS` pixels.
        ValueError: If `bits` is required and missing.

    Examples:
        >>> import cv2
        >>> _ = cv2.imwrite("frame.png", np.full((4, 6), 7, np.uint8))
        >>> semraft.read_image("frame.png")[0, 0].tolist()
        [7, 7, 7]
    """
    path = user_path(path)
    if bits is not None:
        return read_dataset_image(path, part, bits, upright)
    image, _ = _decode_and_turn(path, read_bytes(path), chosen(path, part), upright)
    if image.dtype == np.uint16 and used_bits(largest := int(image.max())) < 16:
        raise ValueError(
            f"{path} has 16-bit values up to {largest}, which do not show the camera's depth: read each "
            "frame with semraft.read_image(path, bits=N)"
        )
    return to_8_bits(image)


def read_dataset_image(
    path: Path, part: FramePart | None = None, bits: int | None = None, upright: bool = False
) -> UInt8[np.ndarray, "H W 3"]:
    """Read an image like `read_image`, but reject a 16-bit file whose dataset does not state its `bits`."""
    return decode_image(path, read_bytes(path), chosen(path, part), bits, upright)


def whole(size: tuple[int, int]) -> Window:
    """Return the window that covers a whole frame of the given height and width."""
    return Window(0, 0, *size)


def chosen(path: Path, part: FramePart | None) -> Choose:
    """Return a function that maps the size of a file to the window to read: `part`, or the whole file."""
    return whole if part is None else partial(part.within, path)


def decode_image(
    path: Path, data: bytes, choose: Choose, bits: int | None = None, upright: bool = False
) -> UInt8[np.ndarray, "h w 3"]:
    """Decode the window that `choose` selects from the bytes of an image file, for a dataset."""
    image, _ = _decode_and_turn(path, data, choose, upright)
    if image.dtype == np.uint8:
        return image
    if bits is None:
        remedy = "convert it to 8 bits, or state the bits that it uses in the column `bits` of pairs.csv"
        raise DamagedFile(path, f"has {image.dtype} values (16 bits per channel): {remedy}")
    if (largest := int(image.max())) >> bits:
        raise DamagedFile(path, f"holds values up to {largest}, which need more than the stated {bits} bits")
    return to_8_bits(image, bits)


def read_full_depth(
    path: Path, upright: bool = False
) -> UInt8[np.ndarray, "H W 3"] | UInt16[np.ndarray, "H W 3"]:
    """Read an image as RGB like `read_image`, but keep the values of a 16-bit file."""
    return _decode_and_turn(path, read_bytes(path), whole, upright)[0]


def read_upright(path: Path) -> tuple[UInt8[np.ndarray, "H W 3"] | UInt16[np.ndarray, "H W 3"], int]:
    """Read an image upright like `read_full_depth`, and also return the EXIF orientation that was applied."""
    return _decode_and_turn(path, read_bytes(path), whole, upright=True)


def read_grid(path: Path) -> Grid:
    """Read the stored size of an image and its EXIF orientation, without decoding it."""
    return grid_of(path, read_bytes(path))


def grid_of(path: Path, data: bytes) -> Grid:
    """Return the grid that the bytes of an image file declare, and reject an impossible size."""
    if data.startswith(png.SIGNATURE):
        return _png_grid(png.split_png(path, data))
    if pnm_header := _PNM.match(data):
        grid = Grid((int(pnm_header[3]), int(pnm_header[2])), UPRIGHT)
        max_pixels = 8 * len(data)
    elif data.startswith(JPEG_SIGNATURE):
        grid = _parse_header(path, io.BytesIO(data), JpegImageFile)
        max_pixels = MAX_JPEG_PIXELS * len(data)
    elif data.startswith(b"BM") or data[:4] + data[8:12] == b"RIFFWEBP":
        reader = BmpImageFile if data.startswith(b"BM") else WebPImageFile
        grid = _parse_header(path, io.BytesIO(data), reader)
        max_pixels = MAX_PIXELS  # Run-length coding has no lower size limit.
    else:
        raise DamagedFile(path, f"starts with {data[:8]!r}, so it is not PNG, JPEG, PPM, PGM, BMP or WebP")
    require_size(path, *grid.size, max_pixels)
    return grid


def _png_grid(chunks: png.Chunks) -> Grid:
    # Pillow would decode the pixels to find EXIF data that follows them.
    exif = next((body for kind, body in chunks if kind.upper() == b"EXIF"), b"")
    return Grid(png.header_of(chunks).size, orientation_in(exif))


def _parse_header(path: Path, file: io.BytesIO, reader: type[ImageFile]) -> Grid:
    """Read a header with one of Pillow's classes. `Image.open` would apply Pillow's own size limit first."""
    try:
        image = reader(file)
    except DecompressionBombError as error:  # The class for WebP applies that limit itself.
        raise DamagedFile(path, f"is too large: an image must have 1 to {MAX_PIXELS:,} pixels") from error
    except (SyntaxError, ValueError, OSError, struct.error) as error:
        raise DamagedFile(path, f"cannot be decoded, because it is truncated or corrupt: {error}") from error
    return Grid((image.height, image.width), orientation_in(image.info.get("exif", b"")))


def _is_truncated_jpeg(path: Path, data: bytes) -> bool:
    """Return whether the scans have no end. Any bytes may follow that end, such as a phone's short video."""
    file = io.BytesIO(data)
    _parse_header(path, file, JpegImageFile)  # The header may hold a thumbnail with an end marker.
    return data.rfind(_JPEG_END, file.tell()) < 0


def to_8_bits(image: np.ndarray, bits: int = 16) -> UInt8[np.ndarray, "H W 3"]:
    """Scale the values of a 16-bit image from 0..2**bits - 1 to 0..255, with rounding."""
    return image if image.dtype == np.uint8 else cv2.convertScaleAbs(image, alpha=255 / (2**bits - 1))


def narrow_range(images: Sequence[np.ndarray]) -> tuple[int, int] | None:
    """Return the range of 16-bit images if `to_8_bits` would leave them fewer than 64 levels.

    The range excludes zeros, which fill borders, and the outer 0.1 % at each end, such as hot pixels.
    """
    if any(image.dtype != np.uint16 for image in images):
        return None
    values = np.concatenate([image[::2, ::2].ravel() for image in images])
    bits = used_bits(max(int(image.max()) for image in images))
    low, high = np.percentile(values[values > 0], (0.1, 99.9)) if values.any() else (0, 0)
    return (int(low), int(high)) if bits > 8 and 0 < high - low < 2**bits / 4 else None


def used_bits(largest: int) -> int:
    """Return the smallest common bit depth that holds a value."""
    return next(bits for bits in (8, 10, 12, 14, 16) if largest < 2**bits)


def scale_together(images: Sequence[np.ndarray], min_bits: int = 0) -> list[UInt8[np.ndarray, "H W 3"]]:
    """Give the 16-bit images of a pair one scale, and stretch a narrow range such as a thermal one.

    Cameras store 10, 12 or 14 bits in 16-bit files without scaling them.
    """
    if images and (narrow := narrow_range(images)):
        return [stretch_range(image, *narrow) for image in images]
    bits = max([min_bits, *(used_bits(int(image.max())) for image in images if image.dtype == np.uint16)])
    return [to_8_bits(image, bits) for image in images]


def read_files(*images: object) -> list[object]:
    """Replace the paths among some images with their upright pixels."""
    paths = {at: user_path(path) for at, path in enumerate(images) if isinstance(path, str | os.PathLike)}
    if len(paths) == 1:
        pixels = [read_image(next(iter(paths.values())), upright=True)]
    else:
        pixels = scale_together([read_full_depth(path, upright=True) for path in paths.values()])
    return list((dict(enumerate(images)) | dict(zip(paths, pixels, strict=True))).values())


def stretch_range(image: UInt16[np.ndarray, "H W 3"], low: int, high: int) -> UInt8[np.ndarray, "H W 3"]:
    """Map the values from `low` to `high` to 0..255, without enlarging their differences."""
    return np.asarray(np.rint((image.clip(low, high) - low) * (255 / max(high - low, 255))), np.uint8)


def _decode_and_turn(
    path: Path, data: bytes, choose: Choose, upright: bool
) -> tuple[UInt8[np.ndarray, "h w 3"] | UInt16[np.ndarray, "h w 3"], int]:
    """Decode the window that `choose` selects, and also return the orientation that the file states."""
    chunks = png.split_png(path, data) if data.startswith(png.SIGNATURE) else []
    orientation = (_png_grid(chunks) if chunks else grid_of(path, data)).orientation
    if not upright or orientation == UPRIGHT:
        return _decode_stored(path, data, chunks, choose), orientation
    turned = turn_upright(_decode_stored(path, data, chunks, whole), orientation)
    return np.ascontiguousarray(choose(turned.shape[:2]).of(turned)), orientation


def _decode_stored(
    path: Path, data: bytes, chunks: png.Chunks, choose: Choose
) -> UInt8[np.ndarray, "h w 3"] | UInt16[np.ndarray, "h w 3"]:
    """Decode a window of the stored pixels as RGB, with the file's bit depth. Only PNG has `chunks`."""
    if chunks:
        header = png.header_of(chunks)
        if (header.depth, header.color_type) == (8, png.RGB):
            return stored_pixels(path, chunks, choose)
    # OpenCV's own error would not name the cause.
    if data.startswith(JPEG_SIGNATURE) and _is_truncated_jpeg(path, data):
        raise DamagedFile(path, "the JPEG data is truncated: there is no end marker after the last scan")
    flags = cv2.IMREAD_COLOR | cv2.IMREAD_ANYDEPTH | cv2.IMREAD_IGNORE_ORIENTATION
    image = decode(path, data, flags)
    return _swap_red_blue(choose(image.shape[:2]).of(image))


def write_image(path: Path | str, image: UInt8[np.ndarray, "H W 3"]) -> None:
    """Write an RGB image as PNG or PPM (lossless), or as JPEG (lossy, with quality 95)."""
    write_bytes(path, encode(Path(path).suffix.lower(), _swap_red_blue(image)))


def holds_ids(path: Path | str) -> bool:
    """Return whether a PNG file is a grayscale or palette image, which has one number per pixel."""
    path = Path(path)
    with path.open("rb") as file:
        head = file.read(png.HEAD_BYTES)
    if head.startswith(JPEG_SIGNATURE):
        raise DamagedFile(path, JPEG_MASK)
    if (header := png.peek_header(head)) is None:
        raise DamagedFile(path, "is not a PNG file" if head else "is empty (0 bytes)")
    return header.color_type in (png.GREY, png.PALETTE)


def is_grayscale(path: Path) -> bool:
    """Return whether the header of a PNG file declares gray values, as opposed to colors or a palette."""
    header = png.read_header(path)
    return header is not None and header.color_type == png.GREY


def read_ids(
    path: Path | str, part: FramePart | None = None
) -> UInt8[np.ndarray, "H W"] | Int32[np.ndarray, "H W"]:
    """Read the values of a grayscale PNG file, or the indices of a palette PNG file.

    The result is uint8 for up to 8 bits per pixel, and int32 for 16 bits. Values are returned as stored, so a
    1-bit image gives 0 and 1.
    """
    path = Path(path)
    chunks, choose = png.split_png(path, read_bytes(path)), chosen(path, part)
    header = png.header_of(chunks)
    if header.color_type not in (png.GREY, png.PALETTE):
        raise DamagedFile(path, "holds colors, expected ids (a grayscale or palette PNG)")
    ids = stored_pixels(path, chunks, choose)[..., 0]
    return ids if ids.dtype == np.uint8 else ids.astype(np.int32)


def write_ids(path: Path | str, ids: Integer[np.ndarray, "H W"]) -> None:
    """Write ids in 0..65535 as a grayscale PNG file, with 8 bits for uint8 and 16 bits for other types."""
    if ids.dtype != np.uint8:
        if ids.min() < 0 or ids.max() > 65535:
            raise ValueError(f"ids range from {ids.min()} to {ids.max()}, but a 16-bit PNG holds 0..65535")
        ids = ids.astype(np.uint16)
    write_bytes(path, encode(".png", ids))


def write_palette(
    path: Path | str, ids: UInt8[np.ndarray, "H W"], palette: UInt8[np.ndarray, "K 3"], text: bytes = b""
) -> None:
    """Write ids as an 8-bit palette PNG file. Viewers show id k in the RGB color `palette[k]`.

    `text` is the content of an optional tEXt chunk: a keyword, a zero byte and the text.
    """
    write_bytes(path, encode_palette(ids, palette, text))


def encode_palette(
    ids: UInt8[np.ndarray, "H W"], palette: UInt8[np.ndarray, "K 3"], text: bytes = b""
) -> bytes:
    """Return the bytes of the file that `write_palette` writes."""
    chunks = png.split_png(Path(), encode(".png", ids))
    recast = png.header_of(chunks)._replace(color_type=png.PALETTE)
    notes = [(b"tEXt", text)] if text else []
    parts = [(b"IHDR", bytes(recast)), (b"PLTE", palette.tobytes()), *notes, *chunks[1:]]
    return png.join_png(parts)


def read_colors(path: Path | str, part: FramePart | None = None) -> UInt8[np.ndarray, "H W 3"]:
    """Read a PNG label image as RGB colors. A palette is expanded, and an alpha channel is dropped.

    Raises:
        DamagedFile: If the file is truncated, is grayscale, has 16 bits per channel, or is not a PNG file.
            Lossy formats are not accepted, because they change the colors.
    """
    path = Path(path)
    data, choose = read_bytes(path), chosen(path, part)
    chunks = png.split_png(path, data)
    header = png.header_of(chunks)
    if header.color_type not in (png.RGB, png.PALETTE, png.RGBA) or header.depth > 8:
        raise DamagedFile(path, f"expected 8-bit colors, got {header.kind}")
    return np.asarray(_decode_stored(path, data, chunks, choose), np.uint8)


def stored_pixels(
    path: Path, chunks: png.Chunks, choose: Choose
) -> UInt8[np.ndarray, "h w c"] | UInt16[np.ndarray, "h w c"]:
    """Return a window of the stored samples of a PNG file: gray values, palette indices, or R, G and B."""
    header = png.header_of(chunks)
    if png.is_plain(header):
        return png.stored_pixels(path, chunks, choose(header.size))
    # OpenCV always expands a palette. Declared as grayscale, the same data decodes to the indices.
    color_type = png.RGB if header.color_type == png.RGB else png.GREY
    bare = [(b"IHDR", bytes(header._replace(color_type=color_type)))]
    bare += [chunk for chunk in chunks if chunk[0] in (b"IDAT", b"IEND")]
    pixels = decode(path, png.join_png(bare), cv2.IMREAD_UNCHANGED)
    pixels = choose(pixels.shape[:2]).of(pixels)
    if header.depth < 8:
        pixels //= 255 // (2**header.depth - 1)  # OpenCV scales 1, 2 and 4 bits to 0..255.
    return _swap_red_blue(pixels) if pixels.ndim == 3 else pixels[..., None]


def decode(path: Path, data: bytes, flags: int) -> Shaped[np.ndarray, "H W ..."]:
    """Decode the bytes of an image file with OpenCV's `imdecode` flags. Colors are in BGR order."""
    try:
        image = cv2.imdecode(np.frombuffer(data, np.uint8), flags)
    except cv2.error as error:
        raise DamagedFile(path, f"cannot be decoded: {error}") from error
    if image is None:
        raise DamagedFile(path, "cannot be decoded as an image")
    return image


def encode(suffix: str, image: Shaped[np.ndarray, "H W ..."]) -> bytes:
    """Encode a grayscale or BGR image in the file format that the suffix names."""
    done, data = cv2.imencode(suffix, image)
    if not done:
        raise ValueError(f"image: {image.dtype}{image.shape} cannot be encoded as {suffix}")
    return data.tobytes()


def _swap_red_blue(image: Shaped[np.ndarray, "H W 3"]) -> Shaped[np.ndarray, "H W 3"]:
    return cv2.cvtColor(image, cv2.COLOR_BGR2RGB)
