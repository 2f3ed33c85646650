"""A started study names all changed settings at once, with options that restore them."""

import re
from dataclasses import replace

import pytest

from semraft.cli.messages import command_messages
from semraft.cli.options import run_config
from semraft.config import changed, with_terms
from semraft.config.recipes import RECIPES
from semraft.studies import Study
from semraft.studies.folder import require_same_study
from semraft.studies.plan import prepare
from semraft.studies.study import override
from semraft.system.quoting import split_command

BASE = changed(RECIPES["world-base"].config, optim={"steps": 100}, data={"train_pairs": 9})
VARIANTS = {"base": BASE, "v1": with_terms(BASE, "semantic-v1:1")}
STUDY = Study(name="mine", about="", variants=VARIANTS, base="base", seeds=(0,))


def with_options(study, line):
    return override(study, lambda config: run_config(config, split_command(line), "study run"))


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


def restoring_options(message):
    return re.search(r"pass (.*?)(?: \(|, choose)", message)[1]


@pytest.mark.extended
def test_the_listed_options_restore_every_kind_of_setting(tmp_path):
    options = (
        "--data.crop 64 96 --optim.batch 1 --num-updates 2 --data.augment.no-enabled "
        '--data.split "held out.txt" '
        "--data.world.photographs --data.train-pairs None --data.validation --optim.learning-rate 1e-5 "
        "--optim.restarts 50 1e-5"
    )
    begin(with_options(STUDY, options), tmp_path)
    restored = with_options(STUDY, restoring_options(refusal(STUDY, tmp_path)))
    assert restored == with_options(STUDY, options)


def test_more_steps_point_to_an_extension(tmp_path):
    begin(STUDY, tmp_path)
    longer, shorter = (override(STUDY, lambda c, n=n: changed(c, optim={"steps": n})) for n in (130, 70))
    assert re.search("--optim.steps 100 .*--extend 30", refusal(longer, tmp_path))
    assert "--extend" not in refusal(shorter, tmp_path)


def test_other_validation_data_points_to_evaluate(tmp_path):
    begin(STUDY, tmp_path)
    more = override(STUDY, lambda config: changed(config, data={"validation_pairs": 321}))
    assert "semraft evaluate" in refusal(more, tmp_path)


def test_no_option_is_offered_for_a_setting_that_distinguishes_the_variants(tmp_path):
    begin(STUDY, tmp_path)
    edited = replace(STUDY, variants=VARIANTS | {"v1": with_terms(BASE, "semantic-v1:2")})
    message = refusal(override(edited, lambda config: changed(config, num_updates=1)), tmp_path)
    assert "v1 had loss.terms" in message
    assert restoring_options(message) == f"--num-updates {BASE.num_updates}"


def test_the_changes_of_the_start_are_listed_too(tmp_path):
    start = Study(name="first", about="", variants={"base": BASE}, base="base", seeds=(0,))
    continuing = {name: changed(config, model={"weights": "start"}) for name, config in VARIANTS.items()}
    study = replace(STUDY, variants=continuing, start=start)
    begin(override(study, lambda config: changed(config, model={"weights": "a.pt"}, num_updates=1)), tmp_path)
    assert restoring_options(refusal(study, tmp_path)) == "--num-updates 1 --model.weights a.pt"
