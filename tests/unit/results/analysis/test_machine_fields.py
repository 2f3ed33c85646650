"""Runs that differ only in settings which a resumed run may change."""

from dataclasses import replace
from pathlib import Path

import pytest

from semraft.results.analysis.controls import describe_difference
from semraft.results.analysis.runs import load_run
from semraft.results.analysis.variants import variants
from tests.unit.results.analysis.fake_runs import make_study


@pytest.mark.parametrize(
    ("folders", "seeds", "expected"),
    [
        (("first-seed0", "second"), (0, 1), {"mine": [0, 1]}),
        (("fast", "plain"), (0, 0), {"mine kernels=auto": [0], "mine kernels=plain": [0]}),
        (("a/base-seed0", "b/base-seed0"), (0, 0), {"mine kernels=auto": [0], "mine kernels=plain": [0]}),
        (("base-seed0", "base-seed1"), (0, 1), {"base": [0, 1]}),
        (("base-seed0", "plain-seed1"), (0, 1), {"base": [0], "plain": [1]}),
    ],
)
def test_every_run_is_counted(tmp_path, folders, seeds, expected):
    run = load_run(make_study(tmp_path, {"base": (0,)}) / "runs/base-seed0")
    runs = [
        replace(run, path=Path(folder), recipe="mine", seed=seed, config=run.config | {"kernels": kernels})
        for folder, seed, kernels in zip(folders, seeds, ("auto", "plain"), strict=True)
    ]
    assert {name: [run.seed for run in group] for name, group in variants(runs).items()} == expected


def test_the_only_difference_of_two_variants_is_named(tmp_path):
    run = load_run(make_study(tmp_path, {"base": (0,)}) / "runs/base-seed0")
    other = replace(run, config=run.config | {"model.correlation": "all-pairs"})
    assert "all-pairs" in describe_difference(other, run)
