"""A pair that lacks an optional file is left out only if that file is required."""

import shutil

import pytest

from semraft.cli.main import run
from semraft.config import RunConfig, WorldConfig
from semraft.data import open_dataset
from semraft.data.incomplete import describe_incomplete
from semraft.training.records.data_changes import require_same_data
from semraft.training.run_data import data_record


@pytest.fixture(scope="module")
def complete(tmp_path_factory):
    root = tmp_path_factory.mktemp("incomplete") / "data"
    options = "--layout virtual-kitti --train 2 --val 1 --size 64 64"
    assert run(["data", "synthesize", str(root), *options.split()]) == 0
    return root


@pytest.mark.parametrize("split", ["train", "val"])
@pytest.mark.parametrize(
    "lost", [("backward_flow", "backward_valid"), ("instances1", "moving1"), ("labels2",)], ids=min
)
def test_a_pair_stays_without_the_fields_of_its_missing_file(lost, split, complete, tmp_path):
    arguments = "virtual-kitti", shutil.copytree(complete, tmp_path / "data"), split, WorldConfig()
    whole = open_dataset(*arguments)
    whole.pairs[0].files[lost[0]].unlink()

    kept = open_dataset(*arguments, required=["labels1"])
    assert [pair.id for pair in kept.pairs] == [pair.id for pair in whole.pairs]
    assert kept.provides == whole.provides - set(lost)
    assert kept.classes == whole.classes
    sample = kept[0]
    assert {field for field in whole.provides if getattr(sample, field) is not None} == kept.provides
    assert f"1 of {len(whole)} pairs lack files of {lost[0]}" in next(describe_incomplete(kept))

    strict = open_dataset(*arguments, may_be_empty=True, required=lost)
    assert strict.pairs == whole.pairs[1:]
    assert f"1 of {len(whole)} pairs are left out" in next(describe_incomplete(strict))


@pytest.mark.parametrize(("archive", "role"), [("instance", "moving1"), ("class", "labels1")])
@pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")
def test_a_baseline_resumes_and_names_the_scored_files_that_are_gone(archive, role, complete, tmp_path):
    def opened(root):
        train, val = (open_dataset("virtual-kitti", root, split, WorldConfig()) for split in ("train", "val"))
        return [train], {"val": (val, (0,))}

    recorded = data_record(*opened(complete), [], RunConfig())["data"]
    root = shutil.copytree(complete, tmp_path / "data", ignore=shutil.ignore_patterns(f"{archive}Seg*"))
    (warning,) = require_same_data(recorded, *opened(root), "refuse", config=RunConfig())
    assert role in warning
