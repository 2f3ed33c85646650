"""The machine that a run uses: its device, its precision, and the record of its environment."""

import json
import os
import platform
import re
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from importlib.metadata import PackageNotFoundError, distribution
from pathlib import Path
from typing import Any, Literal

import cv2
import numpy
import torch
import torch.distributed
from torch import Tensor

import semraft
from semraft.config import ModelConfig
from semraft.distributed import Processes, local_rank
from semraft.models.kernel_choice import describe_error
from semraft.models.weights import build_model
from semraft.ops.kernels.backends import cpu_by_default, exact_float32
from semraft.ops.kernels.gpu.hardware import advise_other_build, unusable_gpu
from semraft.storage.versions import FORMAT_VERSIONS
from semraft.system import notices
from semraft.system.engine.tasks import SlotFailed
from semraft.system.full_memory import FREE_THE_GPU, is_gpu_full
from semraft.system.limits import CORES, usable_cores, usable_memory
from semraft.system.memory import keep_freed_memory as keep_freed_memory
from semraft.system.notices import inform, option, warn
from semraft.system.shared_state import recorded_warnings

MAX_WORKERS, MAX_WORKERS_ON_CPU = 16, 2
"""Maximum number of loader workers that `auto` starts for training on a GPU and on a CPU."""
WORKER_BYTES = 500_000_000
"""The memory of a loader worker with its batches. The workers get at most half of the memory."""
TRIAL_TOLERANCE = 0.05
"""Allowed relative difference from the CPU's flow and gradient. TF32 rounding stays well below it."""
DEVICE_ERROR = re.compile(r"\b(CUDA|cuDNN|CUDNN_|CUBLAS_|HIP error)")
"""The words by which a RuntimeError of torch names an accelerator or its libraries."""

KEPT_KERNELS = 128
"""Number of kernels that oneDNN caches. One frame size needs 15 to 30."""


def bound_kernel_caches() -> None:
    """Limit oneDNN's cache to KEPT_KERNELS kernels instead of 1024. Call this before the first convolution.

    oneDNN caches a kernel for each layer and frame size, which adds 25 to 55 MB per 100 different sizes.
    All kernels of a training step still fit into the smaller cache.
    """
    for name in ("ONEDNN_PRIMITIVE_CACHE_CAPACITY", "LRU_CACHE_CAPACITY"):
        os.environ.setdefault(name, str(KEPT_KERNELS))


def choose_device(name: str) -> torch.device:
    """Select a device for prediction or evaluation, and make it torch's current device.

    `auto` selects this process's accelerator (cuda or xpu) if it passes a trial against the CPU, and reports
    its name. If an accelerator is present but unusable, `auto` warns and selects the CPU. The GPU of a Mac is
    used only if it is named as `mps`.

    Raises:
        ValueError: The device does not exist, or one of several processes cannot use its accelerator.
    """
    device, problem = _find_device(name, trial=name == "auto")
    if problem and (name != "auto" or int(os.environ.get("WORLD_SIZE", "1")) > 1):
        raise ValueError(f"{problem}; to run on the CPU, pass {option('device', 'cpu')} to all processes")
    if problem:
        warn(f"device: cpu, because {problem}")
    elif name == "auto" and device.type != "cpu" and local_rank() == 0:
        inform(f"device: {device} ({device_name(device)})")
    return device


def choose_training_device(name: str) -> torch.device:
    """Select a device for training, and make it torch's current device.

    Unlike `choose_device`, this never falls back to the CPU, where a job would use up its time limit.
    Only on a Mac does `auto` select the CPU.

    Raises:
        ValueError: The device does not exist, or an accelerator is present but unusable and `name` is not
            "cpu".
    """
    device, problem = _find_device(name, trial=True)
    if problem:
        advice = f"to train on the CPU instead, pass {option('device', 'cpu')}"
        raise ValueError(f"{problem}; {advice}") from SlotFailed(problem)
    return device


def has_automatic_gpu() -> bool:
    """Return whether torch sees a GPU that `auto` would try. This creates no context on it."""
    with recorded_warnings():  # An old driver does not concern work on the CPU.
        return torch.accelerator.is_available() and str(torch.accelerator.current_accelerator()) != "mps"


