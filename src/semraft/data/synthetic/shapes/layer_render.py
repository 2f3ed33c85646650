"""Numba kernels that render layers to images, front to back, in tiles of 8x8 pixels.

A tile that lies outside an outline is skipped, and a tile well inside it needs no outline test. Only tiles on
a border compute coverage per pixel, from the signed distance clamped to one pixel's width. The kernels use
float64 without `fastmath`, so every processor computes the same image.
"""

import math
from typing import NamedTuple

import numpy as np
from jaxtyping import Bool, Float32, Int16

from semraft.data.synthetic.shapes.layer_textures import LEVEL_STARTS, LEVELS, TextureBank
from semraft.data.synthetic.shapes.layer_textures import SIDE as TEXTURE_SIDE
from semraft.data.synthetic.shapes.layered_scene import Layers
from semraft.data.synthetic.shapes.outlines import EVERYWHERE, OutlineBank
from semraft.data.synthetic.shapes.points import distances, onto_surface, slopes
from semraft.ops.kernels.compiled import exact_kernel, inlined

NEAR_PX = 0.75
"""A pixel counts as near a border if the border is closer than this."""
_TILE = 8
_TILE_PX, _BLOCK_PX = 5.0 + NEAR_PX, 22.0 + NEAR_PX
"""The distance from the center of a tile, or of a block of 4x4 tiles, to its farthest pixel plus
`NEAR_PX`."""
_FINEST = 1.3
"""Maximum number of texels per pixel at which a texture is sampled."""
_PIXELS, _LINE = _TILE**2, _TILE + 2
_POINTS = _LINE**2
"""Number of points in a tile with a one-pixel margin, which the finite differences of the distance need."""


class Rendered(NamedTuple):
    """A rendered frame.

    `color` is the image before blur and noise. `layer` is the layer at each pixel center. `near` marks the
    pixels that are close to a border of that layer or of a layer in front of it.
    """

    color: Float32[np.ndarray, "H W 3"]
    layer: Int16[np.ndarray, "H W"]
    near: Bool[np.ndarray, "H W"]


def render(
    layers: Layers, frame: int, size: tuple[int, int], outlines: OutlineBank, textures: TextureBank
) -> Rendered:
    """Render frame 0 or 1 of a scene at the given height and width."""
    image = Rendered(np.zeros((*size, 3), np.float32), np.full(size, -1, np.int16), np.zeros(size, bool))
    _paint(layers, frame, outlines.fields, textures.texels, *image, np.ones(size, np.float32))
    return image


