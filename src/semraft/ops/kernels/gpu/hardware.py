"""Detection of an NVIDIA GPU that is present although torch cannot use it."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import torch

from semraft.system.extras import torch_advice

DEVICE_FILES = Path("/dev")
PCI_DEVICES = Path("/sys/bus/pci/devices")
NVIDIA_VENDOR, DISPLAY_CLASS = "0x10de", "0x03"
TIMEOUT_S = 10.0
"""Time limit of nvidia-smi, which hangs if the driver does."""
MAXWELL = 5.0
"""The lowest compute capability of torch's build for CUDA 12.6."""
TURING = 7.5
"""The lowest compute capability of the build for CUDA 13.0."""
BLACKWELL = 10.0
"""The first compute capability that the build for CUDA 12.6 lacks."""
CUDA_12_DRIVER = 525
CUDA_13_DRIVER = 580


def unusable_gpu(torch_warning: str = "") -> str:
    """Explain why torch sees no GPU although one is present, or return "" if none is present.

    Call this only if torch has no accelerator. GPUs that the user or SLURM has hidden do not count.

    Args:
        torch_warning: The warning that torch gave when it looked for CUDA devices, if any.
    """
    visible = os.environ.get("CUDA_VISIBLE_DEVICES")
    if visible in ("", "-1", "NoDevFiles") or (visible is None and "SLURM_JOB_ID" in os.environ):
        return ""
    listed, complaint = _find_first_gpu()
    has_driver = bool(listed) or torch.cuda.device_count() > 0 or any(DEVICE_FILES.glob("nvidia[0-9]*"))
    if not (has_driver or torch_warning or _is_on_pci_bus()):
        return ""
    gpu = listed or "an NVIDIA GPU"
    if torch_warning:
        return f"{gpu} is present, but torch {torch.__version__} reports: {advise_other_build(torch_warning)}"
    if torch.version.cuda is None:
        advice = _advise_for_card() or torch_advice("cu130")
        return f"{gpu} is present, but torch {torch.__version__} was built without CUDA: {advice}"
    if not has_driver:
        detail = f" ({complaint})" if complaint else ""
        return f"{gpu} is present, but its driver is not{detail}: install it, or in Docker pass --gpus all"
    hints = [complaint, "" if visible is None else f"CUDA_VISIBLE_DEVICES={visible}"]
    detail = f" ({'; '.join(filter(None, hints))})" if any(hints) else ""
    # torch warns of an old driver only once, which may have been before this call.
    advice = _advise_for_card() or f"check that the driver supports CUDA {torch.version.cuda}"
    return f"{gpu} is present, but torch {torch.__version__} cannot initialize it{detail}: {advice}"


def advise_other_build(problem: str, index: int = 0) -> str:
    """Add the remedy to torch's message if it reports that its build does not suit the driver or a GPU."""
    if not any(words in problem for words in ("too old", "no kernel image")):
        return problem
    advice = _advise_for_card(index)
    if advice is None and (torch.version.cuda or "").startswith("13."):
        advice = _advise_build("12.6")
    # torch's own advice names no version.
    return f"{problem.partition('. Please update')[0]}; {advice}" if advice else problem


def _advise_for_card(index: int = 0) -> str | None:
    """Name the driver and the build that a visible GPU lacks, or return None if the GPU is unknown."""
    visible = os.environ.get("CUDA_VISIBLE_DEVICES", "").split(",")
    card = "".join(visible[index : index + 1]).strip() or str(index)
    query = ["--query-gpu=compute_cap,driver_version", "--format=csv,noheader", "-i", card]
    answer = _ask_nvidia_smi(*query)
    if not (match := re.match(r"(\d+\.\d+), *(\d+)", answer)):
        return None
    capability = float(match[1])
    driver = int(match[2])
    # All builds for CUDA 13 need the same driver and the same cards.
    installed = "13.0" if (torch.version.cuda or "").startswith("13.") else torch.version.cuda
    has_old_driver = driver < CUDA_13_DRIVER
    if capability < MAXWELL:
        return f"no supported build of torch runs on compute capability {capability}"
    runs_no_build = driver < CUDA_12_DRIVER
    # If the driver must be replaced anyway, the installed build can stay.
    prefers_12 = installed == "12.6" if runs_no_build else has_old_driver
    cuda = "12.6" if capability < TURING or (prefers_12 and capability < BLACKWELL) else "13.0"
    steps = []
    if runs_no_build or (has_old_driver and cuda in ("13.0", installed)):
        later = "" if capability < TURING else " or later"  # Later drivers have dropped the older cards.
        steps.append(f"install NVIDIA's driver {CUDA_13_DRIVER}{later}")
    if cuda != installed:
        steps.append(_advise_build(cuda))
    return ", and ".join(steps)


def _advise_build(cuda: str) -> str:
    return f"for the build for CUDA {cuda}, {torch_advice('cu' + cuda.replace('.', ''))}"


def _find_first_gpu() -> tuple[str, str]:
    """Return the name of the first GPU that nvidia-smi lists, and its error message. Either may be empty."""
    answer = _ask_nvidia_smi("-L")
    if re.match(r"GPU \d+: ", answer):  # GPU 0: NVIDIA A100 (UUID: GPU-...)
        return answer.partition(": ")[2].partition(" (UUID")[0], ""
    return "", answer


def _ask_nvidia_smi(*options: str) -> str:
    """Return the first line of nvidia-smi's answer or error message, or "" if it is not installed."""
    if (program := shutil.which("nvidia-smi")) is None:
        return ""
    try:
        done = subprocess.run(
            [program, *options], capture_output=True, encoding="utf-8", errors="replace", timeout=TIMEOUT_S
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    return (done.stdout + done.stderr).strip().partition("\n")[0]


def _is_on_pci_bus() -> bool:
    """Check for an NVIDIA display controller, which Linux lists even without a driver."""
    try:
        return any(
            vendor.read_text(encoding="utf-8").strip() == NVIDIA_VENDOR
            and vendor.with_name("class").read_text(encoding="utf-8").startswith(DISPLAY_CLASS)
            for vendor in PCI_DEVICES.glob("*/vendor")
        )
    except OSError:
        return False
