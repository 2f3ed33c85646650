"""The paths of other code's runs give their variants and seeds, and their tags give the metrics."""

from pathlib import Path

import pytest

from semraft.runs.foreign.names import name_runs
from semraft.runs.foreign.tags import parse_tag
from semraft.system.notices import SemraftWarning

BOTH = [("base", 0), ("base", 42), ("v1", 0), ("v1", 42)]
TIME = "Apr14_10-22-33"


def name(paths, root="/data/seed7-study"):
    return [(run.variant, run.seed) for run in name_runs({Path(root, path): [99] for path in paths})]


@pytest.mark.parametrize(
    "pattern",
    [
        "{}-seed{}",
        "{}_seed_{}",
        "{}/seed={}",
        "{}/{}",
        "{}_{}",
        "{}_s{}",
        "Seed{1}_{0}",
        "seed{1}/{0}",
        "{}/run{}/logs",
        "{}-seed{}/raft-viper",
        "{}-seed{}/lightning_logs/version_3",
        f"{{}}/seed{{}}/runs/{TIME}_gpu-01",
        f"runs/{TIME}_gpu{{1}}_{{0}}_seed{{1}}",
        "2023-04-14_10-22-33_{}_seed{}",
    ],
)
def test_a_layout_gives_the_variants_and_their_seeds(pattern):
    assert name(pattern.format(*run) for run in reversed(BOTH)) == BOTH


@pytest.mark.parametrize(
    ("paths", "expected"),
    [
        ("v1/seed1 v1/seed2", [("v1", 1), ("v1", 2)]),
        ("v1/0 v1/42", [("v1", 0), ("v1", 42)]),
        ("v1-seed3", [("v1", 3)]),
        (f"v1-seed3/runs/{TIME}_host", [("v1", 3)]),
        ("iters_6 iters_12", [("iters_6", 0), ("iters_12", 0)]),
        ("w0.5 w1.0", [("w0.5", 0), ("w1.0", 0)]),
        (f"runs/{TIME}_a runs/Apr15_10-22-33_a", [(f"{TIME}_a", 0), ("Apr15_10-22-33_a", 0)]),
        (f"base/{TIME}_a base/Apr15_10-22-33_a v1/{TIME}_a", [("base", 0), ("base", 1), ("v1", 0)]),
    ],
)
def test_only_a_seed_is_taken_for_one(paths, expected):
    assert name(paths.split(), "/data/old") == expected


def test_a_folder_that_begins_later_continues_its_run():
    (run,) = name_runs({Path("v1-seed0-resumed"): [500, 900], Path("v1-seed0"): [100, 600]})
    assert [place.name for place in run.places] == ["v1-seed0", "v1-seed0-resumed"]


def test_two_equally_long_starts_of_one_seed_are_refused():
    with pytest.raises(ValueError, match=r"version_0 and .*version_1"):
        name_runs({Path("v1-seed0/version_0"): [100, 900], Path("v1-seed0/version_1"): [100, 900]})


def test_the_longer_of_two_starts_of_one_seed_counts():
    with pytest.warns(SemraftWarning, match="version_1 is left out"):
        (run,) = name_runs({Path("v1-seed0/version_0"): [100, 900], Path("v1-seed0/version_1"): [100]})
    assert run.places == [Path("v1-seed0/version_0")]


@pytest.mark.parametrize(
    ("tag", "expected"),
    [
        ("train/epe", ("train", "epe")),
        ("semantic_loss", ("train", "semantic_loss")),
        ("val/kitti_f1", ("kitti", "fl")),
        ("viper-val-epe", ("viper-val", "epe")),
        ("kitti-epe-pooled", ("kitti", "epe")),
        ("clean", ("sintel", "epe")),
        ("val/epe", ("val", "epe")),
        ("val_loss", None),
        ("viper-val-zero_flow_epe", None),
    ],
)
def test_a_tag_gives_its_set_and_metric(tag, expected):
    assert parse_tag(tag) == expected
