"""Picture files to arrays and back: images, label ids, label colours, masks.

Every reader raises FileNotFoundError for a file that is not there and DamagedFile for one that does not hold
what it should; a wrong call is a ValueError. The size of a picture is read from its header before it is
decoded: of png (`png`), jpg (ITU-T T.81, B.2.2), ppm and pgm (netpbm's ppm(5), pgm(5)) and bmp (Microsoft's
BITMAPINFOHEADER). Other kinds that OpenCV knows are refused.
"""

import re
import struct
from functools import partial
from pathlib import Path

import cv2
import numpy as np
from jaxtyping import Bool, Int32, Integer, Shaped, UInt8, UInt16

from semraft.data.files import png
from semraft.sample import Choose, DamagedFile, FramePart, Window
from semraft.storage.atomic import write_bytes
from semraft.storage.npz import MAX_PIXELS, require_size
from semraft.storage.records import read_bytes

_PNM = re.compile(rb"P([1-6])(?:\s+#[^\n]*)*\s+(\d{1,9})(?:\s+#[^\n]*)*\s+(\d{1,9})\s")
_NO_FRAME = {0xC4, 0xC8, 0xCC}
"""Markers among those of frames, 0xC0 to 0xCF, that have other segments."""
_ALONE = {0x01, *range(0xD0, 0xD9)}
"""Markers without a segment."""
MAX_JPEG_PIXELS = 512
"""Pixels that a byte of a jpg can stand for: each 8x8 block of the first component takes a bit at least."""


def read_image(
    path: Path | str, part: FramePart | None = None, bits: int | None = None
) -> UInt8[np.ndarray, "H W 3"]:
    """Reads a picture (jpg, png, ppm, bmp, webp) as RGB, whole or a part; grey is repeated, alpha dropped.

    The grid is the file's own: an EXIF orientation is not applied, as flow and labels have none.
    `bits` is the number of bits that a 16-bit file uses. Such a file is rejected if `bits` is None.

    Raises:
        WrongSize: Not of the frame's size.
        DamagedFile: Undecodable, cut off, not 8 bits a channel, of another kind, or larger than MAX_PIXELS.

    Example:
        >>> import cv2
        >>> _ = cv2.imwrite("frame.png", np.full((4, 6), 7, np.uint8))
        >>> semraft.read_image("frame.png")[0, 0].tolist()
        [7, 7, 7]
    """
    path = Path(path)
    return decode_image(path, read_bytes(path), chosen(path, part), bits)


def whole(size: tuple[int, int]) -> Window:
    """The window that is all of a frame of this height and width."""
    return Window(0, 0, *size)


def chosen(path: Path, part: FramePart | None) -> Choose:
    """The window of a file that is read once its height and width are known: the part, or the whole."""
    return whole if part is None else partial(part.within, path)


def decode_image(
    path: Path, data: bytes, choose: Choose, bits: int | None = None
) -> UInt8[np.ndarray, "h w 3"]:
    """The window that `choose` takes of a picture in a file's bytes, as `read_image` reads it."""
    image = _decode_full_depth(path, data, choose)
    if image.dtype == np.uint8:
        return image
    if bits is None:
        remedy = "convert it to 8 bits, or state the bits that it uses in the column `bits` of pairs.csv"
        raise DamagedFile(path, f"has {image.dtype} values (16 bits per channel): {remedy}")
    if (largest := int(image.max())) >> bits:
        raise DamagedFile(path, f"holds values up to {largest}, which need more than the stated {bits} bits")
    return to_8_bits(image.astype(np.uint16, copy=False), bits)


def has_16_bits(data: bytes) -> bool:
    """Return whether the bytes of a PNG, PPM or PGM file hold 16 bits per channel."""
    if data.startswith(png.SIGNATURE):
        return data[24:25] == b"\x10"
    header = _PNM.match(data)
    largest = header and re.match(rb"(?:\s|#[^\n]*)*(\d{1,9})", data[header.end() : header.end() + 1024])
    return bool(largest and int(largest[1]) > 255)


