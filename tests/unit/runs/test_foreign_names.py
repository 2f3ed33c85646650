"""The paths of other code's runs give their variants and seeds, and their tags give the metrics."""

from pathlib import Path

import pytest

from semraft.runs.foreign.names import Part, name_runs
from semraft.runs.foreign.tags import parse_tag
from semraft.system.notices import SemraftWarning

BOTH = [("base", 0), ("base", 42), ("v1", 0), ("v1", 42)]
TIME = "Apr14_10-22-33"


def name(paths, root="/data/seed7-study", pattern=""):
    parts = {Path(root, path): Part([99], host="gpu-01") for path in paths}
    return [(run.variant, run.seed) for run in name_runs(parts, pattern)]


def chains(steps, has_times=True):
    parts = {Path(place): Part(steps[place], time_s * has_times) for time_s, place in enumerate(steps, 1)}
    return {run.name: [place.name for place in run.places] for run in name_runs(dict(sorted(parts.items())))}


@pytest.mark.parametrize(
    "pattern",
    [
        "{}-seed{}",
        "{}_seed_{}",
        "{}/seed={}",
        "{}_s{}",
        "Seed{1}_{0}",
        "seed{1}/{0}",
        "{}/seed{}/logs",
        "{}-seed{}/raft-viper",
        "{}-seed{}/lightning_logs/version_3",
        f"{{}}/seed{{}}/runs/{TIME}_gpu-01",
        f"runs/{TIME}_gpu-01{{0}}_seed{{1}}",
        "2023-04-14_10-22-33_{}_seed{}",
    ],
)
def test_a_layout_gives_the_variants_and_their_seeds(pattern):
    assert name(pattern.format(*run) for run in reversed(BOTH)) == BOTH


@pytest.mark.parametrize(
    ("paths", "expected"),
    [
        ("v1/seed1 v1/seed2", [("v1", 1), ("v1", 2)]),
        ("v1/0 v1/42", [("v1/0", 0), ("v1/42", 0)]),
        ("a_12 a_32 b_12 b_32", [("a_12", 0), ("a_32", 0), ("b_12", 0), ("b_32", 0)]),
        ("a-seed0 a-restart-seed1", [("a", 0), ("a-restart", 1)]),
        ("dataseed1_seed2 dataseed2_seed2", [("dataseed1", 2), ("dataseed2", 2)]),
        (f"{TIME}_gpu-01base {TIME}_gpu-01v1", [("base", 0), ("v1", 0)]),
        ("v1-seed3", [("v1", 3)]),
        (f"v1-seed3/runs/{TIME}_host", [("v1", 3)]),
        ("iters_6 iters_12", [("iters_6", 0), ("iters_12", 0)]),
        ("w0.5 w1.0", [("w0.5", 0), ("w1.0", 0)]),
        (f"runs/{TIME}_a runs/Apr15_10-22-33_a", [(f"{TIME}_a", 0), ("Apr15_10-22-33_a", 0)]),
        ("a/version_0 a/version_1 b/version_0", [("a/version_0", 0), ("a/version_1", 0), ("b", 0)]),
    ],
)
def test_only_a_seed_is_taken_for_one(paths, expected):
    assert name(paths.split(), "/data/old") == expected


@pytest.mark.parametrize("pattern", ["{variant}_{seed}", "{variant}/run{seed}", "{seed}-{variant}-*"])
def test_a_pattern_states_the_seeds(pattern):
    paths = [pattern.format(variant=variant, seed=seed).replace("*", f"job{seed}") for variant, seed in BOTH]
    assert name([f"{path}/version_1" for path in paths], "/data/try_3", pattern) == BOTH


@pytest.mark.parametrize("pattern", ["{variant}", "{variant}+{seed}"])
def test_a_pattern_that_states_nothing_is_refused(pattern):
    with pytest.raises(ValueError, match="names"):
        name(["base_0"], pattern=pattern)


def test_folders_that_begin_later_continue_their_run_in_the_order_of_time():
    steps = {"v1-seed0": [100, 200, 900], "v1-seed0-resumed2": [700, 800], "v1-seed0-resumed10": [500, 600]}
    assert chains(steps) == {"v1-seed0": list(steps)}


def test_a_restart_continues_a_start_that_got_as_far():
    steps = {"v1/version_0": [100, 200, 500], "v1/version_1": [100, 200], "v1/version_2": [600, 700]}
    assert sorted(chains(steps).values()) == [["version_0", "version_2"], ["version_1"]]


def test_a_start_that_logs_less_often_continues_no_run():
    assert len(chains({"v1/version_0": [100, 200, 300], "v1/version_1": [200, 400]})) == 2


def test_without_times_two_equally_long_starts_of_one_seed_are_refused():
    with pytest.raises(ValueError, match=r"version_0 and .*version_1"):
        chains({"v1-seed0/version_0": [100, 900], "v1-seed0/version_1": [100, 900]}, has_times=False)


def test_without_times_the_longer_of_two_starts_of_one_seed_counts():
    with pytest.warns(SemraftWarning, match="version_1 is left out"):
        found = chains({"v1-seed0/version_0": [100, 900], "v1-seed0/version_1": [100]}, has_times=False)
    assert found == {"v1-seed0": ["version_0"]}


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
        ("test/kitti-epe", ("kitti-test", "epe_image_mean")),
        ("train/kitti-f1", ("kitti-train", "fl")),
        ("EPE/val", ("val", "epe")),
        ("test/clean", ("sintel-test", "epe")),
        ("best_epe", None),
        ("epe_occluded", None),
        ("val_loss", None),
        ("viper-val-zero_flow_epe", None),
    ],
)
def test_a_tag_gives_its_set_and_metric(tag, expected):
    assert parse_tag(tag) == expected
