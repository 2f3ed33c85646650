"""The tracks of all objects in a drive, which are updated, evaluated and predicted for each pair."""

from collections.abc import Iterator
from dataclasses import replace
from itertools import chain

import cv2
import numpy as np

from semraft.inference.estimator.body import Body, Vector
from semraft.inference.estimator.tracking.facts import CameraFacts
from semraft.inference.estimator.tracking.kinds import Kind, kind_of
from semraft.inference.estimator.tracking.mask_track import BORDER_FRAC
from semraft.inference.estimator.tracking.reading import Reading, estimate_from_track
from semraft.inference.estimator.tracking.shift import measure_shift, search_shift, shift_of_flow
from semraft.inference.estimator.tracking.track_filter import (
    State,
    Track,
    add_outline,
    add_texture,
    continue_track,
    vote_on_kind,
)
from semraft.sample import Flow, Image, Mask
from semraft.sample.geometry.derived import once_per_frame, to_gray
from semraft.sample.instances import Instances

LOST_S = 1.0
"""A track ends if its object is missing for this time."""
GUESSED_SPEEDS = 1.0, 0.0, 0.5, 1.5, 2.0, 2.5, 3.0
"""The speeds of approach that are tried for a new or lost object, as multiples of the camera's speed."""
MIN_HEIGHT_PX = 12
"""A smaller object has too little texture to be matched."""
SETTLED_PAIRS = 6
"""After so many matches in a row, a fast video measures a moving object in every second carried pair."""
MAX_HIDDEN_FRAC = 0.9
"""An object's foot is hidden if this fraction of its lowest row touches another object or the hood."""

type ObjectTracks = dict[int, Track]
"""The state of each id."""


def follow_objects(
    earlier: ObjectTracks,
    objects: Instances,
    images: tuple[Image, Image],
    facts: CameraFacts,
    flow: Flow | None = None,
    is_labeled: bool = True,
) -> tuple[list[Reading], ObjectTracks]:
    """Measure the objects of a pair's first frame. Return a reading of each, and the next value of `earlier`.

    `flow` gives an initial guess of each motion. The outlines of unlabeled objects have a low weight.
    """
    pyramids = [_halve_repeatedly(image) for image in images] if objects.count else []
    readings = []
    tracks = dict(earlier)
    for index, (box, number) in enumerate(zip(objects.boxes, objects.numbers, strict=False)):
        mask = objects.ids[box[1] : box[3], box[0] : box[2]] == index + 1
        height_px, width_px = mask.shape
        # A region without a label may be any part of an object, so its shape tells nothing.
        is_slender = is_labeled and height_px > 2 * width_px
        labeled_kind = kind_of(objects.classes[index] if objects.classes else "", is_slender)
        is_new_outline = not (facts.is_repeated or number in facts.carried)
        kind, votes = vote_on_kind(earlier.get(number), labeled_kind, is_new_outline)
        track = replace(continue_track(earlier, number, kind, height_px, facts), votes=votes)

        # The outline measures the depth. A carried one counts once, if the road was found after it.
        is_flat = width_px > kind.max_aspect * height_px
        finds_road = track.awaits_road and facts.down is not None and not facts.is_repeated
        if (is_new_outline or finds_road) and not is_flat and is_whole(objects.ids, box, mask, facts.fixed):
            track = add_outline(track, box, facts, is_labeled)

        # The texture measures the rate.
        body = _body_of(track, kind, box, facts)
        matched = None
        followed = earlier[number].followed_pairs if number in earlier else 0
        is_resting = facts.is_brief and not is_new_outline and _may_rest(earlier.get(number))
        if not (facts.is_repeated or is_resting) and height_px >= MIN_HEIGHT_PX:
            guesses = iter([body.shift]) if facts.is_brief and followed else _guess_shifts(body, facts)
            if flow is not None:
                guesses = iter([shift_of_flow(flow, objects.ids.shape, box, mask, body), body.shift])
            if flow is None and is_new_outline and track.moves is None:
                guesses = chain(guesses, search_shift([levels[0] for levels in pyramids], box, mask, body))
            shift = measure_shift(pyramids, box, mask, body, guesses)
            if shift is not None:
                track = add_texture(track, shift, facts)
                matched = body._replace(shift=shift.mean)

        lanes = [
            neighbor.lane for key, neighbor in earlier.items() if key != number and neighbor.lane is not None
        ]
        reading = estimate_from_track(track, kind, box, body, facts, lanes)
        readings.append(reading._replace(matched=matched))
        tracks[number] = replace(
            track,
            followed_pairs=followed + 1 if matched or (is_resting and followed) else 0,
            unseen_s=0.0,
            moves=reading.moves,
            speed_m_s=reading.speed_m_s,
            lane=reading.lane,
        )
    if facts.is_repeated:
        return readings, earlier
    present = {number: track for number, track in tracks.items() if track.unseen_s < LOST_S}
    return readings, {number: track.advanced(facts.duration_s) for number, track in present.items()}


def _may_rest(track: Track | None) -> bool:
    """Return whether a carried pair need not measure an object. A lost one waits for the next solved pair."""
    if track is None:
        return False
    if track.followed_pairs < SETTLED_PAIRS:
        return track.followed_pairs == 0
    return track.moves is False or track.followed_pairs % 2 == 1


def _halve_repeatedly(image: Image) -> list[np.ndarray]:
    levels = [to_gray(image)]
    while min(levels[-1].shape) > 100:
        levels.append(once_per_frame(cv2.pyrDown)(levels[-1]))
    return levels


def is_whole(ids: np.ndarray, box: np.ndarray, mask: np.ndarray, fixed: Mask | None) -> bool:
    """Return whether neither the image's border, the hood nor another object hides an object's height."""
    left, top, right, bottom = box
    height, width = ids.shape
    if min(left, top, width - right, height - bottom) <= BORDER_FRAC * width:
        return False
    is_hidden = ids[bottom, left:right] > 0
    if fixed is not None:
        is_hidden |= fixed[bottom : bottom + 1 + round(BORDER_FRAC * width), left:right].any(axis=0)
    return bool(is_hidden[mask[-1]].mean() < MAX_HIDDEN_FRAC)


def _body_of(track: Track, kind: Kind, box: np.ndarray, facts: CameraFacts) -> Body:
    left_x, right_x = (box[::2] - facts.intrinsics[0, 2]) / facts.intrinsics[0, 0]
    return Body(
        intrinsics=facts.intrinsics,
        rotation=np.eye(3) if facts.travel.camera is None else facts.travel.camera.rotation,
        shift=track.mean[State.RATE] * facts.duration_s,
        depth_m=float(np.exp(track.mean[State.DEPTH])),
        length_m=max(kind.length_m - track.passed_length_m, 0.1),
        inner=float(np.clip(0, left_x, right_x)),
    )


def _guess_shifts(body: Body, facts: CameraFacts) -> Iterator[Vector]:
    """Yield the shifts near which an object is searched, the most likely first."""
    yield body.shift
    if facts.translation_m is not None:
        yield from (facts.translation_m / body.depth_m * factor for factor in GUESSED_SPEEDS)
