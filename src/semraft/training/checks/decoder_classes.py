"""The choice of the classes that a run's decoder learns, and the messages that explain it."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

import torch

from semraft.config import DECODERS, RunConfig
from semraft.data.augment import is_mirrored
from semraft.data.checks.ignored_pixels import count_labeled, ignored_warning
from semraft.data.labels.sides import describe_unpaired, mirrored_ids, without_partner
from semraft.losses.auxiliary_term import DECODED
from semraft.losses.terms import TERMS
from semraft.models.class_outputs import Decoder
from semraft.models.freezing import is_frozen
from semraft.ops.class_lists import (
    COMMON_LIST,
    background_of,
    has_own_classes,
    join_lists,
    missing_from,
    quote_names,
    training_lookup,
)
from semraft.sample import IGNORE_LABEL, ClassList, DamagedFile, FlowDataset, OwnTable, spread
from semraft.system.notices import inform, option, warn
from semraft.training.adamw import AdamW
from semraft.training.checks.weighted_classes import named_classes, require_kept_classes
from semraft.training.head_training import supervised_heads
from semraft.training.state import TrainingState

MEASURED_LABELS = 20
"""Number of samples per dataset whose ignored pixels are counted."""


def settle_classes(
    state: TrainingState, config: RunConfig, datasets: list[FlowDataset], resume: bool, reports: bool
) -> list[FlowDataset]:
    """Give the decoder its classes, and return the datasets with these classes as their target.

    A resumed decoder keeps its ids, and gains the classes that were added to the data.

    Raises:
        ValueError: Native classes are requested, but there are none, or too many, or no decoder learns them.
    """
    before = state.model.class_list
    if not _trains_decoder(config):
        if config.data.classes == "native":
            raise ValueError(
                f"{option('data.classes', 'native')} needs a decoder that is trained: add "
                f"{option('model.heads', 'segmentation')} and {option('loss.terms', 'segmentation:1')}"
            )
        datasets = _keep_own_classes(config, datasets)
        is_decoded = any(term.labels == "decoder" for term in config.loss.terms)
        require_kept_classes(config, before if is_decoded else datasets[0].target_classes)
        if named_classes(config.loss) and datasets[0].target_classes:
            return _keep_sides(config, datasets, reports and not resume)
        return datasets
    classes = _choose_classes(config, datasets, before)
    assert isinstance(state.model.decoder, Decoder)
    is_new = not resume and not set(DECODERS).isdisjoint(state.model.untrained_heads)
    if not is_new and any(map(is_frozen, state.model.decoder.output_layers())):
        if classes != before and config.data.classes != "auto" and not resume:
            raise ValueError(
                f"{option('data.classes', config.data.classes)} would change the outputs of the frozen "
                f"decoder: omit it, or remove the decoder from {option('model.freeze')}"
            )
        classes = before
    elif resume:
        classes = before if COMMON_LIST in (before, classes) else join_lists([before, classes])
    require_kept_classes(config, classes)
    for model in (state.model, state.scored):
        assert isinstance(model.decoder, Decoder)
        model.decoder.set_classes(classes, config.seed)
    _extend_moments(state.optimizer)
    if reports:
        _report(classes, datasets)
    if classes == COMMON_LIST:
        return datasets
    datasets = [replace(dataset, target_classes=classes) for dataset in datasets]
    return _keep_sides(config, datasets, reports and not resume)


def _keep_sides(config: RunConfig, datasets: list[FlowDataset], reports: bool) -> list[FlowDataset]:
    """Keep a class such as `left lane` on its side in mirrored crops."""
    datasets = [replace(dataset, mirrored_ids=mirrored_ids(dataset.classes)) for dataset in datasets]
    for dataset in datasets:
        if reports and dataset.mirrored_ids and is_mirrored(config.data.augment_of(dataset.name)):
            sided = (dataset.classes[old] for old, new in enumerate(dataset.mirrored_ids) if new != old)
            inform(f"{dataset.name}: a mirrored crop exchanges left and right in {quote_names(sided)}")
    return datasets


def _keep_own_classes(config: RunConfig, datasets: list[FlowDataset]) -> list[FlowDataset]:
    """Let the flow's terms see the classes that have no common class or that they name, without a decoder."""
    is_named = named_classes(config.loss) is not None
    class_lists = [
        dataset.classes
        for dataset in datasets
        if has_own_classes(dataset.classes) or (is_named and dataset.classes)
    ]
    terms = [TERMS[chosen.name] for chosen in config.loss.terms]
    # Such a term would take these ids for the outputs of the decoder.
    scores_decoder = any(term.is_supervision and set(DECODED) & set(term.heads) for term in terms)
    if not class_lists or scores_decoder or config.data.classes == "common":
        return datasets
    classes = join_lists(class_lists)
    return [replace(dataset, target_classes=classes) for dataset in datasets]


