"""The manual teaches the current names, and its guide trains V1 at the original strength."""

import re

import pytest

from semraft.cli import main, study_commands
from semraft.config.recipes import RECIPES
from semraft.config.superseded import HEAD_SUCCESSORS
from semraft.studies.experiments.catalog import STUDIES
from semraft.studies.experiments.original import VIPER
from tests.manual import DOCS, GUIDE, PAGES, ROOT, TOY, commands_of, mentioned_in

SUPERSEDED = DOCS / "upgrading.md"
SUCCESSORS = {
    name: entry.superseded_by for name, entry in (RECIPES | STUDIES).items() if entry.superseded_by
} | HEAD_SUCCESSORS


def test_one_page_lists_every_superseded_name_with_its_successor():
    section = SUPERSEDED.read_text("utf-8").partition("## Superseded names")[2]
    rows = re.findall(r"(?m)^\| (`.*?) \| (.*?) \|", section)
    listed = {name: new.replace("`", "") for old, new in rows for name in re.findall("`(.*?)`", old)}
    assert listed == SUCCESSORS


def pattern_of(name):
    """Match a name. Ordinary words such as `demo` count only where they select a study or a head."""
    word = rf"(?<![\w+-]){re.escape(name)}(?:-seed\d+)?(?![\w+-])"
    if "-" in name:
        return word
    if name in HEAD_SUCCESSORS:
        return rf"(?:--model\.heads (?:[\w-]+[ ,])?|heads? `|heads\W+[\"']){word}"
    return rf"(?:study run |stud(?:y|ies) `|studies/){word}"


@pytest.mark.parametrize(
    "page", sorted({*PAGES} - {SUPERSEDED}), ids=lambda page: str(page.relative_to(ROOT))
)
def test_no_other_page_names_them(page):
    text = page.read_text("utf-8")
    assert [name for name in SUCCESSORS if re.search(pattern_of(name), text)] == []


@pytest.mark.extended
def test_every_command_of_the_guide_gives_v1_its_original_strength(monkeypatch):
    """test_original.py compares these variants of `viper` with the original code."""

    def strength(config):
        terms = [term for term in config.loss.terms if term.name == "semantic-v1"]
        return terms and (terms, config.loss.normalize, config.altered)

    trained = []
    monkeypatch.setattr(study_commands, "_run", lambda study, *_: trained.extend(study.variants.values()))
    monkeypatch.setattr("semraft.training.loop.train", lambda config, *_: trained.append(config))
    original = [
        strength(VIPER.variants[name])
        for name in ("v1", "v1-no-labels", "as-it-was", "v1-half-softmax", "as-committed")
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
    assert with_v1 >= {"viper-overfit", "viper-iterations", *datasets}
