"""No tensor of a frozen layer changes, whichever name has frozen it."""

from itertools import groupby

import numpy as np
import pytest
import torch
from torch import nn
from torch.nn import functional as F

import semraft
from semraft.config import changed, to_json
from semraft.models.freezing import freezable_layers
from semraft.models.sea_raft import SeaRAFT
from semraft.models.weights import build_model
from semraft.plugins.registry import use_plugins
from semraft.training import loop
from semraft.training.monitor.gradient_stats import terms_of_frozen_features
from semraft.training.request import RunRequest
from semraft.training.state import initial_state
from semraft.training.step import training_step
from tests.helpers import collate, make_sample
from tests.unit.plugins.made import plugin_of
from tests.unit.training.head_configs import CPU, with_only
from tests.unit.training.tiny_run import CONFIG, last

pytestmark = pytest.mark.filterwarnings("ignore::semraft.SemraftWarning")

BASE = changed(
    with_only(CONFIG, "segmentation:1", "occlusion:1"),
    optim={"steps": 2, "batch": 1, "ema": 0.9, "weight_decay": 0.1},
    kernels="plain",
)
PLAIN = {"arch": "plain", "heads": ("segmentation", "warp-occlusion"), "decoder_layer": "joint"}


class Plain(nn.Module):
    """Has three kinds of statistics, and a layer with the name of a head."""

    def __init__(self):
        super().__init__()
        self.encoder = nn.Sequential(
            nn.utils.parametrizations.spectral_norm(nn.Conv2d(3, 4, 8, 8)), nn.BatchNorm2d(4, affine=False)
        )
        self.joint = nn.Sequential(
            nn.Conv2d(8, 4, 1), nn.InstanceNorm2d(4, affine=True, track_running_stats=True), nn.BatchNorm2d(4)
        )
        self.decoder = nn.Conv2d(4, 2, 1)

    def forward(self, image1, image2, num_updates):
        features = torch.cat(self.encoder(torch.cat([image1, image2]) / 255).chunk(2), 1)
        return [F.interpolate(self.decoder(self.joint(features)), scale_factor=8)]


