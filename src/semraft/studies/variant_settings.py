"""The settings of a study's variants, which follow from its file and the options as a single run's do."""

import io
import logging
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, redirect_stderr, suppress
from dataclasses import replace
from pathlib import Path

from semraft.config import RunConfig, changed, load_config
from semraft.config.changes import origin_of
from semraft.config.loss_warmup import without_loss_warmup
from semraft.plugins.other_networks import ITERATIONS, find_own_settings
from semraft.plugins.resolution import resolve_config
from semraft.runs.directory import CONFIG
from semraft.runs.study_layout import RUNS, START, run_name
from semraft.studies.begun_variants import has_begun_at_random
from semraft.studies.stored_study import started_runs, started_variants
from semraft.studies.study import Study, select_variants, with_variants
from semraft.system.notices import logger

type ApplyOptions = Callable[[RunConfig], tuple[RunConfig, set[str]]]
"""Returns a configuration with the options of the command, and the dotted names of these options."""


def configure_study(
    study: Study,
    folder: Path,
    apply_options: ApplyOptions,
    only: Sequence[str],
    is_built_in: bool,
    built_in: Sequence[RunConfig] = (),
    seeds: Sequence[int] = (),
) -> Study:
    """Apply the options to each variant, and derive the settings that the user has not written.

    A variant that is neither selected nor started never raises an error.

    Args:
        built_in: The variants of the built-in studies. They keep their meaning in a file that extends one.
        seeds: The requested seeds. The first one selects the file that `{seed}` in the weights stands for.
    """
    outermost = study
    began_at_random = has_begun_at_random(folder)

    def configure(study: Study, folder: Path, used: Collection[str]) -> Study:
        variants = dict(study.variants)
        innermost = study.with_starts[-1]
        is_shared_start = innermost is not outermost and len(innermost.seeds) == 1
        seed, *_ = innermost.seeds if is_shared_start else seeds or study.seeds
        for name in sorted(variants, key=lambda name: name not in used):  # Some notices come only once.
            with _reporting(name) if name in used else _ignoring():
                variants[name], stated = apply_options(study.variants[name])
                is_shipped = is_built_in or any(study.variants[name] is config for config in built_in)
                base, config, kept = _split_variant(study, name, variants[name], stated, is_shipped)
                begun = _begun_config(folder, name)
                resolved = resolve_config(
                    base, replace(config, seed=seed), kept, False, began_at_random, begun
                )
                variants[name] = replace(resolved, seed=config.seed)
        start = study.start and configure(study.start, folder / START, study.start.variants)
        return with_variants(study, variants, start, ignored=variants.keys() - used)

    return configure(study, folder, select_variants(study, only) | started_variants(folder))


def skip_loss_warmup(study: Study, folder: Path) -> Study:
    """Let the terms of every variant act from the first step."""
    variants = {}
    for name, config in study.variants.items():
        # Up to release 0.23.0, the option measured a share in the first steps. Such a variant stays as it is.
        earlier = without_loss_warmup(config, measure_after=0)
        begun = _begun_config(folder, name) if name in started_variants(folder) else None
        variants[name] = (
            earlier if begun and begun.loss.terms == earlier.loss.terms else without_loss_warmup(config)
        )
    start = study.start and skip_loss_warmup(study.start, folder / START)
    return with_variants(study, variants, start, study._ignored)


def _split_variant(
    study: Study, name: str, config: RunConfig, stated: set[str], is_built_in: bool
) -> tuple[RunConfig, RunConfig, set[str]]:
    """Return what a variant began as, what the user has made of it, and the fields that must be kept.

    Args:
        config: The variant with the options, whose fields are `stated`.
    """
    variant = study.variants[name]
    siblings = [other for other in study.variants.values() if other.model == variant.model]
    if len({(other.num_updates, other.validation_updates) for other in siblings}) > 1:
        stated = {*stated, *ITERATIONS}  # The study compares them.
    if is_built_in:
        return variant, config, stated
    if study.start and config.model.weights == START:
        start = study.start.variants[study.start.base]
        if "model.weights" in origin_of(start)[1] and start.model.weights not in ("", START):
            config = changed(config, model={"weights": start.model.weights})  # They determine the network.
    base, written = origin_of(variant, stated)
    if config.model.weights == START:
        base = changed(base, model={"weights": START})
    return base, config, written | find_own_settings(base)


def _begun_config(folder: Path, name: str) -> RunConfig | None:
    """Return the configuration of one of a variant's runs, or else of any other run of the study."""
    runs = sorted(started_runs(folder), key=lambda run: run[0] != name)
    for variant, seed in runs:
        with suppress(OSError, ValueError):  # The study reports a damaged run later.
            return load_config(folder / RUNS / run_name(variant, seed) / CONFIG)
    return None


@contextmanager
def _reporting(name: str) -> Iterator[None]:
    """Let each notice begin with the name of a variant."""

    def add_name(record: logging.LogRecord) -> bool:
        record.msg = f"{name}: {record.msg}"
        return True

    with _filtering(add_name):
        yield


@contextmanager
def _ignoring() -> Iterator[None]:
    """Drop the notices and the errors of a variant. The parser of the options prints its own and exits."""
    with (
        _filtering(lambda _: False),
        redirect_stderr(io.StringIO()),
        suppress(ValueError, OSError, SystemExit),
    ):
        yield


@contextmanager
def _filtering(keeps: Callable[[logging.LogRecord], bool]) -> Iterator[None]:
    logger.addFilter(keeps)
    try:
        yield
    finally:
        logger.removeFilter(keeps)
