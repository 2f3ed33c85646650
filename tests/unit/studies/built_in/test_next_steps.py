"""The study `viper-next` makes the guide's comparisons, and its stored and copied versions keep working."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from semraft.results.analysis.study_file import read_study
from semraft.studies.begun_variants import with_begun_variants
from semraft.studies.built_in.original import VIPER_NEXT
from semraft.studies.folder import store_study
from tests.unit.results.analysis.fake_runs import make_config
from tests.unit.results.analysis.fake_studies import write_study
from tests.unit.results.summaries import summarize_study

GUIDE = Path(__file__).parents[4] / "docs/original-study.md"


def test_the_guide_names_the_reference_of_each_variant():
    listed = dict(re.findall(r"(?m)^\| [^|]+ \| `([\w-]+)` \| `([\w-]+)` \|", GUIDE.read_text("utf-8")))
    steps = VIPER_NEXT.variants.keys() - {"base", "objects-no-labels"}
    assert listed == {name: VIPER_NEXT.against.get(name, "base") for name in steps}


@pytest.mark.parametrize("against", [{}, VIPER_NEXT.against], ids=["earlier", "present"])
def test_a_stored_study_keeps_its_comparisons(against, tmp_path):
    store_study(tmp_path, replace(VIPER_NEXT, against=against))
    assert with_begun_variants(VIPER_NEXT, tmp_path, "").against == against


def test_a_copy_with_fewer_variants_keeps_the_comparisons_among_them():
    names = ("base", "temporal", "warp-flow", "warp-backward")
    copy = replace(VIPER_NEXT, variants={name: VIPER_NEXT.variants[name] for name in names})
    assert copy.against == {"warp-backward": "warp-flow"}


@pytest.mark.parametrize(
    ("against", "only", "reference"),
    [
        (VIPER_NEXT.against, ["base", "temporal"], "base"),
        (VIPER_NEXT.against, ["base", "segmentation", "temporal"], "segmentation"),
        (dict(VIPER_NEXT.against), ["base", "temporal"], "segmentation"),
    ],
)
def test_the_base_replaces_only_an_optional_reference_that_is_left_out(against, only, reference, tmp_path):
    study = replace(VIPER_NEXT, against=against)
    store_study(tmp_path, study, ["base", "temporal"])
    store_study(tmp_path, with_begun_variants(study, tmp_path, ""), only)
    stored = read_study(tmp_path)
    fields = {name: stored[name] for name in stored.keys() & {"against", "optional_references", "skipped"}}
    write_study(tmp_path, {(name, 0): make_config(name) for name in only}, **fields)
    assert summarize_study(tmp_path)[1]["against"]["temporal"] == reference