def _find_device(name: str, trial: bool) -> tuple[torch.device, str]:
    """Return the device and "", or the CPU and the reason why the accelerator cannot be used.

    A name without an index selects the device of this process's local rank.
    """
    cpu = torch.device("cpu")
    if name == "cpu":
        return cpu, ""
    with recorded_warnings() as caught:  # torch reports an old driver only as a warning.
        accelerator = torch.accelerator.current_accelerator() if torch.accelerator.is_available() else None
    torch_warning = next((str(warning.message).partition("\n")[0] for warning in caught), "")
    kind, count = (accelerator.type, torch.accelerator.device_count()) if accelerator else ("", 0)
    known = f"use auto, cpu, {kind} or {kind}:N" if kind else "use auto or cpu"
    if name == "auto" and not kind:
        return cpu, unusable_gpu(torch_warning)
    if name == "auto" and kind == "mps":
        inform(f"device: cpu, because semraft is untested on mps; pass {option('device', 'mps')} to try it")
        return cpu, ""
    try:
        device = torch.device(kind if name == "auto" else name)
    except RuntimeError as error:
        raise ValueError(f"unknown device {name!r}: {known}") from error
    if device.type == "cpu":
        return cpu, ""
    if device.type not in (kind, "cuda"):
        raise ValueError(f"torch cannot run on {name!r} here: {known}")
    if not kind and (problem := unusable_gpu(torch_warning)):
        return cpu, problem
    if device.type != kind or (device.index or 0) >= count:
        raise ValueError(f"no GPU {device}: torch sees {count} here; pass {option('device', 'cpu')}")
    if ":" not in name:
        device = torch.device(kind, local_rank() % count)  # A launcher may show a process only its device.
    try:
        torch.accelerator.set_device_index(device.index)
    except RuntimeError as error:  # For example, another process has the GPU in exclusive mode.
        return cpu, f"{device} cannot be used: {_describe_fault(error)}"
    if trial and (problem := misfit(device)):
        return cpu, f"{device} cannot be used: {advise_other_build(problem)}"
    return device, ""


def is_device_failure(error: BaseException) -> bool:
    """Return whether an error or its cause is a full or broken accelerator, rather than a faulty input."""
    if isinstance(error, SlotFailed) or is_gpu_full(error):
        return True
    if isinstance(error, RuntimeError) and DEVICE_ERROR.search(str(error)):
        return True
    return error.__cause__ is not None and is_device_failure(error.__cause__)


def describe_device(device: torch.device, precision: str, processes: Processes, workers: int) -> str:
    """Describe the hardware of a training run in one line."""
    details = [precision, f"loader workers: {workers}"]
    if device.type == "cpu":
        details.insert(1, f"threads: {torch.get_num_threads()}")
    if processes.count > 1:
        details.append(f"processes: {processes.count}")
    return f"device: {device} ({device_name(device)}), {', '.join(details)}"


@contextmanager
def deterministic_algorithms(enabled: bool) -> Iterator[None]:
    """Request deterministic algorithms from torch inside a `with` block, if `enabled`.

    Enter the block before the first CUDA operation, because cuBLAS reads its workspace setting only once. An
    operation without a deterministic implementation still runs, and torch names it in a warning.
    """
    if not enabled or torch.are_deterministic_algorithms_enabled():
        yield
        return
    os.environ.setdefault("CUBLAS_WORKSPACE_CONFIG", ":4096:8")
    torch.use_deterministic_algorithms(True, warn_only=True)
    try:
        yield
    finally:
        torch.use_deterministic_algorithms(False)


@cpu_by_default()
def misfit(device: torch.device) -> str:
    """Test a device against the CPU, and return a description of any failure, or "" if it passes.

    The smallest RAFT runs forward and backward on a pair of random images, on the device and on the CPU.
    """
    generator = torch.Generator().manual_seed(0)
    images = [255 * torch.rand(1, 3, 64, 72, generator=generator) for _ in range(2)]
    try:
        on_cpu, on_device = (_trial(place, images) for place in (torch.device("cpu"), device))
    except Exception as error:  # A missing operation, a full GPU, or a GPU that this torch was not built for.
        return _describe_fault(error)
    for name, values in on_cpu.items():
        relative_error = float((on_device[name] - values).norm() / values.norm())
        if not relative_error <= TRIAL_TOLERANCE:
            return f"the {name} of a small network differs from the CPU's by {100 * relative_error:.2g} %"
    return ""


def _describe_fault(error: Exception) -> str:
    return f"it is out of memory, so {FREE_THE_GPU}" if is_gpu_full(error) else describe_error(error)


