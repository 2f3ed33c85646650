"""The settings with which an earlier release began a run or a study, for the commands that continue it."""

import fnmatch
from dataclasses import replace
from pathlib import Path

from semraft.analysis.study_file import read_study
from semraft.config import RunConfig, changed
from semraft.notices import warn
from semraft.plugins.other_networks import without_feature_terms
from semraft.plugins.registry import defines_network
from semraft.studies.study import START, Study, load_stored_study, started_variants


def as_begun(wanted: RunConfig, stored: RunConfig) -> RunConfig:
    """Return the configuration that the options of `wanted` gave when the run `stored` began.

    Up to 0.7.0, a plugin's RAFT lost the recipe's terms on the features, and a plugin's pretrained network
    was trained like a random one.
    """
    arch = stored.model.arch
    if wanted.model.arch != arch or not defines_network(arch):
        return wanted
    if wanted.model.has_plugin_weights and not stored.model.weights:
        warn(f"{arch} continues as it began, with the batch norm and the weight average of a random network")
        wanted = replace(wanted, model=replace(wanted.model, weights=""))
    if wanted.loss.terms != stored.loss.terms == without_feature_terms(wanted.loss.terms):
        warn(f"{arch} continues as it began, without the recipe's loss terms on the features")
        wanted = changed(wanted, loss={"terms": stored.loss.terms})
    return wanted


def study_as_begun(study: Study, folder: Path) -> Study:
    """Apply `as_begun` to the variants of a study that has runs in `folder`, and to those of its start."""
    start = study.start and study_as_begun(study.start, folder / START)
    stored = load_stored_study(folder).variants if started_variants(folder) else {}
    variants = {
        name: as_begun(config, stored[name]) if name in stored else config
        for name, config in study.variants.items()
    }
    return replace(study, variants=variants, start=start)


def with_begun_variants(study: Study, folder: Path, only: str) -> Study:
    """Return a built-in study as the version that began it defined it, if that version had other variants.

    Resuming therefore never starts days of training for a new variant, unless `only` asks for that variant.
    """
    stored = read_study(folder)
    begun = set(stored["variants"])
    asks_for_more = only and not all(fnmatch.filter(begun, pattern) for pattern in only.split(","))
    if stored["name"] != study.name or begun == set(study.variants) or asks_for_more:
        return study
    added = ", ".join(name for name in study.variants if name not in begun)
    without = f" without {added}" if added else ""
    warn(f"{folder} holds an earlier version of the study {study.name}, which is continued{without}")
    return replace(
        load_stored_study(folder),
        optional=tuple(name for name in study.optional if name in begun),
        next_command=study.next_command,
        superseded_by=study.superseded_by,
    )
