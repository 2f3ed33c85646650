"""Report the device and check that it computes correctly."""

import platform
from collections.abc import Iterator
from importlib.metadata import PackageNotFoundError, version

import torch
from benchmarks.tools.gpu_check.setting import Row, Setting, in_turn

from semraft import runtime
from semraft.models.kernel_choice import prefers_plain

PACKAGES = ("torch", "torchvision", "triton", "localcorr", "numpy", "numba", "opencv-python-headless", "isal")


def measure(setting: Setting) -> Iterator[Row]:
    yield {"fact": "device", "value": name(setting)}
    if setting.is_cuda:
        properties = torch.cuda.get_device_properties(setting.device)
        yield {"fact": "memory, GB (10^9 bytes)", "value": properties.total_memory / 1e9}
        yield {"fact": "multiprocessors", "value": properties.multi_processor_count}
        yield {"fact": "compute capability", "value": f"{properties.major}.{properties.minor}"}
        yield {"fact": "CUDA version of torch", "value": torch.version.cuda}
        yield {"fact": "cuDNN", "value": torch.backends.cudnn.version()}
    yield {"fact": "CPU cores", "value": runtime.own_cores()}
    yield {"fact": "Python", "value": platform.python_version()}
    for package in PACKAGES:
        yield {"fact": package, "value": installed_version(package)}
    yield {
        "fact": "problems found by running a small network",
        "value": runtime.misfit(setting.device) or "none",
    }
    lookup: Row = {"fact": "correlation lookup", "value": "the device's kernels"}
    if prefers_plain(setting.device):  # The small network above has already tested the kernels.
        lookup |= {"value": "plain PyTorch", "error": "the kernels failed their self-test; see facts.log"}
    yield lookup
    yield from self_check(setting)


def name(setting: Setting) -> str:
    return torch.cuda.get_device_name(setting.device) if setting.is_cuda else str(setting.device)


def installed_version(package: str) -> str:
    try:
        return version(package)
    except PackageNotFoundError:
        return "not installed"


def self_check(setting: Setting) -> Iterator[Row]:
    """Check a convolution, a matrix product and their gradients against float64.

    On CUDA, also measure the throughput of copies and matrix products.

    Raises:
        RuntimeError: The device's error is larger than float32 rounding explains.
    """
    generator = torch.Generator().manual_seed(0)
    image, kernel = (
        torch.randn(2, 16, 24, 40, generator=generator),
        torch.randn(8, 16, 3, 3, generator=generator),
    )

    def results(dtype: torch.dtype, device: torch.device | str) -> list[torch.Tensor]:
        x, weight = (
            values.detach().to(device, dtype, copy=True).requires_grad_() for values in (image, kernel)
        )
        y = torch.nn.functional.conv2d(x, weight).flatten(2)
        gradients = torch.autograd.grad((y @ y.transpose(1, 2)).square().mean(), (x, weight))
        return [values.detach().cpu().double() for values in (y, *gradients)]

    pairs = zip(results(torch.float32, setting.device), results(torch.float64, "cpu"), strict=True)
    error = max(float((actual - expected).norm() / expected.norm()) for actual, expected in pairs)
    yield {"fact": "relative error of a convolution, a matrix product and gradients, float32", "value": error}
    if not error < 1e-4:
        raise RuntimeError(f"{setting.device} computes float32 with a relative error of {error:.1e}")
    if setting.is_cuda:
        source = torch.empty(2**31, dtype=torch.uint8, device=setting.device).random_()
        target = torch.empty_like(source)
        left, right = torch.randn(2, 8192, 8192, device=setting.device, dtype=torch.bfloat16).unbind()
        times = in_turn(
            {"copy": lambda: target.copy_(source), "product": lambda: left @ right}, setting, 5, at_once=10
        )
        yield {"fact": "copy, GB/s read and written", "value": 2 * source.numel() / times["copy"] / 1e9}
        yield {"fact": "bfloat16 matrix product, TFLOP/s", "value": 2 * 8192**3 / times["product"] / 1e12}
