"""The moving objects of a solved pair, with their ids, distances and speeds."""

from dataclasses import replace

from semraft.inference.estimator.known_scale import measured_motions
from semraft.inference.estimator.observation import Observation
from semraft.inference.estimator.state import Discovered, State
from semraft.inference.estimator.tracking.motions import ObjectMotion, confirm_motions, describe_objects
from semraft.inference.estimator.tracking.tracker import Tracker, moving_regions
from semraft.inference.estimator.tracking.tracks import ObjectTracks, follow_objects
from semraft.sample import Estimate
from semraft.sample.geometry.sizes import resize_flow, resize_mask
from semraft.sample.geometry.types import Scene

GUESS_PIXELS = 60_000
"""The flow only tells where the search for a moving region starts, so it is rectified on this coarse grid."""


def describe_motions(
    state: State, seen: Observation, estimate: Estimate
) -> tuple[list[ObjectMotion], Discovered]:
    """Return the motions of the labeled objects and of the moving regions, and what is known of them."""
    if estimate.scene is None or seen.motion.is_cut or not seen.pair.describes_objects:
        return [], Discovered(state.discovered.tracker)
    tracker = Tracker.from_state(state.discovered.tracker)
    known = state.discovered if seen.follows and not seen.pair.is_alone else Discovered()
    if not seen.follows:
        tracker.reset()
    motions, tracks = _describe(seen, estimate.scene, state.memory.scene, tracker, known.tracks)
    times = known.moving_times
    if not seen.pair.is_alone:
        motions, times = confirm_motions(
            motions, times, seen.pair.frames.image1.shape[1], seen.outlook.duration_s
        )
    return measured_motions(motions, seen.pinhole.camera), Discovered(tracker.state(), tracks, times)


def _describe(
    seen: Observation, scene: Scene, previous: Scene | None, tracker: Tracker, tracks: ObjectTracks
) -> tuple[list[ObjectMotion], ObjectTracks]:
    """Return the motions and the regions' next tracks. The tracker advances in place."""
    pinhole = seen.tracking
    image = seen.pair.tracked_image
    labeled = seen.labels.objects
    images = seen.tracked_images
    facts = seen.facts
    if facts.travel.camera is None and scene.camera is not None:
        facts = facts._replace(travel=replace(facts.travel, camera=scene.camera))
    readings = list(seen.readings)
    if seen.objects is not None and seen.objects.count and not readings:
        readings, _ = follow_objects({}, seen.objects, images, facts, pinhole.rectify_flow(scene.flow))
    labeled_motions = [] if labeled is None else describe_objects(labeled, readings, scene, facts)
    if seen.motion.is_repeated:
        return labeled_motions, tracks

    regions = moving_regions(resize_mask(scene.moving, image.shape), labeled)
    previous_flow = None
    if previous is not None and tracker.tracks:
        previous_flow = pinhole.restore_flow(previous.flow, image.shape)
    if labeled is not None:  # Labels from an earlier job's table have the ids of discovered objects.
        tracker.next_id = max(tracker.next_id, max(labeled.numbers, default=0) + 1)
    regions = tracker.update(image, regions, previous_flow)
    flow = pinhole.rectify_flow(resize_flow(scene.flow, image.shape), GUESS_PIXELS) if regions.count else None
    readings, tracks = follow_objects(
        tracks, pinhole.rectify_objects(regions), images, facts, flow, is_labeled=False
    )
    return labeled_motions + describe_objects(regions, readings, scene, facts, is_labeled=False), tracks
