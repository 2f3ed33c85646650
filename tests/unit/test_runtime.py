"""The choice of device, precision and process group, and the settings that are rejected."""

import math
import os
import subprocess
import sys
from collections.abc import Callable
from datetime import timedelta
from importlib.metadata import Distribution
from pathlib import Path
from typing import Any

import pytest
import torch
from torch.utils._python_dispatch import TorchDispatchMode

from semraft import distributed, runtime
from semraft.cli.messages import command_messages
from semraft.models.running.precision import choose_precision
from semraft.ops.kernels.backends import autocast
from semraft.sample import Prediction
from semraft.system.notices import SemraftWarning
from tests.systems import needs_symlinks

CPU = torch.device("cpu")


def test_automatic_precision_on_a_cpu_is_what_it_multiplies_natively(monkeypatch: pytest.MonkeyPatch) -> None:
    for capabilities, expected in (({"avx2": True}, "float32"), ({"amx_bf16": True}, "bfloat16")):
        monkeypatch.setattr(torch.cpu, "get_capabilities", capabilities.copy, raising=False)
        assert choose_precision("auto", CPU) == expected


def test_impossible_choices_are_refused() -> None:
    with pytest.raises(ValueError, match="needs a GPU"):
        choose_precision("float16", CPU)
    with pytest.raises(ValueError, match="int4"):
        choose_precision("int4", CPU)
    with pytest.raises(ValueError, match="abacus"):
        runtime.choose_device("abacus")


@pytest.fixture(autouse=True)
def alone(monkeypatch: pytest.MonkeyPatch) -> None:
    """Remove the variables of any launcher that started the tests."""
    for name in os.environ:
        if name.startswith("SLURM_") or name in ("RANK", "WORLD_SIZE", "LOCAL_RANK", "GROUP_WORLD_SIZE"):
            monkeypatch.delenv(name)


Have = Callable[[str, int], list[int]]


@pytest.fixture
def have(monkeypatch: pytest.MonkeyPatch) -> Have:
    """Make torch see the given accelerators, and return a list of those that are made current."""

    def pretend(kind: str, count: int) -> list[int]:
        current: list[int] = []
        monkeypatch.setattr(torch.accelerator, "is_available", lambda: True)
        monkeypatch.setattr(torch.accelerator, "current_accelerator", lambda: torch.device(kind))
        monkeypatch.setattr(torch.accelerator, "device_count", lambda: count)
        monkeypatch.setattr(torch.accelerator, "set_device_index", current.append)
        monkeypatch.setattr(runtime, "misfit", lambda device: "")
        monkeypatch.setattr(runtime, "device_name", lambda device: "H999")
        return current

    return pretend


def test_devices_without_an_accelerator(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(torch.accelerator, "is_available", lambda: False)
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "")
    assert runtime.choose_device("auto") == runtime.choose_device("cpu") == CPU
    for name in ("cuda", "cuda:99"):
        with pytest.raises(ValueError, match=rf"no GPU {name}.* 0 .*device.*cpu"):
            runtime.choose_device(name)


@pytest.mark.parametrize("name", ["auto", "cuda"])
@pytest.mark.parametrize(("visible", "own"), [(4, 3), (1, 0), (2, 1)])
def test_each_process_of_a_machine_has_a_device_of_its_own(
    have: Have, monkeypatch: pytest.MonkeyPatch, name: str, visible: int, own: int
) -> None:
    """With the wrong current device, NCCL hangs when the processes exchange objects."""
    current = have("cuda", visible)
    monkeypatch.setenv("LOCAL_RANK", "3")
    assert runtime.choose_device(name) == torch.device("cuda", own)
    assert current == [own]


@pytest.mark.parametrize("kind", ["cuda", "xpu"])
def test_any_accelerator_is_taken_and_named(have: Have, caplog: pytest.LogCaptureFixture, kind: str) -> None:
    caplog.set_level("INFO", "semraft")
    current = have(kind, 2)
    assert runtime.choose_device("auto") == runtime.choose_device(kind) == torch.device(kind, 0)
    assert caplog.messages == [f"device: {kind}:0 (H999)"]
    assert runtime.choose_device(f"{kind}:1") == torch.device(kind, 1)
    assert current == [0, 0, 1]
    with pytest.raises(ValueError, match=f"no GPU {kind}:2: torch sees 2 here"):
        runtime.choose_device(f"{kind}:2")


