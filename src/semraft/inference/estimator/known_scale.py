"""The limit on the uncertainty of every result in meters.

The estimator always works in the meters of its camera, even if the lens and the height are only assumed. Each
result passes through these functions on its way to a user.
"""

from dataclasses import replace

from semraft.inference.estimator.camera.state import STD_ALLOWANCE_M_S, Step
from semraft.inference.estimator.camera.travel import Travel
from semraft.inference.estimator.tracking.motions import ObjectMotion
from semraft.sample.geometry.camera import MAX_SCALE_STD, Camera
from semraft.sample.geometry.types import Scene


def measured_travel(step: Step, scene: Scene | None = None) -> Travel:
    """Return the travel of a pair. It is unknown for a cut or a repeated frame.

    The distance is left out if the lens and the height make it too uncertain. A stop needs no scale, but
    the status of the pair's scene must be known.
    """
    if step.is_cut or step.is_repeated:
        return Travel()
    travel = step.travel
    if travel.distance_m == 0 and scene is not None and scene.status == "unknown":
        return Travel(duration_s=travel.duration_s)
    if not (travel.distance_m and travel.scale_std):
        return travel
    limit_m_s = STD_ALLOWANCE_M_S + MAX_SCALE_STD * (travel.speed_m_s or 0)
    if travel.scale_std <= MAX_SCALE_STD and (travel.speed_std_m_s or 0) < limit_m_s:
        return travel
    return replace(travel, distance_m=None, distance_std_m=None)


def measured_motions(motions: list[ObjectMotion], camera: Camera) -> list[ObjectMotion]:
    """Leave out the objects' distances and speeds unless the scale is known. A speed of 0 needs no scale.

    A distance follows mostly from the object's size in the image, so it also needs the focal length itself.
    """
    if camera.has_scale and not camera.has_only_known_speed:
        return motions
    return [
        replace(motion, distance_m=None, speed_m_s=0.0 if motion.speed_m_s == 0 else None)
        for motion in motions
    ]
