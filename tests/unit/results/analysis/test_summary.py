"""The contents of a comparison's summary, and the comparisons that are rejected."""

import dataclasses
import json
import re
import shutil
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from semraft.config import OptimConfig
from semraft.results.analysis.conclusion import explain_undecided
from semraft.results.analysis.runs import Run, load_run
from semraft.results.analysis.summary import compare
from semraft.results.report.report import write_report
from tests.unit.results.analysis.fake_runs import (
    SPLIT,
    make_config,
    make_environment,
    make_run,
    make_study,
    rewrite,
)
from tests.unit.results.summaries import summarize_study


def two_variants(folder: Path) -> list[Run]:
    """Write base with seeds 0 and 42, and semantic with seeds 42 and 7, so that they share only seed 42."""
    scored = [("world-base", 0, 2.0), ("world-base", 42, 3.0)]
    scored += [("world-semantic-v1", 42, 2.5), ("world-semantic-v1", 7, 1.0)]
    return [
        load_run(make_run(folder / f"{recipe}-{seed}", recipe, seed, epe)) for recipe, seed, epe in scored
    ]


def comparison(numbers: dict[str, Any], variant: str, metric: str = "epe") -> dict[str, Any]:
    (found,) = [e for e in numbers["comparisons"] if (e["variant"], e["metric"]) == (variant, metric)]
    return dict(found)


def test_the_summary_holds_the_numbers_of_the_files(tmp_path: Path) -> None:
    numbers = compare(two_variants(tmp_path), {}, "world-base")
    runs = [(run["variant"], run["seed"], run["step"], run["metrics"]["epe"]) for run in numbers["runs"]]
    assert runs == [
        ("world-base", 0, 400, 2.0),
        ("world-base", 42, 400, 3.0),
        ("world-semantic-v1", 42, 400, 2.5),
        ("world-semantic-v1", 7, 400, 1.0),
    ]
    means = {mean["variant"]: (mean["seeds"], mean["metrics"]["epe"]) for mean in numbers["means"]}
    assert means == {"world-base": (1, 3.0), "world-semantic-v1": (1, 2.5)}
    (alone,) = compare(two_variants(tmp_path / "alone")[:2], {}, "world-base")["means"]
    assert (alone["metrics"]["epe"], alone["spread"]["epe"]) == pytest.approx((2.5, 0.5**0.5))
    assert numbers["splits"] == {SPLIT: {"pairs": 2, "comparable": True}}


def test_a_difference_is_over_common_seeds_only(tmp_path: Path) -> None:
    epe = comparison(compare(two_variants(tmp_path), {}, "world-base"), "world-semantic-v1")
    assert (epe["difference"], epe["seeds"], epe["by_seed"]) == (-0.5, 1, {"42": -0.5})
    assert (epe["low"], epe["p"], epe["state"]) == (None, None, "undecided")


def test_without_a_common_seed_there_is_no_difference(tmp_path: Path) -> None:
    runs = two_variants(tmp_path)
    numbers = compare([runs[0], runs[3]], {}, "world-base")
    assert numbers["comparisons"] == []
    assert re.search("no comparison.*same seed", numbers["verdict"]["headline"])


@pytest.mark.extended
def test_every_number_of_a_comparison(tmp_path: Path) -> None:
    """The expected values are computed from the differences of the five seeds with a t table."""
    effects = (-0.3, -0.25, -0.35, -0.3, -0.3)
    study = make_study(tmp_path, {"base": (0.0,) * 5, "v1": effects})
    numbers = summarize_study(study)[1]
    epe = comparison(numbers, "v1")
    assert epe["difference"] == pytest.approx(-0.3)
    assert epe["spread"] == pytest.approx(0.0353553, abs=1e-6)
    half = 2.776445 * 0.0353553 / 5**0.5
    assert (epe["low"], epe["high"]) == pytest.approx((-0.3 - half, -0.3 + half), abs=1e-5)
    assert epe["relative_pct"][0] == pytest.approx(100 * -0.3 / 2.02)
    assert epe["p"] < 1e-4
    assert epe["p_holm"] == epe["crossed"]["p"] < 0.05
    assert epe["crossed"]["low"] <= epe["low"]
    assert epe["high"] <= epe["crossed"]["high"] < 0
    assert epe["scenes"]["count"] == 24
    assert epe["without_best_scene"]["scene"] == "scene of s/007"  # v1 gains most here.
    assert epe["without_best_scene"]["difference"] > -0.3
    assert (epe["seeds"], epe["state"]) == (5, "better")
    assert "seeds_needed" not in epe  # Observed power would only repeat the p value.
    assert epe["seeds_for_pct"]["10"] <= epe["seeds_for_pct"]["5"] <= epe["seeds_for_pct"]["2"]
    one_px = comparison(numbers, "v1", "1px")
    assert one_px["difference"] > 0
    assert comparison(numbers, "v1", "epe_iter_000")["scenes"]["count"] == 24
    assert not [e for e in numbers["comparisons"] if e["metric"].startswith(("valid", "non_finite"))]


