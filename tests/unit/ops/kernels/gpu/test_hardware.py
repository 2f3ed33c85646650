"""A GPU that is present but that torch cannot use, on simulated machines."""

import warnings
from pathlib import Path

import pytest
import torch

from semraft import runtime
from semraft.cli import main
from semraft.ops.kernels.gpu import hardware
from semraft.system import IS_WINDOWS

LISTED = "GPU 0: NVIDIA A100 (UUID: GPU-1)"


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty folder that stands for /dev, the PCI bus and the PATH, with a torch that sees no GPU."""
    for name in ("CUDA_VISIBLE_DEVICES", "SLURM_JOB_ID", "WORLD_SIZE"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(hardware, "DEVICE_FILES", tmp_path)
    monkeypatch.setattr(hardware, "PCI_DEVICES", tmp_path)
    monkeypatch.setattr(torch.accelerator, "is_available", lambda: False)
    monkeypatch.setattr(torch.cuda, "device_count", lambda: 0)
    monkeypatch.setattr(torch.version, "cuda", "13.0")
    return tmp_path


def add_nvidia_smi(machine: Path, output: str, code: int = 0) -> None:
    if IS_WINDOWS:
        (machine / "nvidia-smi.bat").write_text(f"@echo {output}\n@exit /b {code}\n")
    else:
        (machine / "nvidia-smi").write_text(f"#!/bin/sh\necho '{output}'\nexit {code}\n")
        (machine / "nvidia-smi").chmod(0o755)


def add_pci_device(machine: Path, vendor: str, kind: str) -> None:
    (folder := machine / f"{vendor}{kind}").mkdir()
    (folder / "vendor").write_text(f"{vendor}\n")
    (folder / "class").write_text(f"{kind}\n")


def test_a_machine_without_a_gpu_trains_on_the_cpu(machine: Path) -> None:
    """CPU nodes of a cluster often have nvidia-smi, and NVIDIA also makes PCI bridges."""
    add_nvidia_smi(machine, "NVIDIA-SMI has failed", 9)
    add_pci_device(machine, "0x8086", "0x030000")
    add_pci_device(machine, "0x10de", "0x060400")
    assert runtime.choose_training_device("auto").type == "cpu"


def test_each_cause_is_named(machine: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    add_pci_device(machine, "0x10de", "0x030200")
    assert "--gpus all" in hardware.unusable_gpu()
    (machine / "nvidia0").touch()
    add_nvidia_smi(machine, "Failed to initialize NVML: Driver/library version mismatch", 18)
    assert "version mismatch" in hardware.unusable_gpu()
    add_nvidia_smi(machine, LISTED)
    assert "NVIDIA A100 is present" in hardware.unusable_gpu()
    assert "CUDA 13.0" in hardware.unusable_gpu()
    monkeypatch.setattr(torch.version, "cuda", None)
    assert "without CUDA" in hardware.unusable_gpu()
    assert "docs/install.md" in hardware.unusable_gpu()


@pytest.mark.parametrize(("name", "value"), [("CUDA_VISIBLE_DEVICES", ""), ("SLURM_JOB_ID", "7")])
def test_a_hidden_gpu_does_not_count(
    machine: Path, monkeypatch: pytest.MonkeyPatch, name: str, value: str
) -> None:
    add_nvidia_smi(machine, LISTED)
    monkeypatch.setenv(name, value)
    assert hardware.unusable_gpu() == ""
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "0")
    assert hardware.unusable_gpu()


@pytest.mark.parametrize("device", ["auto", "cuda"])
def test_an_old_driver_stops_training_but_not_prediction(
    machine: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], device: str
) -> None:
    def is_available() -> bool:
        warnings.warn("CUDA initialization: The NVIDIA driver on your system is too old", stacklevel=1)
        return False

    monkeypatch.setattr(torch.accelerator, "is_available", is_available)
    assert main.run(["train", "world-base", "--device", device, "--output", str(machine / "run")]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert "too old" in line
    assert "docs/install.md" in line
    assert "--device cpu" in line
    assert not (machine / "run").exists()
    with pytest.warns(UserWarning, match="too old"):
        assert runtime.choose_training_device("cpu").type == runtime.choose_device("auto").type == "cpu"
