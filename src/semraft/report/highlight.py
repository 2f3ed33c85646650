"""Choose and draw the validation pair that the report shows on its first screen."""

import math
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from semraft.analysis.initial import NAME, initial_of
from semraft.analysis.metric_names import metric_label
from semraft.analysis.runs import Run, load_pair
from semraft.analysis.variants import format_value, lower_is_better
from semraft.metrics import ALL, metric_name, split_metric_name
from semraft.report.pair_pictures import (
    Picture,
    change_scale_px,
    encode_photo,
    error_picture,
    error_scale_px,
    flow_picture,
    flow_scale_px,
    main_comparisons,
    shown_runs,
    shrink,
)


class Highlight(NamedTuple):
    """The images of one pair, in rows of two, with a caption that explains why it was chosen."""

    id: str
    pictures: list[Picture]
    caption: str
    flow_scale_px: float
    error_scale_px: float


def choose_highlight(
    runs: Sequence[Run], numbers: dict[str, Any], scored: Sequence[Run] = ()
) -> Highlight | None:
    """Return the saved pair that best illustrates the main result, or None if no run saved a pair.

    The main result is the largest decided change of the deciding metric, or the largest change if none is
    decided. If nothing is compared, the result is the first saved pair of the first run.
    """
    shown = {variant: run for run, _, variant in reversed(shown_runs(runs))}
    for comparison in main_comparisons(numbers):
        if found := _illustrate(comparison, shown, scored):
            return found
    for variant, run in reversed(shown.items()):
        for split, files in run.pair_files.items():
            return _draw([(variant, run, files[0])], split, ALL, f"The first saved pair of {split}")
    return None


def _illustrate(comparison: dict[str, Any], shown: dict[str, Run], scored: Sequence[Run]) -> Highlight | None:
    """Draw the saved pair in which a difference is most visible, or return None if the runs share no pair."""
    split, names = comparison["split"], (comparison["against"], comparison["variant"])
    reference, run = (shown[name] for name in names)
    of_reference = {path.name: path for path in reference.pair_files.get(split, ())}
    files, scales_px = {}, {}
    for path in run.pair_files.get(split, ()):
        if path.name in of_reference:
            pairs = [load_pair(of_reference[path.name]), load_pair(path)]
            files[pairs[1].id], scales_px[pairs[1].id] = path, error_scale_px(pairs)
    if not files:
        return None
    is_gain = (comparison["difference"] < 0) == lower_is_better(comparison["metric"])

    def contribution(pair_id: str, region: str) -> float:
        before, after = (each.per_sample.get((split, pair_id), {}) for each in (reference, run))
        epe, pixels = metric_name("epe", region), after.get(metric_name("valid", region), 0)
        # A gain of 1 px is invisible in a pair whose color scale reaches 30 px.
        gain = (before.get(epe, math.nan) - after.get(epe, math.nan)) * pixels / scales_px[pair_id]
        return -math.inf if not math.isfinite(gain) else gain if is_gain else -gain

    _, region = split_metric_name(comparison["metric"])
    if all(contribution(pair_id, region) == -math.inf for pair_id in files):
        region = ALL
    best = files[max(files, key=lambda pair_id: contribution(pair_id, region))]
    most = f"the one where {names[1]} {'gains' if is_gain else 'loses'} most for the size of its errors"
    why = f"Of {len(files)} saved pairs of {split}, {most}"
    saved = [(names[0], reference, of_reference[best.name]), (names[1], run, best)]
    if start := initial_of(run, split, scored):
        saved[:0] = [
            (NAME, start, path) for path in start.pair_files.get(split, ()) if path.name == best.name
        ]
    return _draw(saved, split, region, why if len(files) > 1 else f"The only saved pair of {split}")


def _draw(saved: Sequence[tuple[str, Run, Path]], split: str, region: str, why: str) -> Highlight:
    """Draw the first frame, the ground truth, the errors of the runs and the change between the last two.

    The flows of two runs look alike, so only the last run's flow is drawn, and only if there is room.
    """
    pairs = [load_pair(path) for *_, path in saved]
    first, metric = pairs[0], metric_name("epe", region)
    flow_px, error_px = flow_scale_px(first), error_scale_px(pairs)
    errors = []
    for (variant, run, _), pair in zip(saved, pairs, strict=True):
        epe = format_value(metric, run.per_sample.get((split, pair.id), {}).get(metric, math.nan))
        errors.append(encode_photo(f"Error of {variant}", error_picture(pair, error_px), f"{epe} px"))
    given = [
        encode_photo("Frame 1", shrink(first.image1)),
        encode_photo("Ground truth", flow_picture(first.flow_gt, first.valid, flow_px)),
    ]
    last, name = pairs[-1], saved[-1][0]
    flow = encode_photo(f"Flow of {name}", flow_picture(last.flow, np.ones_like(last.valid), flow_px))
    pictures = [*given, *([flow] if len(pairs) < 3 else []), *errors]
    if len(pairs) > 1:
        change_px = change_scale_px([(last, pairs[-2])])
        change = error_picture(last, change_px, pairs[-2])
        pictures.append(
            encode_photo(f"Change from {saved[-2][0]}", change, f"blue is better, ±{change_px:g} px")
        )
    caption = f"{why}: {first.id}, seed {saved[-1][1].seed}. Numbers are the pair's {metric_label(metric)}."
    return Highlight(first.id, pictures, caption, flow_px, error_px)