def test_a_gpu_that_is_too_full_for_the_trial_gets_a_remedy(monkeypatch: pytest.MonkeyPatch) -> None:
    def trial(*_: object) -> None:
        raise RuntimeError("CUDA error: out of memory")

    monkeypatch.setattr(runtime, "_trial", trial)
    assert "close other programs" in runtime.misfit(torch.device("cuda", 0))


def test_devices_that_compute_nothing_are_refused(have: Have) -> None:
    for name in ("meta", "xla", "vulkan"):
        with pytest.raises(ValueError, match=rf"'{name}'.*auto or cpu"):
            runtime.choose_device(name)
    have("cuda", 1)
    for name in ("meta", "xpu"):
        with pytest.raises(ValueError, match=rf"'{name}'.*auto, cpu, cuda"):
            runtime.choose_device(name)


def test_a_device_that_computes_something_else_is_left(have: Have, monkeypatch: pytest.MonkeyPatch) -> None:
    have("xpu", 1)
    monkeypatch.setattr(runtime, "misfit", lambda device: "it has no float64")
    with pytest.warns(SemraftWarning, match=r"cpu.*xpu:0.*no float64"):
        assert runtime.choose_device("auto") == CPU
    for name in ("auto", "xpu"):
        with pytest.raises(ValueError, match=r"it has no float64.*device=.cpu"):
            runtime.choose_training_device(name)
    assert runtime.choose_training_device("cpu") == CPU
    assert runtime.choose_device("xpu") == torch.device("xpu", 0)  # An explicit request is honored.
    monkeypatch.setenv("WORLD_SIZE", "2")
    with pytest.raises(ValueError, match="device='cpu'"):
        runtime.choose_device("auto")


@pytest.mark.extended
def test_what_a_device_computes_is_compared_with_the_cpu(monkeypatch: pytest.MonkeyPatch) -> None:
    assert runtime.misfit(CPU) == ""
    assert runtime.misfit(torch.device("meta"))
    trial = runtime._trial

    def wrong(name: str, changed: float) -> str:
        trials = iter((1.0, changed))

        def changed_trial(*arguments: Any) -> dict[str, torch.Tensor]:
            factor, found = next(trials), trial(*arguments)
            return found | {name: factor * found[name]}

        monkeypatch.setattr(runtime, "_trial", changed_trial)
        return runtime.misfit(CPU)

    assert wrong("gradient", 1.001) == ""
    assert wrong("gradient", 1.1).endswith("by 10 %")
    assert "flow" in wrong("flow", 1.1)
    assert "flow" in wrong("flow", math.nan)


