"""The checks of a study's networks and their weights, before any of them is trained."""

from collections.abc import Mapping, Sequence
from functools import lru_cache, partial
from pathlib import Path

import torch

from semraft.config import DECODERS, RunConfig, changed
from semraft.metrics import OF_HEADS
from semraft.models.custom import CustomNetwork
from semraft.models.weights import build_model
from semraft.plugins.registry import use_plugins
from semraft.runs.study_layout import START
from semraft.studies.job import Job
from semraft.studies.study import Study
from semraft.training.checks.decoder_gradient import describe_separate_decoder
from semraft.training.checks.plugin_checks import require_outputs
from semraft.training.checks.start_plan import require_fitting_weights
from semraft.training.faults.altered_training import with_alterations
from semraft.training.faults.fault_config import UNSCALED_MASK
from semraft.training.head_training import supervised_heads
from semraft.training.request import RunRequest


def check_networks(study: Study, jobs: Sequence[Job], copies: Mapping[str, str], is_local: bool) -> None:
    """Build the network of each job with its weights, heads and alterations, and try one of other code.

    Args:
        copies: The file to read for each name of weights that has an equal copy.

    Raises:
        ValueError: The first fault, with the name of its variant.
    """
    built = lru_cache(1)(partial(build_model, seed=0))
    with use_plugins(study.plugins), torch.random.fork_rng(devices=[]):
        for name, config in _list_starts(study, jobs, copies):
            try:
                model = built(config.model)
                if config.loss.flow != "auto" and not config.model.has_frozen_flow:
                    model.use_flow_loss(config.loss.flow)
                if config.altered:
                    with_alterations(RunRequest(config, Path()))
                # A module may work only on the device of its run.
                on_cpu = is_local and (config.device == "cpu" or not torch.cuda.is_available())
                if isinstance(model, CustomNetwork) and on_cpu:
                    _try_module(model, config)
                if _asks_about_decoder(study, name) and (problem := describe_separate_decoder(config, model)):
                    raise ValueError(problem)
            except (ValueError, OSError) as error:
                raise ValueError(f"variant {name}: {error}") from error


def check_initial_weights(
    study: Study, jobs: Sequence[Job], begun: Sequence[Job], copies: Mapping[str, str]
) -> None:
    """Refuse weights that contradict the start of a job, unless a run has already begun in the same way."""

    def entry_of(config: RunConfig) -> tuple[str, int, bool]:
        return config.model.weights, config.start_step, UNSCALED_MASK in config.altered

    accepted = {entry_of(config) for _, config in _list_starts(study, begun, copies)}
    with use_plugins(study.plugins):
        for name, config in _list_starts(study, jobs, copies):
            if entry_of(config) not in accepted:
                try:
                    require_fitting_weights(config)
                except ValueError as error:
                    raise ValueError(f"variant {name}: {error}") from error


def _list_starts(study: Study, jobs: Sequence[Job], copies: Mapping[str, str]) -> list[tuple[str, RunConfig]]:
    """Return each variant once for each of its initial weights, except for those of the study's start."""
    starts = dict.fromkeys((job.variant, study.weights_of(job.variant, job.seed)) for job in jobs)
    return [
        (name, changed(study.variants[name], model={"weights": copies.get(weights, weights)}))
        for name, weights in starts
        if weights != START
    ]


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
