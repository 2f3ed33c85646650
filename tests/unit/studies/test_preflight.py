"""The checks that decide whether the runs of a study are comparable."""

import json
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from semraft.config import DataConfig, LossConfig, ModelConfig, RunConfig, to_json, with_terms
from semraft.config.recipes import RECIPES
from semraft.results.analysis.comparability import require_one_protocol
from semraft.results.analysis.runs import load_run
from semraft.runs.study_layout import START
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.job import Job
from semraft.studies.preflight import StudyStopped, check_comparable, started_jobs
from tests.unit.studies.fake_study import prints

BASE = RunConfig()
OTHER = replace(BASE, loss=LossConfig(gamma=0.9))
DATA: dict[str, Any] = {
    "train": [{"name": "viper", "fingerprint": "a"}],
    "validation": {"kitti": {"ids": ["1"], "fingerprint": "k"}},
}


def settled(config: RunConfig) -> RunConfig:
    return replace(config, precision="float32", model=replace(config.model, batch_norm="train"))


def begin(
    study: Path,
    variant: str,
    seed: int,
    wanted: RunConfig = BASE,
    ran: RunConfig | None = None,
    **record: Any,
) -> Job:
    """Write a run that started correctly, with the fingerprints of its seed and the shared data."""
    job = Job(study=study, variant=variant, seed=seed, steps=9)
    job.config.parent.mkdir(parents=True, exist_ok=True)
    job.run.mkdir(parents=True)
    job.config.write_text(to_json(replace(wanted, seed=seed)))
    (job.run / "config.json").write_text(to_json(replace(ran or settled(wanted), seed=seed)))
    (job.run / "environment.json").write_text(
        json.dumps({"data": DATA, "fingerprints": prints(seed), **record})
    )
    return job


@pytest.fixture
def good(tmp_path: Path) -> Sequence[Job]:
    missing = Job(study=tmp_path, variant="other", seed=9, steps=9)
    runs = [begin(tmp_path, "base", 0), begin(tmp_path, "base", 1)]
    return [*runs, begin(tmp_path, "other", 0, OTHER), begin(tmp_path, "other", 1, OTHER), missing]


def test_runs_as_they_should_be(good: Sequence[Job]) -> None:
    check_comparable([], "base")
    check_comparable(good, "base")


def test_an_extended_run_keeps_its_protocol(good: Sequence[Job], tmp_path: Path) -> None:
    ran = settled(replace(BASE, optim=BASE.optim.extended(3)))
    entry = {"after_step": BASE.optim.steps, "steps": ran.optim.steps, "started": "2026-03-04T05:06:07+00:00"}
    check_comparable([*good, begin(tmp_path, "base", 2, ran=ran, extensions=[entry])], "base")


@pytest.mark.parametrize(("kind", "name"), [("training_truth", "viper"), ("validation_truth", "kitti")])
def test_other_checksums_are_refused(kind: str, name: str, good: Sequence[Job], tmp_path: Path) -> None:
    one, other = (
        begin(tmp_path, "base", seed, data=DATA | {kind: {name: {"1": {"flow": str(seed)}}}})
        for seed in (2, 3)
    )
    check_comparable([*good, one], "base")  # The runs of earlier releases have none.
    with pytest.raises(ValueError, match=f"{name}: other ground truth"):
        check_comparable([*good, one, other], "base")


@pytest.mark.parametrize("name", ["initial_weights", "sample_order", "first_batches"])
def test_duplicate_seeds_are_no_replicates(name: str, good: Sequence[Job], tmp_path: Path) -> None:
    duplicate = begin(tmp_path, "base", 2, fingerprints=prints(2, **{name: f"{name} 0"}))
    with pytest.raises(StudyStopped, match=rf"base: seeds 0 and 2 .*same {name.replace('_', ' ')}"):
        check_comparable([*good, duplicate], "base")


def test_seeds_that_start_from_given_weights_share_them(tmp_path: Path) -> None:
    wanted = replace(BASE, model=ModelConfig(weights="raft-things.pth"))
    same = {"initial_weights": "given"}
    runs = [begin(tmp_path, "base", seed, wanted, fingerprints=prints(seed, **same)) for seed in (0, 1)]
    check_comparable(runs, "base")


@pytest.mark.parametrize("name", ["initial_weights", "sample_order", "first_batches"])
def test_variants_of_one_seed_share_what_they_start_from(
    name: str, good: Sequence[Job], tmp_path: Path
) -> None:
    odd = begin(tmp_path, "odd", 0, OTHER, fingerprints=prints(0, **{name: "else"}))
    with pytest.raises(StudyStopped, match="seed 0: odd and base differ"):
        check_comparable([*good, odd], "base")


