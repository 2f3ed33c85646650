"""The guide gives the command of each experiment of the original study."""

import fnmatch

import pytest

from semraft.studies.built_in.catalog import STUDIES
from tests.manual import GUIDE, ROOT, commands_of, selections_of_guide


def test_the_guide_has_the_study_of_the_readme_and_the_other_experiments() -> None:
    assert f"]({GUIDE.relative_to(ROOT).as_posix()})" in (ROOT / "README.md").read_text("utf-8")
    (in_readme,) = (command for command in commands_of(ROOT / "README.md") if command[0] == "study")
    assert in_readme in commands_of(GUIDE)
    in_guide = [*map(" ".join, commands_of(GUIDE)), *(only for _, only in selections_of_guide())]
    others = (
        "viper-overfit",
        "--against",
        "run virtual-kitti",
        "base,segmentation,temporal",
        "base,warp-*",
        "--checks",
        "--start-step 50000",
        "--step 50000",
        "as-committed",
        "viper+virtual-kitti",
        "viper-iterations",
    )
    assert [part for part in others if not any(part in command for command in in_guide)] == []
    assert "`--seeds 0`" in GUIDE.read_text("utf-8")


@pytest.mark.parametrize(("name", "only"), selections_of_guide())
def test_a_selection_names_variants_and_includes_their_references(name: str, only: str) -> None:
    study = STUDIES[name]
    patterns = only.split(",")
    matches = [fnmatch.filter(study.variants, pattern) for pattern in patterns]
    assert all(matches)
    first, *others = (name for names in matches for name in names)
    assert {study.against.get(name, study.base) for name in others} <= {first, *others}