def test_a_part_of_a_study_is_compared_with_its_own_reference(tmp_path: Path) -> None:
    study = make_study(tmp_path, {"base": (0.0,) * 3, "v1": (-0.3, -0.25, -0.35)})
    described = json.loads((study / "study.json").read_text("utf-8"))
    described |= {"base": "other-base", "against": {"v1": "base"}}
    (study / "study.json").write_text(json.dumps(described | {"variants": ["other-base", "base", "v1"]}))
    numbers = summarize_study(study)[1]
    assert numbers["base"] == "base"
    assert comparison(numbers, "v1")["difference"] == pytest.approx(-0.3)


def test_a_variant_that_was_run_without_the_base_gets_its_scores(tmp_path: Path) -> None:
    study = make_study(tmp_path, {"v1": (0.0,)})
    described = json.loads((study / "study.json").read_text("utf-8"))
    (study / "study.json").write_text(json.dumps(described | {"base": "base"}))
    numbers = summarize_study(study)[1]
    assert numbers["comparisons"] == []
    assert "the overall EPE is" in numbers["verdict"]["headline"]


def test_no_variant_takes_the_place_of_a_missing_base(tmp_path: Path) -> None:
    study = make_study(tmp_path, {"v1": (0.0,), "v2": (0.1,)})
    described = json.loads((study / "study.json").read_text("utf-8"))
    (study / "study.json").write_text(json.dumps(described | {"base": "base"}))
    with pytest.raises(ValueError, match="no run of 'base'"):
        summarize_study(study)


@pytest.mark.extended
def test_a_variant_may_be_compared_with_another_than_base(tmp_path: Path) -> None:
    effects = {"base": (0.0,) * 3, "other": (0.5, 0.4, 0.6), "other-v1": (0.2, 0.2, 0.2)}
    study = make_study(tmp_path, effects)
    described = json.loads((study / "study.json").read_text("utf-8"))
    (study / "study.json").write_text(json.dumps(described | {"against": {"other-v1": "other"}}))
    numbers = summarize_study(study)[1]
    assert numbers["against"] == {"other": "base", "other-v1": "other"}
    assert comparison(numbers, "other-v1")["difference"] == pytest.approx(-0.3)
    assert comparison(numbers, "other")["difference"] == pytest.approx(0.5)
    results = [(said["against"], said["state"]) for said in numbers["verdict"]["results"]]
    assert results == [("base", "worse"), ("other", "better")]
    write_report([study], tmp_path / "report.html")
    assert "against other" in (tmp_path / "report.html").read_text("utf-8")


@pytest.mark.extended
def test_p_values_are_corrected_over_the_variants(tmp_path: Path) -> None:
    effects = (-0.3, -0.1, -0.2)
    alone = make_study(tmp_path / "a", {"base": (0.0,) * 3, "v1": effects})
    among = make_study(tmp_path / "b", {"base": (0.0,) * 3, "v1": effects, "v2": (0.1, -0.1, 0.3)})
    one = comparison(summarize_study(alone)[1], "v1")
    two = comparison(summarize_study(among)[1], "v1")
    assert one["p_holm"] == one["crossed"]["p"] == two["crossed"]["p"]
    assert two["p_holm"] == pytest.approx(2 * two["crossed"]["p"])


