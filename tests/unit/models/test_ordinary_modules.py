"""Every layer of every network behaves like an ordinary PyTorch module, although fast paths merge layers."""

import copy
import pickle
from collections import defaultdict
from functools import cache

import pytest
import torch
from torch import nn
from torch.nn.modules import module as torch_module
from torch.nn.utils import parametrize, prune

import semraft
from semraft.config.architectures import ARCHITECTURES
from semraft.models import network
from semraft.models.encoder import ResidualBlock
from semraft.models.fast.attach import attach_fast_paths
from semraft.models.update import ConvGRU
from semraft.ops.kernels.conv2d import Convolution
from tests.helpers import combinations_of
from tests.unit.models.networks import MODES, NETWORKS, assert_same, build, original, results

# torch warns of backward hooks on a module whose inputs or outputs are not tensors with gradients.
pytestmark = pytest.mark.filterwarnings("ignore:.*backward hook")

FACTOR = 0.9


def callable_layers(model):
    containers = (nn.ModuleList, nn.ModuleDict)
    return {name: part for name, part in model.named_modules() if name and not isinstance(part, containers)}


class Scale(nn.Module):
    def forward(self, x):
        return FACTOR * x


def by_weights(layer):
    for parameter in layer.parameters():
        parameter.data *= FACTOR


def by_hook(layer):
    layer.register_forward_hook(lambda _, inputs, output: FACTOR * output)


def by_pruning(layer):
    for name, parameter in list(layer.named_parameters()):
        prune.custom_from_mask(layer, name, torch.ones_like(parameter))
    by_weights(layer)  # As after an optimizer's step, only a call of the layer updates its pruned weights.


def by_parametrization(layer):
    for name in ("weight", "bias"):
        parametrize.register_parametrization(layer, name, Scale())


def by_subclass(layer):
    class Scaled(type(layer)):
        def forward(self, x):
            return FACTOR * super().forward(x)

    layer.__class__ = Scaled


def by_assigned_forward(layer):
    layer.forward = lambda x: FACTOR * type(layer).forward(layer, x)


def by_replacement(layer):
    return nn.Sequential(layer, Scale())


def scaled(arch, change):
    """Return a network in which `change` has scaled the output of each layer with weights."""
    model = build(arch)
    for name, layer in callable_layers(model).items():
        if getattr(layer, "weight", None) is not None:
            model.set_submodule(name, change(layer) or layer)
    return model


@cache
def with_scaled_weights(arch, trains):
    return results(scaled(arch, by_weights), trains)


CHANGES = [by_hook, by_pruning, by_parametrization, by_subclass, by_assigned_forward, by_replacement]
CHANGES_IN_CI = [("sea-raft-s", by_replacement), *(("tiny", change) for change in CHANGES)]


@pytest.mark.slow
@MODES
@pytest.mark.parametrize(("arch", "change"), combinations_of(ARCHITECTURES, CHANGES, short=CHANGES_IN_CI))
def test_every_way_to_scale_the_layers_equals_scaled_weights(arch, trains, change):
    assert_same(results(scaled(arch, change), trains), with_scaled_weights(arch, trains))


@pytest.mark.slow
@NETWORKS
@pytest.mark.parametrize("is_global", [False, True], ids=["own", "global"])
@pytest.mark.parametrize(
    ("kind", "trains"),
    [
        ("forward", False),
        ("forward_pre", False),
        ("forward", True),
        ("full_backward", True),
        ("full_backward_pre", True),
    ],
)
def test_every_kind_of_hook_fires_on_every_layer(arch, kind, trains, is_global, monkeypatch):
    # torch would remember the kind of a global backward hook after its removal.
    monkeypatch.setattr(torch_module, "_global_is_full_backward_hook", None)
    model = scaled(arch, by_weights)
    layers = callable_layers(model)
    seen = set()
    if is_global:
        with getattr(torch_module, f"register_module_{kind}_hook")(lambda layer, *_: seen.add(layer)):
            found = results(model, trains)
    else:
        for layer in layers.values():
            getattr(layer, f"register_{kind}_hook")(lambda layer, *_: seen.add(layer))
        found = results(model, trains)
    assert [name for name, layer in layers.items() if layer not in seen] == []
    assert_same(found, with_scaled_weights(arch, trains))


@pytest.mark.extended
@NETWORKS
def test_a_hook_among_plain_layers_fires_and_its_output_is_not_overwritten(arch):
    model = scaled(arch, by_weights)
    groups = defaultdict(dict)  # No layer is in one group with its parent or with a sibling.
    for name, layer in callable_layers(model).items():
        siblings = list(model.get_submodule(name.rpartition(".")[0]).children())
        groups[siblings.index(layer), name.count(".") % 2][name] = layer
    seen = {}

    def record(layer, _, output):
        seen[layer] = output, copy.deepcopy(output)

    for group in groups.values():
        handles = [layer.register_forward_hook(record) for layer in group.values()]
        assert_same(results(model, False), with_scaled_weights(arch, False))
        for name, layer in group.items():
            assert layer in seen, name
            torch.testing.assert_close(*seen[layer], msg=name)
        for handle in handles:
            handle.remove()


@NETWORKS
def test_torchs_own_convolutions_work_in_half_precision(arch):
    model = scaled(arch, by_weights)
    for layer in model.modules():
        if isinstance(layer, Convolution):
            layer.__class__ = nn.Conv2d
    with torch.autocast("cpu", torch.bfloat16):
        found = results(model, False)
    assert_same(found, with_scaled_weights(arch, False), tolerance=0.2)


