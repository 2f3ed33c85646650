"""The interface that training, evaluation and monitoring require of a flow network."""

import copy
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from itertools import chain
from typing import Any, Literal

import torch
from jaxtyping import Float, Int64, Real
from torch import Tensor, nn

from semraft.config import Conditioning, Head
from semraft.config.architectures import Architecture, FlowLoss
from semraft.models.batch_norm import batch_norms, has_frozen_weights, statistics_of_frozen_parts
from semraft.models.fast.attach import attach_fast_paths
from semraft.ops.kernels.plain_layers import has_hooks
from semraft.sample import ClassList, Prediction
from semraft.storage.identity import Identity
from semraft.storage.user_code import PluginRecord
from semraft.system.notices import option
from semraft.system.shared_state import process_lock

_MODE_LOCK = process_lock()
_evaluated: dict[object, list[nn.Module]] = {}
"""The modules of each open block of `evaluation_mode`, in all threads."""
_earlier_modes: dict[nn.Module, bool] = {}


class FlowNetwork(nn.Module):
    """A flow network as semraft uses it: an `IterativeNetwork`, or another module in a `CustomNetwork`.

    A subclass implements `forward(image1, image2, num_updates, flow_init, labels1, labels2, keep)` as
    documented for `IterativeNetwork`. The other methods describe a network without heads.

    Attributes:
        arch: Name of the architecture, as given to `--model.arch`.
        validation_updates: Number of iterations that the weights were validated with. With more iterations
            the flow may drift.
        has_validation_updates: Whether the weights stated that number, rather than leaving the default.
        validation_precision: Precision that the weights were validated in.
        validation_start: Initial flow that the weights were validated with (`settings.Start`).
        validation_finish: Post-processing that the weights were validated with (`settings.Finish`).
        source: The name or the file of the weights, or "" if semraft did not load them.
        untrained_heads: The heads that a run has added but has not trained, whose output is meaningless.
        initial_settings: In a run, the settings of the initial weights that its checkpoints keep. These are
            the start and the finish, and with frozen flow also the iterations and the precision.
        plugin: The record of the plugin that defines the architecture, if one does.
        pads_evenly: Whether the weights expect half of the padding on each side of an image.
        size_multiple: The images are padded to multiples of this number, and of 8.
        pads_itself: Whether a prediction passes the images without that padding.
        predicts_mixtures: Whether the architecture describes the error of its flow, as SEA-RAFT does.
        has_stale_mixtures: Whether its flow was last trained without them, so that they are not returned.
    """

    source = ""
    untrained_heads: tuple[Head, ...] = ()
    initial_settings: dict[str, Any] | None = None
    plugin: PluginRecord | None = None
    pads_evenly = False
    size_multiple = 8
    pads_itself = False
    predicts_mixtures = False
    has_stale_mixtures = False
    _trained_with: Identity | None = None
    _frozen_norms: tuple[str, ...] = ()
    _heads_allow_short_pass = False
    _is_observed = False  # Whether a training pass returns the values for the statistics of a run.

    def __init__(self, arch: str) -> None:
        super().__init__()
        self.arch = arch
        self.batch_norm_is_frozen = False
        self.validation_updates, self.validation_precision = 24, "float32"  # As in the RAFT paper.
        self.has_validation_updates = False
        self.validation_start: Literal["zero", "coarse"] = "zero"
        self.validation_finish: Literal["none", "fused", "rigid"] = "none"

    def __setattr__(self, name: str, value: Any) -> None:
        if isinstance(value, nn.Module):
            _reject_hidden_layer(self, name)
            attach_fast_paths(value)
        super().__setattr__(name, value)

    @torch.no_grad()
    def backward_flow(
        self,
        image2: Real[Tensor, "B 3 H W"],
        prediction: Prediction,
        num_updates: int,
        labels1: Int64[Tensor, "B H W"] | None = None,
        labels2: Int64[Tensor, "B H W"] | None = None,
        flow_init: Float[Tensor, "B 2 h w"] | None = None,
        *,
        image1: Real[Tensor, "B 3 H W"],
    ) -> Float[Tensor, "B 2 H W"]:
        """Call the network with swapped frames and without gradients, given the forward `prediction`."""
        # A hook may treat the two frames differently, or change the features.
        shortcuts = {} if has_hooks(self) else self._reuse_for_backward(prediction, image2)
        swapped: Prediction = self(
            image2,
            image1,
            num_updates,
            flow_init=flow_init,
            labels1=labels2,
            labels2=labels1,
            keep="last",
            **shortcuts,
        )
        return swapped.flow

    def _reuse_for_backward(self, prediction: Prediction, image: Tensor) -> dict[str, Any]:
        """Return the arguments of `forward` that reuse the work of the pass in the other direction."""
        return {}

    @property
    def architecture(self) -> Architecture:
        """The record of the network's architecture."""
        return Architecture(title=self.arch)

    @property
    def has_iterations(self) -> bool:
        """Whether `num_updates` has an effect."""
        return True

    @property
    def has_uncertainty(self) -> bool:
        """Whether a prediction has `mixtures` and an `uncertainty`."""
        return self.predicts_mixtures and not self.has_stale_mixtures

    def use_flow_loss(self, name: FlowLoss) -> None:
        """Prepare for training with a flow loss, or raise a ValueError if the network lacks its outputs."""
        if name == "laplace-mixture" and not self.predicts_mixtures:
            raise ValueError(
                f"{option('loss.flow', name)} needs a network that predicts its uncertainty, unlike "
                f"{self.arch!r}: use {option('model.arch', 'sea-raft-s')}, or {option('loss.flow', 'l1')}"
            )
        self.has_stale_mixtures = name == "l1"

    @property
    def flow_loss(self) -> FlowLoss:
        """The supervised loss that suits the network's outputs."""
        return "laplace-mixture" if self.has_uncertainty else "l1"

    @property
    def heads(self) -> tuple[Head, ...]:
        """The names of the network's built-in heads."""
        return ()

    @property
    def class_list(self) -> ClassList:
        """The name, color and common class of each output of the decoder. It is empty without a decoder."""
        return ()

    @property
    def class_names(self) -> tuple[str, ...]:
        """The names of the decoder's classes, in the order of their ids."""
        return tuple(entry.name for entry in self.class_list)

    @property
    def conditioning(self) -> Conditioning:
        """The source of the class labels that the network reads."""
        return "none"

    def train_heads(self, fields: Collection[str]) -> None:
        """Freeze the heads that fill none of these fields of a prediction."""

    def optional_parameters(self) -> list[nn.Parameter]:
        """Return the trainable parameters that may receive no gradient in a step."""
        return [parameter for parameter in self.parameters() if parameter.requires_grad]

    def freeze_batch_norm(self) -> "FlowNetwork":
        """Freeze the running statistics of batch norm, also in every later call of `train()`.

        The scale and shift are still trained, as in RAFT's fine-tuning.
        """
        self.batch_norm_is_frozen = True
        return self.train(self.training)

    def _keep_frozen_statistics(self, layers: Collection[nn.Module] = ()) -> None:
        """Keep the statistics of these layers and of all parts without gradients, until they are unfrozen."""
        found = statistics_of_frozen_parts(self, layers)
        self._frozen_norms = tuple(dict.fromkeys([*self._frozen_norms, *found]))
        for name in found:
            self.get_submodule(name).training = False

    def train(self, mode: bool = True) -> "FlowNetwork":
        super().train(mode)
        if self.batch_norm_is_frozen:
            for norm in batch_norms(self).values():
                norm.eval()
        if self._frozen_norms:
            for name, layer in self.named_modules():
                if name in self._frozen_norms and has_frozen_weights(self, name):
                    layer.training = False
        return self


