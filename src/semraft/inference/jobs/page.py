"""Put the page of a finished drive into the output folder, together with the video that it plays."""

import shutil
from dataclasses import replace
from pathlib import Path

from semraft.config.formats import FORMATS
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.clips import Clip
from semraft.inference.jobs.job_folder import JobFolder
from semraft.inference.jobs.resume import Progress, Workspace
from semraft.inference.objects.sources import ObjectSource
from semraft.inference.writers.drive_page import PageFacts
from semraft.inference.writers.drive_video import read_page_video
from semraft.inference.writers.logbook import LOG, write_page
from semraft.sample import required
from semraft.storage.atomic import errors_with_path
from semraft.storage.checksums import is_whole
from semraft.storage.pages.places import hide_places
from semraft.system.notices import switch, warn

PLAYABLE = (".mp4", ".webm")
"""The formats of an overlay that browsers play."""


def _played_overlay(options: JobOptions) -> Path | None:
    overlay = options.overlay
    return overlay if "report" in options.formats and overlay and overlay.suffix.lower() in PLAYABLE else None


def copies_overlay(options: JobOptions) -> bool:
    """Return whether the page needs a copy of the overlay, which lies outside the output folder.

    The viewer serves no other folder, and a link to one would break when the results are moved.
    """
    overlay = _played_overlay(options)
    return overlay is not None and not overlay.resolve().is_relative_to(options.home.resolve())


def name_video(clip: Clip, options: JobOptions) -> str:
    """Return the file in the output folder that the page plays, or "" if it plays none."""
    if (overlay := _played_overlay(options)) is None:
        return ""
    if copies_overlay(options):
        return f"{clip.name}_report{overlay.suffix.lower()}"
    return overlay.resolve().relative_to(options.home.resolve()).as_posix()


def lacks_video(clip: Clip, options: JobOptions, progress: Progress) -> bool:
    """Return whether the page of a finished job does not play the requested overlay."""
    file = name_video(clip, options)
    return bool(file) and not (file == progress.page_video and is_whole(options.home / file))


def publish_page(
    clip: Clip,
    options: JobOptions,
    folder: JobFolder,
    workspace: Workspace,
    progress: Progress,
    source: ObjectSource | None,
) -> Progress:
    """Write the page after the overlay, and return the progress with it."""
    page = f"{clip.name}{FORMATS['report'].ending}"
    if page in progress.table_bytes and not folder.overwrite and (obstacle := folder.describe_obstacle(page)):
        warn(f"{folder.path / page} {obstacle}, so it stays: {switch('overwrite')} lets it play the overlay")
        return progress
    video = name_video(clip, options)
    if copies_overlay(options):
        with errors_with_path(folder.path / video):
            shutil.copyfile(required(options.overlay), workspace.stage(video))
        folder.move_in(workspace.stage(video), video, None)
    paths = [*clip.inputs, Path(options.objects)]
    left_out = required(progress.report)["left_out"]
    facts = PageFacts(
        notes=[f"Parts of the input were left out, such as {_hide(part, paths)}" for part in left_out[:1]],
        objects=_hide(source.description, paths) if source else "",
        known_speed=options.known_speed,
        video=read_page_video(folder.path / video, folder.path / page) if video else None,
        tables=[Path(file).name for file in progress.table_bytes if file != page],
    )
    staged = workspace.stage(page)
    write_page(staged, clip.title, workspace.path / LOG, required(progress.logbook), facts)
    sizes = progress.table_bytes | {page: staged.stat().st_size}
    folder.move_in(staged, page, 0, is_table=True)
    return replace(progress, table_bytes=sizes, page_video=video)


def _hide(text: str, paths: list[Path]) -> str:
    """Reduce the known paths in a text to their names, whatever characters they have, and hide all others."""
    for path in (path for path in paths if len(path.parts) > 1):
        text = text.replace(str(path), path.name)
    return str(hide_places(text))
