"""Random layered scenes, determined by (split, seed, index) and the image size.

Coordinates are in pixels from the frame's center. Each layer has a plane that carries its outline and its
texture. A frame maps to that plane by a homography followed by shears. Frame 1 uses only the shears that
deform the layer's shape. Frame 2 first inverts the shears of the layer's motion.
"""

import math
import random
from typing import NamedTuple

import numpy as np
from jaxtyping import Bool, Float32, Float64, Int64

from semraft.data.synthetic.shapes import layer_motion
from semraft.data.synthetic.shapes.layer_textures import SIDE as TEXTURE_SIDE
from semraft.data.synthetic.shapes.layer_textures import TextureBank
from semraft.data.synthetic.shapes.outlines import BARS, EVERYWHERE, REACH, OutlineBank
from semraft.data.synthetic.shapes.palettes import Light, apply_light, draw_light, draw_palette, with_effects
from semraft.data.synthetic.shapes.shadows import Shadows, draw_shadows

SHEARS = 2
"""Maximum number of shears in a layer's motion, and in its shape."""


class Layers(NamedTuple):
    """The layers of a scene, front to back. The last layer is the background."""

    to_plane: Float64[np.ndarray, "2 N 3 3"]
    """The homography from each frame to each layer's plane, before the shears."""
    from_plane: Float64[np.ndarray, "2 N 3 3"]
    shears: Float64[np.ndarray, "N 4 5"]
    """Each shear's (k_x, k_y, phase, u_x, u_y): two for the motion from frame 1 to 2, then two for the
    shape."""
    shear_count: Int64[np.ndarray, "N 2"]
    boxes: Int64[np.ndarray, "2 N 4"]
    """Each layer's bounding box in each frame: top, bottom, left, right."""
    outline: Int64[np.ndarray, " N"]
    """The index of a signed distance field, or `EVERYWHERE` or `BARS`."""
    form: Float64[np.ndarray, "N 4"]
    """Shape parameters. For a field: its offset and the half width of its rim, which is 0 for a solid shape.
    For bars: half length, half width, period, and the number of bars on each side of the middle one."""
    texture: Int64[np.ndarray, " N"]
    to_texel: Float64[np.ndarray, "N 2 3"]
    palette: Float32[np.ndarray, "N 256 3"]
    own_motion: Bool[np.ndarray, " N"]
    """True for layers that move relative to the static part of the scene."""


class LayeredScene(NamedTuple):
    """A scene before rendering."""

    layers: Layers
    light: Light
    shadows: Shadows


class _Layer(NamedTuple):
    depth: float
    to_plane: tuple[layer_motion.Matrix, layer_motion.Matrix]
    motion_shears: list[layer_motion.Shear]
    form_shears: list[layer_motion.Shear]
    own_motion: bool
    extent: tuple[float, float] = (0.0, 0.0)
    outline: int = EVERYWHERE
    form: tuple[float, float, float, float] = (0.0, 0.0, 0.0, 0.0)
    texel_per_unit: float = 1.0


class _View(NamedTuple):
    height: int
    width: int
    side: float
    """Side of a square with the frame's area, in pixels."""
    speed_px: float
    camera: layer_motion.Matrix


def draw_scene(
    rng: random.Random,
    size: tuple[int, int],
    motion_px: float,
    effects: bool,
    outlines: OutlineBank,
    textures: TextureBank,
) -> LayeredScene:
    """Sample a scene, and generate the outlines and textures that it uses."""
    height, width = size
    side = math.sqrt(height * width)
    # Mix slow and fast scenes. Within each scene, the speeds of the objects vary too.
    speed_px = motion_px * rng.expovariate(1) * rng.choices((0.12, 0.8, 2.4), (0.3, 0.35, 0.35))[0]
    camera_px = min(speed_px * rng.uniform(0.2, 1.8), 0.6 * side)
    camera = layer_motion.draw_motion(rng, camera_px, 0.41 * side, (0.0, 0.0), 1.0)
    view = _View(height, width, side, speed_px, camera)
    layers = [_background(rng, view)]
    count = 2 + min(int(rng.expovariate(1 / 8)), 18)
    layers += [_object(rng, view, count, outlines) for _ in range(count)]
    layers.sort(key=lambda layer: layer.depth)
    # Effects use a separate generator, so that disabling them leaves the scene unchanged.
    of_effects = random.Random(rng.getrandbits(64))
    light = draw_light(rng)
    if effects:
        light = with_effects(light, of_effects, layer_motion.apply(camera, 0.0, 0.0))
    shadows = draw_shadows(of_effects, 0.35 if effects else 0.0, size, speed_px, outlines)
    return LayeredScene(_packed(rng, view, layers, light, textures), light, shadows)