def test_one_scene_carries_no_verdict(tmp_path: Path) -> None:
    effects = {"base": (0.0,) * 5, "v1": (-0.3, -0.25, -0.35, -0.3, -0.31)}
    study = make_study(tmp_path, effects)
    for path in (study / "runs").glob("*/per_sample.csv"):
        lines = [line.split(",") for line in path.read_text("utf-8").splitlines()]
        path.write_text(
            "\n".join(
                ",".join([*row[:2], "scene" if n == 0 else "one", *row[3:]]) for n, row in enumerate(lines)
            )
        )
    epe = comparison(summarize_study(study)[1], "v1")
    assert epe["scenes"] == {"count": 1}
    assert epe["without_best_scene"] is None
    assert epe["state"] == "undecided"


@pytest.mark.extended
def test_a_gain_from_a_single_scene_does_not_count(tmp_path: Path) -> None:
    """The gain is significant over seeds and over scenes, but not once scene 7 is left out."""
    kind = 0.7 * np.cos(1.7 * (np.arange(24) - 7) + np.pi)
    kind[7] = -2.4
    effects = (-0.3, -0.25, -0.35, -0.3, -0.31)
    study = make_study(tmp_path, {"base": (0.0,) * 5, "v1": effects}, kind=kind)
    numbers = summarize_study(study)[1]
    epe = comparison(numbers, "v1")
    assert epe["high"] < 0
    assert epe["without_best_scene"]["scene"] == "scene of s/007"
    assert epe["crossed"]["high"] < 0 < epe["without_best_scene"]["high"]
    assert epe["state"] == "undecided"
    assert epe["reason"] == "one-scene"
    assert epe["interval"]["high"] == epe["without_best_scene"]["high"]
    assert "scene of s/007" in explain_undecided(epe)


def test_rows_of_another_evaluation_are_not_taken(tmp_path: Path) -> None:
    study = make_study(tmp_path, {"base": (0.0,) * 3, "v1": (-0.3, -0.2, -0.25)})
    rewrite(load_run(study / "runs" / "v1-seed1"), SPLIT, epe=1.7)
    numbers = summarize_study(study)[1]
    assert comparison(numbers, "v1")["scenes"] is None
    assert comparison(numbers, "v1", "fl")["scenes"]["count"] == 24


def test_duplicate_seeds_are_named_and_not_counted(tmp_path: Path) -> None:
    study = make_study(tmp_path, {"base": (0.0,) * 3, "v1": (-0.3, -0.2, -0.25)})
    path = study / "runs" / "v1-seed2" / "environment.json"
    environment = json.loads(path.read_text("utf-8"))
    environment["fingerprints"]["sample_order"] = "sample_order 0"
    path.write_text(json.dumps(environment))
    numbers = summarize_study(study)[1]
    assert numbers["duplicate_seeds"] == [{"variant": "v1", "seed": 2, "of": 0, "same": ["sample order"]}]
    assert comparison(numbers, "v1")["by_seed"].keys() == {"0", "1"}
    assert [run["seed"] for run in numbers["runs"] if not run["counted"]] == [2]
    assert {mean["variant"]: mean["seeds"] for mean in numbers["means"]} == {"base": 2, "v1": 2}
    assert comparison(numbers, "v1")["reason"] == "too-few-seeds"


def test_weights_from_a_file_may_be_the_same_for_all_seeds(tmp_path: Path) -> None:
    config = make_config()
    config = dataclasses.replace(config, model=dataclasses.replace(config.model, weights="things.pth"))
    runs = []
    for seed in (0, 1):
        environment = make_environment(seed=seed)
        environment["fingerprints"]["initial_weights"] = "the same"
        path = tmp_path / f"base-seed{seed}"
        runs.append(make_run(path, environment=environment, config=dataclasses.replace(config, seed=seed)))
    assert compare([load_run(run) for run in runs], {}, "base")["duplicate_seeds"] == []
    for path in runs:
        text = (path / "config.json").read_text("utf-8").replace('"things.pth"', '""')
        (path / "config.json").write_text(text)
    assert compare([load_run(run) for run in runs], {}, "base")["duplicate_seeds"][0]["same"] == [
        "initial weights"
    ]


