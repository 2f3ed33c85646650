"""`evaluate` scores a study or a folder of runs as its report would, and changes nothing in it."""

import csv
import json
import re
import shutil
from pathlib import Path

import pytest

import semraft
from semraft.cli.main import run
from semraft.system.notices import SemraftWarning
from tests.e2e import small_study

pytestmark = pytest.mark.extended

DATA = ("--dataset", "files", "--root", "yard")


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    """Train two seeds of two variants, of which one is validated with more iterations."""
    folder = tmp_path_factory.mktemp("trained")
    with pytest.MonkeyPatch.context() as patch:
        small_study.enter(folder, patch)
        small_study.write_inputs()
        longer = 'variants["weighted"] = changed(variants["weighted"], validation_updates=2)\n'
        opening = 'study = Study(may_differ=("loss", "validation_updates"), '
        Path("mine.py").write_text(small_study.STUDY.replace("study = Study(", longer + opening), "utf-8")
        assert small_study.run_study("--seeds", "0", "1") == 0
    return folder


@pytest.fixture(autouse=True)
def copy_of_study(trained, tmp_path, monkeypatch):
    shutil.copytree(trained, tmp_path, dirs_exist_ok=True)
    small_study.enter(tmp_path, monkeypatch)


def read(name):
    return json.loads(Path(name).read_text("utf-8"))


def epe_by_variant(numbers):
    return {mean["variant"]: mean["metrics"]["epe"] for mean in numbers["means"]}


def contents():
    return {path: path.is_file() and path.read_bytes() for path in Path("st").rglob("*")}


@pytest.mark.parametrize("folder", ["st", "st/runs"])
def test_the_validation_set_gives_the_numbers_of_the_report(folder, capsys):
    expected = read("st/summary.json")
    Path("st/summary.json").unlink()
    before = contents()
    assert run(["evaluate", folder, *DATA, "--json", "scores.json"]) == 0
    assert contents() == before
    printed = capsys.readouterr()
    numbers = read("scores.json")
    assert epe_by_variant(numbers) == pytest.approx(epe_by_variant(expected), rel=1e-6)
    assert [scored["num_updates"] for scored in numbers["evaluations"].values()] == [1, 1, 2, 2]
    change, reported = (summary["comparisons"][0] for summary in (numbers, expected))
    assert (change["metric"], change["against"], change["seeds"]) == ("epe", "base", 2)
    assert change["difference"] == pytest.approx(reported["difference"], abs=1e-5)
    for epe in epe_by_variant(numbers).values():
        assert f"{epe:.3f} ± " in printed.out
    assert f"{abs(change['difference']):.3f}" in printed.out
    assert "weighted-seed1 (4 of 4)" in printed.err


def test_other_data_gives_the_mean_of_the_single_runs_beside_a_baseline(capsys):
    options = {"size": (64, 96), "pairs": 2}
    single = [semraft.evaluate(f"st/runs/base-seed{seed}", "world", **options) for seed in (0, 1)]
    words = "--dataset world --size 64 96 --pairs 2 --per-sample rows.csv"
    assert run(["evaluate", "st", "zero", *words.split()]) == 0
    rows = {line.split()[0]: line for line in reversed(capsys.readouterr().out.splitlines()[:5])}
    assert f"{sum(scored.metrics['epe'] for scored in single) / 2:.3f} ± " in rows["base"]
    assert f"{single[0].zero_flow_epe:.3f}" in rows["zero"]
    assert len(list(csv.DictReader(Path("rows.csv").read_text("utf-8").splitlines()))) == 5 * 2


def test_the_table_of_a_study_has_the_size_of_its_networks_beside_another_method():
    assert run(["evaluate", "st", "zero", *DATA, "--out", "scores.csv"]) == 0
    rows = {row["variant"]: row for row in csv.DictReader(Path("scores.csv").read_text("utf-8").splitlines())}
    parameters = sum(tensor.numel() for tensor in semraft.load("st/runs/base-seed0").parameters())
    assert {name: row["parameters"] for name, row in rows.items()} == {
        **dict.fromkeys(("base", "weighted"), str(parameters)),
        "zero": "",
    }
    assert rows["weighted"]["against"] == "base"


def test_training_pairs_are_named_once(capsys):
    assert run(["evaluate", "st", *DATA, "--split", "train"]) == 0
    (line,) = (line for line in capsys.readouterr().out.splitlines() if "training errors" in line)
    assert "every run" in line


def test_an_extended_run_is_scored_at_the_step_of_its_study():
    expected = read("st/summary.json")
    assert run(["train", "--resume", "st/runs/base-seed0", "--extend", "1", "--peak", "0.01"]) == 0
    assert run(["evaluate", "st", *DATA, "--json", "scores.json"]) == 0
    assert epe_by_variant(read("scores.json")) == pytest.approx(epe_by_variant(expected), rel=1e-6)


def test_runs_that_cannot_be_scored_are_named(capsys):
    shutil.rmtree("st/runs/weighted-seed1")
    shutil.rmtree("st/runs/base-seed1/checkpoints")
    assert run(["evaluate", "st", *DATA]) == 0
    left_out = re.findall("(?m)^! .*left out.*", capsys.readouterr().out)
    assert ["weighted-seed1" in line for line in left_out] == [True, False]
    assert "base-seed1" in left_out[1]
    with pytest.warns(SemraftWarning, match="seed1") as notices:
        evaluations = semraft.evaluate("st", "files", root="yard", json="scores.json")
    assert sum("left out" in str(notice.message) for notice in notices) == 2
    assert [Path(name).name for name in evaluations] == ["base-seed0", "weighted-seed0"]
    assert [read("scores.json")[key] for key in ("missing", "without_checkpoint")] == [
        ["weighted-seed1"],
        ["base-seed1"],
    ]


def test_a_diverged_run_is_named_and_counted(capsys):
    verdict = Path("st/runs/weighted-seed1/verdict.json")
    verdict.write_text(json.dumps(read(verdict) | {"state": "diverged", "first_step": 2}), "utf-8")
    assert run(["evaluate", "st", *DATA, "--json", "scores.json"]) == 0
    assert '1 of 2 seeds of "weighted" diverged' in capsys.readouterr().out
    change = read("scores.json")["comparisons"][0]
    assert (change["seeds"], change["broken_runs"]) == (2, ["weighted-seed1"])


def test_a_built_in_name_precedes_a_study_of_that_name(capsys):
    Path("st").rename("zero")
    assert run(["evaluate", "zero", *DATA]) == 0
    assert "./zero" in capsys.readouterr().err
    assert len(semraft.evaluate(Path("zero"), "files", root="yard")) == 4
