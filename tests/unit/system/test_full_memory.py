"""Every kind of failed allocation ends a command with one line that names a remedy of that command."""

from unittest import mock

import cv2
import numpy as np
import pytest
import torch

import semraft
from semraft.cli import main
from semraft.data.files.pictures import write_image
from semraft.storage.user_code import CodeLocation, report_errors
from semraft.system.full_memory import error_line, is_out_of_memory, naming_memory_remedies
from tests.unit.data.frames.clips import frame, write_clip

CUDA = torch.OutOfMemoryError("CUDA out of memory. Tried to allocate 12.36 GiB.")
MPS = RuntimeError("MPS backend out of memory (MPS allocated: 7.00 GiB)")
OF_GPU = [
    CUDA,
    MPS,
    RuntimeError("Invalid buffer size: 17.60 GiB"),
    RuntimeError("CUDA error: out of memory\nFor debugging consider passing CUDA_LAUNCH_BLOCKING=1"),
    RuntimeError("CUDA error: CUBLAS_STATUS_ALLOC_FAILED when calling `cublasCreate(handle)`"),
    RuntimeError("CUDA error: HIPBLAS_STATUS_ALLOC_FAILED when calling `hipblasCreate(handle)`"),
    RuntimeError("miopenStatusAllocFailed"),
    RuntimeError("Native API failed. Native API returns: 39 (UR_RESULT_ERROR_OUT_OF_DEVICE_MEMORY)"),
    RuntimeError("Triton Error [CUDA]: out of memory"),
]
OF_CPU = [MemoryError(), RuntimeError("DefaultCPUAllocator: can't allocate memory")]
TRAIN = (
    "train world-base --data.crop 64 64 --data.world.size 64 72 --optim.steps 1 --optim.batch 2 "
    "--num-updates 1 --data.workers 0 --output run"
)


@pytest.mark.parametrize("error", [*OF_GPU, *OF_CPU], ids=str)
def test_the_outermost_block_names_the_remedy(error):
    with (
        pytest.raises((MemoryError, torch.OutOfMemoryError)) as raised,
        naming_memory_remedies("mps", "a step", "shrink"),
        naming_memory_remedies("mps", "a prediction", "crop"),
        report_errors(CodeLocation("plugin.py", 1), "a network"),
    ):
        raise error
    (line,) = error_line(raised.value).splitlines()
    assert line.startswith("mps is" if error in OF_GPU else "the CPU is")
    assert ("shrink" in line, "crop" in line, "device=" in line) == (True, False, error in OF_GPU)


@pytest.mark.parametrize("error", [RuntimeError("CUDA error: ECC"), ValueError("CUDA out of memory.png")])
def test_other_errors_pass(error):
    assert not is_out_of_memory(error)
    with pytest.raises(type(error)) as raised, naming_memory_remedies("cuda", "a step"):
        raise error
    assert raised.value is error


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
@pytest.mark.parametrize("error", [CUDA, pytest.param(MPS, marks=pytest.mark.slow)], ids=["cuda", "mps"])
@pytest.mark.parametrize(
    ("command", "failing", "remedy"),
    [
        ("predict a.png b.png --out flow", "models.raft.make_lookup", "--max-side"),
        ("predict a.mp4 --out flow --finish none", "models.raft.make_lookup", "--max-side"),
        ("predict a.mp4 b.mp4 --out flow --finish none --jobs 1", "models.raft.make_lookup", "--max-side"),
        ("predict a.png b.png --out flow", "loading.load_model", "--device cpu"),
        ("evaluate small --dataset world --size 64 96 --pairs 1", "models.raft.make_lookup", "--max-side"),
        ("demo", "models.raft.make_lookup", "--device cpu"),
        (TRAIN, "models.raft.make_lookup", "--optim.micro-batch 1"),
        (TRAIN, "training.step.update_weights", "--device cpu"),
        (f"{TRAIN} --data.validation-pairs 1", "models.running.network.shared_features", "--data.validation"),
        (f"{TRAIN} --model.correlation all-pairs", "training.session.validate", "--model.correlation auto"),
        (f"{TRAIN} --kernels plain", "training.session.validate", "--kernels auto"),
    ],
)
def test_a_command_names_its_own_remedy(command, failing, remedy, error, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("semraft.cli.demo_drive.FRAMES", 2)
    for number, name in enumerate("ab"):
        write_image(tmp_path / f"{name}.png", frame(number))
        write_clip(tmp_path / f"{name}.mp4", [frame(0), frame(1)])
    with mock.patch(f"semraft.{failing}", side_effect=error):
        assert main.run(command.split()) == 1
    lines = [line for line in "\n".join(capsys.readouterr()).splitlines() if "out of memory" in line]
    assert len(lines) == max(1, command.count(".mp4"))
    assert remedy in lines[0]
    assert ("--max-side" in lines[0]) == (remedy == "--max-side")


def test_python_gets_torchs_type_of_error():
    with (
        mock.patch("semraft.models.raft.make_lookup", side_effect=MPS),
        pytest.raises(torch.OutOfMemoryError, match="max_side"),
    ):
        semraft.predict(semraft.raft_tiny(), frame(0), frame(1), finish="none")


def exhaust_opencv(*_, **__):
    cv2.resize(np.zeros((2, 2, 4), np.float64), (2**24, 2**24))


@pytest.mark.parametrize("failure", [exhaust_opencv, MemoryError], ids=["opencv", "numpy"])
def test_a_full_memory_in_the_geometry_names_the_working_size(failure, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    for number, name in enumerate("ab"):
        write_image(tmp_path / f"{name}.png", frame(number))
    with mock.patch("cv2.cvtColor", side_effect=failure):
        stream = semraft.Stream(semraft.load(), fast=True)
        with pytest.raises(MemoryError, match="max_side"):
            semraft.predict(semraft.load(), frame(0), frame(1))
    stream.push(frame(0))
    with mock.patch("cv2.calcOpticalFlowPyrLK", side_effect=failure):
        with pytest.raises(MemoryError, match="max_side"):
            stream.push(frame(1))
        assert main.run(["predict", "a.png", "b.png", "--out", "flow"]) == 1
    assert "--max-side" in capsys.readouterr().err.splitlines()[-1]
