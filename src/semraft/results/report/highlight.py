"""Choose and draw the validation pair that the report shows on its first screen."""

from collections.abc import Mapping, Sequence
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import numpy as np

from semraft.results.analysis.runs import Run, SavedPair, load_pair
from semraft.results.report.pair_pictures import (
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
    split: str
    seed: int
    pictures: list[Picture]
    flow_scale_px: float | None
    classes: list[tuple[str, str]]


def choose_highlight(runs: Sequence[Run]) -> Highlight | None:
    """Draw the saved pair that is easiest to read, or return None if no run saved a pair.

    The choice depends only on the frame and its ground truth, so it favors no variant.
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
    example = load_pair(chosen)
    versions = {
        variant: (run, saved)
        for variant, run in shown.items()
        for path in run.pair_files.get(split, ())
        if path.name == chosen.name and (saved := load_pair(path)).shows_same(example)
    }
    pairs = {variant: pair for variant, (_, pair) in versions.items()}
    pair = next(iter(pairs.values()))
    flow_px = None if pair.is_still else flow_scale_px(pair)
    pictures = _pictures(shown, pairs, flow_px)
    shows_classes = any("classes" in picture.caption.lower() for picture in pictures)
    return Highlight(
        id=pair.id,
        split=split,
        seed=first.seed,
        pictures=pictures,
        flow_scale_px=flow_px,
        classes=class_legend(list(versions.values())) if shows_classes else [],
    )


def _legibility(path: Path) -> float:
    """Return the contrast of a pair's frame, times the number of classes that cover 1 % of it."""
    pair = load_pair(path)
    contrast = float(shrink(pair.image1).std())
    if pair.labels1 is None:
        return contrast
    return contrast * int((np.bincount(pair.labels1.ravel()) > pair.labels1.size / 100).sum())


def _predicted_classes(runs: Mapping[str, Run], pairs: Mapping[str, SavedPair]) -> list[Picture]:
    """Return the classes that the first variant with a decoder predicts, or nothing."""
    predicted = (
        picture
        for variant, pair in pairs.items()
        for picture in mask_pictures(runs[variant], {f"Classes predicted by {variant}": pair.found_labels1})
    )
    return list(islice(predicted, 1))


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
    classes = list(mask_pictures(run, {"Ground-truth classes": first.labels1}))
    classes += _predicted_classes(runs, pairs)
    if len(classes) == COLUMNS:
        compared += classes
    elif first.labels1 is None or len(others) % COLUMNS:  # Labels without a prediction only fill a gap.
        others += classes
    in_full_rows = len(others) - len(others) % COLUMNS
    return [*others[:in_full_rows], *compared, *others[in_full_rows:]]