def read_full_depth(path: Path) -> UInt8[np.ndarray, "H W 3"] | UInt16[np.ndarray, "H W 3"]:
    """Read an image as RGB like `read_image`, but keep the values of a 16-bit file."""
    return _decode_full_depth(path, read_bytes(path), whole)


def to_8_bits(image: UInt16[np.ndarray, "H W 3"], bits: int = 16) -> UInt8[np.ndarray, "H W 3"]:
    """Scale the values of an image from 0..2**bits - 1 to 0..255, with rounding."""
    return cv2.convertScaleAbs(image, alpha=255 / (2**bits - 1))


def _decode_full_depth(
    path: Path, data: bytes, choose: Choose
) -> UInt8[np.ndarray, "h w 3"] | UInt16[np.ndarray, "h w 3"]:
    """Decode the window that `choose` selects as RGB, with the bit depth of the file."""
    if data.startswith(png.SIGNATURE):
        chunks = png.split_png(path, data)
        header = png.header_of(chunks)
        if (header.depth, header.color_type) == (8, png.RGB):
            return stored_pixels(path, chunks, choose)
    else:
        _require_possible_size(path, data)
    # Older OpenCV fills the missing part of a cut file with grey and returns it as if it were whole.
    if data.startswith(b"\xff\xd8") and data.rfind(b"\xff\xd9") < data.rfind(b"\xff\xda"):
        raise DamagedFile(path, "the JPEG data is cut off: no end marker after the last scan")
    flags = cv2.IMREAD_COLOR | cv2.IMREAD_ANYDEPTH | cv2.IMREAD_IGNORE_ORIENTATION
    image = decode(path, data, flags)
    return _swap_red_blue(choose(image.shape[:2]).of(image))


def _require_possible_size(path: Path, data: bytes) -> None:
    """Refuses a picture, not a png, that is too large for semraft or for its bytes."""
    most = 8 * len(data)
    if data.startswith(b"\xff\xd8"):
        size, most = _jpeg_size(data), MAX_JPEG_PIXELS * len(data)
    elif found := _PNM.match(data):
        size = int(found[3]), int(found[2])
    elif data.startswith(b"BM") and len(data) >= 26:
        is_old = data[14:18] == b"\x0c\0\0\0"
        width, height = struct.unpack_from("<hh" if is_old else "<ii", data, 18)
        size, most = (abs(height), width), MAX_PIXELS  # Run lengths may stand for anything.
    elif data[:4] + data[8:12] == b"RIFFWEBP" and len(data) >= 30:
        size, most = _webp_size(data), MAX_PIXELS
    else:
        raise DamagedFile(path, f"starts with {data[:8]!r}, which is no png, jpg, ppm, pgm, bmp or webp")
    if size is None:
        raise DamagedFile(path, "can't be decoded: the JPEG data has no frame header")
    require_size(path, *size, most)


def _webp_size(data: bytes) -> tuple[int, int]:
    """Return the height and width in the first chunk of a WebP file (RFC 9649)."""
    if data[12:16] == b"VP8L":  # Lossless: two 14-bit fields.
        fields = int.from_bytes(data[21:25], "little")
        return (fields >> 14 & 0x3FFF) + 1, (fields & 0x3FFF) + 1
    if data[12:16] == b"VP8X":  # Extended: two 24-bit fields.
        return int.from_bytes(data[27:30], "little") + 1, int.from_bytes(data[24:27], "little") + 1
    width, height = struct.unpack_from("<HH", data, 26)
    return height & 0x3FFF, width & 0x3FFF


def _jpeg_size(data: bytes) -> tuple[int, int] | None:
    """Height and width in the first frame header, which is before any pixel."""
    at = 2
    while 0 <= (at := data.find(b"\xff", at)) < len(data) - 8:
        marker = data[at + 1]
        if 0xC0 <= marker <= 0xCF and marker not in _NO_FRAME:
            height, width = struct.unpack_from(">HH", data, at + 5)
            return height, width
        if marker in (0x00, 0xFF) or marker in _ALONE:
            at += 1 if marker == 0xFF else 2
        else:
            at += 2 + int.from_bytes(data[at + 2 : at + 4])
    return None


