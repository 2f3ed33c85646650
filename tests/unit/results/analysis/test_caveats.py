"""The report lists every limitation of a comparison, and none for a valid comparison."""

import json
import re
from dataclasses import replace
from pathlib import Path

from semraft.results.analysis.caveats import store_caveats, warning_texts
from semraft.results.analysis.runs import Run, load_run
from semraft.results.analysis.summary import compare
from semraft.results.analysis.variants import variants
from tests.unit.results.analysis.fake_runs import make_config, make_environment, make_run, make_study
from tests.unit.results.summaries import finished_runs


def caveats(runs: list[Run], **fields) -> list[dict[str, str]]:
    numbers = compare(runs, {}, next(iter(variants(runs)))) | fields
    store_caveats(runs, numbers)
    return numbers["warnings"]


def texts(runs: list[Run], level: str, **fields) -> str:
    return "\n".join(caveat["text"] for caveat in caveats(runs, **fields) if caveat["level"] == level)


def test_healthy_runs_report_only_skipped_validation_sets(tmp_path: Path) -> None:
    runs = [
        load_run(make_run(tmp_path / f"{recipe}{seed}", recipe, seed))
        for recipe in ("world-base", "world-semantic-v1")
        for seed in (0, 42)
    ]
    assert not texts(runs, "stop")
    assert re.fullmatch("Every run: .*kitti: no root.*", texts(runs, "warning"))


def test_a_study_names_runs_that_are_not_healthy(tmp_path: Path) -> None:
    study = make_study(tmp_path, {"base": (0.0, 0.1), "v1": (0.2, 0.3)})
    (study / "runs" / "base-seed0" / "verdict.json").write_text('{"state": "healthy", "causes": []}')
    (study / "runs" / "v1-seed1" / "verdict.json").write_text(
        '{"state": "worse", "first_step": 300, "causes": [{"name": "term-too-heavy"}]}'
    )
    runs = finished_runs(study)
    numbers = compare(runs, {}, "base")
    (said,) = (entry["text"] for entry in numbers["warnings"] if "diagnosis" in entry["text"])
    assert re.match("v1-seed1: .*term too heavy", said)
    assert [entry["kind"] for entry in numbers["run_outcomes"]] == ["sound"] * 4


def test_a_rollback_is_reported(tmp_path: Path) -> None:
    run = make_run(tmp_path / "run")
    (run / "verdict.json").write_text(
        '{"state": "healthy", "causes": [], "rollbacks": ["went back from step 30 to 20"]}'
    )
    assert "went back from step 30 to 20." in texts([load_run(run)], "warning")


def test_an_extended_run_is_named_and_not_compared_with_shorter_ones(tmp_path: Path) -> None:
    planned = make_config("world-semantic-v1")
    entry = {"after_step": 400, "steps": 600, "started": "2026-03-04T05:06:07+00:00"}
    extended = make_run(
        tmp_path / "longer",
        config=replace(planned, optim=planned.optim.extended(200)),
        steps=(200, 400, 600),
        validated=(400, 600),
        environment=make_environment() | {"extensions": [entry]},
    )
    runs = [load_run(make_run(tmp_path / "base")), load_run(extended)]
    assert re.search("longer: extended.* 400 .* 600 .*2026-03-04", texts(runs, "warning"))
    assert compare(runs, {}, "world-base")["comparisons"] == []


def test_one_seed_each_proves_nothing(tmp_path: Path) -> None:
    runs = [load_run(make_run(tmp_path / recipe, recipe)) for recipe in ("world-base", "world-semantic-v1")]
    assert 'one seed for "world-base", "world-semantic-v1"' in texts(runs, "warning")
    assert "one seed" not in texts(runs[:1], "warning")


def test_different_validation_pairs_and_data_stop_the_comparison(tmp_path: Path) -> None:
    base = load_run(make_run(tmp_path / "base"))
    draw = load_run(make_run(tmp_path / "a", seed=1, environment=make_environment(ids=("scene/9",))))
    data = load_run(make_run(tmp_path / "b", seed=2, environment=make_environment(fingerprint="f1")))
    assert re.search("world-val: other pairs", texts([base, draw], "stop"))
    assert re.search("world-val: other files", texts([base, data], "stop"))
    assert caveats([base, draw])[0]["level"] == "stop"


def test_different_validation_iterations_are_reported(tmp_path: Path) -> None:
    config = replace(make_config("world-base", 1), validation_updates=3)
    runs = [load_run(make_run(tmp_path / "a")), load_run(make_run(tmp_path / "b", seed=1, config=config))]
    assert "24 and 3 iterations" in texts(runs, "warning")


