"""Invalid studies are rejected, and a study's folder accepts only the same protocol."""

from dataclasses import asdict, replace
from pathlib import Path

import pytest

import semraft
from semraft.config import LossConfig, RunConfig, TermConfig
from semraft.config.recipes import RECIPES
from semraft.losses.terms import check_terms
from semraft.models.heads import given_by
from semraft.results.analysis.study_file import read_study
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.folder import store_study
from semraft.studies.runner import prepare
from semraft.studies.study import Study, load_study, override
from semraft.training.run_data import training_data

BASE = RunConfig()
V1 = replace(BASE, recipe="other", loss=LossConfig(terms=(TermConfig(name="semantic-v1", weight=0.5),)))
STUDY = Study(name="tried", about="", variants={"base": BASE, "v1": V1}, base="base", seeds=(0, 42))


def with_steps(config: RunConfig, steps: int) -> RunConfig:
    return replace(config, optim=replace(config.optim, steps=steps))


def test_variants_differ_in_what_the_study_is_about() -> None:
    with pytest.raises(ValueError, match=r"base and v1 .*optim\.steps"):
        replace(STUDY, variants={"base": BASE, "v1": with_steps(V1, 60)})
    replace(STUDY, variants={"base": BASE, "v1": with_steps(V1, 60)}, may_differ=("loss", "optim.steps"))
    with pytest.raises(ValueError, match="same configuration"):
        replace(STUDY, variants={"base": BASE, "again": replace(BASE, seed=4, recipe="another")})
    with pytest.raises(ValueError, match=r"differ in loss\.terms"):
        replace(STUDY, may_differ=("model", "los"))


@pytest.mark.parametrize(
    ("change", "says"),
    [
        ({"base": "v2"}, "base, v1"),
        ({"against": {"v1": "other"}}, "names 'other'"),
        ({"controls": {"v1": "other"}}, "`controls` names 'other'"),
        ({"controls": {"v1": "v1"}}, "its own control"),
        ({"seeds": (0, 1, 0)}, "distinct seeds"),
        ({"seeds": (0, -1)}, "0 or more"),
        ({"seeds": ()}, "one or more"),
        ({"name": "../elsewhere"}, "invalid .*name"),
        ({"variants": {"base": BASE, "v\n1": V1}}, "invalid .*name"),
        ({"start": replace(STUDY, variants={"base": BASE})}, "model.weights"),
        ({"start": STUDY}, "its start"),
        ({"start": replace(STUDY, variants={"base": BASE}, seeds=(0, 7))}, "its start"),
    ],
)
def test_invalid_studies_are_rejected(change: dict[str, object], says: str) -> None:
    with pytest.raises(ValueError, match=says):
        replace(STUDY, **change)


def test_the_protocol_is_what_the_variants_share() -> None:
    contents = STUDY.to_json()
    assert contents["protocol"]["optim.batch"] == BASE.optim.batch
    assert contents["differences"] == {
        "base": {"loss.terms": []},
        "v1": {"loss.terms": [asdict(V1.loss.terms[0])]},
    }
    assert not {"seed", "output", "recipe", "data.root", "loss.terms"} & contents["protocol"].keys()
    config = STUDY.job_config("v1", 42)
    assert (config.seed, config.loss) == (42, V1.loss)


def test_per_seed_initial_weights_are_not_part_of_the_protocol() -> None:
    contents = STUDIES["viper-then-virtual-kitti"].to_json()
    assert "model.weights" not in contents["protocol"] | contents["differences"]["base"]
    assert contents["start"]["protocol"]["model.weights"] == ""
    assert STUDIES["viper-then-virtual-kitti"].job_config("base", 3).model.weights == "start"


