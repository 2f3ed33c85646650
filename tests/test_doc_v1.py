"""The guide of the manual trains V1 at the original strength."""

import pytest

from semraft.cli import main
from semraft.studies.built_in.original import VIPER
from tests.manual import GUIDE, TOY, commands_of, mentioned_in


@pytest.mark.extended
def test_every_command_of_the_guide_gives_v1_its_original_strength(monkeypatch):
    """test_original.py compares these variants of `viper` with the original code."""

    def strength(config):
        terms = [term for term in config.loss.terms if term.name == "semantic-v1"]
        return terms and (terms, config.loss.normalize, {*config.altered} - {"half-softmax"})

    trained = []
    monkeypatch.setattr(
        "semraft.studies.runner.run_study", lambda study, *_: trained.extend(study.variants.values())
    )
    monkeypatch.setattr("semraft.training.loop.train", lambda request: trained.append(request.config))
    original = [
        strength(VIPER.variants[name]) for name in ("v1", "v1-no-labels", "as-it-was", "as-committed")
    ]
    toy = " ".join(TOY).replace("--weights small", "").split()
    with_v1 = set()
    for command in commands_of(GUIDE) + mentioned_in(GUIDE):
        if (command[0] != "train" and command[:2] != ["study", "run"]) or "NAME" in command:
            continue
        trained.clear()
        words = [part for word in command for part in {"$TOY": toy, "--print-config": []}.get(word, [word])]
        assert main.run(words) == 0
        for found in filter(None, map(strength, trained)):
            assert found in original, command
            with_v1.add(command[2])
    datasets = {"viper", "virtual-kitti", "viper-then-virtual-kitti", "viper+virtual-kitti"}
    assert with_v1 >= {"viper-overfit", "viper-iterations", "viper-softmax", *datasets}