def test_different_training_data_of_one_name_stops_the_comparison(tmp_path: Path) -> None:
    environment = make_environment()
    environment["data"]["train"][0]["fingerprint"] = "t1"
    runs = [load_run(make_run(tmp_path / "a")), load_run(make_run(tmp_path / "b", environment=environment))]
    assert "training set world" in texts(runs, "stop")


def test_unfinished_and_broken_runs_are_named(tmp_path: Path) -> None:
    path = make_run(tmp_path / "cut", steps=(100,), validated=())
    with (path / "metrics.jsonl").open("a") as file:
        file.write('{"step": 200, "split": "train", "total_loss": null}\n{"step": 300, "spl\n')
    (path / "skipped.jsonl").write_text(
        '{"step": 3, "id": "scene/000007", "path": "x.png", "reason": "truncated"}\n'
    )
    said = texts([load_run(path)], "warning")
    assert re.search("cut: unfinished.*step 200 of 400", said)
    assert "cut: no validation yet." in said
    assert re.search("cut: line 3 of metrics.jsonl.*incomplete", said)
    assert re.search("cut: total_loss.*finite.* 1 .*step 200", said)
    assert re.search("cut: 1 corrupt.*scene/000007", said)


def test_last_validations_of_different_steps(tmp_path: Path) -> None:
    runs = [load_run(make_run(tmp_path / "a")), load_run(make_run(tmp_path / "b", validated=(200,)))]
    assert re.search("world-val: .*steps.*200, 400", texts(runs, "warning"))


def test_uneven_and_repeated_seeds(tmp_path: Path) -> None:
    seeds = [("world-base", 0), ("world-base", 0), ("world-semantic-v1", 1)]
    runs = [
        load_run(make_run(tmp_path / str(index), recipe, seed)) for index, (recipe, seed) in enumerate(seeds)
    ]
    said = " ".join(warning_texts(compare(runs, {}, "world-base")))
    assert "seed 0 duplicates seed 0" in said
    assert "only seed 0 (world-base: 0, 0; world-semantic-v1: 1)" in said


def test_versions_warnings_and_unreadable_validation_pairs(tmp_path: Path) -> None:
    environment = make_environment() | {"torch": "2.14.0", "warnings": ["the <disk> is slow"]}
    first = load_run(make_run(tmp_path / "a"))
    path = make_run(tmp_path / "b", seed=1, environment=environment)
    lines = [json.loads(line) for line in (path / "metrics.jsonl").read_text("utf-8").splitlines()]
    lines[-1] |= {"skipped": 1.0, "pairs": 1.0, "non_finite": 12}
    (path / "metrics.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))
    runs = [first, load_run(path)]
    assert "torch: 2.13.0, 2.14.0" in texts(runs, "note")
    said = texts(runs, "warning")
    assert "b: the <disk> is slow" in said
    assert re.search("b: 1 pair.*world-val.*read", said)
    assert re.search("b: .*world-val.*NaN.* 12 pixels", said)


def test_runs_that_do_not_count_are_named_once(tmp_path: Path) -> None:
    study = make_study(tmp_path, {"base": (0.0,) * 3, "v1": (-0.3, -0.2, -0.25)})
    for name, seed, field in (("v1-seed2", 2, "sample_order"), ("v1-seed1", 1, "first_batches")):
        path = study / "runs" / name / "environment.json"
        other = "sample_order 0" if field == "sample_order" else "another"
        path.write_text(path.read_text("utf-8").replace(f"{field} {seed}", other))
    runs = finished_runs(study)
    said = texts(runs, "warning", missing=["v1-seed9"])
    assert re.match('"v1" seed 2 duplicates seed 0.*sample order', said)
    assert re.search('"v1" seed 1 .*first batches.*base', said)
    assert ": v1-seed9." in said
    assert " v1-seed9 and 90 more." in texts(runs, "warning", missing=[f"v1-seed{n}" for n in range(100)])


def test_seeds_without_fingerprints_have_a_caveat(tmp_path: Path) -> None:
    paths = [make_run(tmp_path / f"base-seed{seed}", seed=seed) for seed in (0, 1)]
    with (paths[0] / "metrics.jsonl").open("a") as file:
        file.write('{"step": 400, "split": "kitti", "epe": 1.0}\n')
    assert texts([load_run(path) for path in paths], "note").startswith("No run has fingerprints")