@exact_kernel
def _paint(layers, frame, fields, texels, color, layer, near, clear):
    """Paint all layers front to back. `clear` is each pixel's remaining transparency and starts at 1."""
    to_plane, _, shears, shear_count, _, outline, form, texture, to_texel, palette, _ = layers
    height, width = layer.shape
    middle_x, middle_y = (width - 1) / 2, (height - 1) / 2
    full = np.zeros(((height + 7) // 8, (width + 7) // 8), np.bool_)
    points, indices = np.empty((3, _POINTS)), np.empty((3, _PIXELS), np.uint32)
    shares, covered = np.empty((2, _PIXELS), np.float32), np.empty(_PIXELS, np.float32)
    corners, levels = np.empty((4, _PIXELS), np.int32), np.empty((texels.shape[2], _PIXELS), np.uint32)
    red, green, blue = levels[0], levels[len(levels) // 2], levels[-1]  # A gray texture has one channel.
    a, b, signed = points[0], points[1], points[2]
    fresh = np.zeros(full.shape, np.bool_)
    fresh[: height // _TILE, : width // _TILE] = True  # Complete tiles that are still unpainted.
    tiles, middles, steep = np.empty(full.size, np.int64), np.empty((3, full.size)), np.empty((4, full.size))
    for k in range(outline.size):
        colors, surface = palette[k], texels[texture[k]]
        count = _find_tiles(layers, frame, fields, k, middle_x, middle_y, full, tiles, middles, steep)
        for i in range(count):
            tile_y, tile_x = tiles[i] // full.shape[1], tiles[i] % full.shape[1]
            x, y = tile_x * _TILE - middle_x, tile_y * _TILE - middle_y
            middle, reach = middles[2, i], _reach(steep, i, shears, shear_count, frame, k, _TILE_PX)
            if middle > reach:
                continue
            edge = 0 if middle < -reach else 1
            # Constant arguments allow unrolling.
            size = _lattice(x, y, 1, a, b) if edge else _lattice(x, y, 0, a, b)
            onto_surface(to_plane, shears, shear_count, frame, k, a, b, size)
            close, covers = _reach(steep, i, shears, shear_count, frame, k, NEAR_PX), True
            if edge:
                distances(outline, form, fields, k, a, b, signed, size)
                misses, covers = _coverage(signed, close, covered)
                if misses:
                    continue
                _drop_edge(points)
            level = _level(to_texel, k, steep, i)
            _find_texels(to_texel, k, level, LEVEL_STARTS[level], a, b, indices, shares)
            _read_texels(surface, indices, shares, corners, levels)
            if covers and fresh[tile_y, tile_x]:
                _fill_tile(k, colors, red, green, blue, tile_y * _TILE, tile_x * _TILE, color, layer)
                full[tile_y, tile_x] = True
                continue
            if covers:
                signed[:], covered[:] = -np.inf, 1
            fresh[tile_y, tile_x] = False
            full[tile_y, tile_x] = _paint_tile(
                k, close, signed, covered, colors, red, green, blue, tile_y * _TILE, tile_x * _TILE, color,
                layer, near, clear,
            )  # fmt: skip


@inlined
def _find_tiles(layers, frame, fields, k, middle_x, middle_y, full, tiles, middles, steep):
    """List the tiles in a layer's box that are not yet opaque, skipping 4x4 blocks outside its outline.

    The function also writes the signed distance and the Jacobian at each tile's center, and returns the
    count.
    """
    to_plane, _, shears, shear_count, boxes, outline, form = layers[:7]
    first_y, last_y = boxes[frame, k, 0] // _TILE, (boxes[frame, k, 1] - 1) // _TILE
    first_x, last_x = boxes[frame, k, 2] // _TILE, (boxes[frame, k, 3] - 1) // _TILE
    count = 0
    for top in range(first_y - first_y % 4, last_y + 1, 4):
        for left in range(first_x - first_x % 4, last_x + 1, 4):
            if outline[k] != EVERYWHERE:
                a, b, signed = middles[0, count:], middles[1, count:], middles[2, count:]
                a[0], b[0] = left * _TILE + 15.5 - middle_x, top * _TILE + 15.5 - middle_y
                slopes(to_plane, shears, shear_count, frame, k, a, b, steep[:, count:], 1)
                distances(outline, form, fields, k, a, b, signed, 1)
                if signed[0] > _reach(steep, count, shears, shear_count, frame, k, _BLOCK_PX):
                    continue
            for tile_y in range(max(first_y, top), min(last_y, top + 3) + 1):
                for tile_x in range(max(first_x, left), min(last_x, left + 3) + 1):
                    if not full[tile_y, tile_x]:
                        tiles[count] = tile_y * full.shape[1] + tile_x
                        middles[0, count] = tile_x * _TILE + 3.5 - middle_x
                        middles[1, count] = tile_y * _TILE + 3.5 - middle_y
                        count += 1
    slopes(to_plane, shears, shear_count, frame, k, middles[0], middles[1], steep, count)
    distances(outline, form, fields, k, middles[0], middles[1], middles[2], count)
    return count


@inlined
def _level(to_texel, k, steep, i):
    """Return the finest mip level that has at most `_FINEST` texels per pixel."""
    ax, ay, bx, by = steep[0, i], steep[1, i], steep[2, i], steep[3, i]
    s_a, s_b, t_a, t_b = to_texel[k, 0, 0], to_texel[k, 0, 1], to_texel[k, 1, 0], to_texel[k, 1, 1]
    s_x, s_y = s_a * ax + s_b * bx, s_a * ay + s_b * by
    t_x, t_y = t_a * ax + t_b * bx, t_a * ay + t_b * by
    footprint, level = max(s_x * s_x + t_x * t_x, s_y * s_y + t_y * t_y), 0
    while footprint > _FINEST**2 and level < LEVELS - 1:
        footprint, level = footprint / 4, level + 1
    return level


@inlined
def _lattice(x, y, edge, xs, ys):
    """Write the points of the tile at (x, y) and a margin of `edge` pixels, row by row. Return their
    count."""
    side = _TILE + 2 * edge
    for row in range(side):
        for column in range(side):
            xs[row * side + column], ys[row * side + column] = x + (column - edge), y + (row - edge)
    return side * side


@inlined
def _reach(steep, number, shears, shear_count, frame, k, radius_px):
    """Bound the distance on a layer's surface that corresponds to `radius_px` around a tile's center.

    The bound uses the Jacobian's largest singular value and the most that the shears can change it.
    """
    ax, ay, bx, by = steep[0, number], steep[1, number], steep[2, number], steep[3, number]
    total, area = ax * ax + ay * ay + bx * bx + by * by, ax * by - ay * bx
    longest = np.sqrt((total + np.sqrt(max(0.0, total * total - 4 * area * area))) / 2)
    reach = 1.08 * radius_px * longest
    for i in range(4):
        if (frame == 1 and i < shear_count[k, 0]) or 0 <= i - 2 < shear_count[k, 1]:
            per_unit = np.sqrt(shears[k, i, 0] ** 2 + shears[k, i, 1] ** 2)
            slope = per_unit * np.sqrt(shears[k, i, 3] ** 2 + shears[k, i, 4] ** 2)
            reach *= 1 + slope * min(2.0, 2 * math.pi * per_unit * reach)
    return reach


@inlined
def _find_texels(to_texel, k, level, start, a, b, indices, shares):
    """Write each point's four texels (first index, offsets right and down) and its interpolation weights."""
    side, shrink = np.int32(TEXTURE_SIDE >> level), 1.0 / (1 << level)
    last, one_i32, start = side - np.int32(1), np.int32(1), np.int32(start)
    s_a, s_b = shrink * to_texel[k, 0, 0], shrink * to_texel[k, 0, 1]
    t_a, t_b = shrink * to_texel[k, 1, 0], shrink * to_texel[k, 1, 1]
    # A coarse texel is centered on the fine texels that it averages.
    s_0, t_0 = shrink * (to_texel[k, 0, 2] + 0.5) - 0.5, shrink * (to_texel[k, 1, 2] + 0.5) - 0.5
    for i in range(_PIXELS):
        s, t = s_a * a[i] + s_b * b[i] + s_0, t_a * a[i] + t_b * b[i] + t_0
        floor_s, floor_t = np.floor(s), np.floor(t)
        shares[0, i], shares[1, i] = s - floor_s, t - floor_t
        column, row = np.int32(floor_s), np.int32(floor_t)
        indices[0, i] = start + (row & last) * side + (column & last)
        indices[1, i] = ((column + one_i32) & last) - (column & last)
        indices[2, i] = (((row + one_i32) & last) - (row & last)) * side


@inlined
def _read_texels(texels, indices, shares, corners, levels):
    """Sample each channel of a texture bilinearly at each point, and round the result to an integer level."""
    for channel in range(texels.shape[1]):
        for i in range(_PIXELS):  # A separate gather loop lets the arithmetic below be vectorized.
            at, right, down = indices[0, i], indices[1, i], indices[2, i]
            corners[0, i], corners[1, i] = texels[at, channel], texels[np.uint32(at + right), channel]
            at = np.uint32(at + down)
            corners[2, i], corners[3, i] = texels[at, channel], texels[np.uint32(at + right), channel]
        for i in range(_PIXELS):
            upper, lower = np.float32(corners[0, i]), np.float32(corners[2, i])
            upper += shares[0, i] * (np.float32(corners[1, i]) - upper)
            lower += shares[0, i] * (np.float32(corners[3, i]) - lower)
            levels[channel, i] = np.int32(upper + shares[1, i] * (lower - upper) + np.float32(0.5))


@inlined
def _coverage(signed, close, covered):
    """Compute the fraction of each pixel that an outline covers, from the distances of a tile with margin.

    Returns:
        Whether all pixels are outside, and whether all are inside. Both require that no pixel is `close` to
            the border.
    """
    misses = covers = True
    for row in range(_TILE):
        for column in range(_TILE):
            i = (row + 1) * _LINE + column + 1
            here = signed[i]
            # Take the larger one-sided difference, because an outline can be thin or turn within a pixel.
            along_x = max(abs(signed[i + 1] - here), abs(here - signed[i - 1]))
            along_y = max(abs(signed[i + _LINE] - here), abs(here - signed[i - _LINE]))
            slope = np.sqrt(along_x * along_x + along_y * along_y)
            part = max(0.0, min(1.0, 0.5 - here / max(slope, 1e-9)))
            covered[row * _TILE + column] = part
            misses &= (part == 0) & (here >= close)
            covers &= (part == 1) & (here <= -close)
    return misses, covers


@inlined
def _drop_edge(points):
    """Remove a tile's margin by moving its inner points to the front of the array."""
    for n in range(len(points)):
        for row in range(_TILE):
            for column in range(_TILE):
                points[n, row * _TILE + column] = points[n, (row + 1) * _LINE + column + 1]


@inlined
def _paint_tile(k, close, signed, covered, colors, red, green, blue, top, left, color, layer, near, clear):
    """Paint one layer on one tile, and return whether the tile has become fully opaque."""
    height, width = layer.shape
    full = True
    for row in range(min(_TILE, height - top)):
        y = np.uint64(top + row)
        for column in range(min(_TILE, width - left)):
            x, i = np.uint64(left + column), np.uint64(row * _TILE + column)
            seen = clear[y, x]
            if seen == 0:
                continue
            if layer[y, x] < 0:
                if abs(signed[i]) < close:
                    near[y, x] = True
                if signed[i] < 0:
                    layer[y, x] = k
            share = seen * covered[i]
            if share > 0:
                color[y, x, 0] += share * colors[red[i], 0]
                color[y, x, 1] += share * colors[green[i], 1]
                color[y, x, 2] += share * colors[blue[i], 2]
                clear[y, x] = seen - share
            full &= share == seen
    return full


@inlined
def _fill_tile(k, colors, red, green, blue, top, left, color, layer):
    """Paint a layer that fully covers an unpainted tile. This fast path handles half of all pixels."""
    for row in range(_TILE):
        y = np.uint64(top + row)
        for column in range(_TILE):
            x, i = np.uint64(left + column), row * _TILE + column
            color[y, x, 0] = colors[red[i], 0]
            color[y, x, 1] = colors[green[i], 1]
            color[y, x, 2] = colors[blue[i], 2]
            layer[y, x] = k
