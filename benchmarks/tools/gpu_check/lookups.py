"""Check the values of the correlation kernels, and compare their speed with the device's limits.

The bound of a call is the longest of three times: its unavoidable DRAM traffic at the measured copy rate, its
L1 traffic at 128 bytes per clock and multiprocessor, and its arithmetic at 128 fused multiply-adds per clock
and multiprocessor. The bound for the backward pass of `correlate` ignores the cost of atomics.
"""

import importlib.util
import statistics
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from unittest.mock import patch

import torch
from benchmarks.tools.gpu_check.setting import Row, Setting, guarded, in_turn, peak_mb, that_run
from torch import Tensor
from torch.nn import functional as F

from semraft.config import CorrelationKind
from semraft.models import correlation
from semraft.models.correlation import make_lookup

SECTOR_BYTES = 32
REFINEMENTS = 12
Call = Callable[[], object]


@dataclass(frozen=True, kw_only=True, slots=True)
class Shape:
    """The shape of a lookup: RAFT large has 256 channels and radius 4, RAFT small 128 and radius 3."""

    name: str
    batch: int
    height: int
    width: int
    channels: int
    radius: int
    levels: int = 4


SHAPES = (
    Shape(name="large, 6 x 288x960", batch=6, height=36, width=120, channels=256, radius=4),
    Shape(name="small, 6 x 288x960", batch=6, height=36, width=120, channels=128, radius=3),
    Shape(name="large, 1080p", batch=1, height=135, width=240, channels=256, radius=4),
)
BLOCKS = ((2, 2, 16), (2, 4, 32), (4, 4, 16), (4, 4, 32), (4, 8, 32), (8, 8, 16), (16, 8, 16))
"""Alternative block sizes to time: (locations per program, warps per program, channels at a time)."""
SMALL_SHAPE = Shape(name="tiny", batch=1, height=4, width=6, channels=20, radius=3, levels=2)
"""A shape for Triton's interpreter, which takes a second for a dozen feature-map locations."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Cost:
    """The bytes and operations of one call, or the bytes and operations that a device handles per second."""

    dram_bytes: float
    l1_bytes: float
    operations: float

    def seconds_at(self, rates: Cost) -> float:
        return max(
            self.dram_bytes / rates.dram_bytes,
            self.l1_bytes / rates.l1_bytes,
            self.operations / rates.operations,
        )


def costs(shape: Shape) -> dict[str, Cost]:
    """Return the cost of each kernel in float32."""
    side, cells = 2 * shape.radius + 2, shape.batch * shape.height * shape.width
    maps = [(shape.height >> level, shape.width >> level) for level in range(shape.levels)]
    samples = cells * shape.levels * (2 * shape.radius + 1) ** 2 * 4
    # A window's row can start anywhere in a 32-byte sector, so it touches 28 more bytes on average.
    rows = [min(side, h) * (min(side, w) * 4 + SECTOR_BYTES - 4) for h, w in maps]
    places = cells * sum(min(side, h) * min(side, w) for h, w in maps)
    features = (cells + shape.batch * sum(h * w for h, w in maps)) * shape.channels * 4
    lookup = cells * sum(rows)
    on_demand = places * shape.channels
    return {
        "look_up": Cost(dram_bytes=lookup + samples, l1_bytes=places * 4 + samples, operations=6 * places),
        "look_up_backward": Cost(
            dram_bytes=2 * lookup + samples, l1_bytes=2 * places * 4 + samples, operations=6 * places
        ),
        "correlate": Cost(
            dram_bytes=features + samples, l1_bytes=on_demand * 4 + samples, operations=2 * on_demand
        ),
        "correlate_backward": Cost(
            dram_bytes=3 * features + samples, l1_bytes=2 * on_demand * 4 + samples, operations=4 * on_demand
        ),
    }


def measure(setting: Setting) -> Iterator[Row]:
    if importlib.util.find_spec("triton") is None:
        yield {"shape": "all", "skipped": "triton is not installed"}
        return
    correlation.kernels_work = lambda *_: True  # A fallback would hide the faults that this part looks for.
    if not setting.is_cuda:  # Triton's interpreter runs the kernels, although slowly.
        from semraft.ops.kernels.gpu import correlation_triton

        setting = replace(setting, device=torch.device("cpu"))
        correlation.correlation_kernels = lambda features: correlation_triton
    rates = measure_rates(setting) if setting.is_cuda else None
    if rates is not None:
        yield {
            "shape": "device",
            "call": "DRAM bandwidth, measured with a copy",
            "GB/s": rates.dram_bytes / 1e9,
        }
        yield {
            "shape": "device",
            "call": "L1 bandwidth, computed from the clock",
            "GB/s": rates.l1_bytes / 1e9,
        }
    for shape in [SMALL_SHAPE] if setting.small else SHAPES:
        if setting.seconds_left < 3:
            yield {"shape": shape.name, "skipped": "time is up"}
            continue
        yield from guarded({"shape": shape.name}, lambda shape=shape: of_shape(shape, setting, rates))


def measure_rates(setting: Setting) -> Cost:
    """Return the device's peak rates.

    The DRAM rate is measured by copying 2 GiB. The L1 and arithmetic rates are computed from the number of
    multiprocessors and their maximum clock.
    """
    source = torch.empty(2**31, dtype=torch.uint8, device=setting.device)
    target = torch.empty_like(source)
    copy_s = median_s({"copy": lambda: target.copy_(source)}, setting)["copy"]
    lanes = torch.cuda.get_device_properties(setting.device).multi_processor_count * 128 * clock_hz()
    return Cost(dram_bytes=2 * source.numel() / copy_s, l1_bytes=lanes, operations=2 * lanes)


def clock_hz() -> float:
    """Return the first GPU's maximum multiprocessor clock, or a Hopper GPU's clock if the query fails."""
    query = ["nvidia-smi", "--query-gpu=clocks.max.sm", "--format=csv,noheader,nounits"]
    try:
        return float(subprocess.check_output(query, text=True).split()[0]) * 1e6
    except OSError, subprocess.CalledProcessError, ValueError, IndexError:
        return 1.98e9


def median_s(calls: dict[str, Call], setting: Setting, turns: int = 20) -> dict[str, float]:
    """Time the calls in turn and return their median seconds.

    On CUDA, each call starts with a cold L2 cache and is timed with the device's clock.
    """
    if not setting.is_cuda:
        return in_turn(calls, setting, turns)
    flush = torch.empty(2**28, dtype=torch.uint8, device=setting.device)
    times: dict[str, list[float]] = {name: [] for name in calls}
    for _ in range(turns + 2):  # The first two turns compile the kernels and warm up.
        for name, call in calls.items():
            flush.zero_()
            start, end = (torch.cuda.Event(enable_timing=True) for _ in range(2))
            start.record()
            call()
            end.record()
            end.synchronize()
            times[name].append(start.elapsed_time(end) / 1000)
    return {name: statistics.median(times_s[2:]) for name, times_s in times.items()}


def of_shape(shape: Shape, setting: Setting, rates: Cost | None) -> Iterator[Row]:
    generator = torch.Generator().manual_seed(0)
    size = (2, shape.batch, shape.channels, shape.height, shape.width)
    features1, features2 = torch.randn(size, generator=generator).to(setting.device).unbind()
    points = smooth_points(shape, generator).to(setting.device)
    if shape.height * shape.width < 10_000:  # The reference implementation stores volumes in float64.
        yield from correctness(shape, features1[:1], features2[:1], points[:1])
    yield from whole(shape, features1, features2, points, setting)
    yield from kernels_alone(shape, features1, features2, points, setting, rates)
    if shape in (SHAPES[0], SMALL_SHAPE):
        yield from other_blocks(shape, features1, features2, points, setting)


def smooth_points(shape: Shape, generator: torch.Generator) -> Tensor:
    """Return lookup coordinates (B, 2, h, w) that resemble a trained network's.

    They are the feature-map grid, displaced by a smooth flow of about 10 locations.
    """
    coarse = 10 * torch.randn(shape.batch, 2, 5, 9, generator=generator)
    y, x = torch.meshgrid(torch.arange(shape.height), torch.arange(shape.width), indexing="ij")
    flow = F.interpolate(coarse, (shape.height, shape.width), mode="bilinear")
    return torch.stack([x, y])[None] + flow


Windows = Callable[[Tensor], Tensor]
Make = Callable[[Tensor, Tensor], Windows]
"""A function that takes the features of both frames and returns a lookup of windows around points."""


def contestants(shape: Shape) -> dict[str, Make]:
    """Return the implementations of the lookup by name, with semraft's first."""

    def ours(kind: CorrelationKind) -> Make:
        return lambda fmap1, fmap2: make_lookup(fmap1, fmap2, shape.levels, shape.radius, REFINEMENTS, kind)

    def defined(fmap1: Tensor, fmap2: Tensor) -> Windows:
        volumes = correlation.pyramid(fmap1, fmap2, shape.levels)
        return lambda points: correlation.lookup(volumes, points, shape.radius)

    implementations = {"all-pairs": ours("all-pairs"), "on-demand": ours("on-demand"), "grid_sample": defined}
    if importlib.util.find_spec("localcorr") is not None:
        from localcorr import get_cuda_pyramid_library, get_localcorr_block

        for mode in ("triton", "cuda") if get_cuda_pyramid_library() else ("triton",):
            implementations[f"localcorr {mode}"] = lambda fmap1, fmap2, mode=mode: get_localcorr_block(
                fmap1, fmap2, num_levels=shape.levels, radius=shape.radius, corr_mode=f"localcorr_{mode}"
            )
    return implementations


