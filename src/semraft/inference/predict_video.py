"""The results of a recorded video in Python, one pair at a time."""

from collections.abc import Generator, Iterable, Sequence
from contextlib import closing
from itertools import chain
from typing import Unpack

from torch import nn

from semraft.config.label_models import ObjectOptions
from semraft.data.frames import WHOLE, Cut, FramePair
from semraft.inference.arguments import FlowArguments, read_arguments
from semraft.inference.estimator.step import StepResult
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.clips import Clip
from semraft.inference.jobs.meters import calibrate_by_known_speed
from semraft.inference.jobs.pipeline import Pipeline
from semraft.inference.jobs.steps import StepsState, Task
from semraft.inference.jobs.summary import warn_of_input
from semraft.inference.lens.calibration.stated import describe_unknown_scale
from semraft.inference.stream.result import ResultBuilder, StreamResult
from semraft.models.custom import as_network
from semraft.models.running.network import naming_max_side
from semraft.models.running.settings import Finish
from semraft.sample import Estimate
from semraft.sample.geometry.camera import Camera
from semraft.storage.paths import PathName, absolute_path, expand_home, user_paths
from semraft.system.notices import inform, join_some


def predict_video(
    model: nn.Module,
    video: PathName | Sequence[PathName],
    objects: PathName = "",
    *,
    cut: Cut = WHOLE,
    known_speed: tuple[float, float] | None = None,
    finish: Finish = "rigid",
    object_options: ObjectOptions = ObjectOptions(),
    track: int | None = None,
    chapters: bool = False,
    workers: int | None = None,
    **arguments: Unpack[FlowArguments],
) -> Generator[StreamResult]:
    """Yield the result of each pair of a video, in constant memory and without writing a file.

    The flows are those of `semraft predict`. Unlike a `Stream`, this function looks ahead to learn the camera
    before the first pair, and it predicts several pairs at once. Meanwhile OpenCV and BLAS are limited to one
    thread, until the generator ends or is closed.

    Args:
        model: A network, as for `predict`.
        video: A video file, or a folder of frames or its files.
        objects: "detect", "decoder", or a file or folder with the objects of the frames.
        cut: The frames to use.
        known_speed: A time in seconds and the speed at that time in km/h, as for `predict_files`.
        finish: The post-processing, as for `Stream`.
        object_options: The options of `objects`.
        track: The video track, counted from 0. Default: the main track.
        chapters: `video` is a list of the consecutive files of one recording.
        workers: The number of pairs that are predicted at once. Default: one per core.
        **arguments: The `CameraArguments` and the `FlowArguments`, such as `camera` and `fast`. By default
            the lens is measured in the turns.

    Raises:
        ValueError: An option is invalid, or the input has no pair of frames. The generator raises it after
            its last result if some frames could not be read.

    Examples:
        >>> import cv2
        >>> sample = semraft.open_dataset("world", split="val", size=(96, 192))[0]
        >>> cv2.imwrite("1.png", sample.image1) and cv2.imwrite("2.png", sample.image2)
        True
        >>> for result in semraft.predict_video(semraft.load(), ["1.png", "2.png"], fast=True):
        ...     print(result.frame, result.flow.shape, result.draw_overlay().shape)
        0 (96, 192, 2) (96, 192, 3)
    """
    # The files are read while the caller runs, who may change the working directory.
    paths = tuple(map(absolute_path, user_paths(video)))
    objects = expand_home(objects or "")
    if objects not in ("", "detect", "decoder"):
        objects = str(absolute_path(objects))
    options = JobOptions(
        finish=finish,
        **read_arguments(arguments, FlowArguments),
        object_options=object_options,
        objects=objects,
        cut=cut,
        track=track,
        chapters=chapters,
        workers=workers,
        known_speed=known_speed,
    )
    network = as_network(model)
    settings = options.resolve_flow(network, is_video=True)
    options = calibrate_by_known_speed(paths, "", options)
    clip = Clip(paths, options)
    # The reader refers to its clip. Without that cycle, the video is closed as soon as the caller stops.
    pairs = clip.frame_pairs.pairs
    clip.frame_pairs.pairs = iter(())
    if (first_pair := next(pairs, None)) is None:
        reasons = clip.frame_pairs.left_out or ["expected at least two frames of the same size"]
        raise ValueError(f"{paths[0]} has no pair of frames: {reasons[0]}")
    pipeline = Pipeline(network, clip, options, settings, first_pair.image1.shape[:2])
    return _predict_pairs(pipeline, chain([first_pair], pairs))


def _predict_pairs(pipeline: Pipeline, pairs: Iterable[FramePair]) -> Generator[StreamResult]:
    clip = pipeline.clip
    steps = pipeline.open_steps(StepsState())
    results = ResultBuilder(clip.color_scale_px)

    def report_camera(camera: Camera) -> None:
        if pipeline.is_drive and not camera.has_scale:
            inform(describe_unknown_scale(camera))

    def solve(numbered_tasks: tuple[int, list[Task]]) -> tuple[Task, Estimate]:
        _, (task,) = numbered_tasks
        return task, steps.solve(task)

    observed = pipeline.observe(pairs, [steps], report_camera)
    with (
        naming_max_side(pipeline.network),
        closing(pipeline.solve_in_order(solve, observed, [steps], pipeline.count_workers())) as solved,
    ):
        for task, estimate in solved:
            motions = steps.conclude(task, estimate)
            frame_number, _ = clip.position(task.pair)
            yield results.build(frame_number, StepResult(task.seen, estimate, motions))
    if pipeline.source is not None:
        pipeline.source.finish()
    if clip.frame_pairs.damaged:
        losses = join_some(clip.frame_pairs.left_out, 3)
        raise ValueError(f"frames were lost, so the results are incomplete: {losses}")
    warn_of_input(clip.frame_pairs)
