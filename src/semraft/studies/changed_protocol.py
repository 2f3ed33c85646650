"""The settings in which a request differs from the runs that a study already has."""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from semraft.config import load_config
from semraft.config.resumable import protocol_changes, settings_of
from semraft.storage.output_tree import OutputExists
from semraft.studies.job import Job
from semraft.studies.precision import fixes_precision
from semraft.studies.study import Study
from semraft.system.notices import option


class StartedVariant(NamedTuple):
    """The stored and the requested settings of a variant that has a run."""

    name: str
    stored: Mapping[str, Any]
    requested: Mapping[str, Any]
    changed_fields: Sequence[str]


def compare_started(study: Study, jobs: Sequence[Job], prefix: str = "") -> Iterator[StartedVariant]:
    """Yield the settings of each job whose variant is still in the study. `prefix` precedes the names."""
    requested = {name: settings_of(config) for name, config in study.variants.items()}
    for job in jobs:
        if job.variant in requested and job.config.exists():
            # Load the stored configuration, so that fields added in later versions get their defaults.
            stored = settings_of(load_config(job.config))
            fields = protocol_changes(stored, requested[job.variant])
            fields = [field for field in fields if field != "precision" or fixes_precision(job)]
            yield StartedVariant(prefix + job.variant, stored, requested[job.variant], fields)


def require_same_protocol(folder: Path, variants: Sequence[StartedVariant]) -> None:
    """Raise a ValueError that lists every changed setting with its stored value."""
    if changes := _list_changes(variants):
        raise OutputExists(
            f"{folder} holds runs with a different protocol ({changes}): restore these settings "
            f"({option('extend')} trains the runs for longer), choose another {option('out')}"
        )


def _list_changes(variants: Sequence[StartedVariant]) -> str:
    """List each distinct change under the first variant that has it."""
    from semraft.results.analysis.variants import short_setting  # It imports NumPy.

    first_variants: dict[str, str] = {}
    for name, stored, requested, fields in variants:
        for field in fields:
            before, after = (short_setting(settings[field]) or "none" for settings in (stored, requested))
            first_variants.setdefault(f"{field} {before}, now {after}", name)
    return "; ".join(
        f"{name} had " + "; ".join(change for change, first in first_variants.items() if first == name)
        for name in dict.fromkeys(first_variants.values())
    )