def _background(rng: random.Random, view: _View) -> _Layer:
    bends = rng.random() < 0.15
    shears = _motion_shears(rng, view.speed_px * rng.expovariate(2), 0.4 * view.side) if bends else []
    form = [
        layer_motion.draw_shear(rng, rng.uniform(0.3, 1.5) * view.side, rng.uniform(0, 0.4)) for _ in range(2)
    ]
    return _Layer(1.0, (np.eye(3), layer_motion.inverse(view.camera)), shears, form, own_motion=bends)


def _object(rng: random.Random, view: _View, count: int, outlines: OutlineBank) -> _Layer:
    smaller = (7 / count) ** 0.3 if count > 7 else 1.0
    radius_px = view.side * smaller * 0.05 * 11 ** rng.betavariate(1.2, 1.3)
    bars = rng.random() < 0.17
    if bars:
        radius_px = view.side * rng.uniform(0.15, 0.8)
    middle = rng.uniform(-0.55, 0.55) * view.width, rng.uniform(-0.55, 0.55) * view.height
    depth = rng.uniform(0.25, 1.0)
    moves, own_motion = _object_motion(rng, view, depth, middle, radius_px)
    # `middle` is the midpoint of the motion, so that neither frame shows more of the object on average.
    x, y = layer_motion.apply(moves, *middle)
    shift = (middle[0] - x) / 2, (middle[1] - y) / 2
    start = middle[0] + shift[0], middle[1] + shift[1]
    moves = np.asarray(layer_motion.shift(*shift) @ moves @ layer_motion.shift(-shift[0], -shift[1]))
    units_per_px = REACH / radius_px
    narrow = 1.0 if rng.random() < 0.3 else rng.uniform(1.0, 2.5)
    turn = rng.uniform(0, 2 * math.pi)
    cosine, sine = units_per_px * math.cos(turn), units_per_px * math.sin(turn)
    onto = layer_motion.affine(cosine, sine, 0.0, -sine * narrow, cosine * narrow, 0.0)
    onto = np.asarray(onto @ layer_motion.shift(-start[0], -start[1]))
    shears = []
    if rng.random() < 0.35:
        bend_px = min(view.speed_px * rng.expovariate(2), 0.4 * radius_px)
        shears = _motion_shears(rng, bend_px * units_per_px, 0.5 * REACH)
    form_shears = [
        layer_motion.draw_shear(rng, rng.uniform(60, 250), rng.uniform(0, 0.5))
        for _ in range(rng.randint(0, 2))
    ]
    outline, form, extent = _draw_outline(rng, bars, units_per_px, outlines)
    return _Layer(
        depth=depth,
        to_plane=(onto, np.asarray(onto @ layer_motion.inverse(moves))),
        motion_shears=shears,
        form_shears=form_shears,
        extent=extent,
        outline=outline,
        form=form,
        texel_per_unit=1 / units_per_px,
        own_motion=own_motion or bool(shears),
    )


def _object_motion(
    rng: random.Random, view: _View, depth: float, middle: tuple[float, float], radius_px: float
) -> tuple[layer_motion.Matrix, bool]:
    """Sample an object's motion from frame 1 to frame 2, and return whether it moves independently."""
    stationary = rng.random() < 0.4
    nearness = 1.0 if rng.random() < 0.3 else min(1 / depth, 2.5)
    motion = layer_motion.part_of(view.camera, nearness)
    if not _sound(motion, view):
        motion = view.camera
    if not stationary:
        length_px = view.speed_px * rng.expovariate(1)
        if rng.random() < 0.1:
            length_px = 0.1 * view.side * rng.expovariate(1)
        independent_motion = layer_motion.draw_motion(rng, length_px, max(radius_px, length_px), middle, 0.6)
        motion = np.asarray(motion @ independent_motion)
        if not _sound(motion, view):
            motion = independent_motion
    x, y = layer_motion.apply(motion, *middle)
    displacement_px = math.hypot(x - middle[0], y - middle[1])
    if displacement_px > 0.5 * view.side:
        back = 1 - 0.5 * view.side / displacement_px
        motion = np.asarray(layer_motion.shift(back * (middle[0] - x), back * (middle[1] - y)) @ motion)
    return motion, not stationary


def _sound(moves: layer_motion.Matrix, view: _View) -> bool:
    """Return whether a motion is well behaved: no point within twice the frame's size is behind a camera."""
    for matrix in (moves / moves[2, 2], layer_motion.inverse(moves)):
        lean = abs(matrix[2, 0]) * view.width + abs(matrix[2, 1]) * view.height
        (a, b, _), (c, d, _), _ = matrix.tolist()
        if not lean < 0.8 or a * d - b * c < 0.1:
            return False
    return True


def _motion_shears(rng: random.Random, length: float, period: float) -> list[layer_motion.Shear]:
    """Sample one or two shears that move points by about `length` without folding the layer."""
    shears = []
    for _ in range(rng.randint(1, SHEARS)):
        of_period = period * rng.uniform(1, 4)
        slope = min(length / (of_period * layer_motion.WAVE_LARGEST), 0.35)
        shears.append(layer_motion.draw_shear(rng, of_period, slope))
    return shears


