"""The job that predicts all pairs of one input on all cores, writes their files, and resumes after a kill."""

from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from itertools import chain, islice
from pathlib import Path

import numpy as np

from semraft.data.frames import FramePair
from semraft.data.objects.files.file_source import FileSource
from semraft.inference.estimator.known_scale import measured_travel
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.against import Against
from semraft.inference.jobs.clips import Clip
from semraft.inference.jobs.identity import describe_job, identify_job, identify_overlay
from semraft.inference.jobs.input_watch import InputWatch
from semraft.inference.jobs.job_folder import find_lost, open_job_folder
from semraft.inference.jobs.meters import report_unknown_scale
from semraft.inference.jobs.page import copies_overlay, lacks_video, name_video
from semraft.inference.jobs.pipeline import Pipeline
from semraft.inference.jobs.publisher import (
    Publisher,
    Solved,
    create_overlay,
    name_settings,
    name_tables,
    open_overlay_file,
)
from semraft.inference.jobs.redraw import can_redraw, find_stale_drawing, redraw
from semraft.inference.jobs.resume import Progress, Workspace, adopt_moved
from semraft.inference.jobs.scheduling.meter import Meter
from semraft.inference.jobs.steps import Observed, Steps, StepsState, Task
from semraft.inference.jobs.summary import JobResult, describe_settings
from semraft.inference.lens.calibration.stated import describe_assumed
from semraft.inference.stream.feed import Feed
from semraft.inference.writers.flow_picture import find_outlines
from semraft.inference.writers.outputs import PairOutput, write_files
from semraft.inference.writers.overlay_layout import TWO_DECODERS, Layout, Panel
from semraft.models.custom import require_warm_start
from semraft.models.network import FlowNetwork, evaluation_mode
from semraft.models.running.identity import NetworkIdentity
from semraft.models.running.segmentation import has_decoder, has_occlusion_head
from semraft.models.running.settings import Settings
from semraft.ops.kernels.side_tasks import SideTask, joining_side_tasks
from semraft.sample.geometry.camera import Camera
from semraft.sample.geometry.sizes import resize_mask
from semraft.system.notices import inform, option


