"""The machine a run sees: device, precision, and the record of what it ran on."""

import ctypes
import os
import platform
import subprocess
import sys
import warnings
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import Any, Literal, cast, get_args

import torch
import torch.distributed
from torch import Tensor

import semraft
from semraft import distributed
from semraft.config import ModelConfig, Precision
from semraft.config.data import CORES
from semraft.distributed import Processes as Processes
from semraft.kernels.gpu.hardware import unusable_gpu
from semraft.models.kernel_choice import describe_error
from semraft.models.weights import build_model
from semraft.storage.versions import FORMAT_VERSIONS

MAX_WORKERS, MAX_WORKERS_ON_CPU = 16, 2
"""Loader processes that `auto` starts at most beside a GPU, and for a training on the CPU."""
TRIAL_TOLERANCE = 0.05
"""Relative distance of flow and gradient from the CPU's; rounding to TF32 stays well below it."""

KEPT_KERNELS = 128
"""Kernels that oneDNN keeps: those of one size of frames are 15 to 30."""
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3
"""Names of mallopt(3)'s parameters in malloc.h."""
_LARGEST_THRESHOLD = 32 << 20
"""Bytes: glibc takes no larger one, and above it a block is better given back than left as a hole."""


def keep_freed_memory() -> None:
    """Has the C library keep blocks of up to 32 MiB that were freed, for the next tensor of their size.

    By default every large tensor is asked from the system and given back: the pages of each are cleared and
    mapped anew, a tenth of a training step on the CPU (docs/performance.md). Does nothing where the library
    is not glibc.
    """
    if platform.libc_ver()[0] == "glibc":
        library = ctypes.CDLL(None)
        library.mallopt(_M_MMAP_THRESHOLD, _LARGEST_THRESHOLD)
        library.mallopt(_M_TRIM_THRESHOLD, -1)


def bound_kernel_caches() -> None:
    """Has oneDNN keep KEPT_KERNELS kernels on the CPU instead of 1024, if no convolution ran yet.

    It keeps a kernel for each layer and size of frames: frames of ever new sizes took 25 to 55 MB more memory
    for every 100 (docs/reliability.md). A size needs some 30, a training step fewer than all.
    """
    for name in ("ONEDNN_PRIMITIVE_CACHE_CAPACITY", "LRU_CACHE_CAPACITY"):
        os.environ.setdefault(name, str(KEPT_KERNELS))


def choose_device(name: str) -> torch.device:
    """Select a device for prediction or evaluation, and make it torch's current device.

    `auto` selects this process's accelerator (cuda, xpu or mps) if it passes a trial against the CPU, and
    prints its name. If an accelerator is present but unusable, `auto` prints the cause and selects the CPU.

    Raises:
        ValueError: The device does not exist, or one of several processes cannot use its accelerator.
    """
    device, problem = _find_device(name, trial=name == "auto")
    if problem and (name != "auto" or int(os.environ.get("WORLD_SIZE", "1")) > 1):
        raise ValueError(f"{problem}; to run on the CPU, pass --device cpu to all processes")
    if problem:
        print(f"! device: cpu, because {problem}", file=sys.stderr)
    elif name == "auto" and device.type != "cpu" and _local_rank() == 0:
        print(f"device: {device} ({device_name(device)})", file=sys.stderr)
    return device


def choose_training_device(name: str) -> torch.device:
    """Select a device for training, and make it torch's current device.

    Unlike `choose_device`, this never falls back to the CPU, where a job would use up its time limit.

    Raises:
        ValueError: The device does not exist, or an accelerator is present but unusable and `name` is not
            "cpu".
    """
    device, problem = _find_device(name, trial=True)
    if problem:
        raise ValueError(f"{problem}; to train on the CPU instead, pass --device cpu")
    return device


