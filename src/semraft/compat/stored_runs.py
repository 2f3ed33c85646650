"""The settings with which an earlier release began a run or a study, for the commands that continue it."""

import fnmatch
from dataclasses import replace
from pathlib import Path

from semraft.config import RunConfig, changed
from semraft.notices import warn
from semraft.plugins.other_networks import without_feature_terms
from semraft.plugins.registry import defines_network
from semraft.results.analysis.study_file import STUDY, read_study
from semraft.studies.folder import load_stored_study, started_variants
from semraft.studies.study import START, Study
from semraft.training.release import rules_of_study


def as_begun(wanted: RunConfig, stored: RunConfig) -> RunConfig:
    """Return the configuration that the options of `wanted` gave when the run `stored` began.

    Up to 0.7.0, a plugin's RAFT lost the recipe's terms on the features, and a plugin's pretrained network
    was trained like a random one. Release 0.8.0 took some random networks for pretrained ones.
    """
    arch = stored.model.arch
    if wanted.model.arch != arch or not defines_network(arch):
        return wanted
    if wanted.model.has_plugin_weights and not stored.model.weights:
        warn(f"{arch} continues as it began, with the batch norm and the weight average of a random network")
        wanted = replace(wanted, model=replace(wanted.model, weights=""))
    if stored.model.has_plugin_weights and not wanted.model.weights:
        warn(f"{arch} continues as it began, as a pretrained network")
        wanted = changed(wanted, model={"weights": stored.model.weights})
    if wanted.loss.terms != stored.loss.terms == without_feature_terms(wanted.loss.terms):
        warn(f"{arch} continues as it began, without the recipe's loss terms on the features")
        wanted = changed(wanted, loss={"terms": stored.loss.terms})
    return wanted


def study_as_begun(study: Study, folder: Path) -> Study:
    """Apply `as_begun` to a study and its start. A variant without a run follows those that have one."""
    start = study.start and study_as_begun(study.start, folder / START)
    started = started_variants(folder) & study.variants.keys()
    stored = load_stored_study(folder).variants if started and (folder / STUDY).exists() else {}
    begun = {name: as_begun(study.variants[name], stored[name]) for name in stored if name in started}
    ignores_plugin_weights = rules_of_study(folder).ignores_plugin_weights
    variants = {}
    for name, config in study.variants.items():
        for other, actual in begun.items():
            asked = study.variants[other]
            if asked.model.arch != config.model.arch:
                continue
            if asked.model.weights == config.model.weights:
                config = changed(config, model={"weights": actual.model.weights})
            if asked.loss.terms != actual.loss.terms:
                config = changed(config, loss={"terms": without_feature_terms(config.loss.terms)})
        if ignores_plugin_weights and config.model.has_plugin_weights:
            config = changed(config, model={"weights": ""})
        variants[name] = begun.get(name, config)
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