def _trains_decoder(config: RunConfig) -> bool:
    return not supervised_heads(config).isdisjoint(DECODERS)


def _choose_classes(config: RunConfig, datasets: Sequence[FlowDataset], initial: ClassList) -> ClassList:
    lists = [dataset.classes for dataset in datasets if dataset.classes]
    if config.data.classes == "common":
        return COMMON_LIST
    if config.data.classes == "native":
        if not lists:
            raise ValueError(
                f"{option('data.classes', 'native')}: {' and '.join(config.data.training_sets)} has only the "
                "common classes; omit the option, or if the data is a pack, pack it again"
            )
        return join_lists(lists)
    if custom_lists := list(filter(has_own_classes, lists)):
        return join_lists(custom_lists)
    return initial if any(not missing_from(initial, classes) for classes in lists) else COMMON_LIST


def _extend_moments(optimizer: AdamW) -> None:
    """Give the outputs that a resumed decoder has gained the mean moments of the other outputs."""
    for parameter, moments in optimizer.state.items():
        for name, values in moments.items():
            if values.ndim and (added := len(parameter) - len(values)):
                moments[name] = torch.cat([values, *[values.mean(dim=0, keepdim=True)] * added])


def _report(classes: ClassList, datasets: Sequence[FlowDataset]) -> None:
    if classes != COMMON_LIST:
        inform(f"the decoder learns {len(classes)} classes: {quote_names(classes)}")
    elif any(
        isinstance(dataset.label_table, OwnTable) and missing_from(classes, dataset.classes)
        for dataset in datasets
    ):
        inform(
            f"the decoder learns the {len(classes)} common classes: a run with "
            f"{option('data.classes', 'native')} learns those of classes.csv"
        )
    for dataset in datasets:
        for line in _describe_conversion(dataset.classes or COMMON_LIST, classes):
            warn(f"{dataset.name}: {line}")


def _describe_conversion(source: ClassList, target: ClassList) -> Iterator[str]:
    """Describe where the labels of a dataset do not mean the same as the classes of the decoder."""
    if target == COMMON_LIST:
        if ignored := [entry for entry in source if entry.common is None]:
            yield f"{quote_names(ignored)} have no common class, so their pixels will get other classes"
        return
    lookup = training_lookup(source, target)
    others = missing_from(target, source)
    for number in sorted({int(lookup[source.index(entry)]) for entry in others}):
        names = quote_names(entry for entry in others if lookup[source.index(entry)] == number)
        treatment = "ignores" if number == IGNORE_LABEL else f"learns {target[number].name!r} from"
        yield f"the decoder {treatment} the pixels of {names}"
    unlabeled = [entry for number, entry in enumerate(target) if number not in lookup]
    if unlabeled:
        kind = "other classes" if background_of(source) is None else "background"
        yield f"the labels lack {quote_names(unlabeled)}, so any such pixels are learned as {kind}"


def label_warnings(config: RunConfig, datasets: Sequence[FlowDataset]) -> Iterator[str]:
    """Warn of each dataset that is not mirrored, or that gives the run's decoder few labeled pixels."""
    for dataset in datasets:
        if dataset.name in config.data.pictures_only:
            continue
        if dataset.mirrored_ids is None and is_mirrored(config.data.augment_of(dataset.name)):
            yield f"{dataset.name}: {describe_unpaired(without_partner(dataset.classes))}"
        if not _trains_decoder(config):
            continue
        indices = [index for index, pair in enumerate(dataset.pairs) if "labels1" in dataset.roles_of(pair)]
        counts = []
        for index in spread(indices, MEASURED_LABELS):
            with suppress(DamagedFile):  # The loader reports or skips it.
                counts.append(count_labeled(dataset[index], ["labels1"]))
        if warning := ignored_warning(counts):
            yield f"{dataset.name} {dataset.split}: {warning}"
