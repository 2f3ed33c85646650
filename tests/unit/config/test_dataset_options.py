"""The record of each dataset's options, and the warnings of options without an effect."""

import pytest

from semraft import SemraftWarning
from semraft.cli.main import run
from semraft.config import DataConfig, changed
from semraft.config.dataset_options import resolve_datasets, warn_of_unused_options
from semraft.config.recipes import RECIPES
from semraft.studies.built_in.catalog import STUDIES

ON_KITTI = changed(RECIPES["world-base"].config, data={"train": "kitti", "validation": ("kitti", "sintel")})


@pytest.mark.parametrize(
    ("data", "named"),
    [
        ({"split": "kiti=0.2"}, "data.split.*kiti"),
        ({"root": "kitti=a,viper=b"}, "data.root.*viper"),
        ({"label_table": "sintel=train-ids"}, "data.label_table.*sintel"),
        ({"augment_by_dataset": ("kitti-2012:brightness=0",)}, "for kitti-2012"),
        ({"augment_by_dataset": ("sintel:brightness=0",)}, "for sintel"),
        ({"shapes": {"scenes": 5}}, "data.shapes"),
        ({"split": "0.2", "validation": ("world",)}, "add kitti to data.validation"),
    ],
)
def test_an_option_without_an_effect_is_named(data, named):
    with pytest.warns(SemraftWarning, match=named):
        warn_of_unused_options([changed(ON_KITTI, data=data)])


def test_the_command_warns_before_it_opens_any_data(capsys):
    assert run(["train", "world-base", "--data.split", "word=0.2", "--print-config"]) == 0
    assert "word" in capsys.readouterr().err


def test_inherited_options_and_those_of_another_variant_get_no_warning(recwarn):
    both = changed(ON_KITTI, data={"root": "kitti=a,viper=b,sintel-final=c"})
    warn_of_unused_options([both, changed(both, data={"train": "viper"})])
    warn_of_unused_options([changed(RECIPES["sintel"].config, data={"train": "sintel"})])
    for recipe in RECIPES.values():
        warn_of_unused_options([recipe.config])
    for study in STUDIES.values():
        warn_of_unused_options(study.variants.values())
    assert [str(warning.message) for warning in recwarn] == []


def test_a_subfolder_called_files_is_the_root_only_with_its_own_table(tmp_path):
    data = DataConfig(train="files", root=str(tmp_path))
    (tmp_path / "files").mkdir()
    for folder in (tmp_path, tmp_path / "files"):
        (folder / "pairs.csv").touch()
        assert resolve_datasets(data)["files"].root == folder
