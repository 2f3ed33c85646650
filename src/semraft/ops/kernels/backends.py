"""The settings of autocast, oneDNN and cuDNN under which a network runs, whatever the caller has set."""

import contextlib
from collections.abc import Iterator
from typing import Any

import torch

from semraft.system.shared_state import process_lock, shared_setting

NETWORK_TURN = process_lock()
"""The lock of all networks that must not run beside another."""
_CPU = torch.device("cpu")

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
def isolated_inference(device: torch.device = _CPU) -> Iterator[None]:
    """Run an auxiliary model on a device in inference mode and exact float32, outside any autocast."""
    with torch.inference_mode(), exact_float32(device), cpu_by_default(), contextlib.ExitStack() as stack:
        for place in (_CPU, torch.accelerator.current_accelerator()):
            if place is not None and has_autocast(place):
                stack.enter_context(without_autocast(place))
        yield


@contextlib.contextmanager
def cpu_by_default() -> Iterator[None]:
    """Undo the caller's default device. Without one, nothing is set, because that slows every operation."""
    with contextlib.nullcontext() if torch.empty(0).is_cpu else _CPU:
        yield


def device_turn(device: torch.device) -> contextlib.AbstractContextManager[object]:
    """Return the context in which a thread may use a device. Two threads on Apple's GPU kill the process."""
    return contextlib.nullcontext() if device.type == "cpu" else NETWORK_TURN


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


def products_in_tf32() -> contextlib.AbstractContextManager[None]:
    """Return a context in which CUDA rounds the factors of a float32 matrix product to 10 bits."""
    return _set_precision("cuda", "matmul", "tf32")


@shared_setting
def _exact_on_cpu() -> Iterator[None]:
    """Undo `torch.set_float32_matmul_precision` for oneDNN, which has its own switches."""
    with contextlib.ExitStack() as stack:
        for operation in ("matmul", "conv"):
            if getattr(torch.backends.mkldnn, operation).fp32_precision in ("tf32", "bf16"):
                stack.enter_context(_set_precision("mkldnn", operation))
        yield


@shared_setting
def _exact_on_cuda() -> Iterator[None]:
    """Disable TF32, which has 10 bits and is cuDNN's default."""
    allowed_tf32 = _read_older_switch()
    with contextlib.ExitStack() as stack:
        # Nothing can restore the default of cuDNN's operations, so it is overruled from above.
        stack.enter_context(_set_precision("cuda", "all"))
        # What still uses TF32 was set explicitly. torch has two sets of switches, and reading an older one
        # raises an error if the sets disagree. The older ones come first, so that they stay readable.
        if allows_tf32 := _read_older_switch():
            stack.enter_context(_switch(torch.backends.cudnn, "allow_tf32", False))
        elif allows_tf32 is None and allowed_tf32:
            stack.enter_context(_older_switch_on_demand())
        with contextlib.suppress(RuntimeError):
            if (before := torch.get_float32_matmul_precision()) != "highest":
                # Restoring the older switch overwrites these two.
                stack.enter_context(_set_precision("mkldnn", "matmul"))
                stack.enter_context(_set_precision("cuda", "matmul"))
                torch.set_float32_matmul_precision("highest")
                stack.callback(torch.set_float32_matmul_precision, before)
        for operation in ("conv", "matmul"):
            if torch._C._get_fp32_precision_getter("cuda", operation) == "tf32":
                stack.enter_context(_set_precision("cuda", operation))
        yield


@contextlib.contextmanager
def _set_precision(backend: str, operation: str, precision: str = "ieee") -> Iterator[None]:
    """Set the precision of one kind of operation. Afterwards, a value that was inherited is inherited again.

    An operation inherits its precision from its backend, and the backend from a main switch.
    """
    # The public attribute for all of oneDNN sets the main switch instead.
    read = torch._C._get_fp32_precision_getter
    write = torch._C._set_fp32_precision_setter
    # torch reports only the effective value, which is a switch's own while those above it are unset.
    with contextlib.ExitStack() as above:
        for parent in ("generic",) if operation == "all" else ("generic", backend):
            above.callback(write, parent, "all", read(parent, "all"))
            write(parent, "all", "none")
        previous_precision = read(backend, operation)
    write(backend, operation, precision)
    try:
        yield
    finally:
        write(backend, operation, previous_precision)


def _read_older_switch() -> bool | None:
    """Return `cudnn.allow_tf32`, or None if it disagrees with the newer switches."""
    with contextlib.suppress(RuntimeError):
        return torch.backends.cudnn.allow_tf32
    return None


@contextlib.contextmanager
def _older_switch_on_demand() -> Iterator[None]:
    """Turn `cudnn.allow_tf32` off for this block as soon as any code reads it, as `cudnn.flags` does.

    torch raises an error for that read while cuDNN's default is overruled from above. Setting the switch in
    advance would end the inheritance for the rest of the process, also for callers who never read it.
    """
    read = torch._C._get_cudnn_allow_tf32
    write = torch._C._set_cudnn_allow_tf32
    with contextlib.ExitStack() as stack:

        def read_or_turn_off() -> bool:
            with contextlib.suppress(RuntimeError):
                return read()
            write(False)
            stack.callback(write, True)
            return False

        attribute = vars(type(torch.backends.cudnn))["allow_tf32"]
        stack.enter_context(_switch(attribute, "getter", read_or_turn_off))
        stack.enter_context(_switch(torch._C, "_get_cudnn_allow_tf32", read_or_turn_off))
        yield


@shared_setting
def cudnn_benchmark() -> Iterator[None]:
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
