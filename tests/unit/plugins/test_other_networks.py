"""A recipe or a run follows the network that the options select."""

from dataclasses import replace

import pytest

from semraft.config.recipes import RECIPES
from semraft.losses.terms import TERMS
from semraft.plugins.registry import use_plugins
from tests.run_options import run_config
from tests.unit.plugins import networks
from tests.unit.plugins.made import plugin_of


def configure(config, options):
    return run_config(config, options.split(), "train", began_at_random=True)


def test_a_plugin_that_returns_raft_keeps_every_term():
    recipe = RECIPES["world-base"].config
    assert "matching" in [term.name for term in recipe.loss.terms]
    with use_plugins([networks]):
        assert configure(recipe, "--model.arch my-raft").loss == recipe.loss
        assert configure(recipe, "--model.arch pretrained-plain").loss.terms == ()


@pytest.mark.extended
@pytest.mark.parametrize("name", ["viper-v1", "world-base", "sintel", "kitti"])
@pytest.mark.parametrize("loss", ["", "--loss.flow l1"])
def test_a_run_of_sea_raft_with_rafts_weights_is_the_recipe_again(name, loss):
    recipe = RECIPES[name].config
    of_sea_raft = configure(recipe, "--model.weights sea-raft-things")
    back = configure(of_sea_raft, f"--model.weights raft-things {loss}")
    assert back == configure(recipe, "--model.weights raft-things --loss.flow l1")


def test_the_way_back_keeps_the_users_settings_and_the_strength_of_the_terms():
    options = (
        "--model.arch sea-raft-s --num-updates 3 --loss.gamma 0.7 --loss.terms census:1 smoothness:share=0.2"
    )
    of_sea_raft = configure(RECIPES["viper-v1"].config, options)
    back = configure(of_sea_raft, "--model.arch small")
    assert (back.num_updates, back.loss.gamma) == (3, 0.7)
    assert (back.loss.terms[0].weight, back.loss.terms[1]) == (2, of_sea_raft.loss.terms[1])
    assert configure(of_sea_raft, "--model.arch small --loss.terms census:1").loss.terms[0].weight == 1


def test_the_weight_on_objects_is_the_same_beside_every_flow_loss():
    recipe = RECIPES["viper-objects"].config
    assert configure(recipe, "--model.arch sea-raft-s").loss.terms == recipe.loss.terms


def test_terms_that_were_never_halved_are_not_doubled():
    recipe = RECIPES["viper-v1"].config
    of_sea_raft = configure(recipe, "--model.arch sea-raft-s --loss.flow l1")
    assert configure(of_sea_raft, "--model.arch small").loss.terms == recipe.loss.terms


def test_a_plugins_term_that_weights_the_flow_loss_keeps_its_weight():
    with use_plugins([plugin_of(TERMS={"mine": replace(TERMS["class-weight"], scalar="")})]):
        recipe = configure(RECIPES["world-base"].config, "--loss.terms mine:0.2")
        assert configure(recipe, "--model.arch sea-raft-s").loss.terms[0].weight == 0.2