def _find_device(name: str, trial: bool) -> tuple[torch.device, str]:
    """Return the device and "", or the CPU and the reason why the accelerator cannot be used.

    A name without an index selects the device of this process's local rank.
    """
    cpu = torch.device("cpu")
    if name == "cpu":
        return cpu, ""
    with warnings.catch_warnings(record=True) as caught:  # torch reports an old driver only as a warning.
        warnings.simplefilter("always")
        accelerator = torch.accelerator.current_accelerator() if torch.accelerator.is_available() else None
    torch_warning = next((str(found.message).partition("\n")[0] for found in caught), "")
    kind, count = (accelerator.type, torch.accelerator.device_count()) if accelerator else ("", 0)
    known = f"use auto, cpu, {kind} or {kind}:N" if kind else "use auto or cpu"
    if name == "auto" and not kind:
        return cpu, unusable_gpu(torch_warning)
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
        raise ValueError(f"no GPU {device}: torch sees {count} here; use --device cpu")
    if ":" not in name:
        device = torch.device(kind, _local_rank() % count)  # A launcher may show a process only its device.
    try:
        torch.accelerator.set_device_index(device.index)
    except RuntimeError as error:  # For example, another process has the GPU in exclusive mode.
        return cpu, f"{device} cannot be used: {describe_error(error)}"
    # By default cuDNN rounds the inputs of float32 convolutions to the 10 bits of TF32.
    torch.backends.cudnn.allow_tf32 = False
    if trial and (problem := misfit(device)):
        return cpu, f"{device} cannot be used: {problem}"
    return device, ""


def _local_rank() -> int:
    return int(os.environ.get("LOCAL_RANK", "0"))


def describe_device(device: torch.device, precision: str, processes: Processes, workers: int) -> str:
    """Describe what a training run computes on, in one line."""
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


def misfit(device: torch.device) -> str:
    """Explain why a device cannot train a network as the CPU does, or return "" if it can.

    The smallest RAFT runs forward and backward on a pair of random images, on the device and on the CPU.
    """
    generator = torch.Generator().manual_seed(0)
    images = [255 * torch.rand(1, 3, 64, 72, generator=generator) for _ in range(2)]
    try:
        expected, found = (_trial(place, images) for place in (torch.device("cpu"), device))
    except Exception as error:  # A missing operation, a full GPU, or a GPU that this torch was not built for.
        return describe_error(error)
    for name, values in expected.items():
        apart = float((found[name] - values).norm() / values.norm())
        if not apart <= TRIAL_TOLERANCE:
            return f"the {name} of a small network differs from the CPU's by {100 * apart:.2g} %"
    return ""


def _trial(device: torch.device, images: Sequence[Tensor]) -> dict[str, Tensor]:
    """A small network's flow and gradient, on the CPU."""
    # In float64 on the CPU: as exact as it gets, and by plain operations, without the CPU's compiled loops.
    dtype = torch.float64 if device.type == "cpu" else torch.float32
    with torch.inference_mode(False), torch.enable_grad():
        model = build_model(ModelConfig(arch="tiny"), seed=0).to(device, dtype)
        image1, image2 = (image.to(device, dtype, copy=True) for image in images)
        flow = model(image1, image2, 2).flow
        flow.abs().mean().backward()
    gradients = [parameter.grad for parameter in model.parameters() if parameter.grad is not None]
    gradient = torch.cat([gradient.double().flatten() for gradient in gradients])
    return {"flow": flow.detach().double().cpu(), "gradient": gradient.cpu()}


def device_name(device: torch.device) -> str:
    """The hardware's own name, where torch knows it."""
    if device.type == "cpu":
        return platform.machine()
    ask = getattr(torch.get_device_module(device), "get_device_name", None)
    return str(ask(device)) if ask else device.type


