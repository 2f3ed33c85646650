"""The self-test of a device's kernels. Numba's kernels stand in for Triton's, with the same interface."""

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest
import torch

from semraft.config import CorrelationKind
from semraft.models import correlation, kernel_choice, memory
from semraft.ops.kernels import cache_files
from semraft.ops.kernels.cpu import correlation_numba

KERNELS = ("look_up", "look_up_backward", "correlate", "correlate_backward")
CPU = torch.device("cpu")


@pytest.fixture
def kernels(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    """Provide the kernels that `make_lookup` finds, and clear the results of earlier self-tests."""
    found = ModuleType("kernels")
    vars(found).update({name: getattr(correlation_numba, name) for name in KERNELS}, NEEDS_TRIAL=True)
    monkeypatch.setattr(correlation, "correlation_kernels", lambda features: found)
    monkeypatch.setattr(kernel_choice, "_passed", set())
    monkeypatch.setattr(kernel_choice, "_rejected", set())
    return found


def assert_lookup_is_right(kind: CorrelationKind) -> None:
    generator = torch.Generator().manual_seed(1)
    features = [torch.randn(2, 24, 8, 10, generator=generator, requires_grad=True) for _ in range(2)]
    points = 9 * torch.rand(2, 2, 8, 10, generator=generator)
    found = correlation.make_lookup(*features, 3, 3, 1, kind)(points)
    expected = correlation.lookup(correlation.pyramid(*features, 3), points, 3)
    torch.testing.assert_close(found, expected, rtol=0, atol=1e-4)
    gradients = [torch.autograd.grad(values.square().sum(), features) for values in (found, expected)]
    torch.testing.assert_close(*gradients, rtol=1e-4, atol=1e-3)


def counted(kernels: ModuleType, name: str) -> list[None]:
    calls, kernel = list[None](), getattr(kernels, name)
    setattr(kernels, name, lambda *arguments: calls.append(None) or kernel(*arguments))
    return calls


def test_working_kernels_are_tried_once_and_used(
    kernels: ModuleType, capfd: pytest.CaptureFixture[str]
) -> None:
    stored, on_demand = counted(kernels, "look_up"), counted(kernels, "correlate")
    with torch.inference_mode(), torch.autocast("cpu"):  # The first use may be a prediction.
        correlation.make_lookup(torch.ones(1, 24, 8, 8), torch.ones(1, 24, 8, 8), 3, 3, 1)
    assert_lookup_is_right("all-pairs")
    assert_lookup_is_right("all-pairs")
    assert (len(stored), len(on_demand)) == (3, 1)
    assert capfd.readouterr().err == ""


@pytest.mark.parametrize("factor", [1.001, float("nan")])
@pytest.mark.parametrize("name", KERNELS)
@pytest.mark.usefixtures("as_command")
def test_a_kernel_with_wrong_values_is_replaced(
    kernels: ModuleType, name: str, factor: float, capfd: pytest.CaptureFixture[str]
) -> None:
    kernel: Callable[..., Any] = getattr(kernels, name)

    def wrong(first: Any, *others: Any) -> Any:
        return kernel(factor * first, *others) if "backward" in name else factor * kernel(first, *others)

    setattr(kernels, name, wrong)
    assert_lookup_is_right("all-pairs")
    assert_lookup_is_right("on-demand")
    (line,) = capfd.readouterr().err.splitlines()
    assert f"({name} " in line
    assert "--kernels plain" in line


@pytest.mark.usefixtures("as_command")
def test_a_failing_compiler_shows_its_message_before_the_warning(
    kernels: ModuleType, capfd: pytest.CaptureFixture[str]
) -> None:
    """Triton starts the C compiler with `check_call`, so the compiler writes to the terminal itself."""
    output = "driver.c:6:10: fatal error: Python.h: No such file\n  6 | #include\ncompilation terminated."
    compiler = [sys.executable, "-S", "-c", f"raise SystemExit({output!r})"]
    kernels.look_up = lambda *_: subprocess.check_call(compiler)
    assert_lookup_is_right("auto")
    *of_compiler, warning = capfd.readouterr().err.splitlines()
    assert of_compiler == output.splitlines()
    assert "the Triton kernels cannot be used" in warning


@pytest.mark.usefixtures("kernels")
@pytest.mark.usefixtures("as_command")
@pytest.mark.parametrize(("is_linux", "says"), [(True, "ModuleNotFoundError"), (False, "Triton needs Linux")])
def test_triton_that_cannot_be_imported_is_reported(
    is_linux: bool,
    says: str,
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
    tmp_path: Path,
) -> None:
    monkeypatch.setattr("semraft.system.IS_LINUX", is_linux)
    monkeypatch.setenv("TRITON_CACHE_DIR", str(tmp_path))
    monkeypatch.setitem(sys.modules, "semraft.ops.kernels.gpu.correlation_triton", None)
    device = torch.device("cuda", 98 + is_linux)
    assert correlation._import_triton_kernels(device) is None
    assert kernel_choice.prefers_plain(device)
    assert says in capfd.readouterr().err


def test_plain_calls_no_kernel(kernels: ModuleType, capfd: pytest.CaptureFixture[str]) -> None:
    calls = [counted(kernels, name) for name in KERNELS]
    with kernel_choice.use_kernels("plain"):
        assert_lookup_is_right("auto")
        assert_lookup_is_right("on-demand")
    assert not any(calls)
    assert capfd.readouterr().err == ""
    assert not kernel_choice.prefers_plain(CPU)


def test_the_cache_of_triton_moves_if_the_home_cannot_be_written(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(cache_files.tempfile, "gettempdir", lambda: str(tmp_path))
    monkeypatch.setenv("TRITON_CACHE_DIR", "")
    monkeypatch.setenv("TRITON_HOME", str(tmp_path))
    cache_files.require_triton_cache()
    assert os.environ["TRITON_CACHE_DIR"] == ""
    (tmp_path / "file").touch()  # Permissions would not stop root.
    monkeypatch.setenv("TRITON_HOME", str(tmp_path / "file"))
    with pytest.warns(UserWarning, match="TRITON_CACHE_DIR"):
        cache_files.require_triton_cache()
    assert Path(os.environ["TRITON_CACHE_DIR"]).parent.parent == tmp_path


def test_deterministic_choices_do_not_depend_on_the_free_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(torch, "are_deterministic_algorithms_enabled", lambda: True)
    gpu, found = torch.device("meta", 0), set()
    for free in (1000, 5000):
        monkeypatch.setattr(torch.accelerator, "get_memory_info", lambda _, f=free: (f, 8000), raising=False)
        found.add(memory.free_bytes(gpu))
    assert found == {6000}
    features = torch.empty(6, 2, 46, 96, device=gpu, requires_grad=True)
    assert correlation.choose("auto", features, 12) == "all-pairs"  # The other kernel adds atomically.
    assert correlation.choose("auto", features.detach(), 12) == "on-demand"


@pytest.mark.filterwarnings("ignore:the Triton kernels")
@pytest.mark.parametrize("works", [True, False])
def test_a_message_during_the_trial_is_passed_on(
    kernels: ModuleType, works: bool, capfd: pytest.CaptureFixture[str]
) -> None:
    def look_up(*arguments: Any) -> Any:
        os.write(2, b"! a notice of another thread\n")
        assert works
        return correlation_numba.look_up(*arguments)

    kernels.look_up = look_up
    assert kernel_choice.kernels_work(kernels, correlation.lookup, CPU, 3, 3, 24) == works
    assert capfd.readouterr().err.splitlines() == ["! a notice of another thread"]
