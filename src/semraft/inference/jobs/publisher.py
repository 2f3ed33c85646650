"""Publish the pairs of a job in their order: their files, their rows in the tables, and their overlay."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import msgspec
import numpy as np

from semraft.config.formats import FORMATS, IMAGE_FORMATS, formats_that_need
from semraft.data.cameras.camera_file import write_camera
from semraft.data.frames import FramePair
from semraft.data.frames.reading import MAX_NAMED_PAIRS
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.clips import Clip
from semraft.inference.jobs.growing_table import GrowingTable
from semraft.inference.jobs.identity import Description
from semraft.inference.jobs.job_folder import JobFolder
from semraft.inference.jobs.page import publish_page
from semraft.inference.jobs.resume import MARKS, PROGRESS, Progress, Workspace, write_description
from semraft.inference.jobs.steps import Steps, Task
from semraft.inference.jobs.summary import describe_incomplete_pairs, list_outcomes
from semraft.inference.lens.calibration.automatic import is_calibrated
from semraft.inference.lens.calibration.stated import describe_unknown_scale
from semraft.inference.objects.sources import ObjectSource
from semraft.inference.writers.captions import Captions, caption_pair
from semraft.inference.writers.class_comparison import ClassCounts
from semraft.inference.writers.comparison import Comparison
from semraft.inference.writers.drive_log import ROW
from semraft.inference.writers.flow_picture import Marks, Outlines
from semraft.inference.writers.logbook import LOG, Logbook, format_row, log_camera, log_pair
from semraft.inference.writers.overlay import Drawing, Overlay, OverlayParts, OverlayState
from semraft.inference.writers.tables import TABLES, PairFacts
from semraft.inference.writers.trajectory import Waypoint, extend_path
from semraft.sample import Estimate
from semraft.sample.geometry.camera import Camera
from semraft.storage.atomic import errors_with_path
from semraft.storage.hashes import digest_files
from semraft.storage.identity import Identity
from semraft.storage.output_file import OutputFile
from semraft.storage.paths import is_same_path
from semraft.system.files import when_closed
from semraft.system.notices import inform, option, warn

FOLDER_FRAMES_PER_S = 10.0
"""The rate of the overlay of a folder whose frame rate is not given."""
_REPORTED = ("frames", "count", "left_out", "damaged", "notices")
"""The fields of `FramePairs` that are known only after the last pair."""

_COMPARISONS = tuple(FORMATS[name].ending for name in formats_that_need("against"))
"""The endings of the files that depend on a second network."""


class Solved(NamedTuple):
    """What a worker returns for a pair."""

    task: Task
    estimate: Estimate
    files: dict[str, Path]
    """The name of each file in the output folder, and its place in the workspace."""
    outlines: Outlines
    picture: Drawing | None
    against: tuple[Task, Estimate] | None = None
    """The task and the result of a second network."""
    comparison: Comparison | None = None


class Publisher:
    """Moves the results of a job from its workspace to their places, and keeps its progress.

    Args:
        description: The job's settings, which are written with the first pair.
        folder: The output folder, or None if the job writes only an overlay.
        progress: The state after the pairs that an earlier call has published.
    """

    def __init__(
        self,
        clip: Clip,
        options: JobOptions,
        is_drive: bool,
        description: Description,
        workspace: Workspace,
        folder: JobFolder | None,
        overlay_file: OutputFile | None,
        progress: Progress,
    ) -> None:
        self.clip = clip
        self.options = options
        self.workspace = workspace
        self.progress = progress
        self.parts: OverlayParts | None = None
        self._is_drive = is_drive
        self.description = description
        self.folder = folder
        self._overlay_file = overlay_file
        self._growing: dict[str, GrowingTable] = {}
        self._tables, self._page = name_tables(clip.name, options.formats)

    def open_overlay(self, size: tuple[int, ...]) -> None:
        """Start or resume the overlay, for frames of this height and width."""
        options = self.options
        if self.parts is not None:  # It was drawn again.
            return
        state = self.progress.overlay or OverlayState(options.overlay_scale or self.clip.color_scale_px)
        overlay = create_overlay(self.clip, options, size, state)
        self.parts = self.workspace.enter_context(OverlayParts(overlay, self.workspace.path, state))

    def publish(self, solved: Solved, steps: Steps, against_steps: Steps | None = None) -> None:
        """Move a pair's files to the output folder, append to the tables and the overlay, and record it."""
        task, estimate, files, outlines, picture, against, comparison = solved
        progress = self.progress
        motions = steps.conclude(task, estimate)
        if against_steps is not None and against is not None:
            against_steps.conclude(*against)
        outcomes = ["cut"] if task.seen.frame_motion.is_cut else []
        if estimate.scene is None and not np.isfinite(estimate.flows[-1]).all():
            outcomes.append("not finite")
        rows: dict[str, bytes] = {}
        path = progress.path
        logbook = progress.logbook
        captions: Captions = ()
        mean_speed = progress.mean_speed
        if estimate.scene is not None:  # A network whose flow is not finite has no scene.
            facts = PairFacts(
                task.pair,
                *self.clip.position(task.pair),
                task.seen.frame_motion,
                estimate.scene,
                motions,
                task.seen.pinhole.camera,
            )
            path, rows, guesses = self._format_rows(facts)
            if self._page is not None:
                logbook = self._log(facts, task.seen.pinhole.camera, rows["report"])
            outcomes += [*list_outcomes(facts, self._is_drive), *guesses]
            captions = caption_pair(facts, self._is_drive, task.zoom)
            mean_speed = mean_speed.plus(facts)
        table_bytes = {} if self.folder is None else self._write(self.folder, task.pair, files, rows)
        if self.folder is not None:
            self._save_camera(self.folder, task)
        if not progress.done:
            self.write_settings(self.description)
        marks = Marks(outlines, captions, task.seen.frame_motion.is_repeated)
        marks_bytes = progress.marks_bytes
        if self.options.stored_flow:
            line = msgspec.json.encode(marks) + b"\n"
            marks_bytes = _write_at(self.workspace.path / MARKS, marks_bytes, line)
        if self.parts is not None and picture is not None:
            self.parts.append(picture, marks, task.pair.time_s)
        counts = dict(progress.counts)
        examples = dict(progress.examples)
        for outcome in dict.fromkeys(outcomes):
            counts[outcome] = counts.get(outcome, 0) + 1
            examples[outcome] = (*examples.get(outcome, ()), task.pair.name)[:MAX_NAMED_PAIRS]
        difference_px, class_counts = _add_comparison(progress, comparison)
        self.progress = Progress(
            done=progress.done + 1,
            sequence=self.clip.sequence_of(task.pair).start,
            counts=counts,
            examples=examples,
            table_bytes=table_bytes,
            overlay=None if self.parts is None else self.parts.state,
            steps=steps.state,
            path=path,
            logbook=logbook,
            against_steps=None if against_steps is None else against_steps.state,
            difference_px=difference_px,
            class_counts=class_counts,
            mean_speed=mean_speed,
            overlay_scale=self.options.overlay_scale,
            marks_bytes=marks_bytes,
        )
        if self.clip.frame_pairs.count > 1:
            # The state is smallest between two parts of the overlay.
            is_small = self.parts is not None and not self.parts.state.pictures
            self.workspace.save(self.progress, only_if_due=not is_small)

    def write_settings(self, description: Description) -> None:
        """Store the job's description in its workspace, and for the user."""
        if self.folder is not None and self.clip.frame_pairs.count > 1:
            file = name_settings(self.clip.name)
            write_description(self.workspace.stage(file), description)
            self.folder.move_in(self.workspace.stage(file), file, None)
        self.workspace.begin(description)

    def _join_overlay(self) -> Progress:
        """Write the overlay after the last pair, and return the progress with it."""
        if self.parts is None or self._overlay_file is None:
            return self.progress
        with self._overlay_file.writing() as path:
            self.parts.join()
        state = OverlayState(self.parts.state.fastest_px)
        return replace(self.progress, overlay=state, overlay_digest=digest_files([path]))

    def finish(self, source: ObjectSource | None) -> None:
        """Complete the overlay and the page after the last pair, and mark the progress as finished."""
        frame_pairs = self.clip.frame_pairs
        if source is not None:
            source.finish()
        if self.folder is not None:
            for file, size in self.progress.table_bytes.items():
                self._open_table(self.folder, file, size).complete()
        frame_pairs.notices += describe_incomplete_pairs(self.progress, self.options.formats)
        report = {name: getattr(frame_pairs, name) for name in _REPORTED}
        progress = replace(self._join_overlay(), steps=None, against_steps=None, report=report)
        if self.folder is not None and progress.logbook is not None:
            self._keep_other_ranges(self.folder)  # Another job may have written a page in the meantime.
            progress = publish_page(self.clip, self.options, self.folder, self.workspace, progress, source)
        self.progress = progress

    def update_video(self, source: ObjectSource | None) -> None:
        """Write the overlay of a finished job if it was drawn again, and let the page play it."""
        self.progress = self._join_overlay()
        if self.folder is not None and self.progress.logbook is not None and self.options.overlay is not None:
            self.progress = publish_page(
                self.clip, self.options, self.folder, self.workspace, self.progress, source
            )

    def leave(self) -> None:
        """Keep what is needed to resume the job, or to know that it is finished."""
        if not self.progress.done and (self.workspace.path / PROGRESS).exists():
            return  # The job has replaced nothing, so its earlier progress still holds.
        if not self.progress.done or self.clip.frame_pairs.count == 1:
            self.workspace.remove()
            return
        self.workspace.save(self.progress)
        if self.progress.report is not None:
            self.workspace.clear()

    def _save_camera(self, folder: JobFolder, task: Task) -> None:
        """Write a camera that was measured or scaled to a known speed, with its sequence's first pair."""
        sequence = self.clip.sequence_of(task.pair)
        is_measured = is_calibrated(task.seen.pinhole.camera, sequence, self.options, self._is_drive)
        if sequence.start != self.progress.sequence and (is_measured or self.options.known_speed):
            name = self.clip.name if len(self.clip.sequences) == 1 else task.pair.name
            file = f"{name}_camera.yaml"
            path = folder.path / file
            if any(is_same_path(path, read) for read in self.options.read_files):
                inform(f"{path} is an input, so it stays as it is")
            elif not folder.overwrite and (obstacle := folder.describe_obstacle(file)):
                warn(f"{path} {obstacle}, so it stays: {option('camera')} uses its values")
            else:
                write_camera(self.workspace.stage(file), task.seen.pinhole.camera)
                folder.move_in(self.workspace.stage(file), file, None)

    def _log(self, facts: PairFacts, camera: Camera, row: bytes) -> Logbook:
        """Append a pair's row to the log of the page, and return the logbook after the pair."""
        book = self.progress.logbook or Logbook()
        _write_at(self.workspace.path / LOG, book.rows * ROW.itemsize, row)
        if not book.rows or self.clip.sequence_of(facts.pair).start != self.progress.sequence:
            book = log_camera(book, facts.pair.name, camera)
        return log_pair(book, facts, self.options.overlay_scale or self.clip.color_scale_px)

    def _write(
        self, folder: JobFolder, pair: FramePair, files: dict[str, Path], rows: dict[str, bytes]
    ) -> dict[str, int]:
        """Put the results of a pair into the output folder, and return the size of each table."""
        done = self.progress.done
        sizes = dict(self.progress.table_bytes)
        if not done:  # Earlier results stay in place until one pair has succeeded.
            self._keep_other_ranges(folder)
            folder.set_aside(self.clip.is_result)
        for file, name in self._tables.items():
            if not done:
                sizes[file] = self.workspace.stage(file).write_bytes(
                    TABLES[name].header() if name in TABLES else b""
                )
                folder.move_in(self.workspace.stage(file), file, 0, is_table=True)
            table = self._open_table(folder, file, sizes[file])
            table.append(rows.get(name, b""))
            sizes[file] = table.size
        sources = self.clip.digest_sources(pair)
        # The classes of a frame are the same result as those of the single image.
        of_one_frame = {
            f"{name}{FORMATS[kind].ending}": [source]
            for name, source in ((pair.name, sources[0]), (pair.name2, sources[-1]))
            for kind in IMAGE_FORMATS
        }
        against = self.description["outputs"].get("against")
        for file, staged in files.items():
            compared = [against] if against and file.endswith(_COMPARISONS) else []
            folder.move_in(staged, file, done, [*of_one_frame.get(file, sources), *compared])
        return sizes

    def _open_table(self, folder: JobFolder, file: str, size: int) -> GrowingTable:
        if file not in self._growing:
            journal = self.workspace.path / f"{self._tables[file]}.checksums"
            self._growing[file] = GrowingTable(folder, file, size, journal)
        return self._growing[file]

    def _keep_other_ranges(self, folder: JobFolder) -> None:
        tables = {f"{self.clip.name}{kind.ending}": name for name, kind in FORMATS.items() if kind.is_table}
        replaced = [file for file, name in tables.items() if name in self.options.formats]
        folder.keep_other_ranges(tables, replaced, self.options.cut)

    def _format_rows(self, facts: PairFacts) -> tuple[Waypoint, dict[str, bytes], list[str]]:
        """Return the end of the path, a pair's lines for each format, and what the path had to guess."""
        options = self.options
        path = self.progress.path
        guesses: list[str] = []
        rows = {name: table.lines(facts) for name, table in TABLES.items() if name in options.formats}
        if {"trajectory", "report"} & {*options.formats}:
            path, lines, guesses = extend_path(path, facts, options.cut.every)
            if facts.lens is not None and not (facts.has_scale or self.progress.done):
                lines = f"# {describe_unknown_scale(facts.lens)}\n"
            rows["trajectory"] = lines.encode()
            rows["report"] = format_row(
                self.progress.done, facts, options.cut.every, self.progress.path, path, guesses
            )
        return path, rows, guesses if "trajectory" in options.formats else []


