"""The moving objects of a solved pair, with their ids, distances and speeds."""

from dataclasses import replace

from semraft.inference.estimator.known_scale import measured_motions
from semraft.inference.estimator.observation import Observation
from semraft.inference.estimator.state import Discovered, State
from semraft.inference.estimator.tracking.motions import ObjectMotion, describe_objects
from semraft.inference.estimator.tracking.tracker import Tracker, moving_regions
from semraft.inference.estimator.tracking.tracks import ObjectTracks, follow_objects
from semraft.ops.kernels.side_tasks import SideTask, joining_side_tasks
from semraft.sample import Estimate
from semraft.sample.geometry.types import Scene
from semraft.sample.instances import Instances

GUESS_PIXELS = 60_000
"""The flow only tells where the search for a moving region starts, so it is rectified on this coarse grid."""


def find_moving_regions(seen: Observation, estimate: Estimate) -> Instances | None:
    """Return the moving regions that no label covers, or None if the pair's objects are not described."""
    if estimate.scene is None or seen.motion.is_cut or not seen.pair.describes_objects:
        return None
    return moving_regions(estimate.scene.moving, seen.labels.objects)


def describe_motions(
    state: State, seen: Observation, estimate: Estimate, regions: Instances | None
) -> tuple[list[ObjectMotion], Discovered]:
    """Return the motions of the labeled objects and of the regions, and what is known of the regions."""
    tracker = Tracker.from_state(state.discovered.tracker)
    tracks = state.discovered.tracks if seen.follows and not seen.pair.is_alone else {}
    if not seen.follows:
        tracker.reset()
    motions: list[ObjectMotion] = []
    if regions is not None and estimate.scene is not None:
        motions, tracks = _describe(seen, estimate.scene, state.memory.scene, regions, tracker, tracks)
    return measured_motions(motions, seen.pinhole.camera), Discovered(tracker.state(), tracks)


@joining_side_tasks()
def _describe(
    seen: Observation,
    scene: Scene,
    previous: Scene | None,
    regions: Instances,
    tracker: Tracker,
    tracks: ObjectTracks,
) -> tuple[list[ObjectMotion], ObjectTracks]:
    """Return the motions and the regions' next tracks. The tracker advances in place."""
    pinhole = seen.pinhole
    labeled = seen.labels.objects
    images = seen.rectified.image1, seen.rectified.image2
    facts = seen.facts
    if facts.travel.camera is None and scene.camera is not None:
        facts = facts._replace(travel=replace(facts.travel, camera=pinhole.rectify_motion(scene.camera)))
    readings = list(seen.readings)
    if seen.objects is not None and seen.objects.count and not readings:
        readings, _ = follow_objects({}, seen.objects, images, facts, pinhole.rectify_flow(scene.flow))
    labeled_motions = [] if labeled is None else describe_objects(labeled, readings, scene, facts)
    if seen.motion.is_repeated:
        return labeled_motions, tracks

    resize_task = SideTask(getattr, scene, "static_flow") if regions.count else None  # It is deferred.
    previous_flow = None
    if previous is not None and tracker.tracks:
        previous_flow = pinhole.restore_flow(previous.flow, scene.moving.shape)
    if labeled is not None:  # Labels from an earlier job's table have the ids of discovered objects.
        tracker.next_id = max(tracker.next_id, max(labeled.numbers, default=0) + 1)
    regions = tracker.update(seen.pair.frames.image1, regions, previous_flow)
    flow = pinhole.rectify_flow(scene.flow, GUESS_PIXELS) if regions.count else None
    readings, tracks = follow_objects(
        tracks, pinhole.rectify_objects(regions), images, facts, flow, is_labeled=False
    )
    if resize_task is not None:
        resize_task.result()
    return labeled_motions + describe_objects(regions, readings, scene, facts, is_labeled=False), tracks
