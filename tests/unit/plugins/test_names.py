"""A built-in name never breaks a plugin that uses the same name."""

import pytest

import semraft
from semraft.config import RunConfig, changed, with_terms
from semraft.losses.terms import TERMS, check_terms
from semraft.models.custom import CUSTOM_ARCHITECTURES
from semraft.plugins.loading import registries
from semraft.plugins.records import require_parts, used_plugins
from semraft.plugins.registry import use_plugins
from tests.unit.plugins.made import plugin_of

TERM = semraft.Term(values=lambda inputs: inputs.flows[-1].mean(), about="mine")


def index(root, split):
    pairs = (semraft.Pair(id="mine", scene="mine", files={}),)
    return semraft.FlowDataset(name="any", split=split, pairs=pairs, read=print)


@pytest.mark.filterwarnings("ignore:.*replaces the built-in")
def test_a_dataset_gets_no_special_case_of_the_built_in_one():
    with use_plugins(plugin_of(DATASETS={"camvid": index})):
        assert semraft.open_dataset("camvid", label_table="train-ids").pairs[0].id == "mine"
        with pytest.raises(ValueError, match="split"):
            semraft.open_dataset("camvid", split="test")


def test_a_term_replaces_the_built_in_one_only_while_it_is_active():
    before = list(TERMS.items())
    with pytest.warns(semraft.SemraftWarning, match="census"), use_plugins(plugin_of(TERMS={"census": TERM})):
        assert TERMS["census"].about == "mine"
    assert list(TERMS.items()) == before


def test_an_architecture_keeps_a_name_that_a_later_release_adds(monkeypatch):
    built_in = registries()["ARCHITECTURES"]
    monkeypatch.setitem(built_in, "later", built_in["small"])
    plugin = plugin_of(ARCHITECTURES={"later": semraft.raft_tiny})
    with pytest.warns(semraft.SemraftWarning, match="later"), use_plugins(plugin):
        assert "later" in CUSTOM_ARCHITECTURES


def test_a_stored_run_asks_for_its_plugin_instead_of_taking_the_built_in_part():
    config = changed(RunConfig(), data={"train": "camvid"})
    with pytest.warns(semraft.SemraftWarning), use_plugins(plugin_of(DATASETS={"camvid": index})):
        recorded = used_plugins(config)
    with pytest.raises(ValueError, match="made_plugin"):
        require_parts(config, recorded)


def test_two_plugins_cannot_share_a_name():
    plugins = [plugin_of(name, TERMS={"mine": TERM}) for name in ("first", "second")]
    with pytest.raises(ValueError, match="already defined by first"), use_plugins(plugins):
        pass


def test_the_name_of_a_metric_must_be_unique_only_within_a_run():
    with use_plugins(plugin_of(TERMS={"label_warp": TERM})):
        check_terms(with_terms(RunConfig(), "label_warp:1").loss, {})
        with pytest.raises(ValueError, match="label_warp_loss"):
            check_terms(with_terms(RunConfig(), "label_warp:1", "label-warp:1").loss, {})
