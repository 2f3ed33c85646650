"""The implementation of `semraft predict`, which writes the flow of images, folders and videos."""

import os
from collections.abc import Generator, Sequence
from contextlib import closing
from pathlib import Path
from typing import Literal, NamedTuple, Unpack

from torch import nn

from semraft.config.data import IdTable
from semraft.config.formats import Format
from semraft.config.label_models import DETECTOR, MASK_MODEL, ObjectOptions
from semraft.data.frames import WHOLE, Cut, FramePairs
from semraft.inference.arguments import FlowArguments, read_arguments
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.advice import advise
from semraft.inference.jobs.against import prepare_against
from semraft.inference.jobs.meters import calibrate_by_known_speed, describe_other_cameras
from semraft.inference.jobs.resume import remove_ended_journals, remove_workspace
from semraft.inference.jobs.scheduling.dispatch import predict_all
from semraft.inference.jobs.scheduling.meter import PairBar
from semraft.inference.jobs.scheduling.recordings import Method, list_recordings, require_space_for_videos
from semraft.inference.jobs.summary import JobResult as JobResult
from semraft.inference.jobs.summary import warn_of_input
from semraft.inference.writers.overlay import Overlay
from semraft.models.custom import as_network
from semraft.models.network import FlowNetwork
from semraft.models.running.identity import identify_network
from semraft.models.running.settings import Finish
from semraft.storage.output_file import OutputFile
from semraft.storage.output_places import require_output_folder
from semraft.storage.pages.drives import record_failure
from semraft.storage.paths import PathName, expand_home, optional_path, user_path, user_paths
from semraft.system.notices import inform, join_some, option


class PredictedFiles(NamedTuple):
    """The result of `predict_files`. For several videos it holds their sums, and the last overlay."""

    written: int
    """The number of pairs that were predicted, including those before the job was resumed. For an input
    without pairs, it is the number of images that were segmented."""
    frames: FramePairs
    """The input, with the frames that were left out and the notices about it."""
    objects: str
    """A description of the objects that were used; empty if none were."""
    overlay: Overlay | None


def predict_files(
    model: nn.Module,
    inputs: PathName | Sequence[PathName],
    out: PathName | None = None,
    *,
    formats: Sequence[Format] | None = None,
    overlay: PathName | None = None,
    cut: Cut = WHOLE,
    finish: Finish = "as-validated",
    objects: PathName = "",
    label_table: IdTable | None = None,
    label_model: str = DETECTOR,
    mask_model: str | None = MASK_MODEL,
    object_options: ObjectOptions | None = None,
    overlay_scale: float | None = None,
    track: int | None = None,
    chapters: bool = False,
    workers: int | None = None,
    restart: bool = False,
    jobs: int | Literal["auto"] | None = None,
    ray: str = "",
    against: nn.Module | None = None,
    known_speed: tuple[float, float] | None = None,
    overwrite: bool = False,
    **arguments: Unpack[FlowArguments],
) -> PredictedFiles:
    """Predict the flow of two images, a folder of frames or videos, as `semraft predict` does.

    The same call resumes a job that was interrupted. The notices about the input are also issued as a
    `SemraftWarning`.

    Args:
        model: A network, as for `predict`.
        inputs: Two image files, a folder of frames or its files, one or more videos, or a folder of videos.
            A network with a decoder also segments single images, and a folder of unrelated images.
        out: The folder to write to. It is created if necessary.
        formats: The files to write. Default: flo, kitti and color, with sheet for one pair and pairs for a
            drive.
        overlay: A video file that shows the flow over the frames. Several videos add their names to it.
        cut: The frames of a video or the files of a folder to use.
        finish: The post-processing, as for `predict`. Default: "rigid" for a video or a sequence of frames,
            and the value stored with the weights for single pairs.
        objects: "detect", "decoder", or a file or folder with the objects of the frames.
        label_table: The table of the class ids in the label images. By default it is recognized.
        label_model: The model of "detect": a name on the Hugging Face Hub, or a folder.
        mask_model: The model that turns a detector's boxes into masks, or None to use the boxes.
        object_options: All options of `objects`, in place of the last three arguments.
        overlay_scale: The flow in pixels that has the full color in the overlay and in the color images.
            Default: chosen from the input.
        track: The video track, counted from 0. Default: the main track.
        chapters: Join consecutive videos into drives. A folder is split into trips by the times in the file
            names, and named files are one drive.
        workers: The number of pairs that are predicted at once. Default: one per core.
        restart: Predict all pairs again instead of resuming, and replace the results of another input.
        jobs: The number of videos that are predicted at once, each in a process on the model's device, or
            "auto" for as many as the cores and the memory allow. By default no process is started.
        ray: The address of a Ray cluster that sees the same files, or "auto" for this machine's cluster.
            Each video is a task.
        against: A second network. The overlay and the format "comparison" then show both flows and their
            difference, and likewise the classes if both networks have a decoder. Both networks then default
            to the start "zero" and the finish "none".
        known_speed: A time of the first input in seconds, and the speed at that time in km/h. It gives meters
            to that input and to the clips that a dashcam has named as the same camera's. If the whole camera
            is stated, it corrects that camera for all inputs.
        overwrite: Replace files that you have written or changed, and the results of another input. A job
            whose files are unchanged still resumes.
        **arguments: The `CameraArguments` and the `FlowArguments`, such as `camera` and `fast`. Without a
            stated lens, each drive measures its lens in its turns, and writes the file NAME_camera.yaml.

    Raises:
        ValueError: The input or an option is invalid, or a file would be overwritten that is the user's,
            was changed, or comes from another input or method. Among several videos, one that fails is only
            reported in `frames.left_out`.
        OSError: The files would not fit on the disk.

    Examples:
        >>> import cv2
        >>> sample = semraft.open_dataset("world", split="val", size=(160, 320))[0]
        >>> cv2.imwrite("1.png", sample.image1) and cv2.imwrite("2.png", sample.image2)
        True
        >>> model = semraft.load()
        >>> semraft.predict_files(model, ["1.png", "2.png"], "flow", formats=["flo"]).written
        1
    """
    if object_options is None:
        object_options = ObjectOptions(label_table=label_table, model=label_model, mask_model=mask_model)
    elif (label_table, label_model, mask_model) != (None, DETECTOR, MASK_MODEL):
        raise ValueError("label_table, label_model and mask_model belong in object_options: set them there")
    read_files = arguments.get("mask"), arguments.get("camera")
    options = JobOptions(
        finish=finish,
        **read_arguments(arguments, FlowArguments),
        object_options=object_options,
        objects=expand_home(objects or ""),
        out=optional_path(out),
        formats=() if formats is None else tuple(formats),
        overlay=optional_path(overlay),
        overlay_scale=overlay_scale,
        cut=cut,
        track=track,
        chapters=chapters,
        workers=workers,
        restart=restart,
        overwrite=overwrite,
        jobs=jobs,
        ray=ray,
        compares=against is not None,
        known_speed=known_speed,
        read_files=tuple(user_path(name) for name in read_files if isinstance(name, str | os.PathLike)),
    )
    paths = user_paths(inputs)
    results = run_jobs(as_network(model), paths, options, None if against is None else as_network(against))
    first, *others = sorted(results, key=lambda result: result.number)
    frames = first.found
    last = (first, *others)[-1]
    for other in others:
        for name in ("frames", "count", "sequences", "left_out", "damaged", "notices"):
            setattr(frames, name, getattr(frames, name) + getattr(other.found, name))
        frames.notices += filter(None, [other.found.gaps])
    warn_of_input(frames)
    return PredictedFiles(sum(job.written for job in (first, *others)), frames, last.objects, last.overlay)


