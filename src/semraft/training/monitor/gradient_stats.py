"""Periodic statistics of gradients, activations and weight updates, written to health.jsonl.

Each value describes one batch. Gradient statistics cover the batch of all processes, and the others cover
rank 0's part. The gradients come from a probe with one backward pass for each loss, so the interval grows
with the number of terms. This keeps the cost near 3% of the training time.
"""

from collections.abc import Mapping, Sequence

import torch
from jaxtyping import Float
from torch import Tensor, nn

from semraft.config import RunConfig
from semraft.losses.shares import FLOW, Gradients
from semraft.losses.terms import TERMS
from semraft.models.freezing import has_frozen_features
from semraft.models.heads import is_of_head
from semraft.models.network import FlowNetwork
from semraft.runtime import widen

STEPS_PER_TERM = 60
"""The interval between statistics, in steps per loss term. A term's backward pass costs 0.6 of a step."""
COMPILED_STEPS_PER_TERM = 300
"""The same for a compiled run. A probe is eager, and so costs several of its steps."""
MODULES = {
    "feature_encoder": "encoder",
    "context_encoder": "context",
    "initial_state": "context",
    "update_block": "update",
    "flow_head": "update",
    "mask_head": "upsampler",
}
"""Maps the first component of a parameter name to its module in the statistics."""
OTHER_MODULE = "network"
"""The module of all other parameters, which a plugin's network has."""
MODULE_NAMES = tuple(dict.fromkeys([*MODULES.values(), OTHER_MODULE]))
SMALLEST = 1e-20
"""The lower limit of a norm that is used as a divisor."""


def module_of(parameter: str) -> str | None:
    """Return a parameter's module in the statistics. Heads have none, because no losses share them."""
    return None if is_of_head(parameter) else MODULES.get(parameter.split(".")[0], OTHER_MODULE)


def has_statistics(config: RunConfig, step: int, is_compiled: bool = False) -> bool:
    """Return whether a step writes a line of health.jsonl. Its statistics describe the flow network."""
    is_first = step == config.start_step + 1
    return (is_first and not config.model.has_frozen_flow) or separates_terms(config, step, is_compiled)


def separates_terms(config: RunConfig, step: int, is_compiled: bool = False) -> bool:
    """Return whether a step computes the gradient of each loss term separately."""
    if config.model.has_frozen_flow:
        return False
    steps_per_term = COMPILED_STEPS_PER_TERM if is_compiled else STEPS_PER_TERM
    return step % (config.health_every or steps_per_term * max(1, len(config.loss.terms))) == 0


def terms_of_frozen_features(config: RunConfig, model: FlowNetwork) -> set[str]:
    """Return the terms that reach the shared parameters only through the features, if those are frozen."""
    names = {chosen.name for chosen in config.loss.terms if TERMS[chosen.name].trains_only_features(chosen)}
    return names if names and has_frozen_features(model, config.data.crop) else set()


@torch.no_grad()
def gradient_statistics(
    gradients: Mapping[str, Gradients], kept_frac: Mapping[str, float], names: Sequence[str]
) -> dict[str, Float[Tensor, ""]]:
    """Compute each loss's gradient norm on the shared parameters, and each term's cosine with the flow loss.

    `share_pct_TERM` is the term's percentage of the summed gradient norms, after gating, projection and
    capping. Cosines are computed per module.

    Args:
        gradients: The gradients of a step that was taken with `separate_terms`.
        kept_frac: The fraction of each term's gradient that surgery has kept.
        names: The names of the trainable parameters, in the order of the gradients.
    """
    modules = [module_of(name) for name in names]
    of_terms = {name: of_loss for name, of_loss in gradients.items() if name != FLOW}
    norms = {}
    for name, of_loss in {"flow": gradients[FLOW], **of_terms}.items():
        owned = zip(modules, of_loss, strict=True)
        norms[name] = _norm([part for module, part in owned if module and part is not None])
    values = {f"gradient_norm_{name}": norm for name, norm in norms.items()}
    effective_norms = {name: norm * kept_frac.get(name, 1.0) for name, norm in norms.items()}
    total = torch.stack(list(effective_norms.values())).sum()
    for name, of_term in of_terms.items():
        share_pct = 100 * effective_norms[name] / total
        values[f"share_pct_{name}"] = torch.where(total > SMALLEST, share_pct, 0.0)
        for module in MODULE_NAMES:
            pairs = [
                (flow_grad, term_grad)
                for owner, flow_grad, term_grad in zip(modules, gradients[FLOW], of_term, strict=True)
                if owner == module and flow_grad is not None and term_grad is not None
            ]
            if pairs:
                vector1, vector2 = (_as_vector(of_loss) for of_loss in zip(*pairs, strict=True))
                divisor = vector1.norm() * vector2.norm()
                cosine = torch.where(divisor > SMALLEST, (vector1 * vector2).sum() / divisor, 0.0)
                values[f"cosine_{name}_{module}"] = cosine.cpu()
    return values


def shared_weights(model: nn.Module) -> dict[str, Tensor]:
    """Return a copy of the trainable weights, without the heads."""
    return {
        name: parameter.detach().clone()
        for name, parameter in model.named_parameters()
        if parameter.requires_grad and module_of(name)
    }


@torch.no_grad()
def update_sizes(before: Mapping[str, Tensor], model: nn.Module) -> dict[str, Float[Tensor, ""]]:
    """Return the relative change of each module's weights since `before`: |change| / |weights|."""
    now = dict(model.named_parameters())
    values = {}
    for module in MODULE_NAMES:
        if names := [name for name in before if module_of(name) == module]:
            moved = _norm([now[name] - before[name] for name in names])
            length = _norm([before[name] for name in names])
            values[f"moved_{module}"] = moved / length.clamp(min=SMALLEST)
    return values


def _as_vector(tensors: Sequence[Tensor]) -> Float[Tensor, " N"]:
    return widen(torch.cat([tensor.flatten() for tensor in tensors]))


def _norm(tensors: Sequence[Tensor]) -> Float[Tensor, ""]:
    """Compute the norm of some tensors together, and return it on the CPU."""
    return (_as_vector(tensors).norm().cpu() if tensors else torch.zeros(())).double()
