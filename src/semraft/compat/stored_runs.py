"""The settings with which an earlier release began a run or a study, for the commands that continue it."""

import fnmatch
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from semraft.config import RunConfig, changed, term_text
from semraft.plugins.loading import registries
from semraft.plugins.other_networks import GRADIENT_SCALES, without_feature_terms
from semraft.plugins.registry import defines_network
from semraft.results.analysis.study_file import STUDY, read_study
from semraft.studies.folder import load_stored_study, started_variants
from semraft.studies.study import START, OptionalReferences, Study, with_seeds
from semraft.system.notices import warn
from semraft.training.records.release import ReleaseRules, rules_of_study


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


def with_begun_weighting(wanted: RunConfig, stored: RunConfig, rules: ReleaseRules) -> RunConfig:
    """Return `wanted` with the weights that the release of `stored` gave a plugin's weighted flow losses."""
    scaled = _scale_weighting(wanted)
    if rules.scales_plugin_weighting and wanted.loss.terms != stored.loss.terms == scaled.loss.terms:
        terms = " + ".join(map(term_text, scaled.loss.terms))
        warn(f"{wanted.model.arch} continues as release {rules.release} began it, with {terms}")
        return scaled
    return wanted


def _scale_weighting(config: RunConfig) -> RunConfig:
    """Scale a plugin's weighted flow losses like other terms after a change to this flow loss."""
    if config.loss.flow == "auto":  # Such a change names the flow loss.
        return config
    before = GRADIENT_SCALES["laplace-mixture" if config.loss.flow == "l1" else "l1"]
    factor = GRADIENT_SCALES[config.loss.flow] / before
    names = {name for name, term in registries()["TERMS"].items() if term.weights_flow_loss} - {
        "class-weight"
    }
    terms = tuple(
        replace(term, weight=factor * term.weight) if term.name in names and term.share is None else term
        for term in config.loss.terms
    )
    return changed(config, loss={"terms": terms})


def _with_begun_weightings(study: Study, stored: Mapping[str, RunConfig], rules: ReleaseRules) -> Study:
    """Apply `with_begun_weighting` to a study. An added variant follows the stored ones."""
    variants = dict(study.variants)
    for name in filter(stored.__contains__, variants):
        variants[name] = with_begun_weighting(variants[name], stored[name], rules)
    if variants != study.variants:
        variants |= {name: _scale_weighting(variants[name]) for name in variants.keys() - stored.keys()}
    return replace(study, variants=variants)


def study_as_begun(study: Study, folder: Path) -> Study:
    """Apply `as_begun` to a study and its start. A variant without a run follows those that have one."""
    start = study.start and study_as_begun(study.start, folder / START)
    started = started_variants(folder) & study.variants.keys()
    stored = load_stored_study(folder).variants if started and (folder / STUDY).exists() else {}
    rules = rules_of_study(folder)
    study = _with_begun_weightings(study, stored, rules)
    begun = {name: as_begun(study.variants[name], stored[name]) for name in stored if name in started}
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
        if rules.ignores_plugin_weights and config.model.has_plugin_weights:
            config = changed(config, model={"weights": ""})
        variants[name] = begun.get(name, config)
    return replace(study, variants=variants, start=start)


def with_begun_variants(study: Study, folder: Path, only: str) -> Study:
    """Return a built-in study with the variants and the comparisons of the version that began it.

    Resuming therefore never starts days of training for a new variant, unless `only` asks for that variant.
    """
    stored = read_study(folder)
    begun = set(stored["variants"])
    asks_for_more = only and not all(fnmatch.filter(begun, pattern) for pattern in only.split(","))
    if stored["name"] != study.name:
        return study
    if begun == set(study.variants) or asks_for_more:
        of_added = {name: reference for name, reference in study.against.items() if name not in begun}
        merged = replace(study, against=OptionalReferences(stored["against"] | of_added))
        is_optional = isinstance(study.against, OptionalReferences)
        return merged if is_optional else replace(merged, against=dict(merged.against))
    added = ", ".join(name for name in study.variants if name not in begun)
    without = f" without {added}" if added else ""
    warn(f"{folder} holds an earlier version of the study {study.name}, which is continued{without}")
    earlier = load_stored_study(folder)
    if study.start and earlier.start and len(study.start.seeds) > 1:
        # A start that has had one seed so far must not be taken for a start that all seeds share.
        seeds = dict.fromkeys((*earlier.start.seeds, *study.start.seeds))
        earlier = replace(earlier, start=with_seeds(earlier.start, list(seeds)))
    return replace(
        earlier,
        optional=tuple(name for name in study.optional if name in begun),
        next_command=study.next_command,
        superseded_by=study.superseded_by,
    )