def correctness(shape: Shape, features1: Tensor, features2: Tensor, points: Tensor) -> Iterator[Row]:
    """Compare the windows and feature gradients of one pair with the reference implementation in float64.

    Raises:
        RuntimeError: semraft's kernels return wrong values.
    """
    weight = torch.randn(1, shape.levels * (2 * shape.radius + 1) ** 2, shape.height, shape.width)
    weight = weight.to(points)

    def results(make: Make, dtype: torch.dtype) -> list[Tensor]:
        features = [values.to(dtype, copy=True).requires_grad_() for values in (features1, features2)]
        lookup = make(*features)(points.to(dtype))
        return [lookup.detach(), *torch.autograd.grad((lookup * weight.to(dtype)).sum(), features)]

    ways = contestants(shape)
    wanted = results(ways.pop("grid_sample"), torch.float64)
    for name, make in ways.items():
        case_row: Row = {"shape": shape.name, "call": f"{name}, against float64"}

        def compared(make: Make = make, name: str = name, case_row: Row = case_row) -> Iterator[Row]:
            pairs = zip(results(make, torch.float32), wanted, strict=True)
            values, *gradients = [
                float((actual.double() - expected).norm() / expected.norm()) for actual, expected in pairs
            ]
            yield case_row | {"relative error": values, "of gradients": max(gradients)}
            if not name.startswith("localcorr") and not max(values, *gradients) < 1e-4:
                raise RuntimeError(
                    f"{name} is wrong: relative error {values:.1e}, in gradients {max(gradients):.1e}"
                )

        yield from guarded(case_row, compared)


