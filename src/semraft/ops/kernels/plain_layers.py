"""The one rule for fast paths: only a plain layer may be computed without calling it.

A fast path reads the weights of several layers and merges their work. A layer that a program has hooked,
pruned, parametrized, subclassed or replaced is called instead, like any PyTorch module.
"""

from typing import TypeGuard

from torch import nn
from torch.nn.modules import module as torch_module

from semraft.ops.kernels.switch import ignores_observers


def is_plain[Layer: nn.Module](layer: nn.Module, kind: type[Layer]) -> TypeGuard[Layer]:
    """Return whether calling a layer runs `kind.forward` and nothing else.

    Pruning adds a hook, and a parametrization changes the type.
    """
    return type(layer) is kind and "forward" not in layer.__dict__ and not has_hooks(layer)


def has_hooks(layer: nn.Module) -> bool:
    """Return whether calling a layer runs a hook, which may be a global one.

    torch has no public function for this. These are the tables that `nn.Module.__call__` checks.
    """
    return bool(
        layer._forward_pre_hooks
        or layer._forward_hooks
        or layer._backward_pre_hooks
        or layer._backward_hooks
        or (has_global_hooks() and not ignores_observers())
    )


def has_global_hooks() -> bool:
    """Return whether a hook is registered for all modules, as `FlopCounterMode` does."""
    return bool(
        torch_module._global_forward_pre_hooks
        or torch_module._global_forward_hooks
        or torch_module._global_backward_pre_hooks
        or torch_module._global_backward_hooks
    )
