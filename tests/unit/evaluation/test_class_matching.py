"""A decoder is scored on a dataset with another list of classes."""

import pytest

from semraft.evaluation.class_matching import match_classes
from tests.unit.ops.class_lists import named


@pytest.mark.parametrize(
    ("predicted", "labeled", "predicted_as", "labeled_as"),
    [
        ("van:car cone car:car", "car:car van:car Cone", "van Cone car", "car van Cone"),
        ("road:road car:car", "background auto:car", "background auto", "background auto"),
        ("background auto:car", "sky:sky car:car cone", "background car", "background car background"),
        ("background car cone", "background car bump", "background car background", "background car bump"),
        ("background cone", "sky:sky road:road", "- -", "sky road"),
        ("taxi:car van:car", "van:car suv:car", "car car", "car car"),
        (
            "background road:road taxi:car van:car cone",
            "Road:road car:car sky:sky",
            "background Road car car -",
            "Road car background",
        ),
        ("road:road cone", "road:road bump", "road -", "road bump"),
        ("background car:car", "car:car", "- car", "car"),
        ("rider:person man:person", "rider:two_wheeler walker:person", "rider walker", "rider walker"),
    ],
)
def test_classes_are_matched_by_name_common_class_and_background(
    predicted, labeled, predicted_as, labeled_as
):
    matching = match_classes(named(predicted), named(labeled))
    names = {255: "-", **dict(enumerate(matching.names))}
    for lookup, expected in ((matching.of_prediction, predicted_as), (matching.of_truth, labeled_as)):
        assert [names[number] for number in lookup[: len(expected.split())]] == expected.split()
    assert matching.notes
    assert not match_classes(named(labeled), named(labeled)).notes