def write_image(path: Path | str, image: UInt8[np.ndarray, "H W 3"]) -> None:
    """Writes RGB as png or ppm (exact) or jpg (lossy, OpenCV's quality of 95).

    Raises:
        ValueError: Another suffix.
    """
    suffix = Path(path).suffix.lower()
    if suffix not in (".png", ".ppm", ".jpg", ".jpeg"):
        raise ValueError(f"{path}: a picture is written to .png, .ppm or .jpg, not {suffix!r}")
    write_bytes(path, encode(suffix, _swap_red_blue(image)))


def holds_ids(path: Path | str) -> bool:
    """True where a png holds one number a pixel (grey or palette) rather than colours.

    Raises:
        DamagedFile: Not a png.
    """
    path = Path(path)
    with path.open("rb") as file:
        head = file.read(26)
    if not head.startswith(png.SIGNATURE) or len(head) < 26:
        raise DamagedFile(path, "is no png file" if head else "is empty (0 bytes)")
    return head[25] in (png.GREY, png.PALETTE)


def read_ids(
    path: Path | str, part: FramePart | None = None
) -> UInt8[np.ndarray, "H W"] | Int32[np.ndarray, "H W"]:
    """Reads the numbers of a grey or palette png, of a palette the indices and never the colours.

    uint8 for up to 8 bits a pixel, int32 for 16. Numbers are as stored, also below 8 bits (0 and 1, not 255).

    Raises:
        DamagedFile: Not a png, cut off, or a png of colours.
    """
    path = Path(path)
    chunks, choose = png.split_png(path, read_bytes(path)), chosen(path, part)
    header = png.header_of(chunks)
    if header.color_type not in (png.GREY, png.PALETTE):
        raise DamagedFile(path, "holds colours, expected ids (a grey or palette png)")
    ids = stored_pixels(path, chunks, choose)[..., 0]
    return ids if ids.dtype == np.uint8 else ids.astype(np.int32)


def write_ids(path: Path | str, ids: Integer[np.ndarray, "H W"]) -> None:
    """Writes numbers as a grey png: 8 bits for uint8, 16 bits for any other integer type.

    Raises:
        ValueError: Another suffix than .png, or a number outside 0..65535.
    """
    _require_png(path)
    if ids.dtype != np.uint8:
        if ids.min() < 0 or ids.max() > 65535:
            raise ValueError(f"ids: from {ids.min()} to {ids.max()}, a 16-bit png holds 0..65535")
        ids = ids.astype(np.uint16)
    write_bytes(path, encode(".png", ids))


def write_palette(path: Path | str, ids: UInt8[np.ndarray, "H W"], palette: UInt8[np.ndarray, "K 3"]) -> None:
    """Writes numbers as an 8-bit palette png: viewers show row k of `palette` (RGB), `read_ids` gives k.

    Raises:
        ValueError: Another suffix than .png, or an id that the palette lacks.
    """
    _require_png(path)
    if ids.max() >= len(palette):
        raise ValueError(f"ids: {ids.max()} found, the palette has {len(palette)} colours from 0")
    chunks = png.split_png(Path(path), encode(".png", ids))
    recast = png.header_of(chunks)._replace(color_type=png.PALETTE)
    parts = [(b"IHDR", bytes(recast)), (b"PLTE", palette.tobytes()), *chunks[1:]]
    write_bytes(path, png.join_png(parts))


