"""Choose the images that the report shows on its first screen, from those of the saved pairs."""

from collections.abc import Sequence

from semraft.results.analysis.initial import NAME
from semraft.results.report.pair_pictures import PairPictures, Picture


def choose_highlight(pairs: Sequence[PairPictures]) -> PairPictures | None:
    """Return the pair with the most classes, with up to six images in two columns as its `given` ones."""
    pair = max(pairs, key=lambda pair: (pair.has_truth, len(pair.classes), pair.id), default=None)
    if pair is None:
        return None
    given = {picture.caption: [picture] for picture in pair.given}
    flows = _list_predictions(pair, "Flow")
    classes = _list_predictions(pair, "Classes")[:1]
    # Each ground truth stands to the left of a prediction.
    shown = [*given["Frame 1"], *flows[:2][:-1], *given.get("Ground truth", ()), *flows[:2][-1:]]
    # Labels without a prediction only fill a gap.
    masks = [*given.get("Labels of frame 1", ()), *classes] if classes or len(shown) % 2 else []
    return pair._replace(given=[*shown, *masks], classes=pair.classes if masks else [])


def _list_predictions(pair: PairPictures, caption: str) -> list[Picture]:
    return [
        picture._replace(caption=f"{caption} of {run.label}")
        for run in pair.runs
        for picture in run.pictures
        if picture.caption == caption and run.label != NAME
    ]