def _reject_hidden_layer(network: nn.Module, name: str) -> None:
    """Raise a ValueError if a member of one of semraft's classes would hide a layer of this name."""
    owner = next((kind for kind in type(network).__mro__ if name in vars(kind)), object)
    if owner.__module__.startswith("semraft."):
        raise ValueError(
            f"{type(network).__name__} has a module `{name}`, which is reserved by semraft: rename it"
        )


def copy_network[Module: nn.Module](model: Module) -> Module:
    """Return a deep copy, also of a pruned network, whose derived weights torch refuses to copy."""
    derived = {
        id(value): value.detach().clone()
        for module in model.modules()
        for value in vars(module).values()
        if isinstance(value, Tensor) and not value.is_leaf
    }
    return copy.deepcopy(model, derived)


def reference_tensor(model: nn.Module) -> Tensor:
    """Return a tensor with the device and floating-point type of a network, which may have no parameters."""
    tensors = chain(model.parameters(), model.buffers())
    first_float = next((tensor for tensor in tensors if tensor.is_floating_point()), None)
    return torch.zeros((), dtype=torch.float32) if first_float is None else first_float


def full_precision_of(model: nn.Module) -> torch.dtype:
    """Return the type of a network's images and new parts: float32, or float64 for such weights."""
    return torch.promote_types(reference_tensor(model).dtype, torch.float32)


def move_to_network[Module: nn.Module](part: Module, model: nn.Module) -> Module:
    """Give a new part a network's device and full precision. `to` fails on fake tensors."""
    part_tensor = reference_tensor(part)
    wanted = reference_tensor(model).device, full_precision_of(model)
    return part if (part_tensor.device, part_tensor.dtype) == wanted else part.to(*wanted)


def list_modules(model: nn.Module) -> list[nn.Module]:
    """Return a network's modules, level by level. Unlike `modules()`, this spends no time on their names."""
    modules = [model]
    seen = {model}
    for module in modules:
        for child in module._modules.values():
            if child is not None and child not in seen:
                seen.add(child)
                modules.append(child)
    return modules


@contextmanager
def evaluation_mode(model: nn.Module) -> Iterator[None]:
    """Put a network in evaluation mode, and afterwards restore the mode of each of its modules.

    Blocks of several threads may overlap. A module gets its mode back when the last block that uses it ends.
    """
    block = object()
    modules = list_modules(model)
    try:
        with _MODE_LOCK:
            _evaluated[block] = modules
            if any(module.training for module in modules):
                for module in modules:
                    _earlier_modes.setdefault(module, module.training)
                model.eval()
        yield
    finally:
        with _MODE_LOCK:
            _evaluated.pop(block, None)
            for module in set(_earlier_modes).difference(*_evaluated.values()):
                module.training = _earlier_modes.pop(module)
