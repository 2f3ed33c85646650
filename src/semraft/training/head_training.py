"""What a run needs to know about its heads: which are supervised, and what a step must compute for them."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from statistics import median_high

from semraft.config import DECODERS, Head, RunConfig
from semraft.config.data import AugmentConfig
from semraft.data.derived_occlusion import with_derived_occlusion
from semraft.data.subsets import labeled_only, without_stills
from semraft.losses.terms import TERMS
from semraft.models.decoder import UNetDecoder
from semraft.models.freezing import is_frozen
from semraft.models.heads import given_by
from semraft.models.network import FlowNetwork
from semraft.models.with_heads import NetworkWithHeads
from semraft.sample import DamagedFile, FlowBatch, FlowDataset, spread
from semraft.system.notices import option

MEASURED_FRAMES = 5
"""Number of frames per dataset whose height is read."""
MIN_TEMPORAL_RAMP = 300
"""A new decoder needs about this many steps to learn its classes."""


def supervised_heads(config: RunConfig, weights: Mapping[str, float] | None = None) -> set[Head]:
    """Return the heads that a loss term supervises, during the run or with the weights of one step.

    A consistency loss does not count, because a constant output satisfies it.
    """
    fields: set[str] = set()
    for chosen in config.loss.terms:
        weight = chosen.weight if weights is None else weights[chosen.name]
        if weight != 0 and TERMS[chosen.name].is_supervision:
            fields.update(TERMS[chosen.name].taught_heads(chosen))
    return {head for head in config.model.heads if given_by([head]) & fields}


def taught_fields(config: RunConfig) -> set[str]:
    """Return the fields of a prediction whose heads get a gradient from a loss term."""
    return {field for chosen in config.loss.terms for field in TERMS[chosen.name].taught_heads(chosen)}


def learning_heads(
    config: RunConfig, model: FlowNetwork, weights: Mapping[str, float] | None = None
) -> set[Head]:
    """Return those of the `supervised_heads` that are not frozen."""
    if not isinstance(model, NetworkWithHeads):
        return set()
    return {head for head in supervised_heads(config, weights) if not is_frozen(model._head_module(head))}


def needs_flow(config: RunConfig) -> bool:
    """Return whether a training step must run the flow iterations."""
    is_read = any(TERMS[chosen.name].reads_flow(chosen) for chosen in config.loss.terms)
    return is_read or not config.model.has_frozen_flow


def needs_frame2(config: RunConfig, batch: FlowBatch) -> bool:
    """Return whether a step without flow must segment the second frames too."""
    is_read = any(TERMS[chosen.name].reads_unlabeled_frame2(chosen) for chosen in config.loss.terms)
    return is_read or batch.labels2 is not None


def adapt_to_heads(config: RunConfig, datasets: list[FlowDataset]) -> list[FlowDataset]:
    """Remove the samples that the run cannot learn from, and derive occlusion masks if a term reads them."""
    terms = config.loss.terms
    if any(chosen.name not in TERMS for chosen in terms):
        return datasets  # `check_terms` reports it.
    if supervised_heads(config).isdisjoint(DECODERS):
        datasets = [without_stills(dataset) for dataset in datasets]
    elif config.model.has_frozen_flow and all(
        TERMS[chosen.name].learns_from_labels(chosen) for chosen in terms
    ):
        datasets = [labeled_only(dataset) for dataset in datasets]
    if any("occluded_by_flow" in TERMS[chosen.name].needed_fields(chosen) for chosen in terms):
        datasets = [with_derived_occlusion(dataset) for dataset in datasets]
    return datasets


def check_head_training(config: RunConfig, datasets: Sequence[FlowDataset]) -> None:
    """Raise a ValueError if a run would train nothing, or would change the flow without any motion."""
    frozen = option("model.freeze", "flow")
    stills = [dataset.name for dataset in datasets if any(pair.is_still for pair in dataset.pairs)]
    is_moved = any(config.data.augment_of(name).still_motion_px for name in stills)
    has_only_stills = all(dataset.stills for dataset in datasets)
    if not config.model.has_frozen_flow:
        if has_only_stills or is_moved:
            raise ValueError(
                f"{stills[0]} has still images, which cannot train the flow: pass {frozen} with a decoder, "
                "as the recipes camvid and files-segmentation do"
            )
        return
    if not supervised_heads(config):
        raise ValueError(
            f"{frozen} leaves nothing to train: add a head and its loss, such as "
            f"{option('model.heads', 'segmentation')} with {option('loss.terms', 'segmentation:1')}"
        )
    is_relative = any(term.share is not None or term.schedule == "flow-loss" for term in config.loss.terms)
    if is_relative or config.loss.has_surgery:
        raise ValueError(
            f"with {frozen} there is no flow loss to compare a term with: give each term a fixed weight, "
            f"and remove {option('loss.combine')} and {option('loss.share_cap')}"
        )
    temporal = [chosen.name for chosen in config.loss.terms if TERMS[chosen.name].is_temporal]
    if temporal and has_only_stills and not is_moved:
        raise ValueError(
            f"loss term {temporal[0]!r} needs motion, but {stills[0]} has still images: pass "
            f"{option('data.augment.still_motion_px', 16)}, as the recipe camvid-temporal does"
        )


def head_warnings(config: RunConfig, model: FlowNetwork) -> list[str]:
    """Warn of each new head that the run leaves untrained, or that the temporal loss may collapse."""
    supervised, learning = supervised_heads(config), learning_heads(config, model)
    warnings = [
        f"the head {head} keeps its random weights, because no loss term supervises it: add "
        f"{'occlusion' if 'occlusion' in given_by([head]) else 'segmentation'}:1 to {option('loss.terms')}"
        for head in model.untrained_heads
        if head not in supervised
    ]
    warnings += [
        f"the head {head} keeps its random weights, because it is frozen: pass a run that has trained it as "
        f"{option('model.weights')}"
        for head in model.untrained_heads
        if head in supervised - learning
    ]
    ramps = [chosen.ramp for chosen in config.loss.terms if TERMS[chosen.name].is_temporal]
    is_new = "segmentation" in learning.intersection(model.untrained_heads)
    if is_new and any(ramp < MIN_TEMPORAL_RAMP for ramp in ramps):
        warnings.append(
            "the decoder is new, so the temporal loss may suppress its rare classes: train it without that "
            f"loss first and pass the run as {option('model.weights')}, or give the term ramp=2000"
        )
    return warnings


def record_frame_height(
    models: Sequence[FlowNetwork],
    config: RunConfig,
    datasets: Sequence[FlowDataset],
) -> None:
    """Store the height of the training frames in a decoder, because it expects objects at that scale."""
    if "segmentation" not in learning_heads(config, models[0]):
        return
    heights = []
    for dataset in datasets:
        scale = _find_reduction(config.data.augment_of(dataset.name))
        for index in spread(range(len(dataset)), MEASURED_FRAMES):
            with suppress(DamagedFile):  # The loader reports or skips it.
                heights.append(round(scale * len(dataset[index].image1)))
    for model in models:
        if heights and isinstance(model.decoder, UNetDecoder):
            model.decoder.frame_height.fill_(max(median_high(heights), config.data.crop[0]))


def _find_reduction(augment: AugmentConfig) -> float:
    """Return the largest scale of an augmentation that reduces most frames, and 1 for any other."""
    resizes_most = augment.enabled and augment.scale_probability > 0.5
    return min(2**augment.max_log2_scale, 1.0) if resizes_most else 1.0
