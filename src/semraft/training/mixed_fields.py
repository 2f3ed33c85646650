"""The completion of a mixture in which only some datasets have a field, which the loader would drop."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from semraft.config import RunConfig
from semraft.data.datasets.pairs import UNKNOWN, placeholders
from semraft.losses.terms import TERMS, suggest_option
from semraft.sample import FlowDataset, FlowSample, required
from semraft.sample.samples import CLASS_FIELDS
from semraft.system.notices import warn


def complete_mixture(config: RunConfig, datasets: list[FlowDataset]) -> list[FlowDataset]:
    """Let the losses read the fields that only some of the datasets have.

    If any dataset has the labels of a term, the pixels of the others count as unlabeled. The visible pixels
    may be given by `occluded1` in one dataset and by `valid_noc` in another.
    """
    added: dict[str, set[str]] = {dataset.name: set() for dataset in datasets}
    annotated = [dataset for dataset in datasets if dataset.name not in config.data.pictures_only]
    for chosen in config.loss.terms:
        term = TERMS.get(chosen.name)  # `check_terms` reports an unknown term, and what cannot be filled.
        if term is None:
            continue
        needed = set(term.needed_fields(chosen))
        labeled = [dataset.name for dataset in annotated if needed <= dataset.provides]
        for dataset in datasets if labeled else ():
            missing = needed - dataset.provides
            if missing and missing <= UNKNOWN.keys():
                added[dataset.name] |= missing
                remedy = suggest_option(term, chosen, dataset.provides)
                warn(
                    f"dataset {dataset.name!r} has no {' and '.join(sorted(missing))}, so loss term "
                    f"{chosen.name!r} gets them only from {', '.join(labeled)} and treats the other pairs as "
                    f"unlabeled: to include these, {remedy and f'{remedy}or '}add the files"
                )
    if config.loss.occluded == "leave-out" and any(
        "occluded1" not in dataset.provides for dataset in datasets
    ):
        for dataset in datasets:
            if "occluded1" in dataset.provides and "valid_noc" not in dataset.provides:
                added[dataset.name].add("valid_noc")
    return [_with_fields(dataset, added[dataset.name]) for dataset in datasets]


def _with_fields(dataset: FlowDataset, fields: set[str]) -> FlowDataset:
    if not fields:
        return dataset
    return replace(dataset, hide=partial(_fill, fields, dataset.hide), provides=dataset.provides | fields)


def _fill(
    fields: set[str], hide: Callable[[FlowSample], FlowSample] | None, sample: FlowSample
) -> FlowSample:
    sample = hide(sample) if hide else sample
    filled = placeholders(fields, sample.valid.shape)
    # The labels of a half-unpacked archive must not reach the run through their class ids.
    filled |= {ids: None for labels, ids in CLASS_FIELDS.items() if labels in fields}
    if "valid_noc" in fields:
        filled["valid_noc"] = sample.valid & ~required(sample.occluded1)
    return replace(sample, **filled)