def test_runs_with_different_batches_are_not_paired(tmp_path: Path) -> None:
    study = make_study(tmp_path, {"base": (0.0,) * 3, "v1": (-0.3, -0.2, -0.25)})
    path = study / "runs" / "v1-seed1" / "environment.json"
    path.write_text(path.read_text("utf-8").replace("first_batches 1", "something else"))
    numbers = summarize_study(study)[1]
    assert numbers["unpaired_runs"] == [{"variant": "v1", "seed": 1, "differs": ["first batches"]}]
    assert comparison(numbers, "v1")["by_seed"].keys() == {"0", "2"}


def test_runs_without_fingerprints_are_reported(tmp_path: Path) -> None:
    numbers = compare(two_variants(tmp_path), {}, "world-base")
    assert numbers["without_fingerprints"] == [
        "world-base-0", "world-base-42", "world-semantic-v1-42", "world-semantic-v1-7"
    ]  # fmt: skip


@pytest.mark.parametrize("what", ["setting", "pairs", "training data"])
def test_runs_of_another_protocol_are_refused(tmp_path: Path, what: str) -> None:
    study = make_study(tmp_path, {"base": (0.0,) * 2, "v1": (-0.3, -0.2)})
    path = study / "runs" / "v1-seed1"
    if what == "setting":
        config = dataclasses.replace(make_config("v1", 1), optim=OptimConfig(steps=400, batch=5))
        (path / "config.json").write_text(json.dumps(dataclasses.asdict(config)))
        expected = "v1-seed1 .* optim.batch 5, .* has 6"
    elif what == "pairs":
        (path / "environment.json").write_text(json.dumps(make_environment(seed=1)))
        expected = "world-val: other pairs"
    else:
        text = (path / "environment.json").read_text("utf-8").replace('"t0"', '"t1"')
        (path / "environment.json").write_text(text)
        expected = "base-seed0 and v1-seed1 found different data in the training set world"
    with pytest.raises(ValueError, match=expected):
        summarize_study(study)


def test_unfinished_runs_are_missing_and_other_folders_are_rejected(tmp_path: Path) -> None:
    study = make_study(tmp_path, {"base": (0.0,) * 2, "v1": (-0.3, -0.2)})
    shutil.rmtree(study / "runs" / "v1-seed0")
    lines = (study / "runs" / "v1-seed1" / "metrics.jsonl").read_text("utf-8").splitlines()
    (study / "runs" / "v1-seed1" / "metrics.jsonl").write_text("\n".join(lines[:2]) + "\n")
    numbers = summarize_study(study)[1]
    assert numbers["missing"] == ["v1-seed0", "v1-seed1"]
    assert {run["variant"] for run in numbers["runs"]} == {"base"}
    assert numbers["runs"][0]["path"] == "runs/base-seed0"
    for name in ("base-seed0", "base-seed1"):
        shutil.rmtree(study / "runs" / name)
    with pytest.raises(ValueError, match="no run has finished"):
        summarize_study(study)
    with pytest.raises(ValueError, match=r"no study\.json"):
        summarize_study(tmp_path / "nothing")
    with pytest.raises(ValueError, match=r"'other'.* base"):
        compare([load_run(make_run(tmp_path / "base-seed9", seed=9))], {}, "other")


@pytest.mark.extended
def test_the_summary_does_not_depend_on_place_or_order_of_work(tmp_path: Path) -> None:
    effects = {"base": (0.0,) * 3, "v1": (-0.3, -0.2, -0.25)}
    texts = []
    for place in ("a", "b"):
        study = make_study(tmp_path / place, effects)
        np.random.default_rng().random()
        summarize_study(study)
        texts.append((study / "summary.json").read_text("utf-8"))
        summarize_study(study)
        assert (study / "summary.json").read_text("utf-8") == texts[-1]
    assert texts[0] == texts[1]


def test_a_seed_that_was_run_twice_counts_once(tmp_path: Path) -> None:
    paths = [make_run(tmp_path / f"run{number}", epe=2.0 + number) for number in range(2)]
    numbers = compare([load_run(path) for path in paths], {}, "world-base")
    assert numbers["duplicate_seeds"] == [{"variant": "world-base", "seed": 0, "of": 0, "same": ["seed"]}]
    assert [(run["metrics"]["epe"], run["counted"]) for run in numbers["runs"]] == [(2.0, True), (3.0, False)]
    assert [(mean["seeds"], mean["metrics"]["epe"]) for mean in numbers["means"]] == [(1, 2.0)]
