"""Warnings about the weights that a new run starts from, and about the parts that it freezes."""

from semraft.config import RunConfig
from semraft.config.recipes import RECIPES
from semraft.evaluation.training_overlap import training_overlap
from semraft.evaluation.validate import Validation
from semraft.losses.terms import TERMS
from semraft.models.batch_norm import batch_norms, has_statistics
from semraft.models.freezing import has_frozen_features
from semraft.models.heads import given_by
from semraft.models.network import FlowNetwork
from semraft.models.plugin_facts import inspect_network
from semraft.runs.schema import TRAIN_SUFFIX
from semraft.system.notices import option
from semraft.training.checks.decoder_gradient import describe_separate_decoder


def weight_warnings(config: RunConfig, model: FlowNetwork, validation: Validation) -> list[str]:
    """Return all warnings about a new run's initial weights."""
    if config.model.weights:
        start = _overlap_warnings(config.model.weights, validation)
    else:
        start = _random_start_warnings(model)
    idle = [*describe_frozen_terms(config, model).values(), *_idle_rate_warnings(config)]
    separate = filter(None, [describe_separate_decoder(config, model)])
    return [*start, *_frozen_weights_warnings(config, model), *idle, *separate]


def _overlap_warnings(weights: str, validation: Validation) -> list[str]:
    """Warn if the weights were trained on validation data."""
    overlaps = {
        split: training_overlap(weights, dataset, scenes=[dataset.pairs[index].scene for index in indices])
        for split, (dataset, indices) in validation.items()
        if not split.endswith(TRAIN_SUFFIX)
    }
    return [f"{split}: {weights} was {overlap}" for split, overlap in overlaps.items() if overlap]


def _random_start_warnings(model: FlowNetwork) -> list[str]:
    """Warn if a run without `model.weights` has a plugin's pretrained network."""
    if model.plugin and inspect_network(model.arch).is_pretrained:
        return [
            f"network {model.arch!r} is pretrained, but these settings train it like a random one: give "
            f"{option('model.weights', model.arch)}"
        ]
    return []


def _frozen_weights_warnings(config: RunConfig, model: FlowNetwork) -> list[str]:
    """Warn of frozen weights that are random, and of frozen statistics that a plugin has not loaded."""
    if config.model.weights and not config.model.has_plugin_weights:
        return []
    warnings = []
    if config.model.freeze and not _has_pretrained_frozen_parts(model):
        warnings.append(f"{option('model.freeze')} keeps random weights: give {option('model.weights')}")
    norms = batch_norms(model)
    empty = [name for name, norm in norms.items() if norm.track_running_stats and not has_statistics(norm)]
    if empty and config.model.weights and model.batch_norm_is_frozen and not config.model.has_frozen_flow:
        warnings.append(
            f"batch norm is frozen, but the plugin loads no statistics for {empty[0]}: if that part is new, "
            f"pass {option('model.batch_norm', 'train')}"
        )
    return warnings


def _has_pretrained_frozen_parts(model: FlowNetwork) -> bool:
    """Return whether a plugin loads the weights of each frozen encoder, or of all that is frozen."""
    if model.plugin is None:
        return False
    frozen = [name for name, parameter in model.named_parameters() if not parameter.requires_grad]
    encoders = [
        [name for name in frozen if name.startswith(prefix)]
        for prefix in ("feature_encoder.", "context_encoder.")
    ]
    return all(map(inspect_network(model.arch).are_pretrained, [frozen, *encoders]))


def _idle_rate_warnings(config: RunConfig) -> list[str]:
    """Warn if a recipe that trains only heads gets another learning rate for its frozen flow."""
    optim = config.optim
    if not (config.model.has_frozen_flow and optim.head_lr and config.recipe in RECIPES):
        return []
    recipe = RECIPES[config.recipe].config
    is_changed = optim.learning_rate not in (recipe.optim.learning_rate, optim.head_lr)
    if not (recipe.model.has_frozen_flow and is_changed and optim.head_lr == recipe.optim.head_lr):
        return []
    return [
        f"{option('optim.learning_rate')} has no effect, because the flow is frozen and the heads have the "
        f"rate {optim.head_lr:g}: pass {option('optim.head_lr', optim.learning_rate)} instead"
    ]


def describe_frozen_terms(config: RunConfig, model: FlowNetwork) -> dict[str, str]:
    """Return a warning for each term that could only train frozen weights."""
    if config.model.has_frozen_flow:
        return {
            term.name: f"loss term {term.name!r} has no effect, because it trains no head and the flow is "
            "frozen"
            for term in config.loss.terms
            if given_by(config.model.heads).isdisjoint(TERMS[term.name].taught_heads(term))
        }
    return {
        term.name: f"loss term {term.name!r} has no effect, because the features are frozen: to save its "
        f"time, set {option('loss.terms')} without it"
        for term in config.loss.terms
        if TERMS[term.name].acts_on == "features" and has_frozen_features(model, config.data.crop)
    }
