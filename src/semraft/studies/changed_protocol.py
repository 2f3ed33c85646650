"""The settings in which a request differs from the runs that a study already has, and how to restore them."""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from semraft.config import load_config
from semraft.config.resumable import protocol_changes
from semraft.runs.study_layout import START
from semraft.storage.output_tree import OutputExists
from semraft.studies.job import Job
from semraft.studies.precision import fixes_precision
from semraft.studies.study import Study, settings_of
from semraft.system import notices
from semraft.system.notices import flag_of, option
from semraft.system.quoting import shell_command

STEPS = "optim.steps"
VALIDATION_DATA = ("data.validation", "data.validation_pairs")


class StartedVariant(NamedTuple):
    """The stored and the requested settings of a variant that has a run."""

    name: str
    stored: Mapping[str, Any]
    requested: Mapping[str, Any]
    changed_fields: Sequence[str]
    distinguishing_fields: Sequence[str]
    """The fields in which the variants of its study differ, so that no option may set them."""


def compare_started(study: Study, jobs: Sequence[Job], prefix: str = "") -> Iterator[StartedVariant]:
    """Yield the settings of each job whose variant is still in the study. `prefix` precedes the names."""
    requested = {name: settings_of(config) for name, config in study.variants.items()}
    of_base = requested[study.base]
    distinguishing = [
        field
        for field in of_base
        if any(settings[field] != of_base[field] for settings in requested.values())
    ]
    for job in jobs:
        if job.variant in requested and job.config.exists():
            # Load the stored configuration, so that fields added in later versions get their defaults.
            stored = settings_of(load_config(job.config))
            fields = protocol_changes(stored, requested[job.variant])
            fields = [field for field in fields if field != "precision" or fixes_precision(job)]
            yield StartedVariant(prefix + job.variant, stored, requested[job.variant], fields, distinguishing)


def require_same_protocol(folder: Path, variants: Sequence[StartedVariant], added_steps: int) -> None:
    """Raise a ValueError that lists every changed setting, with the ways to get what the user wants.

    Args:
        added_steps: The steps by which the study has been extended.
    """
    fields = list(dict.fromkeys(field for variant in variants for field in variant.changed_fields))
    if not fields:
        return
    options = {field: _restoring_option(field, variants) for field in fields}
    remedy = f"restore the setting{'s' if len(fields) > 1 else ''}"
    if restoring := " ".join(filter(None, options.values())):
        others = [field for field in fields if not options[field]]
        remedy = f"restore {', '.join(others)} and pass {restoring}" if others else f"pass {restoring}"
    further_steps = {
        variant.requested[STEPS] - variant.stored[STEPS]
        for variant in variants
        if not variant.name.startswith(f"{START}/")  # An extension leaves the start as it is.
    }
    if STEPS in fields and len(further_steps) == 1 and (steps := further_steps.pop()) >= max(1, added_steps):
        remedy += f" (and {option('extend', steps)} to train longer)"
    if set(fields) & set(VALIDATION_DATA):
        remedy += f" (`{shell_command('semraft', 'evaluate', folder)}` scores the runs on other data)"
    raise OutputExists(
        f"{folder} holds runs with a different protocol ({_list_changes(variants)}): {remedy}, choose "
        f"another {option('out')}"
    )


def _list_changes(variants: Sequence[StartedVariant]) -> str:
    """List each distinct change under the first variant that has it."""
    from semraft.results.analysis.variants import short_setting  # It imports NumPy.

    first_variants: dict[str, str] = {}
    for name, stored, requested, fields, _ in variants:
        for field in fields:
            before, after = (short_setting(settings[field]) or "none" for settings in (stored, requested))
            first_variants.setdefault(f"{field} {before}, now {after}", name)
    return "; ".join(
        f"{name} had " + "; ".join(change for change, first in first_variants.items() if first == name)
        for name in dict.fromkeys(first_variants.values())
    )


def _restoring_option(field: str, variants: Sequence[StartedVariant]) -> str:
    """Return the option that restores a field in all variants, or "" if they need different values."""
    from semraft.results.analysis.variants import short_setting

    # The weights of a variant that continues the start are set through the start.
    affected = [variant for variant in variants if (field, variant.stored[field]) != ("model.weights", START)]
    values = [variant.stored[field] for variant in affected]
    is_shared = all(value == values[0] for value in values)
    if not values or not is_shared or any(field in variant.distinguishing_fields for variant in affected):
        return ""
    value = values[0]
    if not notices.is_command_line:
        return f"{field}={value!r}"
    if isinstance(value, bool):
        group, dot, name = field.rpartition(".")
        return flag_of(field if value else f"{group}{dot}no_{name}")
    if value is None:
        return f"{flag_of(field)} None"
    # Only the learning-rate restarts are lists of lists, whose numbers the parser takes in one row.
    entries = value if isinstance(value, list) else [value]
    parts = [part for entry in entries for part in (entry if isinstance(entry, list) else [entry])]
    return shell_command(flag_of(field), *map(short_setting, parts))
