"""Periodic procedural grayscale textures for the layered scenes. Each layer adds its own colors.

A layer's palette maps gray levels to colors, so a texture looks different each time and needs only one
channel. Textures from the user's images have three channels. A texture and its mipmaps are generated on first
use, determined by the bank's seed and the texture's index.
"""

from collections.abc import Callable
from functools import lru_cache
from itertools import product
from pathlib import Path

import cv2
import numpy as np
from jaxtyping import Bool, Float32, UInt8

from semraft.data.files.pictures import read_full_depth, scale_together
from semraft.storage.paths import user_path
from semraft.system.notices import option

COUNT = 200
"""Number of procedural textures in a bank."""
SIDE = 512
"""Number of texels along each side at full resolution."""
LEVELS = 6
"""Number of mip levels: 512, 256, ... 16 texels per side."""
LEVEL_STARTS = np.cumsum([0] + [(SIDE >> level) ** 2 for level in range(LEVELS)])
"""Index of each mip level's first texel. The last entry is the total number of texels."""

type Tile = Float32[np.ndarray, "512 512"]
_PICTURE_SUFFIXES = (".jpg", ".jpeg", ".png", ".ppm")


class TextureBank:
    """The textures of one seed, with 1 or 3 `channels`. `texels[n]` is valid after `make(n)` has been
    called."""

    def __init__(self, seed: tuple[int, ...], folder: str) -> None:
        self.seed = seed
        files = user_path(folder).rglob("*") if folder else ()
        pictures = sorted(path for path in files if path.suffix.lower() in _PICTURE_SUFFIXES)
        # On other systems' disks, macOS stores the metadata of each image in a file `._NAME`.
        self.pictures = tuple(path for path in pictures if not path.name.startswith("._"))
        if folder and not self.pictures:
            stated = option("data.shapes.textures", folder)
            raise ValueError(f"{stated}: no images found; expected a folder of jpg, png or ppm files")
        self.channels = 3 if folder else 1
        self.count = len(self.pictures) or COUNT
        shape = (self.count, int(LEVEL_STARTS[-1]), self.channels)
        self.texels: UInt8[np.ndarray, "N texels channels"] = np.zeros(shape, np.uint8)
        self._made: Bool[np.ndarray, " N"] = np.zeros(self.count, bool)

    def make(self, number: int) -> None:
        """Generate or load a texture, unless it already exists."""
        if self._made[number]:
            return
        if self.pictures:
            base = _periodic_picture(self.pictures[number])
        else:
            rng = np.random.default_rng((*self.seed, number))
            base = to_bytes(_texture(rng))[..., None]
        _fill_levels(base, self.texels[number])
        self._made[number] = True


@lru_cache(maxsize=4)
def texture_bank(seed: tuple[int, ...], folder: str = "") -> TextureBank:
    """Return the bank of a seed's textures or a folder's images. All scenes of a process share it.

    Raises:
        ValueError: The folder contains no images.
    """
    return TextureBank(seed, folder)


