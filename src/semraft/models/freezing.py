"""The one place that decides which parts of a network a run trains, and that answers what is frozen."""

import difflib
from collections.abc import Collection

import torch
from torch import nn

from semraft.config import ModelConfig
from semraft.models.custom import HEAD_MARK, CustomNetwork, unwrap_module
from semraft.models.heads import HEAD_PREFIXES, is_of_head
from semraft.models.iterative import ENCODERS
from semraft.models.named_layers import keep_outermost, list_layers
from semraft.models.network import FlowNetwork, evaluation_mode, reference_tensor
from semraft.sample import Prediction
from semraft.system.notices import option


def freeze_parts(model: FlowNetwork, config: ModelConfig, taught: Collection[str] | None) -> None:
    """Freeze the weights and the statistics of all parts that a run does not train.

    Call this after all heads exist. Nothing is unfrozen, so a part that a plugin has frozen stays frozen.

    Args:
        taught: The fields of a prediction whose heads get a gradient from a loss. None stands for all.

    Raises:
        ValueError: The network lacks a layer that `config.freeze` names, or nothing is left to train.
    """
    names = [name for name in config.freeze if name != "flow"]
    layers = [_find_layer(model, name) for name in names]
    for layer in layers:
        layer.requires_grad_(False)
    if config.has_frozen_flow:
        for name, parameter in model.named_parameters():
            if not name.startswith(HEAD_PREFIXES):
                parameter.requires_grad_(False)
    if taught is not None:
        model.train_heads(taught)
    if names and is_frozen(model):
        raise ValueError(
            f"{option('model.freeze')} leaves nothing to train: omit one of {', '.join(config.freeze)}"
        )
    model._keep_frozen_statistics(layers)


def freezable_layers(model: FlowNetwork) -> dict[str, nn.Module]:
    """Return the layers that `model.freeze` accepts, by name."""
    layers = list_layers(model)
    if not isinstance(model, CustomNetwork):
        return layers | {short: layers[name] for short, name in ENCODERS.items() if name in layers}
    of_module = list_layers(unwrap_module(model.module))
    # The module may have a `decoder` of its own. The added head then has the name of its stored tensors.
    return of_module | {
        HEAD_MARK + name if name.partition(".")[0] in of_module else name: layer
        for name, layer in layers.items()
        if is_of_head(f"{name}.")
    }


def is_frozen(layer: nn.Module) -> bool:
    """Return whether no parameter of a layer is trained."""
    return not any(parameter.requires_grad for parameter in layer.parameters())


def has_frozen_features(model: FlowNetwork, size: tuple[int, int]) -> bool:
    """Return whether a network has frozen layers, and matching features that no trained weight affects.

    Only a pass shows which layers compute the features of a plugin's network.
    """
    if all(weight.requires_grad for name, weight in model.named_parameters() if not is_of_head(name)):
        return False
    features = trace_gradients(model, size).features1
    return features is not None and not features.requires_grad


@torch.enable_grad()
def trace_gradients(model: FlowNetwork, size: tuple[int, int]) -> Prediction:
    """Run one iteration on noise. The graph of the result shows which trained weights affect each output."""
    noise = torch.rand(2, 1, 3, *size, generator=torch.Generator().manual_seed(0))
    images = 255 * noise.to(reference_tensor(model))
    labels = torch.zeros_like(images[0, :, 0], dtype=torch.int64)
    with evaluation_mode(model), torch.random.fork_rng(devices=[]):
        prediction: Prediction = model(*images, 1, labels1=labels, labels2=labels)
    return prediction


def _find_layer(model: FlowNetwork, name: str) -> nn.Module:
    layers = freezable_layers(model)
    if name not in layers:
        missing = name if isinstance(model, CustomNetwork) else ENCODERS.get(name, name)
        choices = dict.fromkeys([*difflib.get_close_matches(name, layers), *keep_outermost(layers)])
        raise ValueError(
            f"the network has no layer {missing!r} to freeze: choose from flow, {', '.join(choices)}"
        )
    return layers[name]