@pytest.fixture(autouse=True)
def with_plain(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with use_plugins(
        [plugin_of(ARCHITECTURES={"plain": Plain, "shallow-sea-raft": lambda: SeaRAFT("shallow", (1, 1, 1))})]
    ):
        yield


def take_two_steps(state, config):
    batch = collate([make_sample(np.random.default_rng(0), 64, 64)])
    for _ in range(2):
        training_step(state, batch, config)


def tensors_of(model):
    return dict([*model.named_parameters(), *model.named_buffers()])


def groups_of_names(model):
    """Layers of one depth are disjoint, so two runs per depth freeze each name beside trained layers."""
    layers = freezable_layers(model)
    names = sorted(layers.keys() - {"features", "context"}, key=lambda name: (name.count("."), name))
    levels = [tuple(level) for _, level in groupby(names, key=lambda name: name.count("."))]
    short = tuple(layers.keys() & {"features", "context"})
    return list(filter(None, [("flow",), short, *(level[half::2] for level in levels for half in (0, 1))]))


@pytest.mark.extended
@pytest.mark.parametrize(
    "model",
    [
        {"arch": "tiny", "heads": ("decoder-down", "occlusion"), "conditioning": "truth"},
        pytest.param(
            {"arch": "shallow-sea-raft", "heads": ("decoder", "warp-occlusion")}, marks=pytest.mark.slow
        ),
        PLAIN,
    ],
    ids=lambda model: model["arch"],
)
def test_each_name_freezes_all_tensors_of_its_layer_and_no_other_weight(model):
    whole = changed(BASE, model=model)
    for names in groups_of_names(build_model(whole.model, 0)):
        config = changed(whole, model={"freeze": names})
        state = initial_state(config, CPU)
        tensors = tensors_of(state.model)
        if names == ("flow",):
            frozen = {name for name in tensors if not name.startswith(("decoder.", "occlusion_head."))}
        else:
            layers = freezable_layers(state.model)
            inside = {tensor for name in names for tensor in tensors_of(layers[name]).values()}
            frozen = {name for name, tensor in tensors.items() if tensor in inside}
        before = {name: tensor.detach().clone() for name, tensor in tensors.items()}
        state.model.train()
        take_two_steps(state, config)
        for network in (state.average, state.model):
            moved = {name for name, now in tensors_of(network).items() if not torch.equal(now, before[name])}
            assert moved.isdisjoint(frozen), names
        # Weight decay moves every trained weight that is not zero.
        trained = {name for name, weight in state.model.named_parameters() if before[name].any()} - frozen
        assert trained <= moved, names


def test_the_swapped_pass_of_a_decoder_leaves_the_statistics_of_the_flow():
    statistics = []
    for config in (
        with_only(changed(BASE, model={"arch": "plain"})),
        with_only(changed(BASE, model=PLAIN), "segmentation:0"),
    ):
        config = changed(config, optim={"learning_rate": 1e-9})
        state = initial_state(config, CPU)
        take_two_steps(state, config)
        statistics.append(state.model.module.state_dict())
    torch.testing.assert_close(*statistics)


@pytest.mark.parametrize(
    ("model", "is_frozen"),
    [
        ({"freeze": ("feature_encoder",)}, True),
        ({"freeze": ("update_block",)}, False),
        (PLAIN | {"freeze": ("encoder", "joint")}, True),
        (PLAIN | {"freeze": ("joint",)}, False),
    ],
)
def test_the_monitor_knows_frozen_features_by_any_name(model, is_frozen):
    config = with_only(changed(BASE, model={"heads": ("segmentation",), **model}), "segmentation:1")
    assert bool(terms_of_frozen_features(config, build_model(config.model, 0))) == is_frozen


@pytest.mark.parametrize(
    ("names", "message"), [(("encodr",), "flow, encoder"), (("encoder", "joint", "decoder"), "nothing")]
)
def test_a_wrong_choice_of_layers_is_refused(names, message):
    with pytest.raises(ValueError, match=message):
        build_model(changed(BASE, model={"arch": "plain", "freeze": names}).model, 0)


@pytest.mark.extended
def test_a_run_keeps_a_frozen_decoder_with_its_height_and_untrained(tmp_path):
    model = {"heads": ("segmentation",), "freeze": ("decoder",)}
    config = with_only(changed(BASE, model=model), "segmentation:1")
    with pytest.warns(semraft.SemraftWarning, match="segmentation keeps its random weights"):
        saved = last(loop.train(RunRequest(config, tmp_path / "run")))
    for name, tensor in build_model(config.model, config.seed).decoder.state_dict().items():
        assert torch.equal(saved["model"][f"decoder.{name}"], tensor), name
    assert saved["untrained_heads"] == ["segmentation"]


@pytest.mark.parametrize("name", ["decoder", "decoder.enter"])
def test_a_run_resumes_if_an_earlier_release_has_trained_its_frozen_head(name, tmp_path):
    earlier = changed(BASE, model={"heads": ("decoder", "occlusion")}, optim={"head_optimizer": "muon"})
    stopped = initial_state(earlier, CPU)
    take_two_steps(stopped, earlier)
    config = changed(earlier, model={"freeze": (name,)})
    (tmp_path / "checkpoints").mkdir()
    stopped.save(tmp_path / "checkpoints/last.pt", config)
    (tmp_path / "config.json").write_text(to_json(config), "utf-8")
    resumed = initial_state(config, CPU)
    with pytest.warns(semraft.SemraftWarning, match="frozen head"):
        resumed.restore(tmp_path)
    for old, new in zip(stopped.model.parameters(), resumed.model.parameters(), strict=True):
        if new.requires_grad:
            assert torch.equal(
                resumed.optimizer.state[new]["exp_avg"], stopped.optimizer.state[old]["exp_avg"]
            )