class Wrapper(nn.Module):
    def __init__(self, inner):
        super().__init__()
        self.inner = inner

    def forward(self, *inputs):
        return self.inner(*inputs)


@NETWORKS
def test_a_wrapped_encoder_or_head_is_called(arch):
    model = scaled(arch, by_weights)
    for name in ("feature_encoder", "context_encoder", "decoder", "occlusion_head"):
        setattr(model, name, Wrapper(getattr(model, name)))
    model.update_block.motion_encoder = Wrapper(model.update_block.motion_encoder)
    assert_same(results(model, False), with_scaled_weights(arch, False))
    assert model.heads == original(arch).heads
    assert "decoder" in model.add_heads(["decoder"], 0).heads


@pytest.mark.parametrize("is_half", [False, True])
def test_a_recurrent_unit_can_be_replaced_by_a_subclass_with_other_equations(is_half):
    class Closed(ConvGRU):
        def forward(self, hidden, context, motion):
            assert hidden.shape[1] == context.shape[1] == motion.shape[1] == 48
            return hidden

    model, expected = build("tiny"), build("tiny")
    model.update_block.recurrent_units[0] = Closed(48, 48, 48, (3, 3))
    expected.update_block.recurrent_units[0].update_gate.bias.data.fill_(-1000)
    with torch.autocast("cpu", torch.bfloat16, enabled=is_half):
        assert_same(results(model, False), results(expected, False))


@pytest.mark.parametrize("is_in_place", [False, True])
def test_a_hook_can_change_the_context_of_the_update_block(is_in_place):
    def remove_context(_, inputs):
        hidden, context, *others = inputs
        return hidden, context.zero_() if is_in_place else 0 * context, *others

    model, expected = build("tiny"), build("tiny")
    model.update_block.register_forward_pre_hook(remove_context)
    for layer in expected.update_block.recurrent_units[0].children():
        layer.weight.data[:, 48:96] = 0
    assert_same(results(model, False), results(expected, False))


@NETWORKS
def test_a_pickled_network_computes_the_same_bits(arch):
    model = build(arch)
    assert_same(results(pickle.loads(pickle.dumps(model)), False), results(model, False), tolerance=0)


@MODES
@pytest.mark.parametrize(
    ("norm", "settings"),
    [
        (nn.SyncBatchNorm(4), {}),
        (nn.GroupNorm(2, 4), {}),
        (nn.BatchNorm2d(4, momentum=None), {}),
        (nn.BatchNorm2d(4, affine=False), {}),
        (nn.BatchNorm2d(4, track_running_stats=False), {}),
        (nn.InstanceNorm2d(4, affine=True, track_running_stats=True), {}),
        (nn.BatchNorm2d(4), {"bias": None}),
        (nn.BatchNorm2d(4), {"padding_mode": "reflect"}),
        (nn.BatchNorm2d(4), {"dilation": (2, 2), "padding": (2, 2)}),
    ],
)
def test_other_norms_and_settings_take_effect(norm, settings, trains, generator):
    block = attach_fast_paths(ResidualBlock(4, 4, 1, "none"))
    block.norm1 = copy.deepcopy(norm)
    for name, value in settings.items():
        setattr(block.conv1, name, value)
    twin = copy.deepcopy(block.train(trains))
    x = torch.randn(2, 4, 6, 7, generator=generator)
    y = twin.norm1(nn.Conv2d.forward(twin.conv1, x)).relu()
    torch.testing.assert_close(block(x), (x + twin.conv2(y).relu()).relu())
    torch.testing.assert_close(block.state_dict(), twin.state_dict())


@pytest.mark.extended
def test_a_pruned_network_takes_several_steps_and_can_be_copied():
    model = scaled("tiny", by_pruning)
    assert_same(results(model, True), results(model, True))
    assert_same(results(network.copy_network(model), False), results(model, False))


@pytest.mark.extended
def test_recomputation_repeats_an_inserted_dropout():
    model = build("tiny")
    model.feature_encoder.stages.append(nn.Dropout())
    found = []
    for model.recompute in ("nothing", "everything"):
        torch.manual_seed(0)
        found.append(results(model, True))
    assert_same(*found)


def test_statistics_are_frozen_only_as_long_as_the_weights():
    with torch.device("meta"):
        model = semraft.raft_large()
    model.freeze_encoder("context")
    norms = {layer for layer in model.modules() if isinstance(layer, nn.BatchNorm2d)}
    for part in (model.update_block, model.context_encoder.stages[-1], model):
        part.requires_grad_(True)
        model.train()
        assert {norm for norm in norms if norm.training} == norms & set(part.modules())


def test_a_hook_sees_small_frames_one_at_a_time():
    model = semraft.raft_tiny()
    images = 255 * torch.rand(2, 1, 3, 64, 72)
    assert model._batches_small_frames(images[0])
    together = model(*images, 1)
    together.features1.mul_(2)  # A chunk of the batch would raise an error.
    sizes = []
    model.feature_encoder.stages[1][0].conv1.register_forward_hook(lambda _, __, y: sizes.append(len(y)))
    torch.testing.assert_close(model(*images, 1).flow, together.flow, rtol=0, atol=1e-4)
    assert sizes == [1, 1]
