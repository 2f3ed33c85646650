"""Training asks a plugin's network whether it is pretrained, and a frozen part keeps its statistics."""

import copy
import json
from pathlib import Path

import pytest
import torch

import semraft
from semraft.cli import main
from semraft.config import changed, load_config
from semraft.config.recipes import RECIPES
from semraft.distributed import OutOfTime
from semraft.models.weights import build_model
from semraft.plugins.registry import use_plugins
from semraft.studies.study import Study, override
from semraft.training.checks.weight_warnings import weight_warnings
from tests.run_options import run_config
from tests.unit.plugins import networks
from tests.unit.plugins.made import plugin_of

pytestmark = pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")


@pytest.fixture(autouse=True)
def plugin(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with use_plugins([networks]):
        yield


def configure(recipe, options):
    return run_config(RECIPES[recipe].config, options.split(), "train")


def train(out, model, recipe="world-base", steps=1, **options):
    optim = {"steps": steps, "batch": 2, "ema": 0.9}
    return semraft.train(recipe, out, model=model, optim=optim, **networks.TINY, **options)


def checkpoint(run, name="last"):
    return torch.load(Path(run, "checkpoints", f"{name}.pt"))


def changed_statistics(run, arch):
    """Return the parts of a network whose running means a run has changed."""
    before = networks.ARCHITECTURES[arch]().state_dict()
    after = checkpoint(run)["unaveraged"]
    means = [name for name in before if name.endswith("running_mean")]
    return {name.split(".")[0] for name in means if not before[name].equal(after[name])}


@pytest.mark.parametrize(
    ("recipe", "options", "weights"),
    [
        ("world-base", "--model.arch pretrained", "plugin:pretrained"),
        ("world-base", "--model.weights pretrained", "plugin:pretrained"),
        ("world-base", "--model.weights pretrained --model.arch pretrained", "plugin:pretrained"),
        ("world-base", "--model.arch pretrained-plain", "plugin:pretrained-plain"),
        ("occlusion-head", "--model.arch pretrained", "plugin:pretrained"),
        ("world-base", "--model.arch random", ""),
        ("world-base", "--model.arch self-seeded", ""),
        ("world-base", "--model.arch pretrained-encoder", ""),
    ],
)
def test_the_weights_of_a_plugin_count_as_given(recipe, options, weights):
    model = configure(recipe, options).model
    assert (model.arch, model.weights) == (options.split()[1], weights)
    assert build_model(model, 0).batch_norm_is_frozen == bool(weights)


@pytest.mark.parametrize(
    ("options", "named"),
    [("--model.weights random", "random weights"), ("--model.weights pretrained --model.arch tiny", "tiny")],
)
def test_a_name_that_gives_no_weights_is_rejected(options, named):
    with pytest.raises(ValueError, match=named):
        configure("world-base", options)


def weights_of(build):
    with use_plugins([plugin_of(ARCHITECTURES={"mine": build})]):
        return configure("world-base", "--model.arch mine").model.weights


@pytest.mark.parametrize("arch", ["random", "pretrained", "pretrained-plain"])
@pytest.mark.parametrize("stated", [True, False, None])
def test_a_network_states_whether_it_is_pretrained_or_the_inference_is_reported(arch, stated, monkeypatch):
    def build():
        network = networks.ARCHITECTURES[arch]()
        network.is_pretrained = stated
        return network

    notices = []
    monkeypatch.setattr("semraft.system.notices.logger.info", notices.append)
    expected = arch != "random" if stated is None else stated
    assert bool(weights_of(build)) == expected
    assert sum(f"is_pretrained = {not expected}" in text for text in notices) == (stated is None)


def test_one_random_network_is_not_taken_for_a_pretrained_one():
    network = networks.WithBatchNorm()
    assert weights_of(lambda: network) == ""
    assert weights_of(lambda: copy.deepcopy(network)) == ""
    networks.loaded(network)
    assert weights_of(lambda: network) == "plugin:mine"


def test_one_network_without_batch_norm_is_fine_tuned_with_a_warning():
    network = semraft.raft_small()
    with pytest.warns(semraft.SemraftWarning, match="is_pretrained"):
        assert weights_of(lambda: network) == "plugin:mine"


def test_a_frozen_random_feature_encoder_is_reported_beside_a_loaded_context_encoder():
    plugin = plugin_of(
        ARCHITECTURES={"mine": lambda: networks.loaded(semraft.raft_tiny(), "context_encoder.")}
    )
    with use_plugins([plugin]):
        config = configure("world-base", "--model.arch mine --model.freeze features context")
        assert "keeps random weights" in str(weight_warnings(config, build_model(config.model, 0), {}))


def test_a_file_with_the_name_of_a_network_does_not_replace_its_weights():
    Path("pretrained").write_bytes(b"no weights")
    built = build_model(configure("world-base", "--model.arch pretrained").model, 0)
    torch.testing.assert_close(built.state_dict(), networks.ARCHITECTURES["pretrained"]().state_dict())


def test_a_study_may_compare_a_pretrained_network_with_a_random_one():
    base = RECIPES["world-base"].config
    variants = {arch: changed(base, model={"arch": arch}) for arch in ("random", "pretrained")}
    study = Study(
        name="s", about="", base="random", variants=variants, seeds=(0,), may_differ=("model.arch",)
    )
    study = override(study, lambda config: run_config(config, [], "study"))
    assert [config.model.weights for config in study.variants.values()] == ["", "plugin:pretrained"]


@pytest.mark.slow
def test_a_pretrained_plugin_trains_like_the_same_weights_from_a_file():
    torch.save(networks.ARCHITECTURES["pretrained"]().state_dict(), "weights.pth")
    train("file", {"arch": "random", "weights": "weights.pth"}, steps=2)
    with pytest.raises(OutOfTime):
        train("own", {"arch": "pretrained"}, steps=2, max_minutes=0)
    train("own", {"arch": "pretrained"}, steps=2, resume=True)
    assert checkpoint("own", "step-000000")["step"] == 0
    assert changed_statistics("own", "pretrained") == set()
    for key in ("model", "unaveraged"):
        torch.testing.assert_close(checkpoint("own")[key], checkpoint("file")[key], rtol=0, atol=0)


@pytest.mark.extended
@pytest.mark.parametrize(("arch", "freeze"), [("pretrained-encoder", ["features"]), ("self-frozen", [])])
def test_a_frozen_encoder_keeps_its_statistics_while_the_rest_learns_its_own(arch, freeze):
    with pytest.raises(OutOfTime):
        train("run", {"arch": arch, "freeze": freeze}, steps=2, max_minutes=0)
    semraft.train("run", resume=True)
    assert changed_statistics("run", arch) == {"update_block"}


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("--model.arch pretrained --model.freeze features", []),
        ("--model.arch random", []),
        ("--model.arch pretrained-encoder --model.freeze features", []),
        ("--model.arch random --model.freeze features", ["keeps random weights"]),
        ("--model.arch new-encoder --model.freeze features", ["keeps random weights", "feature_encoder.0.1"]),
    ],
)
def test_the_warnings_follow_the_weights_that_a_plugin_loads(options, expected):
    config = configure("viper-baseline", options)
    found = weight_warnings(config, build_model(config.model, 0), {})
    assert len(found) == len(expected)
    assert all(part in warning for part, warning in zip(expected, found, strict=True))


