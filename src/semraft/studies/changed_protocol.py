"""The settings in which a request differs from the runs that a study already has."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from pathlib import Path

from semraft.config import load_config
from semraft.config.resumable import protocol_changes, settings_of
from semraft.storage.output_tree import OutputExists
from semraft.studies.job import Job
from semraft.studies.precision import fixes_precision
from semraft.studies.study import Study
from semraft.system.notices import option


def require_same_protocol(folder: Path, changes: Iterable[tuple[str, str]], study: Study) -> None:
    """Raise a ValueError that lists each result of `find_changed_settings` under its first variant."""
    first_variants: dict[str, str] = {}
    for variant, change in changes:
        first_variants.setdefault(change, variant)
    if first_variants:
        groups = groupby(first_variants, key=first_variants.get)
        listed = "; ".join(f"{variant} had {'; '.join(of_variant)}" for variant, of_variant in groups)
        remedy = f"restore these settings ({option('extend')} trains the runs for longer)"
        if set(first_variants.values()) <= study.variants.keys() - {study.base}:
            remedy = "give the changed variant a new name, restore its settings"
        raise OutputExists(
            f"{folder} holds runs with a different protocol ({listed}): {remedy}, choose another "
            f"{option('out')}"
        )


def find_changed_settings(study: Study, jobs: Sequence[Job], prefix: str) -> Iterator[tuple[str, str]]:
    """Yield each changed setting with its stored value, after its variant's name with a `prefix`."""
    from semraft.results.analysis.variants import short_setting  # It imports NumPy.

    for job in jobs:
        if job.variant in study.variants and job.config.exists():
            # Load the stored configuration, so that fields added in later versions get their defaults.
            stored = settings_of(load_config(job.config))
            requested = settings_of(study.job_config(job.variant, job.seed))
            for field in protocol_changes(stored, requested):
                if field != "precision" or fixes_precision(job):
                    before, after = (short_setting(each[field]) or "none" for each in (stored, requested))
                    yield prefix + job.variant, f"{field} {before}, now {after}"
