"""The job that predicts all pairs of one input on all cores, writes their files, and resumes after a kill."""

import math
import shutil
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from itertools import chain, islice
from pathlib import Path
from typing import NamedTuple

from semraft.config.formats import FORMATS, formats_that_need
from semraft.data.frames import FramePair
from semraft.data.frames.reading import MAX_NAMED_PAIRS
from semraft.drive.calibration.camera_file import write_camera
from semraft.drive.camera.follower import WARM_UP_PAIRS
from semraft.geometry.camera import Camera
from semraft.inference.settings import Settings
from semraft.models.network import FlowNetwork, reference_tensor
from semraft.notices import inform, option, warn
from semraft.objects import Instances, ObjectSource, open_objects
from semraft.report.drive_log import ROW
from semraft.sample import Estimate
from semraft.sequence.calibration.automatic import find_camera, is_calibrated
from semraft.sequence.calibration.stated import describe_assumed
from semraft.sequence.captions import Captions, caption_pair
from semraft.sequence.clips import Clip
from semraft.sequence.finished import find_finished
from semraft.sequence.identity import JobKey, NetworkIdentity, describe_job, report_change
from semraft.sequence.job_options import JobOptions
from semraft.sequence.logbook import LOG, Logbook, format_row, log_camera, log_pair, write_page
from semraft.sequence.meter import Meter
from semraft.sequence.outputs import PairOutput, Undone, undone_refinements, write_files
from semraft.sequence.overlay import Overlay, OverlayParts, OverlayState
from semraft.sequence.resume import (
    JobFolder,
    Progress,
    Workspace,
    find_lost,
    workspace_path,
    write_description,
)
from semraft.sequence.steps import Steps, Task, discover
from semraft.sequence.summary import JobResult, describe_outcomes, describe_settings, list_outcomes
from semraft.sequence.tables import TABLES, PairFacts, measured_travel
from semraft.sequence.trajectory import Waypoint, extend_path
from semraft.sequence.workers import choose_workers, map_in_order
from semraft.storage.atomic import errors_with_path
from semraft.storage.hashes import digest_files

FOLDER_FRAMES_PER_S = 10.0
"""The rate of the overlay of a folder whose frame rate is not given."""
_REPORTED = ("frames", "count", "left_out", "damaged", "notices")
"""The fields of `FramePairs` that are known only after the last pair."""


class _Solved(NamedTuple):
    """What a worker returns for a pair."""

    task: Task
    found: Estimate
    files: dict[str, Path]
    """The name of each file in the output folder, and its place in the workspace."""
    picture: bytes
    regions: Instances | None
    undone: Undone | None


