"""The errors of a failed allocation on any device, and the line that replaces them."""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from semraft.system.notices import option

_OF_CPU = re.compile(r"CPUAllocator")
_OF_OPENCV = re.compile(r"Insufficient memory|bad.alloc")
_OF_GPU = re.compile(
    r"\b(CUDA|HIP|XPU|MPS)\b.{0,12} out of memory"
    r"|Invalid buffer size"  # A single tensor exceeds the limit of a Mac's GPU.
    r"|\b(CU|HIP|MIOPEN)[A-Z]*_\w*ALLOC(ATION)?_FAILED"
    r"|\b(hipErrorOutOfMemory|miopenStatusAllocFailed|rocblas_status_memory_error)\b"
    r"|_ERROR_OUT_OF_DEVICE_MEMORY\b"  # Intel's runtimes.
)
"""torch raises OutOfMemoryError only from its own allocator on a GPU, and otherwise a plain RuntimeError."""
FREE_THE_GPU = "close other programs that use the GPU"


def is_out_of_memory(error: BaseException | None) -> bool:
    """Return whether an error is a failed allocation on any device."""
    return is_gpu_full(error) or _is_of_cpu(error)


def is_gpu_full(error: BaseException | None) -> bool:
    """Return whether an error is a failed allocation on a GPU."""
    if not isinstance(error, RuntimeError) or _is_of_cpu(error):
        return False
    names = {kind.__name__ for kind in type(error).__mro__}  # By name, because importing torch is slow.
    return "OutOfMemoryError" in names or bool(_OF_GPU.search(str(error)))


def _is_of_cpu(error: BaseException | None) -> bool:
    if isinstance(error, RuntimeError):
        return bool(_OF_CPU.search(str(error))) or _is_of_cpu(error.__cause__)
    if type(error).__module__ == "cv2":
        return bool(_OF_OPENCV.search(str(error)))
    return isinstance(error, MemoryError)


def describe_full_memory(
    error: BaseException, device: str = "", task: str = "", remedies: Sequence[str] = ()
) -> str:
    """Say in one line which memory is full and what helps. The remedies that suit any task come last."""
    if _is_of_cpu(error):
        subject = "the CPU"
        *earlier, last = *remedies, "allow the process more memory"
    else:
        subject = "the GPU" if device in ("", "cpu") else device
        *earlier, last = *remedies, FREE_THE_GPU, f"pass {option('device', 'cpu')}"
    place = f" in {task}" if task else ""
    return f"{subject} is out of memory{place}: {', '.join([*earlier, f'or {last}']) if earlier else last}"


def error_line(error: BaseException) -> str:
    """Return the text of an error. torch's own text for a full memory is replaced, since it has no remedy."""
    if is_out_of_memory(error) and not is_out_of_memory(error.__cause__):
        return describe_full_memory(error)
    return str(error)


@contextmanager
def naming_memory_remedies(device: str, task: str, *remedies: str) -> Iterator[None]:
    """Replace the error of a failed allocation with `describe_full_memory`, and keep it as the cause.

    The outermost block decides, because it knows the options that its caller has.
    """
    try:
        yield
    except Exception as error:
        if not is_out_of_memory(error):
            raise
        import torch

        kind = torch.OutOfMemoryError if isinstance(error, RuntimeError) else MemoryError
        raise kind(describe_full_memory(error, device, task, remedies)) from error