@pytest.mark.parametrize(
    ("cores", "variables", "beside_gpu", "on_cpu"),
    [
        (2, {}, 2, 0),
        (4, {}, 3, 1),
        (16, {}, 15, 2),
        (192, {}, 16, 2),
        (16, {"LOCAL_WORLD_SIZE": "4"}, 3, 1),
        (64, {"SLURM_CPUS_PER_TASK": "8"}, 7, 2),
        (64, {"SLURM_CPUS_PER_TASK": "32", "LOCAL_WORLD_SIZE": "4"}, 7, 2),
        (64, {"SEMRAFT_CORES": "6"}, 5, 1),
        (1, {"LOCAL_WORLD_SIZE": "2"}, 2, 0),
    ],
)
def test_loader_workers_go_by_the_cores_of_this_process(
    cores: int, variables: dict[str, str], beside_gpu: int, on_cpu: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("SLURM_CPUS_PER_TASK", "LOCAL_WORLD_SIZE", "SEMRAFT_CORES"):
        monkeypatch.delenv(name, raising=False)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(runtime, "usable_cores", lambda: cores)
    monkeypatch.setattr(runtime, "usable_memory", lambda: 1e12)
    assert runtime.loader_workers("auto", torch.device("cuda")) == beside_gpu
    assert runtime.loader_workers("auto", CPU) == on_cpu
    assert runtime.loader_workers(5, CPU) == 5


# ---- processes ---------------------------------------------------------------------------------------------


def test_alone_without_a_launcher(monkeypatch: pytest.MonkeyPatch) -> None:
    assert distributed.join_processes(CPU) == distributed.Processes(rank=0, count=1)
    monkeypatch.setenv("SLURM_NTASKS", "1")
    assert distributed.join_processes(CPU).count == 1


def test_the_callers_process_group_is_neither_destroyed_nor_shared(monkeypatch, tmp_path):
    calls = []
    monkeypatch.setattr(torch.distributed, "is_initialized", lambda: True)
    monkeypatch.setattr(torch.distributed, "barrier", calls.append)
    monkeypatch.setattr(torch.distributed, "destroy_process_group", lambda: calls.append("destroy"))
    monkeypatch.setattr(torch.distributed, "get_world_size", lambda: 1)
    with distributed.joined_processes(CPU, tmp_path) as processes:
        assert processes.count == 1
    assert not calls
    monkeypatch.setattr(torch.distributed, "get_world_size", lambda: 2)
    with pytest.raises(ValueError, match="torchrun"):
        distributed.join_processes(CPU)


def test_a_batch_script_of_several_tasks_trains_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """sbatch and salloc set SLURM_NTASKS, but run the command once."""
    monkeypatch.setenv("SLURM_NTASKS", "4")
    assert distributed.join_processes(CPU).count == 1


def test_several_slurm_tasks_without_torchrun_are_rejected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("SLURM_STEP_NUM_TASKS", "4")
    with pytest.raises(ValueError, match=r"4 SLURM tasks.*srun --ntasks-per-node=1 torchrun"):
        distributed.join_processes(CPU)


TORCHRUN = {"RANK": "5", "WORLD_SIZE": "8", "LOCAL_RANK": "1", "GROUP_WORLD_SIZE": "2"}
"""The environment of a process that torchrun starts on the second of two nodes."""


@pytest.fixture
def groups(monkeypatch: pytest.MonkeyPatch) -> list[tuple[Any, Any]]:
    """Record the backend and device of each process group instead of creating it."""
    made: list[tuple[Any, Any]] = []

    def init(backend: str, timeout: timedelta, device_id: torch.device | None) -> None:
        made.append((backend, device_id))

    def new(backend: str, timeout: timedelta) -> None:
        made.append((backend, None))

    monkeypatch.setattr(torch.distributed, "init_process_group", init)
    monkeypatch.setattr(torch.distributed, "new_group", new)
    return made


def test_processes_join_on_their_own_devices(
    monkeypatch: pytest.MonkeyPatch, groups: list[tuple[Any, Any]]
) -> None:
    for name, value in TORCHRUN.items():
        monkeypatch.setenv(name, value)
    device = torch.device("cuda", 1)
    assert distributed.join_processes(device) == distributed.Processes(rank=5, count=8)
    assert groups == [("nccl", device), ("gloo", None)]
    groups.clear()
    distributed.join_processes(torch.device("xpu", 1))
    assert groups[0][0] == "xccl"
    groups.clear()
    distributed.join_processes(CPU)
    assert groups == [("gloo", None), ("gloo", None)]
    with pytest.raises(ValueError, match=r"processes.*mps"):
        distributed.join_processes(torch.device("mps", 0))


def test_torchrun_inside_an_allocation_of_many_tasks(
    monkeypatch: pytest.MonkeyPatch, groups: list[tuple[Any, Any]]
) -> None:
    """If srun started one torchrun per task, several training runs would write to the same folder."""
    for name, value in (TORCHRUN | {"SLURM_NTASKS": "8", "SLURM_PROCID": "0"}).items():
        monkeypatch.setenv(name, value)
    assert distributed.join_processes(CPU).count == 8
    monkeypatch.setenv("SLURM_STEP_NUM_TASKS", "2")
    assert distributed.join_processes(CPU).count == 8
    monkeypatch.setenv("SLURM_STEP_NUM_TASKS", "8")
    with pytest.raises(ValueError, match=r"torchrun 8 times.* 2 nodes.*srun --ntasks-per-node=1"):
        distributed.join_processes(CPU)


def test_the_record_says_what_it_ran_on() -> None:
    record = runtime.environment_record(CPU, "float32", distributed.Processes())
    assert record["torch"] == torch.__version__
    assert record["precision"] == "float32"
    assert record["processes"] == 1
    assert {"semraft", "numpy", "opencv", "python", "commit", "command", "started"} <= record.keys()


def test_the_record_has_only_semrafts_own_command(monkeypatch) -> None:
    monkeypatch.setattr("sys.argv", ["program.py", "--password", "secret"])
    with command_messages(["train", "world-base"]):
        record = runtime.environment_record(CPU, "float32", distributed.Processes())
    assert record["command"] == ["semraft", "train", "world-base"]
    assert runtime.environment_record(CPU, "float32", distributed.Processes())["command"] == []


@pytest.mark.slow
def test_freed_memory_is_kept() -> None:
    code = (
        "import resource, torch; from semraft import runtime\n"
        "def pages(): return resource.getrusage(resource.RUSAGE_SELF).ru_minflt\n"
        "def take(): blocks = [torch.zeros(6_000_000) for _ in range(3)]\n"
        "def taken():\n"
        "    take(); take(); take(); before = pages()\n"
        "    for _ in range(20): take()\n"
        "    return pages() - before\n"
        "print(taken()); runtime.keep_freed_memory(); print(taken())"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True)
    given_back, kept = map(int, done.stdout.split())
    assert kept < 0.05 * given_back + 50  # The memory is 350,000 pages of 4 kB, or 720 pages of 2 MB.


@needs_symlinks
def test_an_installation_from_git_records_its_commit(tmp_path, monkeypatch):
    (tmp_path / "semraft").symlink_to(Path(runtime.__file__).parent)
    (info := tmp_path / "semraft-1.dist-info").mkdir()
    (info / "direct_url.json").write_text('{"url": "file:///x", "vcs_info": {"commit_id": "abc123"}}')
    monkeypatch.setattr(runtime, "distribution", lambda _: Distribution.at(info))
    monkeypatch.setenv("PATH", "")
    assert runtime.environment_record(CPU, "float32", distributed.Processes())["commit"] == "abc123"
    (tmp_path / "semraft").unlink()
    assert runtime.environment_record(CPU, "float32", distributed.Processes())["commit"] is None


@pytest.mark.parametrize("choose", [runtime.choose_device, runtime.choose_training_device])
def test_a_mac_uses_the_cpu_unless_its_gpu_is_named(have, caplog, choose):
    caplog.set_level("INFO", "semraft")
    have("mps", 1)
    assert choose("auto") == CPU
    assert "device='mps'" in caplog.text
    assert choose("mps") == torch.device("mps", 0)


def test_the_trial_asks_a_device_for_no_float64(monkeypatch):
    class Device(TorchDispatchMode):
        def __torch_dispatch__(self, function, types, args=(), kwargs=None):
            kwargs = kwargs or {}
            if kwargs.get("device") == CPU and function is torch.ops.aten._to_copy.default:
                return torch.zeros(args[0].shape, dtype=kwargs.get("dtype"))
            result = function(*args, **kwargs)
            assert not (getattr(result, "is_meta", False) and result.dtype == torch.float64)
            return result

    class Network(torch.nn.PReLU):
        def forward(self, image1, *_):
            return Prediction(flows=[self.weight * image1[:, :2]])

    monkeypatch.setattr(runtime, "build_model", lambda *_, **__: Network())
    with Device():
        found = runtime._trial(torch.device("meta"), [torch.ones(1, 3, 8, 8)] * 2)
    assert {(values.device, values.dtype) for values in found.values()} == {(CPU, torch.float64)}


@pytest.mark.parametrize(
    "choose",
    [
        lambda: None,
        lambda: setattr(torch.backends.cudnn.conv, "fp32_precision", "ieee"),
        lambda: setattr(torch.backends, "fp32_precision", "ieee"),
        lambda: setattr(torch.backends, "fp32_precision", "tf32"),
        lambda: torch.set_float32_matmul_precision("medium"),
    ],
)
def test_float32_is_exact_on_a_gpu_and_the_callers_switches_are_kept(have, choose):
    def switches():
        return [torch.backends.cudnn.conv.fp32_precision, torch.backends.cuda.matmul.fp32_precision]

    have("cuda", 1)
    try:
        choose()
        before = switches()
        with autocast(runtime.choose_device("cuda"), "float32"):
            assert "tf32" not in switches()
        with autocast(CPU, "float32"):
            assert switches() == before
    finally:
        torch.backends.fp32_precision, torch.backends.cudnn.allow_tf32 = "none", True
        torch.set_float32_matmul_precision("highest")


def test_bfloat16_gets_a_warning_before_ampere(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(torch.cuda, "get_device_capability", lambda device: (7 + device.index, 0))
    assert choose_precision("bfloat16", torch.device("cuda:1")) == "bfloat16"
    with pytest.warns(SemraftWarning, match="'float16'"):
        assert choose_precision("bfloat16", torch.device("cuda:0")) == "bfloat16"