def whole(
    shape: Shape, features1: Tensor, features2: Tensor, points: Tensor, setting: Setting
) -> Iterator[Row]:
    """Time the lookups of all iterations, starting from the features, without and with the backward pass.

    This is the cost that a network sees, so it decides which implementation is faster.
    """
    count = 1 if setting.small else REFINEMENTS
    for trains in (False, True):
        workload = f"{count} iterations, {'forward and backward' if trains else 'forward'}"

        def run(make: Make, trains: bool = trains) -> None:
            features = [values.detach().requires_grad_(trains) for values in (features1, features2)]
            with torch.set_grad_enabled(trains):
                lookup = make(*features)
                total = sum(lookup(points).sum() for _ in range(count))
            if trains:
                torch.autograd.grad(total, features)

        def timed(run: Callable[[Make], None] = run, workload: str = workload) -> Iterator[Row]:
            calls: dict[str, Call] = {}
            for name, make in contestants(shape).items():
                if name == "grid_sample" and shape.height * shape.width > 10_000:
                    continue  # It allocates a gradient as large as the volumes in every iteration.
                calls[name] = lambda make=make: run(make)
            calls, broken = that_run(calls, lambda name: {"shape": shape.name, "call": f"{workload}: {name}"})
            yield from broken
            seconds = median_s(calls, setting, turns=5)
            best_s = min(time_s for name, time_s in seconds.items() if name in ("all-pairs", "on-demand"))
            for name, time_s in seconds.items():
                row: Row = {"shape": shape.name, "call": f"{workload}: {name}", "ms": 1e3 * time_s}
                yield row | {
                    "time / semraft's best": time_s / best_s,
                    "peak MB": peak_mb(calls[name], setting),
                }

        yield from guarded({"shape": shape.name, "call": workload}, timed)


