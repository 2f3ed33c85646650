"""The machine a run sees: device, precision, and the record of what it ran on."""

import ctypes
import os
import platform
import subprocess
import sys
from collections.abc import Sequence
from datetime import UTC, datetime
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import Any, Literal, cast, get_args

import torch
import torch.distributed
from torch import Tensor

from semraft import distributed
from semraft.config import ModelConfig, Precision
from semraft.config.data import CORES
from semraft.distributed import Processes as Processes
from semraft.models.weights import build_model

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
    """The device called `name`, made torch's current one.

    `auto` is this process's accelerator (cuda, xpu, mps) if torch has one and it computes what the CPU does;
    else the CPU. It says which, and why. Without a number it is that of the process on its machine.

    Raises:
        ValueError: A device that torch does not have here, or can't compute on; or a process among several
            whose accelerator computes something else.
    """
    accelerator = torch.accelerator.current_accelerator() if torch.accelerator.is_available() else None
    kind, count = (accelerator.type, torch.accelerator.device_count()) if accelerator else ("", 0)
    known = f"use auto, cpu, {kind} or {kind}:N" if kind else "use auto or cpu, torch has no other"
    try:
        device = torch.device((kind or "cpu") if name == "auto" else name)
    except RuntimeError as error:
        raise ValueError(f"no device is called {name!r}: {known}") from error
    if device.type == "cpu":
        return torch.device("cpu")
    if device.type not in (kind, "cuda"):
        raise ValueError(f"torch can't train or score on {name!r} here: {known}")
    if device.type != kind or (device.index or 0) >= count:
        raise ValueError(f"no GPU {device}: torch sees {count} here; use --device cpu")
    rank = int(os.environ.get("LOCAL_RANK", "0"))
    if ":" not in name:
        device = torch.device(kind, rank % count)  # A launcher may show each process one device, its own.
    torch.accelerator.set_device_index(device.index)
    # float32 is float32: cuDNN would round what it convolves to the 10 bits of TF32.
    torch.backends.cudnn.allow_tf32 = False
    if name != "auto":
        return device
    if why := misfit(device):
        if int(os.environ.get("WORLD_SIZE", "1")) > 1:
            raise ValueError(f"{device} can't be used, {why}: take --device cpu for all processes")
        print(f"! device: cpu, because {device} can't be used: {why}", file=sys.stderr)
        return torch.device("cpu")
    if rank == 0:
        print(f"device: {device} ({device_name(device)})", file=sys.stderr)
    return device


def misfit(device: torch.device) -> str:
    """The reason why networks can't be trained on a device as on the CPU; empty if they can.

    The smallest RAFT sees a pair of random images on both, and learns from it; sums are in float64.
    """
    generator = torch.Generator().manual_seed(0)
    images = [255 * torch.rand(1, 3, 64, 72, generator=generator) for _ in range(2)]
    try:
        expected, found = (_trial(place, images) for place in (torch.device("cpu"), device))
    except (RuntimeError, TypeError, NotImplementedError) as error:  # An operation that it does not have.
        return str(error).splitlines()[0]
    for name, values in expected.items():
        apart = float((found[name] - values).norm() / values.norm())
        if not apart <= TRIAL_TOLERANCE:
            return f"its {name} of a small network is {100 * apart:.2g} % from the CPU's"
    return ""


def _trial(device: torch.device, images: Sequence[Tensor]) -> dict[str, Tensor]:
    """A small network's flow and gradient, on the CPU."""
    # In float64 on the CPU: as exact as it gets, and by plain operations, without the CPU's compiled loops.
    dtype = torch.float64 if device.type == "cpu" else torch.float32
    model = build_model(ModelConfig(arch="tiny"), seed=0).to(device, dtype)
    image1, image2 = (image.to(device, dtype) for image in images)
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
        known = torch.cpu.get_capabilities()
        return "bfloat16" if known.get("avx512_bf16") or known.get("amx_bf16") else "float32"
    if name == "float16" and device.type == "cpu":
        raise ValueError("precision float16 needs a GPU: use bfloat16 or float32 on a CPU")
    if name not in get_args(Precision):
        raise ValueError(f"no precision is called {name!r}: use auto, {', '.join(get_args(Precision))}")
    return cast(Precision, name)


def synchronize(device: torch.device) -> None:
    """Waits until the device has done what it was told; the CPU always has."""
    if device.type != "cpu":
        torch.accelerator.synchronize(device)


def environment_record(device: torch.device, precision: str, processes: Processes) -> dict[str, Any]:
    """The environment of a run: versions, commit, hardware. JSON-ready."""
    return {
        "semraft": _version("semraft"),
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
