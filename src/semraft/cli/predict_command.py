"""The command `semraft predict`."""

import mimetypes
import sys
from collections.abc import Iterable, Sequence
from contextlib import closing
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal

from tyro.conf import FlagCreatePairsOff, Positional, arg

from semraft.cli import fast_imports
from semraft.cli.camera_options import CameraFlags, CameraOptions, KnownSpeed, Track
from semraft.cli.frame_options import (
    MAX_LINES,
    Every,
    FlowFlags,
    FlowOptions,
    FrameRange,
    ObjectFlags,
    Objects,
    check_object_options,
    print_left_out,
    video_cut,
)
from semraft.cli.options import Arch, Kernels, Overwrite, Weights
from semraft.config.formats import DEFAULT_FORMATS, FORMATS, Format, formats_that_need
from semraft.config.label_models import ObjectOptions
from semraft.runs.find import is_run, spell_weights
from semraft.runs.request import WEIGHTS_SUFFIXES
from semraft.system.engine.worker import start_early
from semraft.system.limits import usable_cores, usable_memory
from semraft.system.notices import inform, join_some

if TYPE_CHECKING:
    from semraft.inference.predict_files import JobResult

MAX_GUESSED_FILES = 2000
"""The number of files of a folder from which the number of jobs is guessed."""
EARLY_BYTES = 3e9
"""The memory that must be there for each process that starts before the size of the frames is known."""
MIN_VIDEO_BYTES = 100_000
"""Less video than this is probably too short for a process of its own."""

Formats = Annotated[
    tuple[Format, ...] | None,
    arg(
        metavar="NAME ...",
        help="The files to write, from the list below. "
        f"The formats {', '.join(sorted(formats_that_need('backward')))} double the time. "
        f"Default: {', '.join(DEFAULT_FORMATS)}, with sheet for a single pair and pairs for a drive.",
    ),
]


def predict(
    inputs: Positional[tuple[Path, ...]],
    /,
    out: Annotated[Path | None, arg(metavar="DIR")] = None,
    weights: Weights = "",
    flow: FlowFlags = FlowOptions(),
    formats: Formats = None,
    overlay: Annotated[Path | None, arg(metavar="FILE.mp4")] = None,
    frames: FrameRange = None,
    every: Every = 1,
    start: Literal["as-validated", "zero", "coarse", "previous"] = "as-validated",
    *,
    arch: Arch = "",
    independent: FlagCreatePairsOff[bool] = False,
    camera: CameraFlags = CameraOptions(),
    overlay_scale: Annotated[float | None, arg(metavar="PX")] = None,
    track: Track = None,
    chapters: FlagCreatePairsOff[bool] = False,
    workers: Annotated[int | None, arg(metavar="N")] = None,
    restart: FlagCreatePairsOff[bool] = False,
    overwrite: Overwrite = False,
    objects: Objects = "",
    object_options: ObjectFlags = ObjectOptions(),
    kernels: Kernels = "auto",
    jobs: Annotated[int | None, arg(metavar="N")] = None,
    ray: Annotated[str, arg(metavar="ADDRESS")] = "",
    against: Annotated[str, arg(metavar="WEIGHTS")] = "",
    average_classes: bool = True,
    known_speed: KnownSpeed = None,
) -> int:
    """Predict the flow of two images, a folder of frames, or videos.

    The same command resumes a job that was stopped. Frames that form no pair are listed. The exit code is 1
    if a frame or a video is corrupt or nothing was written. A network with heads also writes NAME_labels.png
    and NAME_occlusion.png. With a decoder, one image or a folder of unrelated images is segmented, and each
    image gets NAME_labels.png and NAME_overlay.png.

    Args:
        inputs: Two images, a folder of frames or its files, one or more videos, or a folder of videos. The
            numbers in the file names order the frames. A weights file or a run folder may come first.
        out: The folder to write to. It is optional with --overlay.
        overlay: Write a video (.mp4, .webm or .avi) that shows the flow over the frames and outlines moving
            objects. The outputs of heads get their own panels. With several videos, the name of each is added
            to the file's name.
        start: The initial flow. coarse starts from the flow of the frames at half their size, which helps
            with fast motion. previous starts from the preceding pair (RAFT's warm start). Default: the value
            stored with the weights.
        independent: Solve each pair independently. By default the fixed parts and the road are learned from
            the sequence, and each pair uses the pair before it.
        overlay_scale: The flow that has the full color in the overlay and in the color images. Default:
            chosen from some of the pairs.
        chapters: Join consecutive videos into drives. A folder is split into trips by the times in the file
            names, and named files are one drive.
        workers: The number of pairs to predict at once. The results are the same. Default: one per core.
        restart: Predict all pairs again instead of resuming, and replace the results of another input or of
            another version of the method.
        jobs: The number of videos to predict at once, each in its own process. Default: one per core, or a
            few per GPU, as far as the memory allows.
        ray: The address of a Ray cluster that sees the same files, or `auto` for this machine's cluster. Each
            video is a task.
        against: Also predict with these weights, and show both flows and their difference in the overlay and
            in NAME_comparison.png. Both networks default to --start zero and --finish none.
            If both have a decoder, their classes are compared too.
        average_classes: A decoder's class probabilities are averaged along the flow, which reduces flicker.
            --no-average-classes segments each frame independently.
    """
    with start_early(0 if ray else _guess_jobs(inputs, jobs), "semraft.inference.jobs.scheduling.parallel"):
        with fast_imports():
            from semraft.inference.arguments import read_arguments
            from semraft.inference.job_options import JobOptions
            from semraft.inference.predict_files import run_jobs
            from semraft.loading import choose_network, describe_network
            from semraft.models.kernel_choice import use_kernels

        if inputs and (inputs[0].suffix.lower() in WEIGHTS_SUFFIXES or is_run(inputs[0])):
            if weights:
                raise ValueError(f"both {inputs[0]} and --weights {weights} name weights: remove one of them")
            weights, inputs = spell_weights(inputs[0]), inputs[1:]
        check_object_options(objects, object_options)
        options = JobOptions(
            start=start,
            independent=independent,
            average_classes=average_classes,
            **vars(flow),
            **read_arguments(vars(camera)),
            object_options=object_options,
            objects=objects,
            out=out,
            formats=formats or (),
            overlay=overlay,
            overlay_scale=overlay_scale,
            cut=video_cut(frames, every),
            track=track,
            chapters=chapters,
            workers=workers,
            restart=restart,
            overwrite=overwrite,
            jobs="auto" if jobs is None and not ray else jobs,
            ray=ray,
            compares=bool(against),
            read_files=tuple(filter(None, (camera.mask, camera.camera))),
            known_speed=known_speed,
        )
        network = choose_network(weights, arch, flow.device)
        inform(f"network: {describe_network(network)}")
        other = None
        if against:
            other = choose_network(against, arch if Path(against).is_file() else "", flow.device)
            inform(f"against: {describe_network(other)}")
        with use_kernels(kernels), closing(run_jobs(network, inputs, options, other)) as results:
            return _report_all(results, out)


