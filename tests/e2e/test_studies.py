"""Studies from the command line: killed with all their runs, resumed, and distributed over two processes."""

import json
import os
import random
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path

import pytest

import semraft
from semraft.cli import main
from semraft.studies.study import load_study
from tests.e2e.commands import lines
from tests.e2e.study_file import mine, study_command
from tests.patience import PATIENCE_S
from tests.systems import KILLED, native, needs_linux

NO_CLUSTER = "no Ray cluster at" if find_spec("ray") else "needs Ray"

ONE_THREAD = {**os.environ, "OMP_NUM_THREADS": "1"}


def run_study(file: Path, out: Path, *options: str) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(
        study_command(file, out, *options), env=ONE_THREAD, capture_output=True, text=True, timeout=PATIENCE_S
    )
    assert done.returncode == 0, done.stderr
    return done


def lines_written(out: Path) -> int:
    """Return the number of metric lines that all runs of a study have written."""
    return sum(file.read_text("utf-8").count("\n") for file in (out / "runs").glob("*/metrics.jsonl"))


def kill_at_a_random_moment(file: Path, out: Path, between_lines: tuple[int, int]) -> None:
    process = subprocess.Popen(
        study_command(file, out), env=ONE_THREAD, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    )
    moment = random.randint(*between_lines)
    while lines_written(out) < moment:
        assert process.poll() is None, "ended before it was killed"
        time.sleep(0.02)
    time.sleep(random.uniform(0, 0.1))  # Kill at a random time between two lines.
    process.kill()
    assert process.wait() == KILLED


def test_a_study_trains_its_variants_and_reports_their_difference(tmp_path: Path) -> None:
    out = tmp_path / "study"
    options = ["--out", str(out), "--jobs", "2", "--data.workers", "0"]
    file = mine(tmp_path, steps=2, seeds=1)
    # In a new checkout, each of the study's processes would compile the same kernels.
    semraft.train(load_study(file).variants["v1"], tmp_path / "warm-up", data={"workers": 0})
    assert main.run(["study", "run", str(file), *options]) == 0
    base, v1 = (lines(out / "runs" / f"{name}-seed0")[-1]["epe"] for name in ("base", "v1"))
    comparisons = json.loads((out / "summary.json").read_text("utf-8"))["comparisons"]
    (epe,) = [entry for entry in comparisons if entry["metric"] == "epe"]
    assert epe["difference"] == pytest.approx(v1 - base)
    assert v1 != base
    assert f"{v1:.3f}" in (out / "report.html").read_text("utf-8")


@pytest.mark.slow
def test_three_variants_and_three_seeds_killed_twice(tmp_path: Path) -> None:
    file, kills = mine(tmp_path, steps=60, seeds=3), 2
    done = run_study(file, tmp_path / "undisturbed")
    assert "report:" in done.stdout
    most = lines_written(tmp_path / "undisturbed") // 2
    for kill in range(kills):
        between_lines = (1 + most * kill // kills, most * (kill + 1) // kills)
        kill_at_a_random_moment(file, tmp_path / "killed", between_lines)
    run_study(file, tmp_path / "killed")
    summaries = [(tmp_path / name / "summary.json").read_text("utf-8") for name in ("undisturbed", "killed")]
    assert summaries[1] == summaries[0]
    assert len(json.loads(summaries[0])["runs"]) == 9
    for run in (tmp_path / "undisturbed" / "runs").iterdir():
        assert lines(tmp_path / "killed" / "runs" / run.name) == lines(run)
    assert (tmp_path / "killed" / "report.html").stat().st_size > 10_000


@pytest.mark.slow
def test_a_cell_of_two_processes_under_torchrun(tmp_path: Path) -> None:
    file = mine(tmp_path, 6, 1)
    launcher = "torchrun --standalone --no-python --nproc-per-node 2"
    folder = Path(sys.executable).parent
    run_study(file, tmp_path / "ddp", "--launcher", f"{folder}/{launcher}")
    for run in (tmp_path / "ddp" / "runs").iterdir():
        assert json.loads((run / "environment.json").read_text("utf-8"))["processes"] == 2
        steps = [line["step"] for line in lines(run) if line["split"] == "train"]
        assert steps == [2, 4, 6]


def call(*arguments: str) -> int:
    return main.run(list(arguments))


def test_the_shipped_studies_are_listed(capsys: pytest.CaptureFixture[str]) -> None:
    assert call("study", "list", "--json") == 0
    found = json.loads(capsys.readouterr().out)
    assert [name for name, row in found.items() if row["smoke"]] == ["smoke"]
    assert found["smoke"]["runs"] == 4
    assert found["viper"]["seeds"] == [0, 42, 1234]
    assert call("study", "list") == 0
    assert call("study") == 0
    assert "study status" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (["run", "no-such-study"], "semraft study list"),
        (["run", "smoke", "--seed", "3"], "--seed is set"),
        (["run", "smoke", "--loss.terms", "semantic-v1:0.5"], "same configuration"),
        (["run", "smoke", "--loss.terms", "semantic-v1:x"], "weight is 'x'"),
        (["run", "smoke", "--ray", "auto", "--jobs", "2"], "--jobs"),
        pytest.param(["run", "smoke", "--ray", "127.0.0.1:1"], NO_CLUSTER, marks=needs_linux("Ray")),
        (["status", "nowhere"], "no study"),
    ],
)
def test_invalid_arguments_give_a_one_line_error(
    arguments: Sequence[str],
    says: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.chdir(tmp_path)
    assert call("study", *arguments) == 2
    said = capsys.readouterr().err
    assert says in said
    assert len([line for line in said.splitlines() if not line.startswith("Study smoke:")]) == 1


def test_status_of_a_study_that_has_not_begun(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    from semraft.studies import runner
    from semraft.studies.built_in.catalog import STUDIES

    monkeypatch.chdir(tmp_path)
    assert call("study", "status") == 0
    runner.prepare(STUDIES["smoke"], Path("studies/smoke"))
    assert call("study", "status") == 0
    assert native("studies/smoke: 0 of 4 runs done") in capsys.readouterr().out
    assert call("study", "status", "studies/smoke", "--json") == 0
    rows = json.loads(capsys.readouterr().out)[native("studies/smoke")]
    assert rows["base-seed1"] == {"state": "missing", "step": 0, "steps": 20, "said": ""}
    shutil.rmtree("studies")