def kernels_alone(
    shape: Shape,
    features1: Tensor,
    features2: Tensor,
    points: Tensor,
    setting: Setting,
    rates: Cost | None,
) -> Iterator[Row]:
    """Time semraft's four kernels and compare each time with its bound.

    `correlate` is also timed with bfloat16 features, for which it reads half as many bytes.
    """
    calls = kernel_calls(shape, features1, features2, points)
    cost_of = costs(shape)
    for name, time_s in median_s(calls, setting).items():
        row: Row = {"shape": shape.name, "call": f"kernel {name}", "ms": 1e3 * time_s}
        if rates is not None and name in cost_of:
            bound_s = cost_of[name].seconds_at(rates)
            row |= {
                "GB/s": cost_of[name].dram_bytes / time_s / 1e9,
                "bound, ms": 1e3 * bound_s,
                "% of bound": 100 * bound_s / time_s,
            }
        yield row


def other_blocks(
    shape: Shape, features1: Tensor, features2: Tensor, points: Tensor, setting: Setting
) -> Iterator[Row]:
    """Time the kernels with the alternative block sizes in BLOCKS."""
    from semraft.ops.kernels.gpu import correlation_triton as kernels

    calls = kernel_calls(shape, features1, features2, points)
    for cells, warps, channels in BLOCKS[:1] if setting.small else BLOCKS:
        blocks = {
            "CELLS_AND_WARPS_LOOK_UP": (cells, warps),
            "CELLS_AND_WARPS_CORRELATE": (cells, warps),
            "CHANNELS_CORRELATE": channels,
        }
        with patch.multiple(kernels, **blocks):
            if setting.seconds_left < 5 and not setting.small:
                return
            for name, time_s in median_s(calls, setting, turns=10).items():
                description = f"{name}: {cells} locations, {warps} warps, {channels} channels"
                yield {"shape": shape.name, "call": description, "ms": 1e3 * time_s}


def kernel_calls(shape: Shape, features1: Tensor, features2: Tensor, points: Tensor) -> dict[str, Call]:
    from semraft.ops.kernels.gpu import correlation_triton as kernels

    cells, radius = shape.height * shape.width, shape.radius
    flat = points.permute(0, 2, 3, 1).reshape(shape.batch, cells, 2).contiguous()
    rows1, levels2 = features1.flatten(2).transpose(1, 2).contiguous(), [features2]
    while len(levels2) < shape.levels:
        levels2.append(F.avg_pool2d(levels2[-1], 2))
    maps2 = [level.permute(0, 2, 3, 1).contiguous() for level in levels2]
    half1, half2 = rows1.bfloat16(), [level.bfloat16() for level in maps2]
    samples = kernels.correlate(rows1, maps2, flat, radius)
    sums1, sums2 = torch.zeros_like(rows1), [torch.zeros_like(level) for level in maps2]
    calls: dict[str, Call] = {
        "correlate": lambda: kernels.correlate(rows1, maps2, flat, radius),
        "correlate, bfloat16": lambda: kernels.correlate(half1, half2, flat, radius),
        "correlate_backward": lambda: kernels.correlate_backward(
            samples, rows1, maps2, flat, radius, sums1, sums2
        ),
    }
    if shape.batch * cells**2 * 4 * 4 / 3 < 8e9:
        volumes = [(rows1 @ level.flatten(2)).view(-1, *level.shape[2:]) for level in levels2]
        sums = [torch.zeros_like(volume) for volume in volumes]
        centers, gradient = flat.view(-1, 2), samples.flatten(0, 1)
        calls["look_up"] = lambda: kernels.look_up(volumes, centers, radius)
        calls["look_up_backward"] = lambda: kernels.look_up_backward(gradient, centers, radius, sums)
    return calls