def _add_comparison(progress: Progress, pair: Comparison | None) -> tuple[float | None, ClassCounts | None]:
    """Add a pair to the sums of the differences between two networks, in their flows and their classes."""
    if pair is None:
        return None, None
    difference_px = (progress.difference_px or 0) + float(pair.difference_px.mean())
    if pair.decoded is None:
        return difference_px, None
    return difference_px, pair.decoded.counts.plus(progress.class_counts or ClassCounts())


def name_settings(name: str) -> str:
    """Return the file that shows the user the settings of an input's job."""
    return f"{name}_settings.json"


def name_tables(name: str, formats: Sequence[str]) -> tuple[dict[str, str], str | None]:
    """Return the format of each of an input's tables by its file, and the file of its page if it has one."""
    files = {kind: f"{name}{FORMATS[kind].ending}" for kind in formats if FORMATS[kind].is_table}
    page = files.pop("report", None)
    return {file: kind for kind, file in files.items()}, page


def open_overlay_file(options: JobOptions, identity: Identity, revision: int) -> OutputFile | None:
    """Return the overlay of a job as an output, if it has one."""
    if options.overlay is None:
        return None
    return OutputFile(
        options.overlay, "overlay", options.overwrite, identity, revision, "overlay", options.restart
    )


def create_overlay(clip: Clip, options: JobOptions, size: tuple[int, ...], state: OverlayState) -> Overlay:
    """Describe the overlay of an input whose frames have this height and width."""
    assert options.overlay is not None
    rate = clip.frames_per_s or clip.frame_pairs.frames_per_s or FOLDER_FRAMES_PER_S
    return Overlay(options.overlay, rate, state.fastest_px, clip.pixel_aspect(size))


def _write_at(path: Path, position: int, content: bytes) -> int:
    """Replace the end of a file from a position on, and return its new size."""
    with errors_with_path(path), when_closed(lambda: path.open("ab")) as file:
        file.truncate(position)
        return position + file.write(content)
