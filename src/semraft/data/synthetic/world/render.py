"""Shading of the driving world: mipmapped texture lookup, lighting and fog."""

import cv2
import numpy as np
from jaxtyping import Float32, Shaped

from semraft.data.synthetic.world.geometry import Projection, centred_axes
from semraft.data.synthetic.world.textures import LEVELS, SIDE, TextureBank
from semraft.ops.kernels.compiled import exact_kernel


def shade(
    seen: Projection,
    patches: Shaped[np.ndarray, " Q"],
    bank: TextureBank,
    tints: Float32[np.ndarray, "Q 3"],
    fog_color: Float32[np.ndarray, "3"],
    fog_per_m: float,
    contrast: Float32[np.ndarray, " Q"],
) -> Float32[np.ndarray, "H W 3"]:
    """Render a view as texture times tint, with fog applied. In the result, 255 is white.

    To avoid aliasing, each texture axis is sampled at the resolution of the pixel's footprint. A patch with
    `contrast` 0 has its texture's mean color, and a patch with `contrast` 1 has the full texture.
    """
    inverse, s, t = seen.surfaces.transpose(1, 0, 2)
    start, count = patches["texel_start"], patches["texel_count"]
    texels = np.stack(
        [start[:, :1] * inverse + count[:, :1] * s, start[:, 1:] * inverse + count[:, 1:] * t], 1
    )
    places = np.empty((4, *seen.camera.size), np.float32)
    _find_texels(
        texels.astype(np.float32), inverse[:, :2].astype(np.float32), bank.origins[patches["texture"]],
        *(axis.astype(np.float32) for axis in centred_axes(seen.camera.size)),
        seen.patch, seen.inverse_depth, places,
    )  # fmt: skip
    colors = cv2.remap(bank.atlas, places[0], places[1], cv2.INTER_LINEAR)
    detail = cv2.remap(bank.detail, places[2], places[3], cv2.INTER_LINEAR)
    clear = np.exp(np.minimum(1 / seen.inverse_depth, 300) * np.float32(-fog_per_m))
    means = bank.means[patches["texture"]] * (1 - contrast[:, None]) * tints
    image = np.empty((*seen.camera.size, 3), np.float32)
    _color(contrast[:, None] * tints, means, contrast, fog_color, seen.patch, colors, detail, clear, image)
    return image


@exact_kernel
def _find_texels(texels, slopes, origins, x, y, patch, inverse_depth, places):
    """Write each pixel's position in the atlas and in the detail texture, which is 8 times as fine."""
    height, width = patch.shape
    for row in range(height):
        for column in range(width):
            q, depth = patch[row, column], np.float32(1) / inverse_depth[row, column]
            for axis in range(2):
                along_x, along_y, constant = texels[q, axis]
                texel = (along_x * x[column] + along_y * y[row] + constant) * depth
                change_x, change_y = abs(along_x - texel * slopes[q, 0]), abs(along_y - texel * slopes[q, 1])
                footprint = max(change_x, change_y) * depth
                places[axis, row, column] = _level_position(texel, footprint) + origins[q, axis]
                places[2 + axis, row, column] = _level_position(
                    texel * np.float32(8), footprint * np.float32(8)
                )


@exact_kernel
def _level_position(texel, footprint):
    """Map a wrapping texel coordinate to a position in an atlas cell. `footprint` is in texels per pixel.

    The mip level is the nearest power of two, which is read from the exponent bits of the footprint.
    """
    exponent = np.float32(footprint * np.float32(1.7)).view(np.int32) >> 23
    level = min(max(exponent - 127, 0), LEVELS - 1)
    scale = np.float32(1 / (1 << level))
    turns = texel * np.float32(1 / SIDE) - np.float32(0.5 / SIDE) / scale
    turns -= np.floor(turns)
    # A level starts at the sum of 256 / 2^i + 1 over the previous levels.
    return np.float32(level + 2 * SIDE * (1.0 - scale) + turns * (np.float32(SIDE) * scale))


@exact_kernel
def _color(tints, means, contrast, fog_color, patch, colors, detail, clear, image):
    """Combine texture, tint and detail, and blend the result with fog of transmittance `clear`."""
    height, width = patch.shape
    one_f32 = np.float32(1)
    for row in range(height):
        for column in range(width):
            q, seen = patch[row, column], clear[row, column]
            roughness = contrast[q] * np.float32(0.5 / 128)
            light = (
                np.float32(detail[row, column]) * roughness + (one_f32 - np.float32(128) * roughness)
            ) * seen
            for channel in range(3):
                color = np.float32(colors[row, column, channel]) * (tints[q, channel] * light)
                fog = (one_f32 - seen) * fog_color[channel]
                image[row, column, channel] = color + (means[q, channel] * light + fog)
