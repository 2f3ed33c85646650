"""The architectures `ptlflow:NAME`. The tests that need ptlflow are skipped without it."""

import importlib.metadata
import importlib.util

import numpy as np
import pytest
import torch

import semraft
from semraft.cli.main import run
from semraft.config import ModelConfig, load_config
from semraft.evaluation.export.conversion import in_layout
from semraft.models import ptlflow_network
from semraft.models.custom_weights import build_custom
from semraft.models.weights import build_model

pytestmark = [
    pytest.mark.filterwarnings("ignore::semraft.SemraftWarning"),
    pytest.mark.filterwarnings("ignore:::ptlflow", "ignore:::torch.functional"),
]


def needs_ptlflow(test):
    skip = pytest.mark.skipif(not importlib.util.find_spec("ptlflow"), reason="ptlflow is not installed")
    return pytest.mark.extended(skip(test))


def make_pair(size):
    pair = semraft.open_dataset("world", split="val", size=size)[3]
    return pair.image1, pair.image2


def build(name):
    with torch.random.fork_rng():
        torch.manual_seed(0)
        return build_custom(f"ptlflow:{name}")


@pytest.mark.parametrize("version", [None, "0.2.7"])
def test_a_missing_or_old_ptlflow_gets_one_line_that_names_the_page(version, monkeypatch, capsys):
    def find_version(name):
        if version is None:
            raise importlib.metadata.PackageNotFoundError(name)
        return version

    ptlflow_network.ptlflow_builder.cache_clear()
    monkeypatch.setattr(importlib.metadata, "version", find_version)
    assert run(["train", "world-base", "--arch", "ptlflow:raft", "--print-config"]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert "docs/extend.md" in line
    assert (version or "not installed") in line


@needs_ptlflow
def test_an_unknown_name_gets_the_similar_ones():
    with pytest.raises(ValueError, match="rapidflow"):
        build("Rapid-Flow")


@needs_ptlflow
def test_ptlflows_raft_has_the_flow_of_semrafts():
    own = semraft.load()
    theirs = semraft.load({"state_dict": in_layout(own, "princeton")}, "ptlflow:raft_small")
    pair = make_pair((130, 164))
    expected = semraft.predict(own, *pair, num_updates=3, start="zero", finish="none")
    np.testing.assert_allclose(semraft.predict(theirs, *pair, num_updates=3), expected, atol=1e-2)


@needs_ptlflow
@pytest.mark.parametrize("name", ["rapidflow_it3", "fastflownet"], ids=["pads", "resizes"])
def test_a_checkpoint_of_ptlflow_gives_the_flow_of_its_own_call(name, tmp_path):
    module = build(name).module.eval()
    torch.save({"state_dict": module.state_dict(), "hyper_parameters": {}}, tmp_path / "theirs.ckpt")
    pair = make_pair((70, 99))
    images = torch.from_numpy(np.stack(pair)[..., ::-1].copy()).permute(0, 3, 1, 2)[None] / 255
    with torch.no_grad():
        expected = module({"images": images})["flows"][0, 0].permute(1, 2, 0)
    flow = semraft.predict(semraft.load(tmp_path / "theirs.ckpt", f"ptlflow:{name}"), *pair)
    np.testing.assert_allclose(flow, expected, atol=1e-3)
    with pytest.raises(ValueError, match="ptlflow:NAME"):
        semraft.load(tmp_path / "theirs.ckpt")


@needs_ptlflow
@pytest.mark.parametrize(("name", "count"), [("raft_small", 2), ("maskflownet_s", 1)])
def test_frames_that_are_too_small_for_a_network_are_padded(name, count):
    """At 64 px, the coarsest level has one row, and a lookup divides by zero."""
    images = 255 * torch.rand(2, 2, 3, 64, 96, generator=torch.Generator().manual_seed(0))
    flows = torch.stack(build(name)(*images, 2).flows)
    assert flows.shape == (count, 2, 2, 64, 96)
    assert flows.isfinite().all()


@needs_ptlflow
def test_a_run_trains_v1_and_the_decoder_and_its_weights_load_into_ptlflow(tmp_path):
    options = (
        "--model.decoder-layer fnet "
        "--arch ptlflow:rapidflow_it2 --model.heads segmentation --loss.terms semantic-v1:1 segmentation:1 "
        "--optim.steps 2 --optim.batch 1 --data.crop 64 96 --data.world.size 64 96 --data.workers 0 "
        "--data.validation-pairs 1"
    )
    assert run(["train", "world-base", *options.split(), "--out", str(tmp_path)]) == 0
    config = load_config(tmp_path / "config.json")
    assert (config.num_updates, config.validation_updates) == (2, 2)
    assert "semantic_loss" in (tmp_path / "metrics.jsonl").read_text("utf-8")
    trained = semraft.load(tmp_path)
    assert trained.heads == ("segmentation",)
    build("rapidflow_it2").module.load_state_dict(trained.drop_heads().state_dict())


@needs_ptlflow
def test_the_mean_color_of_a_checkpoint_outlasts_a_run(tmp_path):
    stored = {"mean_bgr_L": [0.1, 0.2, 0.3]}
    content = {"state_dict": build("vcn_small").state_dict(), "hyper_parameters": {"extra_params": stored}}
    torch.save(content, tmp_path / "vcn.ckpt")
    started = build_model(ModelConfig(arch="ptlflow:vcn_small", weights=str(tmp_path / "vcn.ckpt")), 0)
    resumed = build("vcn_small")
    resumed.load_state_dict(started.state_dict())
    assert resumed.module.extra_params == stored


@needs_ptlflow
def test_a_preset_that_ptlflow_does_not_list_is_built(monkeypatch):
    build("raft_small")
    ptlflow_network.ptlflow_builder.cache_clear()
    monkeypatch.setattr("ptlflow.get_model_names", list)
    assert build("raft_small").arch == "ptlflow:raft_small"
