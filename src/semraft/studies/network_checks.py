"""The check of a study's networks, before any of them is trained."""

from collections.abc import Collection, Mapping
from dataclasses import replace

import torch

from semraft.config import DECODERS, RunConfig
from semraft.metrics import OF_HEADS
from semraft.models.custom import CustomNetwork
from semraft.models.weights import build_model
from semraft.plugins.registry import use_plugins
from semraft.studies.study import Study
from semraft.training.checks.decoder_gradient import describe_separate_decoder
from semraft.training.checks.plugin_checks import require_outputs
from semraft.training.head_training import supervised_heads


def check_networks(
    study: Study, variants: Collection[str], copies: Mapping[str, str], is_local: bool
) -> None:
    """Build the network of each variant with its weights and heads, and try one that is not semraft's.

    Args:
        copies: The file to read for each name of weights that has an equal copy.

    Raises:
        ValueError: The first fault, with the name of its variant.
    """
    configs = {name: study.variants[name] for name in variants if name not in study.continuing}
    with use_plugins(study.plugins), torch.random.fork_rng(devices=[]):
        for model_config in dict.fromkeys(config.model for config in configs.values()):
            names = [name for name, config in configs.items() if config.model == model_config]
            name = names[0]
            try:
                weights = copies.get(model_config.weights, model_config.weights)
                model = build_model(replace(model_config, weights=weights), seed=0)
                for name in names:
                    if (flow_loss := configs[name].loss.flow) != "auto" and not model_config.has_frozen_flow:
                        model.use_flow_loss(flow_loss)
                    # A module may work only on the device of its run.
                    on_cpu = is_local and (configs[name].device == "cpu" or not torch.cuda.is_available())
                    if isinstance(model, CustomNetwork) and on_cpu:
                        _try_module(model, configs[name])
                    if _asks_about_decoder(study, name) and (
                        problem := describe_separate_decoder(configs[name], model)
                    ):
                        raise ValueError(problem)
            except (ValueError, OSError) as error:
                raise ValueError(f"variant {name}: {error}") from error


def _asks_about_decoder(study: Study, variant: str) -> bool:
    """Return whether a variant is compared by its flow with one that trains no decoder, or another one."""
    own, reference = (
        (supervised_heads(config).intersection(DECODERS), config.model.decoder_layer)
        for config in (study.variants[variant], study.variants[study.against.get(variant, study.base)])
    )
    return own != reference and study.metric not in OF_HEADS


@torch.no_grad()
def _try_module(model: CustomNetwork, config: RunConfig) -> None:
    """Raise a ValueError if a module fails on a crop, or lacks an output that a loss term reads."""
    images = 255 * torch.rand(2, min(config.optim.batch, 2), 3, *config.data.crop)  # Batch norm needs two.
    require_outputs(model(*images, config.num_updates), model.arch, config)
