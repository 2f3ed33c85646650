"""The stage of the scene estimation that gives each near car its shape."""

from collections.abc import Iterator

import numpy as np

from semraft.data.labels.synonyms import CAR, common_class, is_car
from semraft.inference.estimator.hints import Hints
from semraft.inference.estimator.scene.cars.car_state import KnownCar
from semraft.inference.estimator.scene.cars.estimate import estimate_car
from semraft.inference.estimator.scene.cars.hypotheses import advance, propose_poses
from semraft.inference.estimator.scene.cars.outline import Label
from semraft.inference.estimator.scene.cars.painting import Canvas, paint_car, paint_shadow
from semraft.inference.estimator.scene.cars.summary import CarFlow
from semraft.inference.estimator.scene.cars.view import find_view
from semraft.inference.estimator.scene.choice.proposals import Proposals
from semraft.inference.estimator.scene.choice.selection import Selection
from semraft.inference.estimator.scene.correspondence.matches import ObjectIds
from semraft.inference.estimator.scene.correspondence.matching import HALF, Positions, length
from semraft.inference.estimator.scene.foreground.objects import object_masks
from semraft.sample import IGNORE_LABEL, Flow
from semraft.sample.geometry.sizes import resize_flow, resize_mask
from semraft.sample.geometry.types import SceneOptions

MIN_PIXELS = 3500
MIN_FLOW_PX = 12.0
"""A car is near if it has `MIN_PIXELS`, and a tenth of them move this far. Other cars gain nothing."""
MAX_CARS = 8
MAX_UNCERTAINTY = 0.9
"""A car with a more uncertain fit keeps its flow."""


def is_car_shape_enabled(options: SceneOptions) -> bool:
    """Return whether these options turn the stage on."""
    return options.object_motion and options.near_objects and options.car_shape


def shape_cars(
    flow: Flow,
    proposals: Proposals,
    selection: Selection,
    objects: ObjectIds,
    hints: Hints,
    known: dict[int, KnownCar],
) -> tuple[Proposals, dict[int, KnownCar]]:
    """Give the near cars the flow of their shapes, and raise their confidence. Both change in place.

    Returns:
        The proposals, with the outlines of the cars whose labels are boxes, and the next value of `known`.
    """
    pair = proposals.pair
    camera = proposals.geometry.motion
    view = None if camera is None else find_view(camera, proposals.geometry.road)
    if view is None:
        return proposals, {}
    ids = np.where(proposals.box_background, resize_mask(objects, pair.size)[HALF], proposals.objects)
    old = np.ascontiguousarray(resize_flow(flow, pair.size)[HALF].transpose(2, 0, 1))
    near = _find_near_cars(proposals, ids, old, hints)
    labels = sorted(near, key=lambda label: -np.count_nonzero(label.mask))[:MAX_CARS]
    labels.sort(key=lambda label: label.box[0].stop)

    cars: list[CarFlow] = []
    for label in labels:
        poses = propose_poses(view, label, known.get(label.number), [car.state for car in cars])
        is_named = is_named_car(label.number, hints) and label.number not in hints.regions
        car = estimate_car(pair, view, label, old, poses, is_named)
        if car is not None and car.uncertainty < MAX_UNCERTAINTY:
            cars.append(car)
    # A car that enters the image has not been seen whole, and its track would keep a wrong first fit.
    seen = [car for car in cars if car.label.number in known or not any(car.label.at_border[:2])]
    later = {car.label.number: KnownCar(advance(view, car.state), car.support) for car in seen}

    proposals = proposals._replace(
        objects=proposals.objects.copy(), box_background=proposals.box_background.copy()
    )
    trust = float(np.median(selection.input_share[::16, ::16]))
    canvas = Canvas(flow, objects, proposals, old, trust)
    for car in cars:
        paint_shadow(canvas, view, car)
    for car in cars:  # A nearer car covers a farther one.
        confidence = selection.confidence[car.box]
        np.maximum(confidence, 1 - car.uncertainty, out=confidence, where=paint_car(canvas, car))
    return proposals, later


def is_named_car(number: int, hints: Hints) -> bool:
    """Return whether an object's class is a car or a van."""
    return number <= len(hints.classes) and is_car(hints.classes[number - 1])


def may_be_car(number: int, hints: Hints) -> bool:
    """Return whether an object has been called a car or any vehicle, or has no known class."""
    if number > len(hints.classes) or number in hints.possible_cars:
        return True
    return common_class(hints.classes[number - 1]) in (CAR, IGNORE_LABEL)


def _find_near_cars(proposals: Proposals, ids: ObjectIds, flow: Positions, hints: Hints) -> Iterator[Label]:
    """Yield the large and fast objects that are cars or have no known class."""
    objects_by_id = {int(ids[box][mask][0]): (box, mask) for box, mask in object_masks(ids)}
    bottoms = np.full(max(objects_by_id, default=0) + 1, -2)
    bottoms[list(objects_by_id)] = [box[0].stop for box, _ in objects_by_id.values()]
    for number, (box, mask) in objects_by_id.items():
        if not may_be_car(number, hints) or 4 * mask.sum() < MIN_PIXELS:
            continue
        if (length(flow[:, *box])[mask] > MIN_FLOW_PX).mean() > 0.1:
            is_nearer = bottoms >= bottoms[number] - 1
            is_nearer[number] = False
            is_box = bool(proposals.boxed[box][mask].any())
            yield Label(number, box, ids == number, is_nearer.take(ids), is_box)