class Job:
    """Predicts one input. Workers write to the workspace, and one thread publishes the pairs in order.

    Args:
        options: The options, with the formats and the overlay of this input.
        settings: The result of `options.resolve_outputs`.
        identity: The result of `identify_network`.
    """

    def __init__(
        self,
        network: FlowNetwork,
        clip: Clip,
        options: JobOptions,
        settings: Settings,
        identity: NetworkIdentity,
        meter: Meter,
    ) -> None:
        self.network = network
        self.clip = clip
        self.options = options
        self.settings = settings
        self.identity = identity
        self.meter = meter
        self._is_drive = settings.finish == "rigid" and not options.independent and clip.found.count > 1
        self.progress = Progress()
        self.source: ObjectSource | None = None
        self._parts: OverlayParts | None = None
        files = {
            name: f"{clip.name}{FORMATS[name].ending}" for name in options.formats if FORMATS[name].is_table
        }
        self._page = files.pop("report", None)
        self._tables = {file: name for name, file in files.items()}

    def run(self) -> JobResult:
        """Predict the pairs that are not yet done. After an error or a signal, the progress is saved."""
        clip = self.clip
        options = self.options
        if (first := next(clip.found.pairs, None)) is None:
            return JobResult(clip.name, clip.found)
        self._size = first.image1.shape[:2]
        if options.objects:
            device = reference_tensor(self.network).device
            self.source = open_objects(
                options.objects, clip.frames(self._size), options.object_options, device, self._is_drive
            )
            if clip.found.count > 1:
                inform(f"objects of {clip.name}: {self.source.description}")
        key, self._description = describe_job(
            self.network, self.identity, clip, options, self.settings, self.source
        )
        with Workspace(options.home, key) as workspace:
            self._resume(workspace)
            if self.progress.report is None:
                try:
                    self._predict(chain([first], clip.found.pairs), workspace)
                finally:
                    self._leave(workspace)
            elif self._key != key:  # Another version has finished it.
                workspace.remove()
        return self._result()

    def _leave(self, workspace: Workspace) -> None:
        """Keep what is needed to resume the job, or to know that it is finished."""
        if not self.progress.done or self.clip.found.count == 1:
            workspace.remove()
            return
        workspace.save(self.progress)
        if self.progress.report is not None:
            workspace.clear()

    def _result(self) -> JobResult:
        progress = self.progress
        overlay = None
        if progress.overlay is not None:
            overlay = self._create_overlay(progress.overlay)
            overlay.frames = progress.done
        found = replace(self.clip.found, **(progress.report or {}))
        found.notices = [*found.notices, *(self._folder.finish() if self._folder else [])]
        return JobResult(
            name=self.clip.name,
            found=found,
            written=progress.done,
            counts=Counter(progress.counts),
            objects=self.source.description if self.source else "",
            overlay=overlay,
            tables=tuple(self.options.home / file for file in self._tables),
            page=self.options.home / self._page if self._page in progress.table_bytes else None,
            workspace=workspace_path(self.options.home, self._key),
        )

    def _resume(self, workspace: Workspace) -> None:
        """Take over the progress of this job or of a finished older one, if all its files are still there."""
        name = self.clip.name
        progress = Progress() if self.options.restart else workspace.load()
        older = None
        if not (self.options.restart or progress.done):
            call = self.identity, self.clip, self.options, self.settings, self.source
            if (older := find_finished(workspace, self._description, *call)) is not None:
                progress = older.progress
            elif (earlier := workspace.find_earlier()) is not None:
                report_change(name, earlier, self._description)
        self._act_as(workspace.key if older is None else older.key)
        if not progress.done:
            return
        if lost := find_lost(progress, workspace, self._folder, self.options):
            inform(f"{name}: starting again, because {lost} was removed or changed")
            self._act_as(workspace.key)
            return
        self.progress = progress
        hint = f"{option('restart')} predicts them again"
        if older is not None:
            warn(older.describe(name))
        elif progress.report is not None:
            inform(f"{name}: all {progress.done} pairs are already done ({hint})")
        else:
            inform(f"{name}: resuming after {progress.done} of {self.clip.found.count} pairs ({hint})")

    def _act_as(self, key: JobKey) -> None:
        """Treat the files that the job with this key has written as this job's."""
        self._key = key
        prefix = "" if self.clip.found.video is None else self.clip.name
        self._folder = None if self.options.out is None else JobFolder(self.options.out, key, prefix)

    def _predict(self, pairs: Iterator[FramePair], workspace: Workspace) -> None:
        options = self.options
        found = self.clip.found
        done = self.progress.done
        steps = Steps(self.network, options, self.settings, self.source, self.progress.steps)
        # A warm start needs the result of the preceding pair, so the cores share the work of one pair.
        is_serial = found.count == 1 or options.start == "previous"
        jobs = options.jobs if isinstance(options.jobs, int) else 1
        workers = (
            0 if is_serial else choose_workers(self.network, math.prod(self._size), options.workers, jobs)
        )
        inform(describe_settings(self.settings, self._is_drive, workers))
        if options.overlay is not None:
            state = self.progress.overlay or OverlayState(options.overlay_scale or self.clip.estimate_scale())
            parts = OverlayParts(self._create_overlay(state), workspace.path, state)
            self._parts = workspace.enter_context(parts)
        backward = bool(formats_that_need("backward") & set(options.formats))

        def solve(numbered: tuple[int, Task]) -> _Solved:
            index, task = numbered
            files: dict[str, Path] = {}
            is_checked = index == 0 or "sheet" in options.formats
            estimate = steps.solve(task, keeps_all=is_checked, backward=backward)
            # Refined flow is not checked: in occlusions the correct flow matches worse than a wrong flow.
            is_checked &= estimate.moving1 is None
            undone = undone_refinements(task.pair, estimate.flows) if is_checked else None

            def stage(file: str) -> Path:
                return files.setdefault(file, workspace.path / f"{index}_{len(files)}{Path(file).suffix}")

            if options.out is not None:
                ids = None if task.objects is None else task.objects.ids
                travel = measured_travel(task.step)
                output = PairOutput(task.pair, estimate, ids, travel, task.step.hints.fixed)
                write_files(output, options.formats, stage)
            flow = estimate.flows[-1]
            moving = None if task.step.is_cut else estimate.moving1
            picture = self._parts.draw(task.pair.image1, flow, moving) if self._parts is not None else b""
            regions = (
                discover(task, estimate) if {"objects", "report"} & {*options.formats} or picture else None
            )
            return _Solved(task, estimate, files, picture, regions, undone)

        # Finished pairs are read again, because the numbers and the scale of later frames depend on them.
        tasks = enumerate(self._prepare(islice(pairs, done, None), steps), done)
        self.meter.record(self.clip.name, done, found.count)
        with closing(map_in_order(solve, tasks, workers, self.network)) as results:
            for solved in results:
                self._publish(solved, steps, workspace)
                self.meter.record(self.clip.name, self.progress.done, found.count)
        self._finish(workspace)

    def _prepare(self, pairs: Iterator[FramePair], steps: Steps) -> Iterator[Task]:
        """Yield the task of each pair. Before a new sequence, learn the mounting from its first pairs."""
        clip = self.clip
        current = self.progress.sequence
        for pair in pairs:
            sequence = clip.sequence_of(pair)
            if sequence.start != current:
                current = sequence.start
                steps.use_camera(self._find_camera(pair))
                if steps.uses_sequence:
                    ahead = clip.consecutive(pair, WARM_UP_PAIRS) if len(sequence) > 1 else ()
                    steps.warm_up(ahead, pair.image1)
            yield steps.prepare(pair, is_alone=len(sequence) == 1)

    def _find_camera(self, first: FramePair) -> Camera:
        """Return the camera of a new sequence, and report what is assumed about the first."""
        options = self.options
        camera = find_camera(self.clip, first, options, self._is_drive, self.source)
        if "assumed" not in self._description:
            self._description["assumed"] = assumed = describe_assumed(camera)
            is_metric = options.overlay or {"pairs", "objects", *formats_that_need("drive")} & {
                *options.formats
            }
            if is_metric and self._is_drive and assumed:
                inform(f"assumed for angles, speeds and distances: {assumed}")
        return camera

    def _save_camera(self, folder: JobFolder, task: Task) -> None:
        """Write the camera of a sequence that has calibrated itself, with the sequence's first pair."""
        sequence = self.clip.sequence_of(task.pair)
        if sequence.start != self.progress.sequence and is_calibrated(
            task.camera, sequence, self.options, self._is_drive
        ):
            name = self.clip.name if len(self.clip.sequences) == 1 else task.pair.name
            write_camera(folder.claim_for(f"{name}_camera.yaml", None), task.camera)

    def _create_overlay(self, state: OverlayState) -> Overlay:
        assert self.options.overlay is not None
        rate = self.clip.frames_per_s or self.clip.found.frames_per_s or FOLDER_FRAMES_PER_S
        return Overlay(self.options.overlay, rate, state.fastest_px, self.clip.pixel_aspect(self._size))

    def _publish(self, solved: _Solved, steps: Steps, workspace: Workspace) -> None:
        """Move a pair's files to the output folder, append to the tables and the overlay, and record it."""
        task, found, files, picture, regions, undone = solved
        progress = self.progress
        if undone:
            warn(
                f"{task.pair.name}: iteration {undone.best} matches frame 2 better than iteration "
                f"{len(found.flows)} (error {undone.best_residual:.1f} against {undone.last_residual:.1f} "
                f"gray levels): try {option('num_updates')} {undone.best}"
            )
        motions = steps.conclude(task, found, regions)
        outcomes = ["cut"] if task.step.is_cut else []
        rows: dict[str, bytes] = {}
        path = progress.path
        logbook = progress.logbook
        captions: Captions = ()
        if found.scene is not None:  # A network whose flow is not finite has no scene.
            facts = PairFacts(
                task.pair, *self.clip.position(task.pair), task.step, found.scene, motions, task.camera
            )
            path, rows, guesses = self._format_rows(facts)
            if self._page is not None:
                logbook = self._log(facts, task.camera, rows["report"], workspace)
            outcomes += [*list_outcomes(facts, self._is_drive), *guesses]
            captions = caption_pair(facts, self._is_drive)
        table_bytes = {} if self._folder is None else self._write(self._folder, files, rows)
        if self._folder is not None:
            self._save_camera(self._folder, task)
        if not progress.done:
            workspace.begin(self._description)
        if self._parts is not None:
            if task.step.is_repeated and self._parts.state.latest is not None:
                # A repeated frame has neither flow nor speed, so its own picture would flicker.
                picture, captions = self._parts.state.latest
            self._parts.append(picture, captions)
        counts = dict(progress.counts)
        examples = dict(progress.examples)
        for outcome in dict.fromkeys(outcomes):
            counts[outcome] = counts.get(outcome, 0) + 1
            examples[outcome] = (*examples.get(outcome, ()), task.pair.name)[:MAX_NAMED_PAIRS]
        self.progress = Progress(
            done=progress.done + 1,
            sequence=self.clip.sequence_of(task.pair).start,
            counts=counts,
            examples=examples,
            table_bytes=table_bytes,
            overlay=None if self._parts is None else self._parts.state,
            steps=steps.state,
            path=path,
            logbook=logbook,
        )
        if self.clip.found.count > 1:
            workspace.save(self.progress, only_if_due=True)

    def _log(self, facts: PairFacts, camera: Camera, row: bytes, workspace: Workspace) -> Logbook:
        """Append a pair's row to the log of the page, and return the logbook after the pair."""
        book = self.progress.logbook or Logbook()
        _write_at(workspace.path / LOG, book.rows * ROW.itemsize, row)
        if not book.rows or self.clip.sequence_of(facts.pair).start != self.progress.sequence:
            book = log_camera(book, facts.pair.name, camera)
        return log_pair(book, facts)

    def _write(self, folder: JobFolder, files: dict[str, Path], rows: dict[str, bytes]) -> dict[str, int]:
        """Put the results of a pair into the output folder, and return the size of each table."""
        done = self.progress.done
        sizes = dict(self.progress.table_bytes)
        if not done:  # Earlier results stay in place until one pair has succeeded.
            if self._page is not None:
                folder.require_own(self._page)
            folder.set_aside(self.clip.is_result)
        for file, name in self._tables.items():
            header = TABLES[name].header() if name in TABLES and not done else b""
            place = folder.claim_for(file, 0, is_table=True)
            sizes[file] = _write_at(place, sizes.get(file, 0), header + rows.get(name, b""))
        for file, staged in files.items():
            shutil.move(staged, folder.claim_for(file, done))
        if not done and self.clip.found.count > 1:
            write_description(folder.claim_for(f"{self.clip.name}_settings.json", None), self._description)
        return sizes

    def _format_rows(self, facts: PairFacts) -> tuple[Waypoint, dict[str, bytes], list[str]]:
        """Return the end of the path, a pair's lines for each format, and what the path had to guess."""
        options = self.options
        path = self.progress.path
        guesses: list[str] = []
        rows = {name: table.lines(facts) for name, table in TABLES.items() if name in options.formats}
        if {"trajectory", "report"} & {*options.formats}:
            assumed = "" if facts.lens is None else describe_assumed(facts.lens)
            path, lines, guesses = extend_path(path, facts, options.cut.every, assumed)
            rows["trajectory"] = lines.encode()
            rows["report"] = format_row(facts, options.cut.every, self.progress.path, path, guesses)
        return path, rows, guesses if "trajectory" in options.formats else []

    def _finish(self, workspace: Workspace) -> None:
        found = self.clip.found
        progress = self.progress
        overlay = self.options.overlay
        if self._parts is not None:
            self._parts.join()
        if self.source is not None:
            self.source.finish()
        sizes = dict(progress.table_bytes)
        if self._page is not None and self._folder is not None and progress.logbook is not None:
            page = self._folder.claim_for(self._page, 0, is_table=True)
            objects = self.source.description if self.source else ""
            write_page(page, self.clip.name, workspace.path / LOG, progress.logbook, found, objects)
            sizes[self._page] = page.stat().st_size
        found.notices += describe_outcomes(progress, self.options.formats)
        self.progress = replace(
            progress,
            steps=None,
            logbook=None,
            table_bytes=sizes,
            overlay=None if progress.overlay is None else OverlayState(progress.overlay.fastest_px),
            overlay_digest=digest_files([overlay] if overlay else []),
            report={name: getattr(found, name) for name in _REPORTED},
        )


def _write_at(path: Path, position: int, content: bytes) -> int:
    """Replace the end of a file from a position on, and return its new size."""
    with errors_with_path(path), path.open("ab") as file:
        file.truncate(position)
        return position + file.write(content)