def read_colors(path: Path | str, part: FramePart | None = None) -> UInt8[np.ndarray, "H W 3"]:
    """Reads labels stored as colours from a png: RGB as stored, a palette expanded, alpha dropped.

    Raises:
        DamagedFile: Not a png (lossy colours are no labels), cut off, grey, or 16 bits a channel.
    """
    path = Path(path)
    data, choose = read_bytes(path), chosen(path, part)
    chunks = png.split_png(path, data)
    header = png.header_of(chunks)
    if header.color_type not in (png.RGB, png.PALETTE, png.RGBA) or header.depth > 8:
        raise DamagedFile(path, f"expected colours of 8 bits, got {header.kind}")
    if header.color_type == png.RGB:
        return stored_pixels(path, chunks, choose)
    colors = decode(path, data, cv2.IMREAD_COLOR | cv2.IMREAD_IGNORE_ORIENTATION)
    return _swap_red_blue(choose(colors.shape[:2]).of(colors))


def read_mask(path: Path | str, part: FramePart | None = None) -> Bool[np.ndarray, "H W"]:
    """Reads a png as a mask: True where a pixel is not 0 (of colours: not black).

    Raises:
        DamagedFile: Not a png, or cut off.
    """
    values = read_ids(path, part)[..., None] if holds_ids(path) else read_colors(path, part)
    mask: Bool[np.ndarray, "H W"] = np.any(values != 0, axis=-1)
    return mask


def write_mask(path: Path | str, mask: Bool[np.ndarray, "H W"]) -> None:
    """Writes a mask as a grey png, 255 where True."""
    write_ids(path, mask.astype(np.uint8) * np.uint8(255))


def stored_pixels(
    path: Path, chunks: png.Chunks, choose: Choose
) -> UInt8[np.ndarray, "h w c"] | UInt16[np.ndarray, "h w c"]:
    """The window of a grey, palette or RGB png's samples as stored: of a palette the indices; R, G, B.

    Raises:
        DamagedFile: Its data is not what its header says.
    """
    header = png.header_of(chunks)
    if png.is_plain(header):
        return png.stored_pixels(path, chunks, choose(header.size))
    # OpenCV expands palettes and can't be told not to. Called grey, the same data decodes to indices.
    color_type = png.RGB if header.color_type == png.RGB else png.GREY
    bare = [(b"IHDR", bytes(header._replace(color_type=color_type)))]
    bare += [chunk for chunk in chunks if chunk[0] in (b"IDAT", b"IEND")]
    pixels = decode(path, png.join_png(bare), cv2.IMREAD_UNCHANGED)
    pixels = choose(pixels.shape[:2]).of(pixels)
    if header.depth < 8:
        pixels //= 255 // (2**header.depth - 1)  # Undoes the stretch of 1, 2 and 4 bits to 0..255.
    return _swap_red_blue(pixels) if pixels.ndim == 3 else pixels[..., None]


def decode(path: Path, data: bytes, flags: int) -> Shaped[np.ndarray, "H W ..."]:
    """The picture in a file's bytes as OpenCV gives it: `flags` are its, colours are B, G, R."""
    try:
        image = cv2.imdecode(np.frombuffer(data, np.uint8), flags)
    except cv2.error as error:
        raise DamagedFile(path, f"can't be decoded: {error}") from error
    if image is None:
        raise DamagedFile(path, "can't be decoded as an image")
    return image


def encode(suffix: str, image: Shaped[np.ndarray, "H W ..."]) -> bytes:
    """The bytes of a file with this suffix that holds the picture, colours in OpenCV's B, G, R."""
    done, data = cv2.imencode(suffix, image)
    if not done:
        raise ValueError(f"image: {image.dtype}{image.shape} can't be encoded as {suffix}")
    return data.tobytes()


def _require_png(path: Path | str) -> None:
    if Path(path).suffix.lower() != ".png":
        raise ValueError(f"{path}: ids are written to .png, not {Path(path).suffix!r}")


def _swap_red_blue(image: Shaped[np.ndarray, "H W 3"]) -> Shaped[np.ndarray, "H W 3"]:
    return cv2.cvtColor(image, cv2.COLOR_BGR2RGB)


# Names of release 0.1.0.
MOST_JPEG_PIXELS = MAX_JPEG_PIXELS
