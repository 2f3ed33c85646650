"""The camera that the options and the input state, with defaults for the remaining values."""

from dataclasses import replace
from pathlib import Path

from semraft.data.cameras.frames import FrameShape, scale_camera
from semraft.inference.lens.measuring.kitti import find_kitti_camera
from semraft.inference.stream.options import StreamOptions
from semraft.sample.geometry.camera import MAX_SCALE_STD, STATED, Camera, Certainty, scale_focal_length
from semraft.system.notices import inform, option, warn

NEGLIGIBLE_STD = MAX_SCALE_STD / 3
"""A lens or a height with a smaller standard deviation is not blamed for an unknown scale."""


def state_camera(options: StreamOptions, shape: FrameShape, file: Path | None = None) -> Camera:
    """Return the camera for frames of a shape, without measuring anything.

    Args:
        file: The file of a frame, beside which a KITTI drive has its calibration.

    Raises:
        ValueError: The camera file is for frames of another aspect ratio.
    """
    of_kitti = None if options.lens.focal_options else _from_kitti(file, shape)
    camera = of_kitti or options.lens.for_frames(shape)
    if options.camera_height is None:
        return camera
    return with_height(camera, options.camera_height, STATED)


def _from_kitti(file: Path | None, shape: FrameShape) -> Camera | None:
    if file is None or (calibration := find_kitti_camera(file)) is None:
        return None
    stated, path = calibration
    camera = scale_camera(stated, shape)
    # The odometry benchmark states no size, but its principal point is near the center.
    if camera is None or abs(camera.intrinsics[0, 2] / shape.size[1] - 0.5) > 0.025:
        warn(f"{path} is not used, because the frames were cropped or resized: pass {option('camera')}")
        return None
    inform(f"camera: KITTI's calibration in {path}")
    return camera


def with_height(camera: Camera, height_m: float, certainty: Certainty) -> Camera:
    """Set the height. If a known speed has determined the scale, adjust the focal length to keep it."""
    scale_std = None
    if camera.measured_scale_std is not None and camera.focal_certainty.std > MAX_SCALE_STD:
        camera = scale_focal_length(camera, camera.height_m / height_m)
        scale_std = camera.measured_scale_std
    return replace(
        camera,
        height_m=height_m,
        height_certainty=certainty,
        measured_scale_std=scale_std,
    )


def describe_stated(stated: Camera, scaled: Camera) -> str:
    """Describe the camera of a file, as it is used after scaling it to the frames."""
    assert scaled.size is not None
    size = f"{scaled.size[1]}x{scaled.size[0]} pixels"
    if stated.size is None:
        size += " (the file states no size)"
    elif stated.size != scaled.size:
        size += f" (scaled from {stated.size[1]}x{stated.size[0]})"
    focal, distortion, height, speeds = scaled.describe()
    x, y = scaled.intrinsics[:2, 2]
    if not scaled.is_pinhole:
        coefficients = " ".join(f"{value:.3g}" for value in scaled.distortion)
        distortion += f" with the coefficients {coefficients}, so the frames must be raw, not rectified"
    if scaled.measured_scale_std is not None:
        height += f"; {speeds}"
    return f"{size}; {focal}; principal point: ({x:.1f}, {y:.1f}); {distortion}; {height}"


def explain_unknown_scale(camera: Camera) -> str:
    """Return why a camera gives no meters."""
    if camera.measured_scale_std is not None:
        return f"the speed at the time of the known speed is uncertain by {camera.scale_std:.0%}"
    values = {"lens": camera.focal_certainty, "camera's height": camera.height_certainty}
    if all(certainty.source == "assumed" for certainty in values.values()):
        return "neither the lens nor the camera's height is known"
    return " and ".join(
        f"the {name} is {'not known' if source == 'assumed' else f'uncertain by {std:.0%}'}"
        for name, (source, std) in values.items()
        if std > NEGLIGIBLE_STD
    )


def describe_unknown_scale(
    camera: Camera, effect: str = "speeds, distances and depths are left empty", other_remedy: str = ""
) -> str:
    """Return the line that says how to get meters. `other_remedy` replaces the option for a known speed."""
    missing = [option("camera_height")] if camera.height_certainty.std else []
    if camera.focal_certainty.source == "stated" and camera.focal_certainty.std:
        missing.append(f"{option('fisheye')} if straight lines look bent or else {option('intrinsics')}")
    elif camera.focal_certainty.std > NEGLIGIBLE_STD or not missing:
        missing.append(option("field_of_view"))
    other_remedy = other_remedy or f"pass a speedometer's reading as {option('known_speed')} SECONDS KM_H"
    return (
        f"{effect}, because {explain_unknown_scale(camera)}: for meters, state {' and '.join(missing)}, "
        f"or {other_remedy}"
    )


def describe_missing_distances(camera: Camera) -> str:
    """Return the line that says how a camera with only a known speed gets the distances of objects."""
    effect = "the distances and speeds of objects are left empty"
    if camera.height_certainty.source == "stated":
        return f"{effect}, because the stated lens or height is wrong: omit the value that you know least"
    return (
        f"{effect}, because they need the camera's height in addition to a known speed: "
        f"state {option('camera_height')}"
    )


def describe_assumed(camera: Camera) -> str:
    """Name the values of a camera that are only assumed, with the options that state them."""
    if camera.measured_scale_std is not None:
        return ""
    values = []
    if camera.focal_certainty.source == "assumed":
        remedies = f"{option('camera')} or {option('field_of_view')}"
        values.append(f"a horizontal field of view of {camera.field_of_view_deg:.0f} degrees ({remedies})")
    if camera.height_certainty.source == "assumed":
        values.append(f"a camera {camera.height_m:g} m above the road ({option('camera_height')})")
    return " and ".join(values)
