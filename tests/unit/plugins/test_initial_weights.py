"""A fine-tuning recipe starts from its weights, and a random start must be asked for."""

import json
import shlex

import pytest

import semraft
from semraft.cli import main
from semraft.config import changed, load_config
from semraft.config.recipes import RECIPES
from semraft.distributed import OutOfTime
from semraft.studies.begun_variants import has_begun_at_random
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.study import override
from tests.run_options import run_config
from tests.unit.training.tiny_run import CONFIG


def start_of(recipe, options=""):
    model = run_config(RECIPES[recipe].config, shlex.split(options), "train").model
    return model.arch, model.weights


@pytest.mark.parametrize(
    ("recipe", "options", "expected"),
    [
        ("files-base", "", ("small", "small")),
        ("files-semantic", "--model.weights ''", ("small", "small")),
        ("viper-v1", "--model.arch large", ("large", "raft-things")),
        ("kitti", "", ("large", "raft-large")),
        ("viper-v1", "--model.weights random", ("large", "")),
        ("files-frames", "--model.weights random", ("small", "")),
        ("viper-v1", "--model.arch tiny", ("tiny", "")),
        ("chairs", "", ("large", "")),
        ("pretrain-1", "", ("small", "")),
    ],
)
def test_the_start_of_a_recipe(recipe, options, expected):
    assert start_of(recipe, options) == expected


@pytest.mark.parametrize(
    ("recipe", "options"),
    [
        ("things", ""),
        ("pretrain-2", ""),
        ("pretrain-gpu-3", ""),
        ("viper-then-virtual-kitti-baseline", ""),
        ("files-base", "--model.arch large"),
        ("viper-v1", "--model.arch sea-raft-s"),
    ],
)
def test_a_recipe_without_fitting_weights_is_refused(recipe, options):
    with pytest.raises(ValueError, match="random"):
        start_of(recipe, options)


@pytest.mark.parametrize("name", ["viper", "viper-next", "files"])
def test_the_variants_of_a_study_share_their_start(name, tmp_path):
    def starts():
        is_random = has_begun_at_random(tmp_path)
        resolved = override(
            STUDIES[name], lambda config: run_config(config, [], "", began_at_random=is_random)
        )
        return {config.model.weights for config in resolved.variants.values()}

    assert starts() == {"small" if name == "files" else "raft-things"}
    run = tmp_path / "runs/base-seed0"
    run.mkdir(parents=True)
    (run / "environment.json").write_text("{}", "utf-8")
    (run / "config.json").write_text(json.dumps({"model": {"weights": ""}}), "utf-8")
    assert starts() == {""}


@pytest.mark.extended
def test_a_run_from_random_weights_resumes_without_asking_again(tmp_path, capsys):
    config = changed(CONFIG, recipe="things", model={"arch": "small"}, optim={"steps": 2})
    with pytest.raises(ValueError, match="random"):
        semraft.train(config, tmp_path)
    with pytest.raises(OutOfTime):
        semraft.train(config, tmp_path, model={"weights": "random"}, max_minutes=0)
    semraft.train(config, tmp_path, resume=True)
    assert load_config(tmp_path / "config.json").model.weights == ""
    capsys.readouterr()
    assert main.run(["train", "--from", str(tmp_path), "--print-config"]) == 0
    assert json.loads(capsys.readouterr().out)["model"]["weights"] == ""
