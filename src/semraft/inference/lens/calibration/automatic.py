"""The camera of a job, which calibrates itself if no lens is stated."""

from pathlib import Path

from semraft.data.cameras.frames import FrameShape
from semraft.data.frames import FramePair
from semraft.inference.estimator.camera.follower import WARM_UP_PAIRS
from semraft.inference.job_options import JobOptions
from semraft.inference.jobs.clips import Clip
from semraft.inference.lens.calibration.distortion_search import (
    apply_distortion,
    choose_distortion,
    measure_distortion,
    settle_wide_lens,
)
from semraft.inference.lens.calibration.footage import Footage
from semraft.inference.lens.calibration.lens_search import Effort, measure_lens
from semraft.inference.lens.calibration.scale import measure_cars
from semraft.inference.lens.calibration.stated import (
    describe_missing_distances,
    describe_stated,
    state_camera,
    with_height,
)
from semraft.inference.lens.measuring.height import with_measured_height
from semraft.inference.objects.sources import ObjectSource
from semraft.inference.stream.options import StreamOptions
from semraft.ops.kernels.side_tasks import SideTask, joining_side_tasks
from semraft.sample import required
from semraft.sample.geometry.camera import Camera
from semraft.system.notices import inform

MIN_PAIRS = 10
"""A shorter sequence is not searched for turns and cars."""
MAX_EFFORT = Effort(scanned=3600, turns=6)
SCANNED_PER_PAIR = 3
"""A scanned frame takes about a seventieth of the time of a pair."""
PAIRS_PER_TURN = 60
"""Each further turn is fitted for this many pairs of the job."""
PAIRS_PER_CAR_FRAME = 60
"""For the height, one frame is labeled for this many pairs of the job."""
CAR_FRAMES = (6, 20)
"""The height needs at least the first number of frames, and uses at most the second."""


def is_calibrated(camera: Camera, sequence: range, options: StreamOptions, is_drive: bool) -> bool:
    """Return whether a sequence with this camera calibrates itself. A camera file keeps its lens."""
    is_open = options.camera is None and camera.focal_certainty.source != "stated"
    return is_open and is_drive and len(sequence) >= MIN_PAIRS


def find_camera(
    clip: Clip, first: FramePair, options: JobOptions, is_drive: bool, source: ObjectSource | None = None
) -> Camera:
    """Return the camera of the sequence that starts with a pair.

    Args:
        is_drive: Whether the pairs are solved as a drive. Otherwise nothing is measured.
        source: The objects, whose cars give the height.

    Raises:
        ValueError: The camera file is for frames of another aspect ratio.
    """
    sequence = clip.sequence_of(first)
    if sequence != clip.sequences[0]:
        options = options.for_other_camera()
    shape = FrameShape.of(first.image1, float(clip.pixel_aspect(first.image1.shape[:2])))
    camera = state_camera(options, shape, first.source if isinstance(first.source, Path) else None)
    if options.camera is not None and sequence == clip.sequences[0]:
        inform(f"camera of {clip.name}: {describe_stated(options.camera, camera)}")
    footage = Footage.of(clip, sequence, beyond_cut=is_drive)
    if options.lens.may_be_fisheye:
        return settle_wide_lens(options, shape, [footage.widened(WARM_UP_PAIRS)], clip.name)
    fixed = options.mask_for(shape.size)
    if camera.has_only_known_speed and source is not None:
        heights = measure_cars(camera, footage, source, CAR_FRAMES[1], fixed) if is_drive else []
        return _with_height_of_cars(camera, heights, clip.name)
    if not is_drive or options.camera is not None or len(footage.available) == 1:
        return camera

    frames = min(len(sequence) // PAIRS_PER_CAR_FRAME, CAR_FRAMES[1])
    is_height_assumed = camera.height_certainty.source == "assumed"
    measures_cars = source is not None and is_height_assumed and frames >= CAR_FRAMES[0]
    # The search for turns reads the footage once more, and an overlay shows their lens only in its meters.
    may_get_meters = measures_cars or not is_height_assumed or options.known_speed is not None
    skips_turns = options.fast and not (options.needs_large_flow or may_get_meters)
    if skips_turns or not is_calibrated(camera, sequence, options, is_drive):
        return measure_distortion(camera, [footage.widened(WARM_UP_PAIRS)], fixed, clip.name)
    effort = Effort(
        scanned=min(SCANNED_PER_PAIR * len(sequence), MAX_EFFORT.scanned),
        turns=min(1 + len(sequence) // PAIRS_PER_TURN, MAX_EFFORT.turns),
    )
    with joining_side_tasks():
        # Most footage has no turn, so a spare core already measures the distortion that it then needs.
        distortion = SideTask(choose_distortion, camera, [footage.widened(WARM_UP_PAIRS)], fixed)
        lens = measure_lens(camera, [footage], effort, fixed)
        if lens.camera is None:
            camera = apply_distortion(camera, distortion.result(), clip.name)
        else:
            camera = lens.camera
            inform(f"camera of {clip.name}, from its turns: {'; '.join(camera.describe()[:2])}")

    if measures_cars:
        heights = measure_cars(camera, footage, required(source), frames, fixed)
        return _with_height_of_cars(camera, heights, clip.name)
    return camera


def _with_height_of_cars(camera: Camera, heights: list[tuple[float, float]], name: str) -> Camera:
    """Give a camera the height that the result of `measure_cars` shows, if it shows one."""
    if (measured := with_measured_height(camera, heights)) is not None:
        inform(f"camera of {name}, from the size of cars: {measured.describe()[2]}")
        camera = with_height(camera, measured.height_m, measured.height_certainty)
    if camera.has_only_known_speed:
        inform(describe_missing_distances(camera))
    return camera