def test_another_network_or_mixture_has_its_own_digests(good: Sequence[Job], tmp_path: Path) -> None:
    network = replace(BASE, model=ModelConfig(arch="small"))
    small = begin(tmp_path, "small", 0, network, fingerprints=prints(0, initial_weights="small"))
    wanted = replace(BASE, data=replace(BASE.data, train="kitti"))
    data = {**DATA, "train": [{"name": "kitti", "fingerprint": "k"}]}
    own = prints(0, sample_order="kitti", first_batches="kitti")
    kitti = begin(tmp_path, "kitti", 0, wanted, data=data, fingerprints=own)
    check_comparable([*good, small, kitti], "base")


@pytest.mark.parametrize("name", ["initial_weights", "sample_order", "first_batches"])
def test_a_study_of_several_datasets_is_checked_per_comparison(name: str, tmp_path: Path) -> None:
    variants = {}
    for data in ("viper", "virtual-kitti"):
        variants[f"{data}-base"] = RECIPES[f"{data}-baseline"].config
        variants[f"{data}-semantic-v1"] = with_terms(variants[f"{data}-base"], "semantic-v1:1")
    origin = replace(
        STUDIES["viper-overfit"],
        variants=variants,
        base="viper-base",
        may_differ=("loss", "data.train", "data.validation"),
        against={"virtual-kitti-semantic-v1": "virtual-kitti-base"},
    )
    jobs = []
    for variant, config in origin.variants.items():
        data = [{"name": part, "fingerprint": part} for part in config.data.train.split("+")]
        own = {field: f"{field} of {config.data.train}" for field in ("sample_order", "first_batches")}
        record = {"data": {**DATA, "train": data}, "fingerprints": prints(0, **own)}
        jobs.append(begin(tmp_path, variant, 0, config, **record))
    check_comparable(jobs, origin.base)
    path = jobs[3].run / "environment.json"
    environment = json.loads(path.read_text("utf-8"))
    environment["fingerprints"][name] = "else"
    path.write_text(json.dumps(environment))
    assert (jobs[3].variant, origin.against[jobs[3].variant]) == (
        "virtual-kitti-semantic-v1",
        "virtual-kitti-base",
    )
    with pytest.raises(StudyStopped, match=r"seed 0: .*virtual-kitti-semantic-v1"):
        check_comparable(jobs, origin.base)


def test_runs_of_another_protocol_are_refused(tmp_path: Path) -> None:
    shorter = replace(settled(BASE), optim=replace(BASE.optim, steps=60))
    with pytest.raises(ValueError, match=r"run with optim\.steps 60, .* 100000"):
        check_comparable([begin(tmp_path, "short", 0, ran=shorter)], "short")
    moved = replace(settled(BASE), output="/there", data=replace(DataConfig(), root="/other", workers=0))
    check_comparable([begin(tmp_path, "moved", 0, ran=moved)], "moved")
    fixed = replace(BASE, precision="bfloat16")
    with pytest.raises(ValueError, match="precision"):
        check_comparable([begin(tmp_path, "fixed", 0, fixed, ran=settled(BASE))], "fixed")


def test_machines_that_settle_auto_differently_are_refused(good: Sequence[Job], tmp_path: Path) -> None:
    half = begin(tmp_path, "base", 3, ran=replace(settled(BASE), precision="bfloat16"))
    with pytest.raises(ValueError, match="`precision`"):
        check_comparable([*good, half], "base")
    fixed = replace(OTHER, precision="bfloat16")
    meant = begin(tmp_path, "half", 0, fixed, ran=replace(settled(OTHER), precision="bfloat16"))
    check_comparable([*good, meant], "base")


def test_different_data_under_one_name_are_refused(good: Sequence[Job], tmp_path: Path) -> None:
    for number, data in enumerate(
        (
            {**DATA, "validation": {"kitti": {"ids": ["2"], "fingerprint": "k"}}},
            {**DATA, "train": [{"name": "viper", "fingerprint": "b"}]},
        )
    ):
        with pytest.raises(ValueError, match="different data"):
            check_comparable([*good, begin(tmp_path, "base", 10 + number, data=data)], "base")


