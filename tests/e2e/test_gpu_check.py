"""`make gpu-check` with tiny sizes on the simulated device."""

import importlib
import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
import torch
from benchmarks.tools.gpu_check import layouts, resuming, speed
from benchmarks.tools.gpu_check.__main__ import PARTS, environment_of, main, outcome, parsed
from benchmarks.tools.gpu_check.setting import Setting
from benchmarks.tools.gpu_check.table import table

from semraft.models.raft import raft_large
from tests.e2e.commands import ONE_THREAD
from tests.e2e.needs import needs_stand_in

pytestmark = pytest.mark.extended

ONLY_ON_A_GPU = ("tests", "compiled")
"""The parts that the simulated device cannot run. torch.compile takes minutes on a CPU."""
SLOW = ("lookups", "resume", "compiled", "speed", "adapt", "feeding")
"""The parts that take too long to repeat on the CPU device."""


@pytest.mark.parametrize("part", sorted(PARTS))
def test_every_part_is_found(part: str) -> None:
    module = importlib.import_module(f"benchmarks.tools.gpu_check.{PARTS[part].module}")
    assert callable(module.measure)


def small_setting(folder: Path) -> Setting:
    options = ["--out", str(folder), "--device", "cpu", "--small", "--workers", "0", "--seconds", "1e6"]
    return Setting.of(parsed(options))


@pytest.mark.parametrize("part", ["facts", "tests", "agreement", "steps", "feeding", "speed", "layouts"])
def test_a_part_runs_in_miniature(part: str, tmp_path: Path) -> None:
    module = importlib.import_module(f"benchmarks.tools.gpu_check.{PARTS[part].module}")
    rows = json.loads(json.dumps(list(module.measure(small_setting(tmp_path)))))
    assert rows
    assert not [row for row in rows if "error" in row]


def test_the_alternative_layouts_compute_the_same_flow() -> None:
    case, cpu = speed.SMALL_CASES[1], torch.device("cpu")
    networks = layouts.networks(case, cpu)
    images = speed.pair_of_images(case, cpu)
    expected = networks[layouts.DEFAULT](*images, 2).flow
    for name, (_, kind) in layouts.ALTERNATIVES.items():
        assert any(type(layer) is kind for layer in networks[name].modules())
        assert (networks[name](*images, 2).flow - expected).norm() < 1e-3 * expected.norm()
    with torch.autocast("cpu"):
        context = torch.zeros(1, 128, 2, 3).bfloat16()
        prepared = raft_large().update_block.prepare(context)
        constants = layouts.pad_weights(prepared.units[0], context)
    assert constants.gates.weight.shape[1] == constants.candidate.weight.shape[1] == 264


@pytest.mark.slow
def test_the_command_of_the_part_resume_trains(tmp_path: Path) -> None:
    """Only the command is checked here, because the whole part starts four training runs."""
    setting, run = small_setting(tmp_path), tmp_path / "run"
    arguments = ["train", *resuming.RUNS["semantic-v1"], *resuming.options_of(setting), "--output", str(run)]
    assert resuming.started(arguments, run, setting).wait() == 0, resuming.log_of(run).read_text("utf-8")
    assert resuming.step_of(run / "checkpoints" / "last.pt") == resuming.steps_of(setting)
    assert resuming.difference(resuming.weights(run), resuming.weights(run)) == "yes"


@pytest.mark.slow
@needs_stand_in
@pytest.mark.parametrize("device", ["cpu", "standin"])
def test_every_part_runs_or_says_why_not(device: str, tmp_path: Path) -> None:
    parts = [name for name in PARTS if device == "standin" or name not in SLOW]
    command = [sys.executable, "-m", "benchmarks.tools.gpu_check", "--out", str(tmp_path), "--device", device]
    command += ["--small", "--minutes", "60", "--workers", "1", "--parts", *parts]
    done = subprocess.run(command, env=ONE_THREAD, capture_output=True, text=True)
    results = json.loads((tmp_path / "results.json").read_text("utf-8"))
    ended = {name: (part["state"], part["why"]) for name, part in results["parts"].items()}
    assert list(ended) == parts
    for name, (state, why) in ended.items():
        expected = "skipped" if name in ONLY_ON_A_GPU else "done"
        assert state == expected, (
            f"{name}: {state}, {why}\n{(tmp_path / f'{name}.log').read_text('utf-8')[-2000:]}"
        )
        assert bool(why) == (state == "skipped")
        assert results["parts"][name]["rows"]
    assert done.returncode == 0
    written = (tmp_path / "results.md").read_text("utf-8")
    assert done.stdout == written + "\n"
    assert all(f"\n## {name}\n" in written for name in parts)

    named = {row["step"].split(":")[0] for row in results["parts"]["steps"]["rows"]}
    assert {"semraft, float32", "+ motion-model", "+ census"} <= named
    if device == "cpu":
        return
    (resumed,) = results["parts"]["resume"]["rows"]
    assert resumed["repeated bit for bit"] == resumed["resumed bit for bit"] == "yes"
    kernels = [row for row in results["parts"]["lookups"]["rows"] if "relative error" in row]
    assert {row["call"] for row in kernels} >= {"all-pairs, against float64", "on-demand, against float64"}
    assert all(row["relative error"] < 1e-5 and row["of gradients"] < 1e-5 for row in kernels)


def test_a_part_that_breaks_or_takes_too_long_costs_only_itself(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    options = parsed(["--out", str(tmp_path), "--device", "cpu", "--small"])
    code = """
import json, os, sys, time
with open(sys.argv[1], "w") as file:
    file.write(json.dumps({"measured": 1}) + "\\n")
if sys.argv[2] == "breaks":
    sys.exit("CUDA error: an illegal memory access was encountered")
time.sleep(600)
"""
    for ending, state, why in (("breaks", "failed", "illegal memory access"), ("hangs", "cut", "after 6 s")):
        command = [sys.executable, "-c", code, str(tmp_path / "facts.jsonl"), ending]
        monkeypatch.setattr(
            "benchmarks.tools.gpu_check.__main__.command_of", lambda *_, command=command: command
        )
        found = outcome("facts", 6.0 if ending == "hangs" else 60.0, options)
        assert (found["state"], found["rows"]) == (state, [{"measured": 1}])
        assert why in found["why"]
    assert outcome("facts", 1.0, options) == {
        "about": PARTS["facts"].about,
        "state": "skipped",
        "why": "time is up",
        "seconds": 0.0,
        "rows": [],
    }


def test_columns_without_values_are_left_out() -> None:
    rows = [{"call": "a", "ms": 1.2345, "peak MB": None}, {"call": "b|c", "error": "out of memory"}]
    assert table(rows) == [
        "| call | ms | error |",
        "| --- | --- | --- |",
        "| a | 1.23 |  |",
        "| b/c |  | out of memory |",
    ]


def test_it_says_in_one_line_that_there_is_no_gpu(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--out", str(tmp_path)]) == 1
    said = capsys.readouterr()
    assert said.out == ""
    assert re.fullmatch(r".*CUDA.*--device cpu --small.*\n", said.err)


def test_the_interpreter_is_for_devices_without_triton() -> None:
    assert environment_of("standin")["TRITON_INTERPRET"] == "1"
    assert environment_of("cuda").get("TRITON_INTERPRET") == os.environ.get("TRITON_INTERPRET")
