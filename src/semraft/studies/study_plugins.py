"""The plugins of a study: they are checked once before any run starts, and passed to every run."""

from dataclasses import replace
from pathlib import Path

from semraft.notices import warn
from semraft.plugins.records import describe_changes, recorded_plugins, require_parts
from semraft.plugins.registry import active_plugins, use_plugins
from semraft.studies.runner import jobs_of
from semraft.studies.study import START, Study


def resolve_plugins(study: Study, folder: Path) -> Study:
    """Add the active plugins to a study's plugins, under names that any process can import.

    A warning is printed for each plugin that has changed since a run in `folder` started.

    Raises:
        ValueError: A plugin is broken, or a variant names a part that no plugin defines.
    """
    with use_plugins(study.plugins):
        for variant, config in study.variants.items():
            try:
                require_parts(config)
            except ValueError as error:
                raise ValueError(f"variant {variant}: {error}") from error
        changes = {
            change
            for job in jobs_of(study, folder)
            for change in describe_changes(study.variants[job.variant], recorded_plugins(job.run))
        }
        for change in sorted(changes):
            warn(change)
        start = study.start and resolve_plugins(study.start, folder / START)
        return replace(study, plugins=tuple(plugin.name for plugin in active_plugins()), start=start)