def _draw_outline(
    rng: random.Random, bars: bool, units_per_px: float, outlines: OutlineBank
) -> tuple[int, tuple[float, float, float, float], tuple[float, float]]:
    """Sample an outline, and return its index, its shape parameters and its extent along x and y."""
    if bars:
        half_width = max(rng.choice((0.6, 1.0, 1.8, 4.0)) * rng.uniform(1, 1.8) * units_per_px, 0.2)
        period = half_width * rng.uniform(3, 12)
        beyond = float(rng.choice((0, 0, 0, 1, 2, 4, 8)))
        reach = REACH, half_width + beyond * period
        return BARS, (REACH, half_width, period, beyond), reach
    number = rng.randrange(len(outlines.fields))
    outlines.make(number)
    reach_x, reach_y = outlines.reach[number]
    if rng.random() < 0.12:  # Keep only a thin rim of the shape.
        half_width = rng.choice((0.6, 0.9, 1.5, 3.0)) * rng.uniform(1, 1.5) * units_per_px
        return number, (0.0, half_width, 0.0, 0.0), (reach_x + half_width, reach_y + half_width)
    return number, (0.0, 0.0, 0.0, 0.0), (reach_x, reach_y)


def _packed(
    rng: random.Random, view: _View, layers: list[_Layer], light: Light, textures: TextureBank
) -> Layers:
    count = len(layers)
    to_plane = np.array([[layer.to_plane[frame] for layer in layers] for frame in (0, 1)])
    shears = np.zeros((count, 2 * SHEARS, 5))
    shear_count = np.zeros((count, 2), np.int64)
    to_texel = np.zeros((count, 2, 3))
    for number, layer in enumerate(layers):
        for kind, drawn in enumerate((layer.motion_shears, layer.form_shears)):
            shear_count[number, kind] = len(drawn)
            for place, shear in enumerate(drawn):
                shears[number, SHEARS * kind + place] = shear
        to_texel[number] = _draw_texel(rng, layer.texel_per_unit)
    texture = np.array([rng.randrange(textures.count) for _ in layers])
    for number in texture.tolist():
        textures.make(number)
    from_plane = np.array([[layer_motion.inverse(matrix) for matrix in frame] for frame in to_plane])
    bends = np.abs(shears[..., 3:]).sum(axis=1) * layer_motion.WAVE_LARGEST
    boxes = _boxes(from_plane, bends + [layer.extent for layer in layers], (view.height, view.width))
    boxes[:, -1] = 0, view.height, 0, view.width  # The background covers the whole frame.
    return Layers(
        to_plane=to_plane,
        from_plane=from_plane,
        shears=shears,
        shear_count=shear_count,
        boxes=boxes,
        outline=np.array([layer.outline for layer in layers]),
        form=np.array([layer.form for layer in layers]),
        texture=texture,
        to_texel=to_texel,
        palette=apply_light(
            np.stack([draw_palette(rng, textures.channels) for _ in layers]),
            np.array([layer.depth for layer in layers]),
            light,
        ),
        own_motion=np.array([layer.own_motion for layer in layers]),
    )


def _draw_texel(rng: random.Random, texel_per_unit: float) -> Float64[np.ndarray, "2 3"]:
    """Sample the affine map from plane to texels: 0.6 to 4.2 texels per pixel, rotated and slightly
    stretched."""
    scale = texel_per_unit * 0.6 * 7 ** rng.random()
    turn = rng.uniform(0, 2 * math.pi) if rng.random() < 0.7 else 0.0
    narrow = 2 ** rng.gauss(0, 0.3)
    cosine, sine = scale * math.cos(turn), scale * math.sin(turn)
    start_x, start_y = rng.uniform(0, TEXTURE_SIDE), rng.uniform(0, TEXTURE_SIDE)
    return np.array([[cosine, -sine, start_x], [sine * narrow, cosine * narrow, start_y]])


def _boxes(
    from_plane: Float64[np.ndarray, "2 N 3 3"], reach: Float64[np.ndarray, "N 2"], size: tuple[int, int]
) -> Int64[np.ndarray, "2 N 4"]:
    """Compute the layers' bounding boxes with a two-pixel margin, given their reach along x and y."""
    corners = np.ones((len(reach), 3, 4))
    corners[:, :2] = reach[..., None] * [[-1, -1, 1, 1], [-1, 1, -1, 1]]
    points = from_plane @ corners
    pixels = points[:, :, [1, 0]] / points[:, :, 2:] + (np.array(size)[:, None] - 1) / 2
    first, end = np.maximum(np.floor(pixels.min(-1)) - 2, 0), np.minimum(np.ceil(pixels.max(-1)) + 3, size)
    boxes = np.stack([first, end], -1).reshape(2, -1, 4)
    return np.where((first < end).all(-1, keepdims=True), boxes, 0).astype(np.int64)