def _guess_jobs(inputs: Sequence[Path], jobs: int | None) -> int:
    """Return how many processes will probably be needed, without the seconds that importing torch takes."""
    if "torch" in sys.modules or jobs == 1:
        return 0
    files = inputs[0].rglob("*") if len(inputs) == 1 and inputs[0].is_dir() else inputs
    sizes = [
        file.stat().st_size
        for file in islice(files, MAX_GUESSED_FILES)
        if (mimetypes.guess_type(file.name)[0] or "").startswith("video/") and file.is_file()
    ]
    if jobs is None:
        jobs = int(min(usable_cores(), usable_memory() / EARLY_BYTES, sum(sizes) / MIN_VIDEO_BYTES))
    count = min(jobs, len(sizes))
    return count if count > 1 else 0


def _report_all(results: Iterable[JobResult], out: Path | None) -> int:
    """Print each input's result as it ends, and then the sum of several. Return the exit code."""
    from semraft.system.progress_bar import ProgressBar

    videos = 0
    failed = []
    written = 0
    for result in results:
        with ProgressBar.external_write_mode():
            _report(result, out)
        videos += 1
        written += result.written
        if result.found.damaged or not result.written:
            failed.append(result.name)
    if videos > 1:
        errors = f"; errors in {join_some(sorted(failed), MAX_LINES)}" if failed else ""
        succeeded = videos - len(failed)
        print(f"videos: {succeeded} of {videos} were predicted without an error ({written} pairs{errors})")
    return 1 if failed else 0


def _report(result: JobResult, out: Path | None) -> None:
    """Print what was written for one input."""
    inputs = result.found
    overlay = result.overlay
    counts = result.counts
    if result.objects:
        print(f"objects: {result.objects}")
    if overlay is not None:
        scale = f"full color {overlay.fastest_px:.1f} px"
        print(f"overlay: {overlay.path} ({overlay.frames_per_s:.5g} frames/s, {scale})")
    if result.color_scale_px is not None:
        print(f"color images: full color {result.color_scale_px:.1f} px")
    for table in result.tables:
        print(f"table: {table}")
    if result.page is not None:
        print(f"report: {result.page}")
    if result.difference_px is not None:
        files = f" ({out}/*{FORMATS['comparison'].ending})" if "comparison" in result.formats else ""
        print(f"comparison: the two flows differ by {result.difference_px:.3g} px on average{files}")
    if result.class_counts is not None:
        print(f"comparison: {result.class_counts.describe()}")
    print_left_out(inputs.left_out, [inputs.gaps, *inputs.notices])
    if result.segmented:
        print(f"classes: {out} ({result.segmented} of {inputs.frames} images were segmented by themselves)")
        if not inputs.count:
            return
    if counts["refined"] or counts["rejected"] or counts["repeated"]:
        repeated = f", {counts['repeated']} repeated" if counts["repeated"] else ""
        no_speed = f"; {counts['no speed']} without a speed" if counts["no speed"] else ""
        if counts["no speed"] > counts["no distance"]:
            no_speed += " (the frame rate is not known: --frames-per-s)"
        print(
            f"pairs: {counts['refined']} refined ({counts['no road']} with no road, "
            f"{counts['standing']} with a stationary camera), "
            f"{counts['rejected']} rejected{repeated}{no_speed}"
        )
    if speed := result.mean_speed.describe():
        print(f"speed: {speed}")
    left_out = f", {len(inputs.left_out)} left out" if inputs.left_out else ""
    scenes = f" in {inputs.sequences} sequences" if inputs.sequences > 1 else ""
    place: Path | str = "none"
    if result.written and out is not None:
        place = out
    elif result.written and overlay is not None:
        place = overlay.path
    print(
        f"flow: {place} ({result.written} of {inputs.count} pairs, {inputs.frames} frames{scenes}{left_out})",
        flush=True,
    )