@pytest.mark.slow
def test_new_weights_decide_about_the_batch_norm_of_a_repeated_run(capsys):
    def batch_norm_of(options):
        capsys.readouterr()
        assert main.run(f"train --from base --print-config {options}".split()) == 0
        return json.loads(capsys.readouterr().out)["model"]["batch_norm"]

    train("base", {"arch": "random"})
    assert batch_norm_of("") == "train"
    assert batch_norm_of("--weights base") == "auto"
    assert batch_norm_of("--weights base --model.batch-norm train") == "train"
    semraft.train("base", "tuned", model={"weights": "base"})
    assert load_config("tuned/config.json").model.batch_norm == "freeze"


@pytest.mark.extended
@pytest.mark.parametrize(
    "terms", [["segmentation:1"], pytest.param([], marks=pytest.mark.slow)], ids=["trained head", "idle head"]
)
def test_a_run_of_0_6_keeps_the_heads_of_a_plugins_raft_in_its_only_group(terms):
    optim = {"steps": 2, "batch": 1, "head_lr": 0.01}
    options = {"model": {"arch": "raft-with-head"}, "loss": {"terms": terms}, "optim": optim}
    with pytest.raises(OutOfTime):
        semraft.train("world-base", "run", max_minutes=0, **options, **networks.TINY)
    optimizer = checkpoint("run")["optimizer"]
    everything = list(range(len(list(networks.ARCHITECTURES["raft-with-head"]().parameters()))))
    optimizer["param_groups"] = [optimizer["param_groups"][0] | {"params": everything}]
    torch.save(checkpoint("run") | {"optimizer": optimizer}, Path("run/checkpoints/last.pt"))
    semraft.train("run", resume=True)
    assert [group["params"] for group in checkpoint("run")["optimizer"]["param_groups"]] == [everything]
