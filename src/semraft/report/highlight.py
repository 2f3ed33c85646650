"""Choose and draw the validation pair that the report shows on its first screen."""

from collections.abc import Mapping, Sequence
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import numpy as np

from semraft.analysis.runs import Run, SavedPair, load_pair
from semraft.report.pair_pictures import (
    Picture,
    class_legend,
    data_uri,
    flow_picture,
    flow_scale_px,
    mask_pictures,
    shown_runs,
    shrink,
)

COLUMNS = 2
"""The number of images per row, as in report.css."""

MAX_CANDIDATES = 12
"""The number of saved pairs to choose from."""


class Highlight(NamedTuple):
    """The images of one pair, with the colors of its classes. `flow_scale_px` is None for a still image."""

    id: str
    pictures: list[Picture]
    caption: str
    flow_scale_px: float | None
    classes: list[tuple[str, str]]


def choose_highlight(runs: Sequence[Run]) -> Highlight | None:
    """Draw the saved pair that is easiest to read, or return None if no run saved a pair.

    The choice depends only on the frame and its labels, so it favors no variant.
    """
    shown: dict[str, Run] = {}
    for run, _, variant in shown_runs(runs):
        if run.pair_files:
            shown.setdefault(variant, run)
    if not shown:
        return None
    first = next(iter(shown.values()))
    split = next(name for name in (*first.splits, *first.pair_files) if name in first.pair_files)
    chosen = max(first.pair_files[split][:MAX_CANDIDATES], key=_legibility)
    pairs = {
        variant: load_pair(path)
        for variant, run in shown.items()
        for path in run.pair_files.get(split, ())
        if path.name == chosen.name
    }
    pair = next(iter(pairs.values()))
    flow_px = None if pair.is_still else flow_scale_px(pair)
    return Highlight(
        id=pair.id,
        pictures=_pictures(shown, pairs, flow_px),
        caption=f"{pair.id} of {split}, seed {first.seed}",
        flow_scale_px=flow_px,
        classes=class_legend([(shown[variant], saved) for variant, saved in pairs.items()]),
    )


def _legibility(path: Path) -> float:
    """Score a pair by the contrast of its frame, times the number of classes that cover 1 % of it."""
    pair = load_pair(path)
    contrast = float(shrink(pair.image1).std())
    if pair.labels1 is None:
        return contrast
    return contrast * int((np.bincount(pair.labels1.ravel()) > pair.labels1.size / 100).sum())


def _pictures(
    runs: Mapping[str, Run], pairs: Mapping[str, SavedPair], flow_px: float | None
) -> list[Picture]:
    """Return up to six images for two columns, with each ground truth to the left of its prediction."""
    first = next(iter(pairs.values()))
    run = next(iter(runs.values()))
    others = [Picture("Frame 1", data_uri(shrink(first.image1), "sharp"))]
    compared = []
    if run.is_flow_frozen:
        others += mask_pictures(run, {"Predicted occlusion": first.found_occluded1})
    if flow_px is not None:
        for variant, pair in islice(pairs.items(), 1 if run.is_flow_frozen else 2):
            flow = flow_picture(pair.flow, np.ones_like(pair.valid), flow_px)
            others.append(Picture(f"Flow of {variant}", data_uri(flow, "sharp")))
        if first.valid.any():
            truth = flow_picture(first.flow_gt, first.valid, flow_px)
            compared += [Picture("Ground-truth flow", data_uri(truth, "sharp")), others.pop()]
    predicted = (
        picture
        for variant, pair in pairs.items()
        for picture in mask_pictures(runs[variant], {f"Classes predicted by {variant}": pair.found_labels1})
    )
    classes = list(mask_pictures(run, {"Ground-truth classes": first.labels1}))
    classes += islice(predicted, 1)
    if len(classes) == COLUMNS:
        compared += classes
    elif first.labels1 is None or len(others) % COLUMNS:  # Labels without a prediction only fill a gap.
        others += classes
    in_full_rows = len(others) - len(others) % COLUMNS
    return [*others[:in_full_rows], *compared, *others[in_full_rows:]]
