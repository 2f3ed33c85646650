"""The settings of autocast, oneDNN and cuDNN under which a network runs, whatever the caller has set."""

import contextlib
from collections.abc import Iterator
from typing import Any

import torch

from semraft.system.shared_state import shared_setting

# MKL 2024 detects the processor in its first call of tanh, exp, sqrt or the like, without a lock. Another
# thread may meanwhile get a kernel with half the precision, so that call must run on one thread.
# See https://github.com/pytorch/pytorch/issues/188792.
torch.tanh(torch.zeros(1, dtype=torch.float32, device="cpu"))


@contextlib.contextmanager
def autocast(device: torch.device, precision: str) -> Iterator[None]:
    """Run a forward pass in this precision. For float32, disable the caller's autocast and TF32."""
    if precision == "float32":
        with without_autocast(device), exact_float32(device):
            yield
        return
    # Only the outermost block clears the cache of weights. A caller must not get our casts, nor we theirs.
    is_outermost = torch.autocast_increment_nesting() == 1
    torch.autocast_decrement_nesting()
    with torch.autocast(device.type, dtype=getattr(torch, precision), cache_enabled=is_outermost):
        yield


@contextlib.contextmanager
def isolated_inference() -> Iterator[None]:
    """Run an auxiliary model in inference mode, outside the caller's autocast on any device."""
    cpu = torch.device("cpu")
    with torch.inference_mode(), exact_float32(cpu), contextlib.ExitStack() as stack:
        for device in (cpu, torch.accelerator.current_accelerator()):
            if device is not None and has_autocast(device):
                stack.enter_context(without_autocast(device))
        yield


def has_autocast(device: torch.device) -> bool:
    """Return whether autocast is enabled for a device. torch rejects that question for `meta`."""
    return device.type != "meta" and torch.is_autocast_enabled(device.type)


def without_autocast(device: torch.device) -> contextlib.AbstractContextManager[Any]:
    """Return a context in which operations on a device keep the types of their inputs."""
    return contextlib.nullcontext() if device.type == "meta" else torch.autocast(device.type, enabled=False)


@contextlib.contextmanager
def exact_float32(device: torch.device) -> Iterator[None]:
    """Keep a device from rounding the factors of a float32 product to TF32 or bfloat16."""
    with _exact_on_cpu(), _exact_on_cuda() if device.type == "cuda" else contextlib.nullcontext():
        yield


@shared_setting
def _exact_on_cpu() -> Iterator[None]:
    """Undo `torch.set_float32_matmul_precision` for oneDNN, which has its own switches since torch 2.9."""
    with contextlib.ExitStack() as stack:
        for operation in ("matmul", "conv"):
            backend = getattr(torch.backends.mkldnn, operation, None)
            if getattr(backend, "fp32_precision", "") in ("tf32", "bf16"):
                stack.enter_context(_switch(backend, "fp32_precision", "ieee"))
        yield


@shared_setting
def _exact_on_cuda() -> Iterator[None]:
    """Disable TF32, which has 10 bits and is cuDNN's default."""
    with contextlib.ExitStack() as stack:
        # torch has two sets of switches, and reading an older one raises an error if the sets disagree.
        # The older ones come first, so that they stay readable for a custom network.
        with contextlib.suppress(RuntimeError):
            stack.enter_context(_switch(torch.backends.cudnn, "allow_tf32", False))
        with contextlib.suppress(RuntimeError):
            if (before := torch.get_float32_matmul_precision()) != "highest":
                on_cpu = getattr(torch.backends.mkldnn, "matmul", None)
                if hasattr(on_cpu, "fp32_precision"):  # Restoring the older switch overwrites this one.
                    stack.enter_context(_switch(on_cpu, "fp32_precision", "ieee"))
                torch.set_float32_matmul_precision("highest")
                stack.callback(torch.set_float32_matmul_precision, before)
        for backend in (getattr(torch.backends.cudnn, "conv", None), torch.backends.cuda.matmul):
            if getattr(backend, "fp32_precision", "") == "tf32":  # Since torch 2.9.
                stack.enter_context(_switch(backend, "fp32_precision", "ieee"))
        yield


@shared_setting
def one_size() -> Iterator[None]:
    """Enable cuDNN's benchmark mode, which suits training because all crops have the same size.

    cuDNN then times its algorithms once per input size and uses the fastest. The mode stays off when
    deterministic algorithms are requested, because another process could select another algorithm.
    """
    with _switch(torch.backends.cudnn, "benchmark", not torch.are_deterministic_algorithms_enabled()):
        yield


@contextlib.contextmanager
def _switch(backend: object, name: str, value: object) -> Iterator[None]:
    """Set an attribute of one of `torch.backends` for the duration of the context."""
    before = getattr(backend, name)
    setattr(backend, name, value)
    try:
        yield
    finally:
        setattr(backend, name, before)
