"""The conversion of weights to spectra, which hold one matrix of panels for each point, and back.

A row of a panel belongs to an input channel. Without Winograd's algorithm, it belongs to a tap and a channel.
"""

from functools import partial
from typing import NamedTuple

from jaxtyping import Float
from torch import Tensor

from semraft.ops.kernels.compiled import exact_kernel
from semraft.ops.kernels.cpu import winograd
from semraft.ops.kernels.cpu.convolution.tiles import transform_tile
from semraft.ops.kernels.cpu.maps import address_of, as_dense, empty
from semraft.ops.kernels.cpu.unrolled import (
    LANES,
    at_least,
    at_most,
    gather,
    loop,
    read,
    select,
    unrolled,
    when,
    write,
    write_lane,
)
from semraft.ops.kernels.team import in_team

GRAIN_WEIGHTS = 50_000
"""Fewer weights are not worth a thread."""
_POINTS = {9: 36, 5: 8}
"""Maps the taps of a kernel to the points of Winograd's algorithm."""


class _Layout(NamedTuple):
    """The addresses of a weight and of its spectrum, their sizes, and the strides of the weight."""

    weight: int
    spectrum: int
    points: int
    outputs: int
    channels: int
    taps: int
    output_stride: int
    channel_stride: int
    tap_stride: int


def spectrum_shape(shape: tuple[int, ...], is_winograd: bool) -> tuple[int, int, int, int]:
    """Return the points, panels, rows and lanes for a weight of this shape."""
    outputs, channels, height, width = shape
    panels = -(-outputs // LANES)
    if is_winograd:
        return _POINTS[height * width], panels, channels, LANES
    return 1, panels, height * width * channels, LANES


def to_spectrum(
    weight: Float[Tensor, "K C kh kw"], is_winograd: bool, mirror: bool = False
) -> Float[Tensor, "points panels rows lanes"]:
    """Arrange weights for the kernels, without a gradient. Spare lanes repeat the last output.

    With `mirror`, they are flipped and transposed, which maps the output's gradient to the input's.
    """
    weight = as_dense(weight)
    outputs, channels, height, width = weight.shape
    taps = height * width
    first = address_of(weight)
    strides = channels * taps, taps, 1
    if mirror:
        first += taps - 1
        strides = taps, channels * taps, -1
        outputs, channels = channels, outputs
    points, panels, _, _ = shape = spectrum_shape((outputs, channels, height, width), is_winograd)
    spectrum = empty(*shape)
    layout = first, address_of(spectrum), points, outputs, channels, taps, *strides
    in_team(_evaluate, panels, layout, grain=1 + GRAIN_WEIGHTS // (LANES * channels * taps))
    return spectrum


def to_weight_gradient(
    spectra: int, count: int, points: int, shape: tuple[int, ...]
) -> Float[Tensor, "K C kh kw"]:
    """Apply the transpose of `to_spectrum` to the sum of `count` spectra at an address, overwriting them."""
    outputs, channels, height, width = shape
    taps = height * width
    gradient = empty(*shape)
    layout = address_of(gradient), spectra, points, outputs, channels, taps, channels * taps, taps, 1
    grain = 1 + GRAIN_WEIGHTS // (LANES * channels * taps)
    in_team(_collect, -(-outputs // LANES), layout, count, grain=grain)
    return gradient


@exact_kernel
def _evaluate(start, stop, layout):
    for panel in range(start, stop):
        _evaluate_panel(_Layout(*layout), panel)


@exact_kernel
def _collect(start, stop, layout, count):
    for panel in range(start, stop):
        _collect_panel(_Layout(*layout), panel, count)


@unrolled
def _evaluate_panel(layout, panel):
    first, stride, lanes = _locate(layout, panel)
    with loop(layout.channels) as channel:
        with loop(layout.taps) as tap:
            at = layout.weight + channel * layout.channel_stride + tap * layout.tap_stride
            write(first + channel * LANES, tap * stride, gather(at, lanes))
        _transform(layout.points, first + channel * LANES, stride, transpose=False)


@unrolled
def _collect_panel(layout, panel, count):
    first, stride, lanes = _locate(layout, panel)
    planes = at_least(layout.points, layout.taps)
    size = planes * _count_panels(layout) * layout.channels * LANES
    with loop(count - 1) as other, loop(planes) as plane, loop(layout.channels * LANES, LANES) as at:
        total = first + plane * stride
        write(total, at, read(total, at) + read(total + (other + 1) * size, at))
    with loop(layout.channels) as channel:
        _transform(layout.points, first + channel * LANES, stride, transpose=True)
        with loop(layout.taps) as tap:
            vector = read(first + channel * LANES, tap * stride)
            target = layout.weight + channel * layout.channel_stride + tap * layout.tap_stride
            for lane in reversed(range(LANES)):  # The last output overwrites the spare lanes.
                write_lane(target, lanes[lane], vector, lane)


def _count_panels(layout):
    return (layout.outputs + LANES - 1) // LANES


def _locate(layout, panel):
    """Return a panel's address, the stride of its taps or points, and the offsets of its lanes' weights."""
    floats = layout.channels * LANES
    first = layout.spectrum + panel * floats * select(layout.points > 1, 1, layout.taps)
    stride = floats * select(layout.points < 2, 1, _count_panels(layout))
    outputs = (at_most(panel * LANES + lane, layout.outputs - 1) for lane in range(LANES))
    return first, stride, [output * layout.output_stride for output in outputs]


def _transform(points, address, stride, transpose):
    """Replace the taps of one channel by their values at the points, or apply the transpose of that."""
    for taps, is_square in ((3, True), (5, False)):
        matrix = winograd.evaluation(taps).numpy()
        with when(points.equals(len(matrix) ** (2 if is_square else 1))):
            matrix = matrix.T if transpose else matrix
            size = matrix.shape[1]
            shape = size if is_square else 1, size
            transform_tile(
                partial(_apply_matrix, matrix), shape, address, (size * stride, stride), address, stride
            )


def _apply_matrix(matrix, *vectors):
    products = (
        [factor * vector for factor, vector in zip(row, vectors, strict=True) if factor] for row in matrix
    )
    return [sum(terms[1:], terms[0]) for terms in products]