class Job:
    """Predicts one input. Workers write to the workspace, and one thread publishes the pairs in order.

    Args:
        options: The options, with the formats and the overlay of this input.
        settings: The settings of each pair.
        identity: The result of `identify_network`.
        against: A second network, which gets the same camera and the same objects.
    """

    def __init__(
        self,
        network: FlowNetwork,
        clip: Clip,
        options: JobOptions,
        settings: Settings,
        identity: NetworkIdentity,
        meter: Meter,
        against: Against | None = None,
    ) -> None:
        self.network = network
        self.clip = clip
        self.options = options
        self.settings = settings
        self.identity = identity
        self.meter = meter
        self.against = against
        self._color_scale_px: float | None = None
        self._scale_advice = ""
        has_sequence = max(map(len, clip.sequences), default=0) > 1
        self._shares_scale = "color" in options.formats and bool(options.overlay_scale or has_sequence)

    def run(self) -> JobResult:
        """Predict the pairs that are not yet done. After an error or a signal, the progress is saved."""
        clip = self.clip
        options = self.options
        if (first_pair := next(clip.frame_pairs.pairs, None)) is None:
            return JobResult(clip.name, clip.frame_pairs)
        watch = InputWatch(clip)
        self._size = first_pair.image1.shape[:2]
        self._pipeline = Pipeline(self.network, clip, options, self.settings, self._size)
        against_entries = None if self.against is None else self.against.entries
        key, self._description = describe_job(
            self.network, self.identity, clip, options, self.settings, self._pipeline.source, against_entries
        )
        revision = self._description["settings"]["method_revision"]
        key = adopt_moved(options.home, key)
        identity = identify_job(self.network, options, self._description)
        self._overlay = open_overlay_file(
            options, identify_overlay(identity, clip, options, self._description), revision
        )
        with Workspace(options.home, key) as workspace:
            self._folder = open_job_folder(options, key, identity, clip, self._description)
            progress = self._resume(workspace)
            is_stale = bool(progress.done and find_stale_drawing(progress, workspace, options))
            if progress.report is None or is_stale or lacks_video(clip, options, progress):
                publisher = Publisher(
                    clip,
                    options,
                    self._pipeline.is_drive,
                    self._description,
                    workspace,
                    self._folder,
                    self._overlay,
                    progress,
                )
                try:
                    self._check(progress)
                    pairs = watch.follow(chain([first_pair], clip.frame_pairs.pairs))
                    if is_stale:
                        self._redraw(pairs, publisher)
                    if progress.report is None:
                        # Finished pairs are read again, because the numbers of later frames depend on them.
                        self._predict(islice(pairs, 0 if is_stale else progress.done, None), publisher)
                    else:
                        publisher.update_video(self._pipeline.source)
                finally:
                    publisher.leave()
                progress = publisher.progress
        return self._build_result(progress, workspace.path)

    def _redraw(self, pairs: Iterator[FramePair], publisher: Publisher) -> None:
        scale_px = self._choose_color_scale()
        for done in redraw(publisher, pairs, self._layout(), self.network.class_list, self._size, scale_px):
            self.meter.record(self.clip.name, done, self.clip.frame_pairs.count)

    def _check(self, progress: Progress) -> None:
        """Raise the errors that must stop the job before it replaces anything."""
        done = progress.done
        clip = self.clip
        options = self.options
        if options.start == "previous" and not options.fast and max(map(len, clip.sequences)) > 1:
            require_warm_start(self.network)
            if self.against is not None:
                require_warm_start(self.against.network)
        if self._folder is not None and progress.report is None:
            source = self._pipeline.source
            labels = source.files.files.values() if isinstance(source, FileSource) else ()
            self._folder.require_inputs_stay(
                (*clip.inputs, *clip.files, *labels, *options.read_files), clip.is_result
            )
            self._folder.require_free(clip.name_results(options.formats), done)
            if done:  # The tables are continued.
                self._folder.require_free(name_tables(clip.name, options.formats)[0])
            else:
                self._folder.require_free([name_settings(clip.name)] if clip.frame_pairs.count > 1 else [])
                self._folder.require_same_origin(clip.is_result)
        if self._folder is not None and copies_overlay(options):
            self._folder.require_free([name_video(clip, options)])
        if self._overlay is not None:
            self._overlay.check(creates_folder=True)

    def _build_result(self, progress: Progress, workspace: Path) -> JobResult:
        tables, page = name_tables(self.clip.name, self.options.formats)
        overlay = None
        if progress.overlay is not None and self.options.overlay is not None:
            overlay = create_overlay(self.clip, self.options, self._size, progress.overlay)
            overlay.frames = progress.done
        frame_pairs = replace(self.clip.frame_pairs, **(progress.report or {}))
        frame_pairs.notices = [*frame_pairs.notices, *(self._folder.finish() if self._folder else [])]
        return JobResult(
            name=self.clip.name,
            found=frame_pairs,
            written=progress.done,
            counts=Counter(progress.counts),
            objects=self._pipeline.source.description if self._pipeline.source else "",
            overlay=overlay,
            tables=tuple(self.options.home / file for file in tables),
            page=self.options.home / page if page in progress.table_bytes else None,
            workspace=workspace,
            difference_px=None if progress.difference_px is None else progress.difference_px / progress.done,
            formats=self.options.formats,
            class_counts=progress.class_counts,
            mean_speed=progress.mean_speed,
            color_scale_px=self._color_scale_px,
        )

    def _resume(self, workspace: Workspace) -> Progress:
        """Return the progress of this job, if all its files are still there."""
        name = self.clip.name
        progress = Progress() if self.options.restart else workspace.load()
        if not progress.done:
            return Progress()
        if lost_file := find_lost(progress, workspace, self._folder, self.options):
            inform(f"{name}: starting again, because {lost_file} was removed or changed")
            return Progress()
        if progress.report is not None and progress.report["damaged"] and self._count_pairs() > progress.done:
            inform(f"{name}: starting again, because frames that were lost can be read")
            return Progress()
        stale = find_stale_drawing(progress, workspace, self.options)
        if stale and not can_redraw(progress, workspace):
            inform(f"{name}: starting again, because {stale}")
            return Progress()
        hint = f"{option('restart')} predicts them again"
        if stale:
            inform(f"{name}: drawing the stored flow of {progress.done} pairs, because {stale} ({hint})")
        elif progress.report is not None:
            inform(f"{name}: all {progress.done} pairs are already done ({hint})")
        else:
            inform(f"{name}: resuming after {progress.done} of {self.clip.frame_pairs.count} pairs ({hint})")
        return progress

    def _count_pairs(self) -> int:
        """Read the input once more, and count the pairs that can be read."""
        return sum(1 for _ in Clip(self.clip.inputs, self.options, quiet=True).frame_pairs.pairs)

    def _predict(self, pairs: Iterator[FramePair], publisher: Publisher) -> None:
        frame_pairs = self.clip.frame_pairs
        saved_progress = publisher.progress
        done = saved_progress.done
        network_steps = self._open_steps(saved_progress)
        workers = self._pipeline.count_workers()
        inform(describe_settings(self.settings, self._pipeline.is_drive, workers))

        def solve(indexed_tasks: tuple[int, list[Task]]) -> Solved:
            index, tasks = indexed_tasks
            try:
                return self._solve(done + index, tasks, network_steps, publisher)
            finally:
                for task in tasks:
                    task.release()

        observed = self._observe(pairs, network_steps, publisher)
        self.meter.record(self.clip.name, done, frame_pairs.count)
        with (
            evaluation_mode(network_steps[-1].feed.network),
            closing(self._pipeline.solve_in_order(solve, observed, network_steps, workers)) as results,
        ):
            for solved in results:
                publisher.publish(solved, *network_steps)
                self.meter.record(self.clip.name, publisher.progress.done, frame_pairs.count)
                if "driving" in publisher.progress.counts:
                    self._advise_on_scale()
        if "standing" not in publisher.progress.counts:
            self._advise_on_scale()
        publisher.finish(self._pipeline.source)

    def _observe(
        self, pairs: Iterator[FramePair], network_steps: list[Steps], publisher: Publisher
    ) -> Iterator[list[Observed]]:
        """Yield the observed pairs. A spare core chooses the colors' scale during the look ahead."""
        options = self.options
        progress = publisher.progress
        starts_overlay = options.overlay is not None and progress.overlay is None
        needs_scale = self._shares_scale or starts_overlay or "report" in options.formats

        observed = self._pipeline.observe(pairs, network_steps, self._report_camera, progress.sequence)
        with joining_side_tasks():
            if needs_scale and not options.overlay_scale:
                SideTask(getattr, self.clip, "color_scale_px")
            first_pairs = list(islice(observed, 1))
        self._choose_color_scale()
        if options.overlay is not None:
            publisher.open_overlay(self._size)
        yield from chain(first_pairs, observed)

    def _choose_color_scale(self) -> float | None:
        """Return the scale that all color images share, if they do, and add it to the description."""
        if self._shares_scale:
            self._color_scale_px = self.options.overlay_scale or self.clip.color_scale_px
            self._description["color_scale_px"] = self._color_scale_px
        return self._color_scale_px

    def _open_steps(self, progress: Progress) -> list[Steps]:
        """Return the steps of the network, followed by the steps of a second network if there is one."""
        options = self.options
        steps = self._pipeline.open_steps(progress.steps or StepsState())
        if (against := self.against) is None:
            return [steps]
        state2 = progress.against_steps or StepsState()
        feed2 = Feed(
            against.network,
            options,
            against.settings[1],
            self._pipeline.source,
            against.outputs,
            state=state2.feed,
        )
        return [steps, Steps(feed2, state2)]

    def _solve(
        self, index: int, tasks: list[Task], network_steps: list[Steps], publisher: Publisher
    ) -> Solved:
        """Predict one pair in a worker, write its files to the workspace, and draw it for the overlay."""
        options = self.options
        task = tasks[0]
        estimate = network_steps[0].solve(task)
        is_drawn = options.overlay is not None or options.stored_flow is not None
        moving = estimate.moving1 if is_drawn and not task.seen.motion.is_cut else None
        outlines = find_outlines(moving, task.zoom)
        files: dict[str, Path] = {}
        solved = Solved(task, estimate, files, outlines, None)

        comparison = None
        if self.against is not None:
            estimate2 = network_steps[1].solve(tasks[1])
            comparison = self.against.compare(estimate, estimate2)
            solved = solved._replace(against=(tasks[1], estimate2), comparison=comparison)

        def stage(file: str) -> Path:
            staged_path = publisher.workspace.path / f"{index}_{len(files)}{Path(file).suffix}"
            return files.setdefault(file, staged_path)

        if options.out is not None:
            objects = task.seen.labels.objects
            ids = None if objects is None else resize_mask(objects.ids, task.pair.image1.shape)
            travel = measured_travel(task.seen.frame_motion)
            fixed = task.seen.frame_motion.hints.fixed
            output = PairOutput(task.pair, estimate, ids, travel, fixed, comparison, self._color_scale_px)
            write_files(output, options.formats, stage)
        if publisher.parts is None:
            return solved
        fastest_px = publisher.parts.overlay.fastest_px
        if task.zoom != 1:
            estimate = replace(estimate, flows=[estimate.flows[-1] * np.float32(task.zoom)])
        drawing = self._layout().draw(fastest_px, task.pair.image1, estimate, outlines, comparison)
        return solved._replace(picture=drawing)

    def _layout(self) -> Layout:
        if self.against is not None and self.against.outputs:
            return TWO_DECODERS
        panels: list[Panel] = [] if self.against is None else ["against", "difference"]
        if has_decoder(self.network):
            panels.append("labels")
        if has_occlusion_head(self.network) and "occlusion" in self.options.head_outputs:
            panels.append("occlusion")
        return Layout.of(panels, self._size)

    def _report_camera(self, camera: Camera) -> None:
        """Report what is assumed about the camera of the first sequence."""
        if "assumed" not in self._description:
            self._description["assumed"] = describe_assumed(camera)
            if not (camera.has_scale or self.options.is_for_training):
                self._scale_advice = report_unknown_scale(camera, self.options, self._pipeline.is_drive)

    def _advise_on_scale(self) -> None:
        if self._scale_advice:
            inform(self._scale_advice)
            self._scale_advice = ""