def own_cores() -> int:
    """Cores that this process may use: those it is bound to, shared with its peers on the machine.

    torchrun's processes share the machine's. A task of SLURM has cores of its own, also where it is not bound
    to them; so has a run of a study (`CORES`).
    """
    bound = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    given = [int(os.environ[name]) for name in ("SLURM_CPUS_PER_TASK", CORES) if name in os.environ]
    return max(1, min([bound, *given]) // int(os.environ.get("LOCAL_WORLD_SIZE", "1")))


def loader_workers(asked: int | Literal["auto"], device: torch.device) -> int:
    """Loader processes of a training on `device`.

    A step on a CPU takes all its cores, and many times longer than loading. Beside a GPU one core is the
    training's own, and all others load: the GPU waits for them.
    """
    if asked != "auto":
        return asked
    if device.type == "cpu":
        return min(MAX_WORKERS_ON_CPU, own_cores() // 4)
    return min(MAX_WORKERS, max(2, own_cores() - 1))


def choose_precision(name: str, device: torch.device) -> Precision:
    """The precision called `name`; `auto` is bfloat16 where the hardware multiplies it natively.

    float16 is refused on a CPU, where it has no advantage and no gradient scaler was tested.
    """
    if name == "auto":
        if device.type == "cuda":
            return "bfloat16" if torch.cuda.get_device_capability(device) >= (8, 0) else "float16"
        return "bfloat16" if _cpu_has_bfloat16() else "float32"
    if name == "float16" and device.type == "cpu":
        raise ValueError("precision float16 needs a GPU: use bfloat16 or float32 on a CPU")
    if name not in get_args(Precision):
        raise ValueError(f"unknown precision {name!r}: use auto, {', '.join(get_args(Precision))}")
    return cast(Precision, name)


def _cpu_has_bfloat16() -> bool:
    """Check whether the CPU multiplies bfloat16 numbers natively."""
    if hasattr(torch.cpu, "get_capabilities"):
        known = torch.cpu.get_capabilities()
        return bool(known.get("avx512_bf16") or known.get("amx_bf16"))
    queries = ("_is_avx512_bf16_supported", "_is_amx_tile_supported")  # Before torch 2.11.
    return any(getattr(torch.cpu, query, bool)() for query in queries)


def synchronize(device: torch.device) -> None:
    """Waits until the device has done what it was told; the CPU always has."""
    if device.type != "cpu":
        torch.accelerator.synchronize(device)


def environment_record(device: torch.device, precision: str, processes: Processes) -> dict[str, Any]:
    """The environment of a run: versions, commit, hardware. JSON-ready."""
    return {
        "format": FORMAT_VERSIONS["run"],
        "semraft": semraft.__version__,
        "torch": torch.__version__,
        "numpy": _version("numpy"),
        "opencv": _version("opencv-python-headless"),
        "python": platform.python_version(),
        "platform": platform.platform(),
        "device": device_name(device),
        "precision": precision,
        "processes": processes.count,
        "threads": torch.get_num_threads(),
        "commit": _commit(),
        "command": sys.argv,
        "started": datetime.now(UTC).isoformat(timespec="seconds"),
    }


def _version(package: str) -> str | None:
    try:
        return version(package)
    except PackageNotFoundError:
        return None


def _commit() -> str | None:
    """The commit of the checkout semraft runs from; None where it is installed as a package."""
    git = ["git", "-C", str(Path(__file__).resolve().parent)]
    described = ["describe", "--always", "--abbrev=40", "--exclude=*", "--dirty=+changes"]
    try:
        for arguments in (["ls-files", "--error-unmatch", __file__], described):
            found = subprocess.run([*git, *arguments], capture_output=True, text=True, check=True)
    except (OSError, subprocess.CalledProcessError):  # No git on this machine, or no checkout.
        return None
    return found.stdout.strip()


# Names of release 0.1.0.
LAUNCH, PATIENCE, STEP_WAIT = distributed.LAUNCH, distributed.PATIENCE, distributed.STEP_WAIT
join_processes, leave_processes = distributed.join_processes, distributed.leave_processes
MOST_WORKERS = MAX_WORKERS
MOST_WORKERS_ON_CPU = MAX_WORKERS_ON_CPU
