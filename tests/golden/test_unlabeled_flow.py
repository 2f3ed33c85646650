"""The flow without labels stays the flow whose scores the manual reports."""

import numpy as np
import pytest

import semraft
from tests.golden.files import golden_value
from tests.unit.inference.estimator.scene.street import CROSSING, street

ADVICE = "the flow has changed: measure the tables without labels again, and raise METHOD_REVISION"


@pytest.mark.extended
def test_the_flow_without_labels_is_unchanged(request):
    """Rounding can flip the choice of a proposal at some pixels, so a few of them may change."""
    found = {}
    for motion in ("forward", "turning", "standing"):
        pair = street(motion, CROSSING)
        for name, fast in (("default", False), ("fast", True)):
            flow = semraft.predict(semraft.load(), pair.image1, pair.image2, fast=fast)
            found[f"{motion}, {name}"] = flow[12::24, 20::40].astype(float).round(4).ravel().tolist()
    for name, stored in golden_value("unlabeled_flow.json", found, request).items():
        change_px = np.abs(np.subtract(found[name], stored))
        assert np.median(change_px) < 0.001, f"{name}: {ADVICE}"
        assert np.mean(change_px > 0.5) < 0.02, f"{name}: {ADVICE}"
        assert change_px.mean() < 0.1, f"{name}: {ADVICE}"
