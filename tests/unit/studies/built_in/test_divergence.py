"""In the divergence study, each variant differs from its base only by the setting that it isolates."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from semraft.config import RunConfig, to_json
from semraft.config.recipes import RECIPES
from semraft.config.resumable import differing_fields, settings_of
from semraft.losses.auxiliary_term import option_values
from semraft.losses.terms import TERMS
from semraft.models.weights import build_model
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.job import Job
from semraft.studies.preflight import StudyStopped, check_comparable
from semraft.training.faults.altered_training import draw_seed
from semraft.training.faults.fault_config import AS_IT_WAS
from semraft.training.records.provenance import fingerprints
from semraft.training.run_data import training_data

STUDY = STUDIES["divergence"]
WITHOUT_FLOOR = {"gradient-matching-5": "gradient-matching", "second-order-5": "smoothness"}


def test_a_run_with_v1_differs_from_its_base_by_v1_alone() -> None:
    for variant, config in STUDY.variants.items():
        names = [term.name for term in config.loss.terms]
        if variant == "base" or variant.startswith("base-") or variant == "as-it-was-base":
            assert names == []
            continue
        assert names == [WITHOUT_FLOOR.get(variant, "semantic-v1")]
        base = STUDY.variants[STUDY.against.get(variant, STUDY.base)]
        held = {"loss.combine", "loss.share_cap"}  # These have no effect on a run without terms.
        differs = set(differing_fields(settings_of(config), settings_of(base))) - held
        of_v1 = {"v1-mean-all", "v1-broadcast-mask", "grey-labels"}
        assert set(config.altered) - of_v1 == set(base.altered), variant
        assert differs - {"altered"} == {"loss.terms"}, variant


def test_a_fault_alone_is_one_change_of_v1() -> None:
    alone: dict[str, set[str]] = {}
    for variant in STUDY.variants:
        if variant.startswith("v1-"):
            one, two = (
                settings_of(config) | flat_terms(config)
                for config in (STUDY.variants[variant], STUDY.variants["v1"])
            )
            alone[variant] = {name for name in one if name != "loss.terms" and one[name] != two[name]}
            alone[variant] -= {"recipe"}
    # Averaging over all pixels affects both losses, and doubles V1's weight relative to a mean over u and v.
    assert alone.pop("v1-all-pixels") == {"loss.normalize", "altered", "weight"}
    assert alone.pop("v1-5-updates-8") == {"weight", "num_updates", "validation_updates"}
    assert alone == {
        "v1-broadcast-mask": {"altered"},
        "v1-repaired": {"altered"},
        "v1-zero-targets": {"altered"},
        "v1-huge-targets": {"altered"},
        "v1-grey-labels": {"altered"},
        "v1-2": {"weight"},
        "v1-5": {"weight"},
        "v1-5-learning-rate": {"weight", "schedule"},
        "v1-5-exact": {"weight", "mask"},
        "v1-5-forward-backward": {"weight", "mask"},
        "v1-exact": {"mask"},
        "v1-5-gamma-085": {"weight", "loss.gamma"},
        "v1-5-gamma-1": {"weight", "loss.gamma"},
        "v1-5-gate": {"weight", "loss.combine"},
        "v1-5-project": {"weight", "loss.combine"},
        "v1-5-cap": {"weight", "loss.share_cap"},
        "v1-5-flow-loss": {"weight", "schedule"},
        "v1-5-decay": {"weight", "schedule"},
        "v1-5-uncertainty": {"weight", "modulation"},
        "v1-5-exact-learning-rate": {"weight", "mask", "schedule"},
    }
    whole = settings_of(STUDY.variants["as-it-was"]) | flat_terms(STUDY.variants["as-it-was"])
    assert (whole["loss.normalize"], whole["loss.gamma"]) == ("all", 0.85)
    assert whole["altered"] == ["as-zero", "v1-mean-all", "v1-broadcast-mask"]
    assert whole["weight"] == 1
    every = {name for config in STUDY.variants.values() for name in config.altered}
    assert every == set(AS_IT_WAS) - {"fixed-draws", "half-softmax", "unscaled-mask"}


def test_variants_without_the_floor_change_nothing_else() -> None:
    (held,) = STUDY.variants["v1-5"].loss.terms
    for variant, name in WITHOUT_FLOOR.items():
        (term,) = STUDY.variants[variant].loss.terms
        assert replace(term, options={}) == replace(held, name=name, mask="same-label")
        assert term.options in ({}, {"order": 2})
        assert TERMS["semantic-v1"].mask == "same-label"
        assert (term.boundary, term.where) == ("class", "all")


def flat_terms(config: RunConfig) -> dict[str, Any]:
    (term,) = config.loss.terms
    places = {name: getattr(term, name) for name in ("weight", "schedule", "modulation", "mask")}
    return places | option_values(TERMS["semantic-v1"], term)


def test_the_study_and_its_start_are_of_the_scenes_for_reporting() -> None:
    seeds = {}
    for name in (name for name in STUDIES if name.startswith("divergence")):
        study = STUDIES[name]
        assert study.start is not None
        configs = [*study.variants.values(), *study.start.variants.values()]
        (world,) = {config.data.world for config in configs}
        seeds[name] = world.seed
    assert seeds == {"divergence": 5, "divergence-seeds": 5}
    assert not any("fixed-draws" in config.altered for config in STUDY.variants.values())


def test_more_seeds_are_of_the_same_runs() -> None:
    seeds = STUDIES["divergence-seeds"]
    assert STUDY.start is not None
    assert seeds.start is not None
    assert set(STUDY.seeds) < set(seeds.seeds)
    assert seeds.start.variants == STUDY.start.variants
    added = {variant for variant, config in seeds.variants.items() if config != STUDY.variants.get(variant)}
    assert added == {"v1-exact-static"}


@pytest.mark.extended
def test_the_three_seeds_that_were_one_are_refused(tmp_path: Path) -> None:
    """The original code ignored the seed, so its three seeds were the same run."""
    config = RECIPES["world-as-it-was"].config
    data = replace(config.data, crop=(64, 72), world=replace(config.data.world, size=(72, 96), scenes=5))
    config = replace(config, data=data, model=replace(config.model, weights="things.pth"))
    datasets, shares = training_data(data)
    weights = build_model(replace(config.model, weights=""), 0).state_dict()

    def begin(seed: int, wanted: RunConfig) -> Job:
        job = Job(study=tmp_path / str(len(wanted.altered)), variant="v1", seed=seed, steps=9)
        job.config.parent.mkdir(parents=True, exist_ok=True)
        job.run.mkdir(parents=True)
        begun = replace(wanted, seed=seed)
        ran = replace(begun, precision="float32", model=replace(begun.model, batch_norm="freeze"))
        job.config.write_text(to_json(begun))
        (job.run / "config.json").write_text(to_json(ran))
        record = {
            "data": {"train": [], "validation": {}},
            "fingerprints": fingerprints(begun, weights, datasets, shares, draw_seed(begun)),
        }
        (job.run / "environment.json").write_text(json.dumps(record))
        return job

    with pytest.raises(StudyStopped, match=r"v1: seeds 0 and 42 .*sample order.*first batches"):
        check_comparable([begin(seed, config) for seed in (0, 42, 1234)], "v1")
    check_comparable([begin(seed, replace(config, altered=())) for seed in (0, 42)], "v1")
