"""A setting means the same in a study's file, in a program and on the command line."""

from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

import semraft
from semraft.cli.main import run
from semraft.cli.options import apply_options
from semraft.config import changed, load_config, to_json, with_terms
from semraft.config.recipes import RECIPES
from semraft.studies import Study, runner
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.variant_settings import configure_study
from tests.run_options import run_config

pytestmark = pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")

V1 = RECIPES["viper-v1"].config
WORLD = RECIPES["world-base"].config
SEA_RAFT = {"weights": "sea-raft-things"}


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def configure(options="", **variants):
    study = Study(name="mine", about="", variants=variants, base="base", seeds=(0,))
    with_options = partial(apply_options, options=options.split(), command="study run")
    return configure_study(study, Path("study"), with_options, (), is_built_in=False).variants


def describe(config):
    return config.num_updates, [term.weight for term in config.loss.terms]


@pytest.mark.parametrize("weights", ["sea-raft-things", "small"])
def test_weights_in_a_file_give_the_settings_of_the_option(weights, monkeypatch):
    expected = run_config(V1, ["--model.weights", weights], "train")
    written = changed(V1, model={"weights": weights})
    assert configure(base=written)["base"] == expected
    trained = []
    monkeypatch.setattr("semraft.training.loop.train", lambda request: trained.append(request.config))
    semraft.train(written, "run")
    assert trained == [changed(expected, output="run")]


def test_later_weights_replace_a_built_in_architecture():
    tiny = changed(V1, model={"arch": "tiny"})
    assert configure("--model.weights small", base=tiny)["base"].model.arch == "small"
    assert configure(base=changed(tiny, model={"weights": "small"}))["base"].model.arch == "small"


def test_one_study_has_two_networks_with_their_own_protocols():
    variants = configure(base=V1, sea=changed(V1, model=SEA_RAFT))
    assert [describe(config) for config in variants.values()] == [(12, [1]), (4, [0.5])]


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        (changed(V1, num_updates=V1.num_updates), (12, [0.5])),
        (changed(V1, loss={"terms": V1.loss.terms}), (4, [1])),
        (with_terms(V1, "census:2"), (4, [0.5, 2])),
        (replace(V1, num_updates=7, loss=changed(V1.loss, terms=("census:2",))), (7, [2])),
    ],
)
def test_a_value_that_the_user_wrote_is_kept_even_if_it_is_the_recipes(written, expected):
    assert describe(configure("--model.weights sea-raft-things", base=written)["base"]) == expected
    assert describe(configure(base=changed(written, model=SEA_RAFT))["base"]) == expected


def test_a_study_that_began_with_the_recipes_protocol_keeps_it():
    begun = changed(V1, model={"arch": "sea-raft-s", **SEA_RAFT})
    Path("study/runs/base-seed0").mkdir(parents=True)
    Path("study/runs/base-seed0/config.json").write_text(to_json(begun), "utf-8")
    variants = configure(base=begun, added=with_terms(begun, "census:2"))
    assert [describe(config) for config in variants.values()] == [(12, [1]), (12, [1, 2])]


@pytest.fixture
def run_study(monkeypatch):
    """Return a function that runs a study of two variants, and lists the jobs instead of training them."""

    def run_with(other, options):
        jobs = []
        variants = {"base": WORLD, "other": other}
        study = Study(name="two", about="", variants=variants, base="base", seeds=(0,), may_differ=DIFFERING)
        monkeypatch.setitem(STUDIES, study.name, study)
        monkeypatch.setattr(runner, "run_jobs", lambda some, *_: jobs.extend(some) or {})
        return run(["study", "run", study.name, "--num-updates", "3", *options]), jobs

    return run_with


DIFFERING = ("model", "loss", "num_updates")
FAULTY = {
    "equal after the option": changed(WORLD, num_updates=6),
    "missing weights": changed(WORLD, model={"arch": "auto", "weights": "gone.pth"}),
    "other architecture": changed(WORLD, model={"weights": "small"}),
    "unknown term": with_terms(WORLD, "unknown:1"),
}


@pytest.mark.extended
@pytest.mark.parametrize("fault", FAULTY)
def test_a_faulty_variant_stops_a_study_at_once_unless_it_is_left_out(fault, run_study, capsys):
    code, jobs = run_study(FAULTY[fault], [])
    assert (bool(code), jobs) == (True, [])
    capsys.readouterr()
    code, jobs = run_study(FAULTY[fault], ["--only", "base"])
    assert (code, [load_config(job.config).num_updates for job in jobs]) == (0, [3])
    assert "other" not in capsys.readouterr().err
