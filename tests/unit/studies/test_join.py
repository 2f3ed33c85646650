"""A folder takes the variants of any study with its base, and a command trains only what it names."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from semraft.cli.main import run
from semraft.config import changed, load_config, to_json, with_terms
from semraft.results.analysis.study_file import read_study, references_of
from semraft.runs.study_layout import START
from semraft.studies import runner
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.job import is_done
from semraft.studies.status import states
from semraft.studies.study import OptionalReferences, override
from tests.unit.studies.fake_study import BASE, STUDY, prints

FOLDER = Path("st")
MINE = with_terms(BASE, "census:1")
FIRST = replace(STUDY, question="First?")
SECOND = replace(STUDY, name="second", question="Second?", metric="fl", variants={"base": BASE, "mine": MINE})
EXTENSION = """
from dataclasses import replace
from semraft.config import with_terms
from semraft.studies.built_in import STUDIES

viper = STUDIES["viper"]
study = replace(viper, variants={**viper.variants, "mine": with_terms(viper.variants["base"], "census:1")})
"""


def finish(job):
    job.last_checkpoint.parent.mkdir(parents=True)
    config = changed(load_config(job.config), precision="float32")
    (job.run / "config.json").write_text(to_json(config), "utf-8")
    record = {"data": {"train": [], "validation": {}}, "fingerprints": prints(job.seed)}
    (job.run / "environment.json").write_text(json.dumps(record), "utf-8")
    job.last_checkpoint.touch()
    job.last_checkpoint.with_name(f"step-{job.steps:06d}.pt").touch()


@pytest.fixture
def train(tmp_path, monkeypatch):
    """Return a function that runs a study's command, and returns the names of the trained runs."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(runner, "report", lambda *_: "")
    monkeypatch.setattr(runner, "check_request", check_only_the_folder)

    def run_study(study, *options, code=0):
        names = []

        def run_jobs(jobs, *_):
            for job in jobs:
                if job.steps and not is_done(job):
                    finish(job)
                    names.append(job.name)
            return {}

        monkeypatch.setitem(STUDIES, study.name, study)
        monkeypatch.setattr(runner, "run_jobs", run_jobs)
        assert run(["study", "run", study.name, "--out", str(FOLDER), *options]) == code
        return names

    return run_study


def check_only_the_folder(request):
    runner.require_same_study(request.folder, request.study)
    return [], {}


def test_a_second_study_trains_only_its_requested_runs_and_keeps_the_first(train, capsys):
    train(FIRST)
    assert train(SECOND, "--seeds", "0") == ["mine-seed0"]
    assert "train: mine-seed0\n  reuse: base-seed0, other-seed0, base-seed1" in capsys.readouterr().out
    assert train(SECOND, "--seeds", "5", "--only", "mine") == ["mine-seed5"]
    assert train(FIRST) == []
    assert "earlier version" not in capsys.readouterr().err
    assert {name: row["state"] for name, row in states(FOLDER).items()} == dict.fromkeys(
        ["base-seed0", "base-seed1", "other-seed0", "other-seed1", "mine-seed0", "mine-seed5"], "done"
    )
    assert train(SECOND) == ["mine-seed1"]
    stored = read_study(FOLDER)
    assert (stored["name"], stored["question"], stored["metric"]) == ("tried", "First?", "epe")
    train(replace(FIRST, question="Corrected?"))
    assert read_study(FOLDER)["question"] == "Corrected?"


def test_equal_settings_under_another_name_are_reused(train):
    train(FIRST)
    variants = {"plain": BASE, "decay": STUDY.variants["other"], "mine": MINE}
    renamed = replace(SECOND, variants=variants, base="plain", against={"mine": "decay"})
    renamed = replace(renamed, controls={"mine": "decay"})
    assert train(renamed, "--only", "plain,decay") == []
    assert train(renamed, "--seeds", "1") == ["mine-seed1"]
    train(FIRST)
    stored = read_study(FOLDER)
    assert stored["variants"] == ["base", "other", "mine"]
    assert stored["against"] == stored["controls"] == {"mine": "other"}


@pytest.mark.parametrize(
    ("second", "named"),
    [
        (replace(SECOND, variants={"base": BASE, "other": MINE}), "other had loss.gamma"),
        (override(SECOND, lambda config: changed(config, num_updates=2)), "base had num_updates"),
        (replace(SECOND, variants={"mine": MINE}, base="mine"), "base had loss.terms"),
        (replace(SECOND, base="mine"), "the base base"),
    ],
)
def test_other_settings_are_refused_even_if_the_base_has_no_run(second, named, train, capsys):
    train(FIRST, "--only", "other", "--seeds", "0")
    before = (FOLDER / "study.json").read_bytes()
    train(second, code=2)
    assert named in capsys.readouterr().err
    assert (FOLDER / "study.json").read_bytes() == before


def test_each_study_keeps_its_kind_of_references(train):
    def with_reference(study, name, kind):
        variants = {"base": BASE} | {key: with_terms(BASE, f"census:{len(key)}") for key in (name, name * 2)}
        return replace(study, variants=variants, against=kind({name: name * 2}), seeds=(0,))

    train(with_reference(FIRST, "a", dict), "--only", "base,a")
    second = with_reference(SECOND, "bbb", OptionalReferences)
    train(second, "--only", "bbb")
    assert references_of(read_study(FOLDER)) == {"a": "aa"}
    train(second)
    assert references_of(read_study(FOLDER)) == {"a": "aa", "bbb": "bbbbbb"}


def test_a_second_study_reuses_the_start_under_any_name(train):
    def staged(study, first):
        continuing = {
            name: changed(config, model={"weights": START}) for name, config in study.variants.items()
        }
        return replace(study, variants=continuing, start=replace(study, variants={first: BASE}, base=first))

    train(staged(FIRST, "first"), "--seeds", "1")
    assert train(staged(SECOND, "earlier"), "--only", "mine") == ["first-seed0", "mine-seed1", "mine-seed0"]


def test_a_file_that_extends_a_built_in_study_derives_the_same_settings_from_other_weights(
    train, monkeypatch
):
    monkeypatch.setattr(runner, "_with_architectures", lambda study: study)  # It would download the weights.
    options = ("--seeds", "0", "--weights", "sea-raft-things")
    train(STUDIES["viper"], *options)
    Path("mine.py").write_text(EXTENSION, "utf-8")
    assert run(["study", "run", "mine.py", "--out", str(FOLDER), *options]) == 0
    assert list(states(FOLDER)) == ["base-seed0", "v1-seed0", "v1-no-labels-seed0", "mine-seed0"]


def test_a_new_default_folder_names_the_study_that_has_its_base(train, capsys):
    train(FIRST, "--out", "studies/first")
    train(SECOND, "--out", "", "--only", "mine")
    assert f"--out {Path('studies/first')}" in capsys.readouterr().err
