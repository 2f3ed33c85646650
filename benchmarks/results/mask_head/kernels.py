"""Numba kernels for the convex upsampling and the loss.

Their reference is `gradient.compute_loss`. A location has 9 x 64 logits: one for each neighbor and pixel.
`of_x` is the gradient of x. Only the `locations` that the loss reads are computed, with one row for each.
"""

import numpy as np

from semraft.ops.kernels.compiled import exact_kernel, inlined
from semraft.ops.kernels.cpu.vectors import convert, load, store, view

EXPONENT_BITS = 0x7F800000
SMALLEST_NORMAL_HALF = 2.0**-14
LOG_2 = float(np.log(2))


@inlined
def round_to_half(values):
    """Round to the nearest float16, by adding a number whose last bit has float16's spacing."""
    power = view(view(values, np.int32) & EXPONENT_BITS, np.float32)
    large = max(power, SMALLEST_NORMAL_HALF) * (1.5 * 2**13)
    return (values + large) - large


@inlined
def exp(values):
    """Compute the exponential of values up to 0, as a power of two times a Taylor series."""
    values = max(values, -60)
    power = convert(values * (1 / LOG_2) - 0.5, np.int32)
    x = values - convert(power, np.float32) * LOG_2
    series = 1 + x * (1 + x * (1 / 2 + x * (1 / 6 + x * (1 / 24 + x * (1 / 120 + x * (1 / 720))))))
    return series * view((power + 127) * 2**23, np.float32)


@exact_kernel
def gather_rectified(features, locations):
    """Return the ReLU of the features at the locations."""
    rows = np.empty((len(locations), features.shape[1]), np.float32)
    for index, location in enumerate(locations):
        for channel in range(features.shape[1]):
            rows[index, channel] = max(features[location, channel], np.float32(0))
    return rows


@exact_kernel
def scatter_rectified(of_rows, rows, locations, of_features):
    """Write the gradient of `gather_rectified`, and return its sum over the locations."""
    channels = rows.shape[1]
    total = np.zeros(channels, np.float32)
    for index, location in enumerate(locations):
        for channel in range(channels):
            gradient = of_rows[index, channel] * np.float32(rows[index, channel] > 0)
            of_features[location, channel] = gradient
            total[channel] += gradient
    return total


@exact_kernel
def upsample(weights, bias, locations, neighbors, is_half, flow):
    """Write the upsampled flow. `weights` holds the logits without their bias, and gets their softmax."""
    _, height, width = flow.shape
    pixels = np.empty(64, np.float32)
    for index, location in enumerate(locations):
        row, column = divmod(location, width // 8)
        first = 576 * index
        for offset in range(0, 576, 64):
            store(weights, first + offset, load(weights, first + offset, 64) + load(bias, offset, 64))
        for part in (0, 32):
            _softmax(weights, first + part, is_half)
        for channel in range(2):
            total = load(weights, first, 64) * neighbors[location, channel, 0]
            for k in range(1, 9):
                total += load(weights, first + 64 * k, 64) * neighbors[location, channel, k]
            store(pixels, 0, total)
            for y in range(8):
                store(flow, (channel * height + 8 * row + y) * width + 8 * column, load(pixels, 8 * y, 8))


@inlined
def _softmax(logits, first, is_half):
    """Replace the logits of 32 pixels with their weights."""
    offsets = range(first, first + 576, 64)
    if is_half:
        for offset in offsets:
            store(logits, offset, round_to_half(load(logits, offset, 32)))
    top = load(logits, first, 32)
    for offset in offsets:
        top = max(top, load(logits, offset, 32))
    total = top * 0
    for offset in offsets:
        power = exp(load(logits, offset, 32) - top)
        store(logits, offset, power)
        total += power
    for offset in offsets:
        weight = load(logits, offset, 32) / total
        store(logits, offset, round_to_half(weight) if is_half else weight)


@inlined
def _sign(value):
    return np.float32(value > 0) - np.float32(value < 0)


@exact_kernel
def differentiate_loss(flow, truth, valid, labels, counted, v1_weight):
    """Return the flow's gradient of the loss, which is summed over the pixels."""
    _, height, width = flow.shape
    flow_grad = np.empty_like(flow)
    pull = np.empty(width - 1, np.float32)
    for channel in range(2):
        for y in range(height):
            for x in range(width):
                error = flow[channel, y, x] - truth[channel, y, x]
                flow_grad[channel, y, x] = _sign(error) * np.float32(valid[y, x])
            if y == 0:
                continue
            for other_y, shift in ((y, 0), (y - 1, 1)):  # The left and the upper neighbor.
                others = flow[channel, other_y, shift:]
                other_labels = labels[other_y, shift:]
                others_grad = flow_grad[channel, other_y, shift:]
                for x in range(width - 1):
                    counts = counted[y, x + 1] & (labels[y, x + 1] == other_labels[x])
                    pull[x] = v1_weight * np.float32(counts) * _sign(flow[channel, y, x + 1] - others[x])
                for x in range(width - 1):
                    flow_grad[channel, y, x + 1] += pull[x]
                for x in range(width - 1):
                    others_grad[x] -= pull[x]
    return flow_grad


@exact_kernel
def differentiate_upsampling(weights, locations, neighbors, is_half, flow_grad, unscale):
    """Overwrite `weights` with the logits' gradient times `unscale`, and return their bias's gradient."""
    _, height, width = flow_grad.shape
    bias_grad = np.zeros(576, np.float32)
    pixels_grad = np.empty((2, 64), np.float32)
    products = np.empty((9, 16), np.float32)
    for index, location in enumerate(locations):
        row, column = divmod(location, width // 8)
        for channel in range(2):
            for y in range(8):
                offset = (channel * height + 8 * row + y) * width + 8 * column
                store(pixels_grad, 64 * channel + 8 * y, load(flow_grad, offset, 8))
        for part in range(0, 64, 16):
            u_grad = load(pixels_grad, part, 16)
            v_grad = load(pixels_grad, 64 + part, 16)
            first = 576 * index + part
            total = u_grad * 0
            for k in range(9):
                weight_grad = u_grad * neighbors[location, 0, k] + v_grad * neighbors[location, 1, k]
                weight = load(weights, first + 64 * k, 16)
                product = (
                    round_to_half(round_to_half(weight_grad) * weight) if is_half else weight_grad * weight
                )
                store(products, 16 * k, product)
                total += product
            for k in range(9):
                logit_grad = load(products, 16 * k, 16) - load(weights, first + 64 * k, 16) * total
                logit_grad = (round_to_half(logit_grad) if is_half else logit_grad) * unscale
                store(weights, first + 64 * k, logit_grad)
                store(bias_grad, part + 64 * k, load(bias_grad, part + 64 * k, 16) + logit_grad)
    return bias_grad
