"""A started study names all changed settings at once, with their stored values."""

import re
from dataclasses import replace

import pytest

from semraft.cli.messages import command_messages
from semraft.config import changed, with_terms
from semraft.config.recipes import RECIPES
from semraft.studies import Study
from semraft.studies.folder import require_same_study
from semraft.studies.plan import prepare
from semraft.studies.study import override

BASE = changed(RECIPES["world-base"].config, optim={"steps": 100}, data={"train_pairs": 9})
VARIANTS = {"base": BASE, "v1": with_terms(BASE, "semantic-v1:1")}
STUDY = Study(name="mine", about="", variants=VARIANTS, base="base", seeds=(0,))


def begin(study, folder):
    for job in prepare(study, folder):
        (job.run / "checkpoints").mkdir(parents=True)
        (job.run / "checkpoints" / "last.pt").touch()
    if study.start:
        begin(study.start, folder / "start")


def refusal(study, folder):
    with command_messages(), pytest.raises(ValueError, match="different protocol") as refused:
        require_same_study(folder, study)
    return str(refused.value)


def test_more_steps_point_to_an_extension(tmp_path):
    begin(STUDY, tmp_path)
    longer = override(STUDY, lambda config: changed(config, optim={"steps": 130}))
    assert re.search("optim.steps 100, now 130.*--extend", refusal(longer, tmp_path))


def test_each_change_is_listed_under_its_first_variant(tmp_path):
    begin(STUDY, tmp_path)
    edited = replace(STUDY, variants=VARIANTS | {"v1": with_terms(BASE, "semantic-v1:2")})
    message = refusal(override(edited, lambda config: changed(config, num_updates=1)), tmp_path)
    assert "v1 had loss.terms" in message
    assert f"(base had num_updates {BASE.num_updates}, now 1; v1 had" in message


def test_the_changes_of_the_start_are_listed_too(tmp_path):
    start = Study(name="first", about="", variants={"base": BASE}, base="base", seeds=(0,))
    continuing = {name: changed(config, model={"weights": "start"}) for name, config in VARIANTS.items()}
    study = replace(STUDY, variants=continuing, start=start)
    begin(override(study, lambda config: changed(config, model={"weights": "a.pt"}, num_updates=1)), tmp_path)
    message = refusal(study, tmp_path)
    assert "(base had num_updates 1, now" in message
    assert "start/base had model.weights a.pt, now" in message
