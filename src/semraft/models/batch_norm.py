"""The layers of batch norm in a network: which of them are frozen, and their synchronization."""

from collections.abc import Collection

from torch import nn
from torch.nn.modules.batchnorm import _BatchNorm

_PLAIN = (nn.BatchNorm1d, nn.BatchNorm2d, nn.BatchNorm3d)


def batch_norms(model: nn.Module) -> dict[str, _BatchNorm]:
    """Return the layers of batch norm by name."""
    return {name: module for name, module in model.named_modules() if isinstance(module, _BatchNorm)}


def has_statistics(norm: _BatchNorm) -> bool:
    """Return whether a layer's running mean has ever been updated or loaded."""
    return norm.running_mean is not None and bool(norm.running_mean.any())


def statistics_of_frozen_parts(model: nn.Module, layers: Collection[nn.Module]) -> list[str]:
    """Name the modules with buffers inside `layers`, or inside a part of which no parameter is trained.

    Like batch norm, other modules may update their buffers in training mode, as spectral norm does. A batch
    norm whose own scale and shift a plugin has frozen still learns its statistics, as in PyTorch.
    """
    frozen = {module for layer in layers for module in layer.modules()}
    for part in model.modules():
        is_trained = [parameter.requires_grad for parameter in part.parameters()]
        if is_trained and not any(is_trained) and not isinstance(part, _BatchNorm):
            frozen.update(part.modules())
    return [name for name, module in model.named_modules() if name and module in frozen and module._buffers]


def has_frozen_weights(model: nn.Module, name: str) -> bool:
    """Return whether no parameter of a layer is trained. A layer without any follows the module around it."""
    parameters = list(model.get_submodule(name).parameters())
    if name and not parameters:
        return has_frozen_weights(model, name.rpartition(".")[0])
    return not any(parameter.requires_grad for parameter in parameters)


def unsynchronized_norms(model: nn.Module) -> list[_BatchNorm]:
    """Return the layers that are in training mode and see only the samples of their own process."""
    norms = batch_norms(model).values()
    return [norm for norm in norms if norm.training and not isinstance(norm, nn.SyncBatchNorm)]


def synchronize_norms(model: nn.Module) -> None:
    """Replace the layers in training mode with `SyncBatchNorm`, which keeps their parameters and names.

    A subclass of batch norm is left alone, because torch's conversion would drop whatever it adds.
    """
    plain = {norm for norm in unsynchronized_norms(model) if type(norm) in _PLAIN}
    for name, module in list(model.named_modules(remove_duplicate=False)):
        if module in plain:
            parent, _, child = name.rpartition(".")
            converted = nn.SyncBatchNorm.convert_sync_batchnorm(module)  # type: ignore[no-untyped-call]
            setattr(model.get_submodule(parent), child, converted)
