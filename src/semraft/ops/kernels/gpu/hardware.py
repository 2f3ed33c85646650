"""Detection of an NVIDIA GPU that is present although torch cannot use it."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import torch

DEVICE_FILES = Path("/dev")
PCI_DEVICES = Path("/sys/bus/pci/devices")
NVIDIA_VENDOR, DISPLAY_CLASS = "0x10de", "0x03"
TIMEOUT_S = 10.0
"""Time limit of nvidia-smi, which hangs if the driver does."""
OTHER_BUILD = "docs/install.md shows the build of torch and the driver that each GPU needs"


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
        return f"{gpu} is present, but torch {torch.__version__} was built without CUDA: {OTHER_BUILD}"
    hints = [complaint, "" if visible is None else f"CUDA_VISIBLE_DEVICES={visible}"]
    detail = f" ({'; '.join(filter(None, hints))})" if any(hints) else ""
    if not has_driver:
        return f"{gpu} is present, but its driver is not{detail}: install it, or in Docker pass --gpus all"
    # torch warns of an old driver only once, which may have been before this call.
    advice = f"check that the driver supports CUDA {torch.version.cuda}; {OTHER_BUILD}"
    return f"{gpu} is present, but torch {torch.__version__} cannot initialize it{detail}: {advice}"


def advise_other_build(problem: str) -> str:
    """Add the remedy to torch's message if it reports that its build does not suit the driver or a GPU."""
    if not any(words in problem for words in ("too old", "no kernel image")):
        return problem
    return f"{problem.partition('. Please update')[0]}; {OTHER_BUILD}"  # torch's own advice names no version.


def _find_first_gpu() -> tuple[str, str]:
    """Return the name of the first GPU that nvidia-smi lists, and its error message. Either may be empty."""
    answer = _ask_nvidia_smi()
    if re.match(r"GPU \d+: ", answer):  # GPU 0: NVIDIA A100 (UUID: GPU-...)
        return answer.partition(": ")[2].partition(" (UUID")[0], ""
    return "", answer


def _ask_nvidia_smi() -> str:
    """Return the first line of nvidia-smi's list of GPUs or of its error, or "" if it is not installed."""
    if (program := shutil.which("nvidia-smi")) is None:
        return ""
    try:
        done = subprocess.run(
            [program, "-L"], capture_output=True, encoding="utf-8", errors="replace", timeout=TIMEOUT_S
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