def test_a_run_without_fingerprints_proves_nothing(good: Sequence[Job], tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="base-seed4: no fingerprints"):
        check_comparable([*good, begin(tmp_path, "base", 4, fingerprints={})], "base")


def test_a_run_with_an_empty_environment_is_named(good: Sequence[Job], tmp_path: Path) -> None:
    job = begin(tmp_path, "base", 4)
    (job.run / "environment.json").write_text("{}")
    with pytest.raises(ValueError, match="base-seed4: no fingerprints"):
        check_comparable([*good, job], "base")


def test_a_run_starts_from_the_start_of_its_own_seed(tmp_path: Path) -> None:
    wanted = replace(BASE, model=ModelConfig(weights=START))
    inside = "start/runs/base-seed{}/checkpoints/last.pt"

    def begun(variant: str, weights: str) -> Job:
        model = replace(settled(wanted).model, weights=weights)
        job = begin(tmp_path, variant, 0, wanted, ran=replace(settled(wanted), model=model))
        return replace(job, start=tmp_path / inside.format(0))

    check_comparable([begun("moved", f"/elsewhere/study/{inside.format(0)}")], "moved")
    with pytest.raises(ValueError, match=r"run with model\.weights .*base-seed1"):
        check_comparable([begun("unpaired", str(tmp_path / inside.format(1)))], "unpaired")
    with pytest.raises(ValueError, match=r"run with model\.weights"):
        check_comparable([replace(begun("untold", str(tmp_path / inside.format(0))), start=None)], "untold")


def test_variants_may_train_on_fewer_pairs_or_on_validation_pictures(
    good: Sequence[Job], tmp_path: Path
) -> None:
    few = replace(BASE, data=replace(BASE.data, train_pairs=40))
    validation = {"kitti": DATA["validation"]["kitti"] | {"trained_on": 1}}
    one, other = ({"train": [{"name": "viper", "fingerprint": x}], "validation": validation} for x in "bc")
    jobs = [*good, begin(tmp_path, "few", 0, few, data=one)]
    check_comparable(jobs, "base")
    require_one_protocol([load_run(job.run) for job in started_jobs(jobs)], {})
    with pytest.raises(ValueError, match=r"different data.*viper \(40 pairs\)"):
        check_comparable([*jobs, begin(tmp_path, "few", 1, few, data=other)], "base")


def test_other_pairs_by_an_option_are_refused(good: Sequence[Job], tmp_path: Path) -> None:
    held = replace(BASE, data=replace(BASE.data, split="0.2"))
    data = DATA | {"train": [{"name": "viper", "fingerprint": "b"}]}
    with pytest.raises(ValueError, match=r"found different data.*same data settings"):
        check_comparable([*good, begin(tmp_path, "held", 0, held, data=data)], "base")


def test_a_pretrained_variant_may_freeze_the_batch_norm_that_a_random_one_trains(good, tmp_path):
    tuned = replace(BASE, model=ModelConfig(arch="large", weights="raft-things"))
    ran = replace(settled(tuned), model=replace(tuned.model, batch_norm="freeze"))
    check_comparable([*good, begin(tmp_path, "tuned", 0, tuned, ran)], "base")


def test_another_training_split_is_refused(good, tmp_path):
    whole = replace(BASE, data=replace(BASE.data, train_split="all", validation=("kitti",)))
    data = DATA | {"train": [{"name": "viper", "fingerprint": "b"}]}
    with pytest.raises(ValueError, match=r"found different data.*same data settings"):
        check_comparable([*good, begin(tmp_path, "whole", 0, whole, data=data)], "base")


@pytest.mark.parametrize("rest", [{}, {"data": {"train": []}}])
def test_a_run_without_a_record_of_its_data_is_named(rest, good, tmp_path):
    job = begin(tmp_path, "base", 4)
    (job.run / "environment.json").write_text(json.dumps({"fingerprints": prints(4), **rest}), "utf-8")
    with pytest.raises(ValueError, match=r"base-seed4.environment\.json"):
        check_comparable([*good, job], "base")


def test_the_other_runs_are_compared_if_one_starts_again_while_it_is_read(good, tmp_path, monkeypatch):
    def load_too_late(run):
        (good[1].run / "environment.json").unlink(missing_ok=True)
        return load_run(run)

    monkeypatch.setattr("semraft.studies.preflight.load_without_pairs", load_too_late)
    with pytest.raises(StudyStopped, match="seeds 0 and 2"):
        check_comparable([*good, begin(tmp_path, "base", 2, fingerprints=prints(0))], "base")
