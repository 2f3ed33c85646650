"""Draw the overlay and the color images of a job again, from the flow that it has stored."""

import json
import math
from collections.abc import Iterable, Iterator
from dataclasses import replace

import msgspec
import numpy as np

from semraft.config.formats import FORMATS
from semraft.data.files.formats import read_flow
from semraft.data.files.masks import read_mask
from semraft.data.files.pictures import read_ids
from semraft.data.frames import FramePair
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.publisher import Publisher
from semraft.inference.jobs.resume import MARKS, SETTINGS, Progress, Workspace
from semraft.inference.writers.flow_picture import Marks
from semraft.inference.writers.outputs import PairOutput, write_files
from semraft.inference.writers.overlay import part_path, times_path
from semraft.inference.writers.overlay_layout import Layout
from semraft.sample import ClassList, Estimate, required
from semraft.storage.hashes import digest_files
from semraft.system.files import remove_file


def find_stale_drawing(progress: Progress, workspace: Workspace, options: JobOptions) -> str:
    """Return why the overlay or the color images are not the requested ones, or else an empty string."""
    overlay = options.overlay
    if progress.overlay_scale != options.overlay_scale:
        return "the scale of the colors has changed"
    if overlay is None:
        return ""
    if progress.overlay is None or progress.report is not None:
        is_present = progress.overlay is not None and digest_files([overlay]) == progress.overlay_digest
        return "" if is_present else f"{overlay} is missing or was changed"
    parts = (part_path(workspace.path, number, overlay) for number in range(progress.overlay.parts))
    lost = (path for part in parts for path in (part, times_path(part)) if not path.exists())
    return next((f"{path} was removed or changed" for path in lost), "")


def can_redraw(progress: Progress, workspace: Workspace) -> bool:
    """Return whether a job has stored the outlines and the captions of all its pairs so far."""
    marks = workspace.path / MARKS
    return marks.exists() and marks.stat().st_size >= progress.marks_bytes > 0


def redraw(
    publisher: Publisher,
    pairs: Iterable[FramePair],
    layout: Layout,
    classes: ClassList,
    size: tuple[int, ...],
    color_scale_px: float | None,
) -> Iterator[int]:
    """Draw the pairs that are done, and count them. Frames have the height and width `size`."""
    options = publisher.options
    workspace = publisher.workspace
    folder = required(publisher.folder)
    has_new_colors = "color" in options.formats and publisher.progress.overlay_scale != options.overlay_scale
    if has_new_colors:
        folder.require_free(publisher.clip.name_results(["color"]))
    # After an interruption, the images may have two scales, and NaN equals none.
    scale = math.nan if has_new_colors else options.overlay_scale
    publisher.progress = replace(publisher.progress, overlay=None, overlay_scale=scale)
    workspace.save(publisher.progress)
    for part in workspace.path.glob("part_*"):
        remove_file(part)
    if options.overlay is not None:
        publisher.open_overlay(size)
    with (workspace.path / MARKS).open("rb") as lines:
        for index, pair, line in zip(range(publisher.progress.done), pairs, lines, strict=False):
            files = {name: folder.path / f"{pair.name}{kind.ending}" for name, kind in FORMATS.items()}
            stored = required(options.stored_flow)
            flow, _ = read_flow(files[stored], "kitti" if stored == "kitti" else None)
            estimate = Estimate(flows=[flow], classes=classes)
            if has_new_colors:
                output = PairOutput(pair, estimate, color_scale_px=color_scale_px)
                write_files(output, ["color"], workspace.stage)
                file = files["color"].relative_to(folder.path).as_posix()
                folder.move_in(workspace.stage(file), file, index, publisher.clip.digest_sources(pair))
            if publisher.parts is not None:
                estimate = replace(
                    estimate,
                    labels1=read_ids(files["labels"]).astype(np.uint8) if "labels" in layout.panels else None,
                    occluded1=read_mask(files["occlusion"]) if "occlusion" in layout.panels else None,
                )
                marks = msgspec.json.decode(line, type=Marks)
                fastest_px = publisher.parts.overlay.fastest_px
                picture = layout.draw(fastest_px, pair.image1, estimate, marks.outlines, None)
                publisher.parts.append(picture, marks, pair.time_s)
            yield index + 1
    publisher.write_settings(json.loads((workspace.path / SETTINGS).read_bytes()) | publisher.description)
    overlay = None if publisher.parts is None else publisher.parts.state
    publisher.progress = replace(publisher.progress, overlay=overlay, overlay_scale=options.overlay_scale)