def run_jobs(
    network: FlowNetwork, inputs: Sequence[Path], options: JobOptions, against: FlowNetwork | None = None
) -> Generator[JobResult]:
    """Check the options, and yield the result of each input as it ends.

    A video among several may fail without an exception.
    """
    settings = options.resolve_outputs(network)
    for path in inputs:
        if not path.exists():
            raise ValueError(f"{path} does not exist")
    _require_outputs(inputs, options)
    recordings = list_recordings(inputs, options)
    require_space_for_videos(recordings, options)
    advise(recordings, options, options.resolve_flow(network, is_video=True))
    options = calibrate_by_known_speed(recordings[0].paths, recordings[0].name, options)
    scaled = [recording.name for recording in recordings if recording.is_first_camera]
    if not options.is_one_camera and len(scaled) < len(recordings):
        inform(describe_other_cameras(join_some(scaled, 3)))
    method = Method(network, identify_network(network), options, settings)
    if against is not None:
        method = method._replace(against=prepare_against(network, against, options))
    remove_ended_journals(options.home)
    numbers = {recording.name: number for number, recording in enumerate(recordings)}
    workspaces = []
    with (
        PairBar({recording.name: recording.pairs for recording in recordings}) as bar,
        closing(predict_all(method, recordings, bar)) as results,
    ):
        for result in results:
            if len(recordings) > 1:
                bar.end(result.name, result.written)
            else:
                bar.close()
            workspaces.append(result.workspace)
            if options.out is not None and "report" in options.formats:
                has_failed = len(recordings) > 1 and not result.written
                record_failure(
                    options.out, result.name, "".join(result.found.left_out[:1]) if has_failed else ""
                )
            yield result._replace(number=numbers.get(result.name, 0))
    if options.out is None:  # Without an output folder, nothing but the overlays remains.
        for workspace in filter(None, workspaces):
            remove_workspace(workspace)


def _require_outputs(inputs: Sequence[Path], options: JobOptions) -> None:
    if options.out is not None:
        require_output_folder(options.out, advice=f", or write a video with {option('overlay')}")
    if options.overlay is not None:
        is_created = options.home.resolve().is_relative_to(options.overlay.parent.resolve())
        overlay = OutputFile(options.overlay, "overlay", options.overwrite, argument="overlay")
        overlay.check(*inputs, creates_folder=is_created)
