"""Evaluation with the scene's geometry: the refinement of any flow, and the record of it."""

from collections.abc import Callable
from dataclasses import replace

import numpy as np

from semraft.evaluation.evaluate import Evaluation, Predict
from semraft.inference.samples import SampleObjects, finish_flow
from semraft.models.running.settings import Finish, resolve_finish, settings_without_network
from semraft.sample import Estimate, FlowSample
from semraft.sample.datasets import is_still
from semraft.system.notices import option


def score_with_finish(
    score: Callable[[Predict], Evaluation],
    predict: Predict,
    finish: Finish,
    objects: SampleObjects | None,
    car_shape: bool = True,
) -> Evaluation:
    """Score a predictor that does its own post-processing, and record the objects and the unrefined pairs."""
    unrefined: list[str] = []

    def counted(sample: FlowSample) -> Estimate:
        estimate = predict(sample)
        assert isinstance(estimate, Estimate)
        if estimate.moving1 is None and not is_still(sample):
            unrefined.append(sample.id)
        return estimate

    evaluation = score(counted if finish == "rigid" else predict)
    if objects and objects.source:
        objects.source.finish()
    description = objects and objects.description + ("" if car_shape else ", without a car's shape")
    return replace(evaluation, finish=finish, objects=description, unrefined=tuple(unrefined))


def score_other_method(
    score: Callable[[Predict], Evaluation],
    predict: Predict,
    finish: Finish,
    objects: SampleObjects | None,
    car_shape: bool = True,
) -> Evaluation:
    """Score a baseline or flow files. Their flow is post-processed only on request."""
    chosen = resolve_finish(finish, "none", option("objects") if objects else "")
    if chosen == "none":
        return score(predict)

    def finished(sample: FlowSample) -> Estimate:
        prediction = predict(sample)
        flow = (prediction.flows if isinstance(prediction, Estimate) else prediction)[-1]
        known = np.isfinite(flow).all(axis=2, keepdims=True)
        complete = np.where(known, flow, np.float32(0))
        prediction = finish_flow(sample, complete, settings_without_network(chosen, car_shape), objects)
        # A pixel without flow in its file still counts as an error.
        return replace(prediction, flows=[np.where(known, prediction.flows[-1], flow)])

    return score_with_finish(score, finished, chosen, objects, car_shape)