def test_a_folder_takes_more_seeds_and_variants_of_its_protocol_only(tmp_path: Path) -> None:
    prepare(override(STUDY, lambda config: with_steps(config, 60)), tmp_path)
    job, *_ = prepare(STUDY, tmp_path)  # No run has started, so the steps may change.
    job.run.mkdir(parents=True)
    (job.run / "config.json").write_text(job.config.read_text("utf-8"))
    store_study(
        tmp_path, override(STUDY, lambda config: replace(config, data=replace(config.data, root="/b")))
    )
    v2 = replace(BASE, loss=LossConfig(gamma=0.9))
    more = replace(STUDY, seeds=(0, 42, 7), variants={"base": BASE, "v1": V1, "v2": v2})
    prepare(more, tmp_path)
    assert read_study(tmp_path)["seeds"] == [0, 42, 7]
    with pytest.raises(ValueError, match=r"base had optim\.steps 100000, now 60\)"):
        store_study(tmp_path, override(more, lambda config: with_steps(config, 60)))
    changed = replace(V1, loss=LossConfig(terms=(TermConfig(name="semantic-v1", weight=0.4),)))
    store_study(
        tmp_path, replace(more, variants={"base": BASE, "v1": changed}, seeds=(0,))
    )  # They have no run.
    prepare(more, tmp_path)
    (tmp_path / "runs/v1-seed7/checkpoints").mkdir(parents=True)
    (tmp_path / "runs/v1-seed7/checkpoints/best.pt").touch()
    with pytest.raises(ValueError, match=r"v1 had loss\.terms"):
        store_study(tmp_path, replace(more, variants={**more.variants, "v1": changed}))
    assert read_study(tmp_path) == more.to_json() | {"skipped": [], "release": semraft.__version__}


def test_an_override_reaches_every_variant_and_no_name() -> None:
    changed = override(STUDY, lambda config: with_steps(config, 60))
    assert {config.optim.steps for config in changed.variants.values()} == {60}
    with pytest.raises(ValueError, match=r"seed.* set by"):
        override(STUDY, lambda config: replace(config, seed=3))


def test_a_study_of_ones_own_is_a_python_file(tmp_path: Path) -> None:
    file = tmp_path / "mine.py"
    file.write_text(
        "from dataclasses import asdict, replace\nfrom semraft.studies import Study\n"
        "from semraft.config.recipes import RECIPES\nbase = RECIPES['world-base'].config\n"
        "v1 = RECIPES['world-semantic-v1'].config\n"
        "study = Study(name='mine', about='', variants={'b': base, 'v': v1}, base='b', seeds=(3,))\n"
    )
    assert load_study(file).variants["v"] == RECIPES["world-semantic-v1"].config
    file.write_text("studie = 1")
    with pytest.raises(ValueError, match="defines no `study"):
        load_study(file)
    with pytest.raises(ValueError, match="semraft study list"):
        load_study(tmp_path / "worlt")


@pytest.mark.parametrize(
    ("code", "line", "says"),
    [
        ("study = 1 / 0", 1, "ZeroDivisionError: division by zero"),
        ("study = (", 1, r"SyntaxError: '\(' was never closed"),
        ("class Ours(Exception): pass\nraise Ours('no such scene')", 2, "Ours: no such scene"),
    ],
)
def test_a_file_of_ones_own_that_fails_is_named_with_its_error(
    code: str, line: int, says: str, tmp_path: Path
) -> None:
    file = tmp_path / "mine.py"
    file.write_text(code)
    with pytest.raises(ValueError, match=rf"mine\.py:{line}: .* {says}"):
        load_study(file)


@pytest.mark.parametrize("wish", [KeyboardInterrupt, SystemExit])
def test_an_interrupt_is_not_reported_as_an_error_in_the_file(
    wish: type[BaseException], tmp_path: Path
) -> None:
    file = tmp_path / "mine.py"
    file.write_text(f"raise {wish.__name__}")
    with pytest.raises(wish):
        load_study(file)


def test_the_shipped_studies() -> None:
    viper = STUDIES["viper"]
    assert viper.seeds == (0, 42, 1234)
    assert viper.to_json()["protocol"]["optim.steps"] == 100_000
    smoke = STUDIES["smoke"]
    assert (len(smoke.variants), len(smoke.seeds)) == (2, 2)


@pytest.mark.parametrize("name", [name for name in RECIPES if name.startswith("world-")])
def test_the_world_has_what_its_recipes_need(name: str) -> None:
    config = RECIPES[name].config
    datasets, _ = training_data(config.data)
    provides = {dataset.name: dataset.provides for dataset in datasets}
    check_terms(config.loss, provides, given_by(config.model.heads))


@pytest.mark.parametrize("name", ["study.json", "summary.json", "report.html"])
def test_a_new_study_overwrites_no_file(name: str, tmp_path: Path) -> None:
    (tmp_path / name).write_text("{}", "utf-8")
    with pytest.raises(ValueError, match=name):
        prepare(STUDY, tmp_path)