def _trial(device: torch.device, images: Sequence[Tensor]) -> dict[str, Tensor]:
    """Compute a small network's flow and gradient on a device, and return both on the CPU."""
    # The reference runs in float64, which is more accurate and bypasses the Numba kernels.
    dtype = torch.float64 if device.type == "cpu" else torch.float32
    with torch.inference_mode(False), torch.enable_grad(), exact_float32(device):
        model = build_model(ModelConfig(arch="tiny"), seed=0).to(device, dtype)
        image1, image2 = (image.to(device, dtype, copy=True) for image in images)
        flow = model(image1, image2, 2).flow
        flow.abs().mean().backward()
    gradients = [parameter.grad for parameter in model.parameters() if parameter.grad is not None]
    gradient = torch.cat([gradient.cpu().double().flatten() for gradient in gradients])
    return {"flow": flow.detach().cpu().double(), "gradient": gradient}


def device_name(device: torch.device) -> str:
    """Return the name of a device's hardware, if torch knows it, and otherwise its type."""
    if device.type == "cpu":
        return platform.machine()
    ask = getattr(torch.get_device_module(device), "get_device_name", None)
    return str(ask(device)) if ask else device.type


def own_cores() -> int:
    """Count the CPU cores that are available to this process.

    The count is limited by `usable_cores`, by SLURM's CPUs per task, and by the cores that a study assigns
    to a run (`CORES`). The processes that torchrun starts on one machine divide it among them.
    """
    core_limits = [int(os.environ[name]) for name in ("SLURM_CPUS_PER_TASK", CORES) if name in os.environ]
    return max(1, min([usable_cores(), *core_limits]) // int(os.environ.get("LOCAL_WORLD_SIZE", "1")))


def loader_workers(asked: int | Literal["auto"], device: torch.device) -> int:
    """Resolve the number of loader workers for training on `device`.

    On a CPU, a step uses all cores and takes much longer than loading. With a GPU, one core runs the training
    loop and all others load data, so that the GPU does not wait.
    """
    if asked != "auto":
        return asked
    fitting = usable_memory() / (2 * WORKER_BYTES * int(os.environ.get("LOCAL_WORLD_SIZE", "1")))
    if device.type == "cpu":
        return int(min(cpu_loader_workers(own_cores()), fitting))
    return int(min(MAX_WORKERS, max(2, own_cores() - 1), fitting))


def cpu_loader_workers(cores: int) -> int:
    """Return the number of loader workers that `auto` wants for a run that trains on this many cores."""
    return min(MAX_WORKERS_ON_CPU, cores // 4)


def widen(values: Tensor) -> Tensor:
    """Convert values to float64 for a long sum, or to float32 on Apple's GPU, which has no float64."""
    return values.float() if values.device.type == "mps" else values.double()


def synchronize(device: torch.device) -> None:
    """Wait until the device has finished all queued work. This does nothing on a CPU."""
    if device.type != "cpu":
        torch.accelerator.synchronize(device)


def environment_record(device: torch.device, precision: str, processes: Processes) -> dict[str, Any]:
    """Describe a run's versions, commit and hardware in a JSON-serializable dict."""
    return {
        "format": FORMAT_VERSIONS["run"],
        "semraft": semraft.__version__,
        "torch": torch.__version__,
        "numpy": numpy.__version__,
        "opencv": cv2.__version__,
        "python": platform.python_version(),
        "platform": platform.platform(),
        "device": device_name(device),
        "precision": precision,
        "processes": processes.count,
        "threads": torch.get_num_threads(),
        "commit": _commit(),
        "command": list(notices.command),
        "started": datetime.now(UTC).isoformat(timespec="seconds"),
    }


def _commit() -> str | None:
    """Return the commit that semraft runs from: of its checkout, or of its installation from git, or None."""
    git = ["git", "-C", str(Path(__file__).resolve().parent)]
    described = ["describe", "--always", "--abbrev=40", "--exclude=*", "--dirty=+changes"]
    try:
        for arguments in (["ls-files", "--error-unmatch", __file__], described):
            process = subprocess.run([*git, *arguments], capture_output=True, check=True)
    except OSError, subprocess.CalledProcessError:  # git is missing, or this is not a checkout.
        return _installed_commit()
    return process.stdout.decode().strip()


def _installed_commit() -> str | None:
    try:
        installed = distribution("semraft")
        if not Path(str(installed.locate_file("semraft/runtime.py"))).samefile(__file__):
            return None  # Another copy of semraft comes first on the path.
        return str(json.loads(installed.read_text("direct_url.json") or "{}")["vcs_info"]["commit_id"])
    except PackageNotFoundError, OSError, KeyError, ValueError:
        return None