def _periodic_picture(path: Path) -> UInt8[np.ndarray, "512 512 3"]:
    """Crop an image to a central 512x512 texture, and cross-fade its borders so that it tiles."""
    fade = 64
    (image,) = scale_together([read_full_depth(path)])
    side = min(image.shape[:2])
    top, left = ((length - side) // 2 for length in image.shape[:2])
    square = image[top : top + side, left : left + side]
    way = cv2.INTER_AREA if side > SIDE + fade else cv2.INTER_LINEAR
    wide = cv2.resize(square, (SIDE + fade, SIDE + fade), interpolation=way).astype(np.float32)
    share = np.linspace(0, 1, fade, dtype=np.float32)[:, None, None]
    wide[:fade] = share * wide[:fade] + (1 - share) * wide[SIDE:]
    share = share.transpose(1, 0, 2)
    wide[:, :fade] = share * wide[:, :fade] + (1 - share) * wide[:, SIDE:]
    return np.rint(wide[:SIDE, :SIDE]).astype(np.uint8)


def _fill_levels(base: UInt8[np.ndarray, "side side C"], texels: UInt8[np.ndarray, "texels C"]) -> None:
    """Write all mip levels of a texture. The first is blurred slightly so that sampling does not alias."""
    level = cv2.GaussianBlur(_wrapped(base.astype(np.float32), 4), (0, 0), 0.45)[4:-4, 4:-4]
    for number in range(LEVELS):
        side = SIDE >> number
        if number:
            level = cv2.resize(level, (side, side), interpolation=cv2.INTER_AREA)
        start, stop = LEVEL_STARTS[number : number + 2]
        texels[start:stop] = np.rint(level).reshape(side * side, -1)


def _wrapped(tile: np.ndarray, margin: int) -> np.ndarray:
    return np.asarray(cv2.copyMakeBorder(tile, margin, margin, margin, margin, cv2.BORDER_WRAP))


def to_bytes(values: Float32[np.ndarray, "..."]) -> UInt8[np.ndarray, "..."]:
    """Convert values from 0 to 1 to 8 bits, with clipping and rounding."""
    return np.asarray(np.clip(values, 0, 1) * 255 + 0.5, np.uint8)


def _texture(rng: np.random.Generator) -> Tile:
    """Generate a texture of a random kind, roughly in 0..1, with some fine noise added."""
    kinds = (_noise, _leaves, _leaves, _pattern, _cells, _veins, _lettering, _mixture, _mixture, _spots)
    tile = kinds[int(rng.integers(len(kinds)))](rng)
    return np.asarray(tile + _one_of(rng, 0.0, 0.02, 0.06) * (4 * _spectral(rng, 0.7)), np.float32)


def _one_of(rng: np.random.Generator, *values: float) -> float:
    return values[int(rng.integers(len(values)))]


def _spectral(rng: np.random.Generator, exponent: float, stretch: float = 1.0) -> Tile:
    """Generate periodic noise with mean 0, standard deviation 0.25 and amplitude frequency ** -exponent."""
    frequencies = np.fft.rfftfreq(SIDE, 1 / SIDE)
    radius = np.hypot(frequencies[:, None] * stretch, frequencies) + 1e-9
    half = np.where(radius < 1, 0, np.maximum(radius, 1) ** -exponent).astype(np.float32)
    amplitude = np.concatenate([half, half[-2:0:-1]])  # The amplitude is symmetric in the frequency.
    white = rng.standard_normal((2, *amplitude.shape), dtype=np.float32)
    tile = np.fft.irfft2(amplitude * (white[0] + 1j * white[1]), (SIDE, SIDE))
    return np.asarray(0.25 * tile / tile.std(), np.float32)


def _noise(rng: np.random.Generator) -> Tile:
    stretch = 2 ** _one_of(rng, 0.0, 0.0, 1.0, 2.0, 3.0)
    return np.asarray(0.5 + _spectral(rng, rng.uniform(0.9, 2.1), stretch))


def _veins(rng: np.random.Generator) -> Tile:
    """Generate ridge noise, which resembles veins, cracks or bark."""
    ridge = 1 - 3 * np.abs(_spectral(rng, rng.uniform(1.3, 2.0), float(2 ** rng.uniform(0, 2))))
    return np.asarray(np.clip(ridge, 0, 1) ** rng.uniform(1, 4) + 0.3 * _spectral(rng, 1.2), np.float32)


def _leaves(rng: np.random.Generator) -> Tile:
    """Generate a dead-leaves texture: overlapping opaque shapes, of which the small ones are most
    frequent."""
    tile = np.zeros((SIDE, SIDE), np.float32)
    smallest, largest = rng.uniform(3, 14), rng.uniform(60, 160)
    shape = int(rng.integers(4))
    levels = rng.random(int(rng.integers(3, 12)))
    # The radii have a density proportional to r ** -3. Later shapes are drawn on top.
    share = rng.random(int(rng.integers(500, 1500)))
    radii = (smallest**-2 + share * (largest**-2 - smallest**-2)) ** -0.5
    for radius in radii:
        grey = min(max(levels[rng.integers(len(levels))] + rng.normal(0, 0.08), 0.0), 1.0)
        _stamp(tile, rng, radius, grey, shape)
    return np.asarray(tile + _one_of(rng, 0.0, 0.3, 0.6) * _spectral(rng, rng.uniform(0.8, 1.5)))


def _stamp(tile: Tile, rng: np.random.Generator, radius: float, grey: float, shape: int) -> None:
    """Draw an ellipse, a box or a triangle at a random position, wrapping around the borders."""
    x, y, angle = rng.uniform(0, SIDE), rng.uniform(0, SIDE), rng.uniform(0, 360)
    narrow = radius * rng.uniform(0.35, 1)
    kind = int(rng.integers(3)) if shape == 3 else shape
    for place in product((x - SIDE, x, x + SIDE), (y - SIDE, y, y + SIDE)):
        if min(place) <= -2 * radius or max(place) >= SIDE + 2 * radius:
            continue
        if kind == 0:
            centre, axes = ((round(16 * a), round(16 * b)) for a, b in (place, (radius, narrow)))
            cv2.ellipse(tile, centre, axes, angle, 0, 360, grey, -1, cv2.LINE_AA, 4)
        else:
            box = cv2.boxPoints((place, (2 * radius, 2 * narrow), angle))
            cv2.fillPoly(tile, [np.rint(16 * box[: 5 - kind]).astype(np.int32)], grey, cv2.LINE_AA, 4)


def _pattern(rng: np.random.Generator) -> Tile:
    """Generate slightly distorted stripes, checks, bricks or a grid, with soft or hard edges."""
    y, x = np.mgrid[:SIDE, :SIDE].astype(np.float32) / SIDE
    bend = _one_of(rng, 0.0, 0.02, 0.06) * 4
    x = x + bend * _spectral(rng, 2.2)
    y = y + bend * _spectral(rng, 2.2)
    along, across = rng.integers(2, 40, 2)
    hardness = _one_of(rng, 1.0, 3.0, 20.0)
    kind = int(rng.integers(4))
    if kind == 0:  # Stripes, optionally slanted and with a second frequency.
        turn = int(rng.integers(-3, 4))
        second = _one_of(rng, 0.0, 0.6) * np.sin(2 * np.pi * (across * x + rng.random()))
        wave = np.sin(2 * np.pi * (along * x + turn * y)) + second
    elif kind == 1:  # A checkerboard.
        wave = np.sin(2 * np.pi * along * x) * np.sin(2 * np.pi * across * y)
    elif kind == 2:  # Bricks: every other row is shifted by half a brick.
        rows = 2 * max(1, int(across) // 2)
        row = np.floor(rows * y)
        wave_x = np.cos(np.pi * ((along * x + 0.5 * (row % 2)) % 1 - 0.5) * 2)
        wave_y = np.cos(2 * np.pi * ((rows * y) % 1 - 0.5))
        wave = np.minimum(wave_x, wave_y) + 0.85
    else:  # A grid of lines.
        lines = np.maximum(np.sin(2 * np.pi * along * x), np.sin(2 * np.pi * across * y))
        wave = 0.8 - lines * 1.2
    tile = 0.5 + 0.4 * np.tanh(hardness * wave)
    return np.asarray(tile + _one_of(rng, 0.3, 0.8) * _spectral(rng, rng.uniform(0.8, 1.6)), np.float32)


def _cells(rng: np.random.Generator) -> Tile:
    """Generate a Voronoi pattern with a random gray per cell, which resembles stones, leather or fields."""
    count = int(2 ** rng.uniform(4, 10))
    points = rng.integers(0, SIDE, (count, 2))
    margin = SIDE // 4
    seeds = np.ones((SIDE, SIDE), np.uint8)
    seeds[points[:, 0], points[:, 1]] = 0
    distance, label = cv2.distanceTransformWithLabels(
        _wrapped(seeds, margin), cv2.DIST_L2, cv2.DIST_MASK_5, labelType=cv2.DIST_LABEL_PIXEL
    )
    inner = slice(margin, margin + SIDE)
    grey = np.zeros(int(label.max()) + 1, np.float32)
    # The wrapped copies of a point have separate labels but must get the same gray.
    rows, columns = np.nonzero(_wrapped(seeds, margin) == 0)
    of_point = rng.random((SIDE, SIDE), dtype=np.float32)
    grey[label[rows, columns].astype(int)] = of_point[(rows - margin) % SIDE, (columns - margin) % SIDE]
    size = SIDE / count**0.5
    dome = np.clip(distance[inner, inner] / size, 0, 1)
    tile = rng.uniform(0.3, 1) * grey[label[inner, inner].astype(int)] + rng.uniform(-0.8, 0.8) * dome
    return np.asarray(tile + 0.3 + _one_of(rng, 0.05, 0.3) * _spectral(rng, 1.2), np.float32)


def _lettering(rng: np.random.Generator) -> Tile:
    """Generate lines of random letters in several sizes, on a plain or uneven background."""
    ground, ink = rng.random(2)
    letters = np.zeros((SIDE, SIDE), np.uint8)
    top = 0.0
    while top < SIDE:
        size = _one_of(rng, 0.5, 0.8, 1.4, 2.5, 5.0)
        top += 30 * size
        text = "".join(map(chr, rng.integers(33, 123, int(60 / size))))
        font = int(rng.choice([cv2.FONT_HERSHEY_SIMPLEX, cv2.FONT_HERSHEY_DUPLEX, cv2.FONT_HERSHEY_TRIPLEX]))
        thickness = max(1, round(size * rng.uniform(1, 4)))
        cv2.putText(letters, text, (0, round(top)), font, size, 255, thickness, cv2.LINE_AA)
    share = letters.astype(np.float32) / 255
    uneven = _one_of(rng, 0.0, 0.3) * _spectral(rng, 1.8)
    return np.asarray(ground + share * (ink - ground) + uneven, np.float32)


def _spots(rng: np.random.Generator) -> Tile:
    """Generate soft or hard band-pass noise, which resembles gravel, foliage or sand."""
    fine = _spectral(rng, 0.3)
    width = 2 ** rng.uniform(0.2, 3)
    band: np.ndarray = cv2.GaussianBlur(_wrapped(fine, 64), (0, 0), width)[64:-64, 64:-64]
    band -= cv2.GaussianBlur(_wrapped(fine, 64), (0, 0), 2 * width)[64:-64, 64:-64]
    spots = np.tanh(_one_of(rng, 1.0, 4.0) * band / band.std())
    return np.asarray(0.5 + 0.3 * spots + 0.4 * _spectral(rng, 1.8), np.float32)


def _mixture(rng: np.random.Generator) -> Tile:
    """Blend two random textures with a mask of thresholded noise."""
    kinds: list[Callable[[np.random.Generator], Tile]] = [_noise, _leaves, _pattern, _cells, _veins, _spots]
    first, second = (kinds[int(number)](rng) for number in rng.integers(len(kinds), size=2))
    mask = np.tanh(_one_of(rng, 3.0, 40.0) * _spectral(rng, rng.uniform(1.6, 2.4))) / 2 + 0.5
    return np.asarray(mask * first + (1 - mask) * second, np.float32)
