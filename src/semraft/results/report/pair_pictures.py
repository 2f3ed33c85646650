"""Render saved validation pairs: the frames, the ground truth, and each variant's flow and error.

The scores that are shown for a pair are the values that its run logged.
"""

import base64
import colorsys
import math
from collections.abc import Iterator, Mapping, Sequence
from operator import itemgetter
from pathlib import Path
from typing import Literal, NamedTuple

import cv2
import numpy as np
from jaxtyping import Bool, Float, Float32, Shaped, UInt8

from semraft.metrics import display_name
from semraft.ops.color import flow_to_color, labels_to_color
from semraft.results.analysis.conclusion import with_unit
from semraft.results.analysis.initial import NAME, initial_of
from semraft.results.analysis.metric_names import metric_label
from semraft.results.analysis.records import Summary
from semraft.results.analysis.runs import Run, SavedPair, load_pair
from semraft.results.analysis.variants import lower_is_better, variants
from semraft.results.report.figures import INITIAL_COLOR

MAX_PAIRS = 12
"""The maximum number of pairs that are shown per validation set."""

MAX_RUNS = 3
"""The maximum number of runs that are shown if there is only one variant. It keeps the page below 8 MB."""

MAX_PICTURE_WIDTH_PX = 640
"""Wider frames are scaled down to this width."""

NO_TRUTH_GREY = 128
"""The gray level of pixels without ground truth in flow and error images."""

OCCLUSION_COLORS = [(45, 45, 45), (235, 235, 235)]
"""The colors of visible and of occluded pixels."""

AGAINST = "Change in error"
"""The caption of the image that shows a variant's error minus the error of its reference."""

type Shown = tuple[Run, int, str, SavedPair]
"""A run, the index and name of its variant, and the validation pair that the run saved."""


class Picture(NamedTuple):
    """An embedded image and its caption."""

    caption: str
    uri: str
    detail: str = ""


class RunPictures(NamedTuple):
    """The images of one run for one pair: flow, error, change in error, and the outputs of other heads."""

    color: int
    label: str
    pictures: list[Picture]


class PairPictures(NamedTuple):
    """The images of a validation pair: its inputs and ground truth, and the results of each run.

    Attributes:
        is_compared: Whether any run has an image of its change in error.
        ranking: The two runs whose difference sorts the pairs, in words, or "" if the pairs are not sorted.
        gain: By how much the variant is better on this pair, or None if the pair has no such score.
        gain_text: The gain or loss in words, with its metric.
        opening: The labels of the two runs that the slider shows first.
    """

    id: str
    split: str
    flow_scale_px: float
    error_scale_px: float
    given: list[Picture]
    runs: list[RunPictures]
    is_compared: bool
    classes: list[tuple[str, str]]
    ranking: str = ""
    gain: float | None = None
    gain_text: str = ""
    change_scale_px: float = 1.0
    opening: tuple[str, ...] = ()
    has_truth: bool = True
    is_still: bool = False

    @property
    def columns(self) -> int:
        """The number of runs per row. It gives rows of equal length for common numbers of runs."""
        return {5: 3, 6: 3}.get(len(self.runs), min(len(self.runs), 4))


def pair_pictures(
    runs: Sequence[Run], numbers: Summary, scored: Sequence[Run] = ()
) -> Iterator[PairPictures]:
    """Yield the images of saved pairs, largest gain first, loading one pair at a time.

    If a validation set has more than MAX_PAIRS saved pairs, only the largest gains and losses are yielded.
    """
    shown = shown_runs(runs)
    compared, metric = _choose_ranking(shown, numbers)
    labels = [f"{variant} seed {run.seed}" for run, _, variant in compared]
    gains = _measure_gains(*(run for run, _, _ in compared), metric=metric) if compared else {}
    chosen: dict[tuple[str, str], list[tuple[Run, int, str, Path]]] = {}
    for split in dict.fromkeys(split for run, _, _ in shown for split in run.pair_files):
        saved: dict[str, list[tuple[Run, int, str, Path]]] = {}
        starts = [start for run, _, _ in shown if (start := initial_of(run, split, scored))]
        for run, color, variant in [*shown, *((start, INITIAL_COLOR, NAME) for start in starts[:1])]:
            for path in run.pair_files.get(split, ()):
                saved.setdefault(path.name, []).append((run, color, variant, path))
        by_pair = {(split, load_pair(copies[0][-1]).id): copies for copies in saved.values()}
        ranked = sorted((pair for pair in by_pair if pair in gains), key=lambda pair: -gains[pair])
        few = MAX_PAIRS // 2
        candidates = [*ranked[:few], *ranked[few:][-few:], *(pair for pair in by_pair if pair not in gains)]
        chosen |= {pair: by_pair[pair] for pair in candidates[:MAX_PAIRS]}
    for pair in sorted(chosen, key=lambda pair: -gains.get(pair, -math.inf)):
        loaded = [(run, color, variant, load_pair(path)) for run, color, variant, path in chosen[pair]]
        alike = [entry for entry in loaded if entry[-1].shows_same(loaded[0][-1])]
        drawn = _pair_pictures(pair[0], alike, numbers["against"], metric)
        drawn_labels = {run.label for run in drawn.runs} if drawn.has_truth else set()
        yield drawn._replace(
            ranking=" against ".join(reversed(labels)) if gains else "",
            gain=gains.get(pair),
            gain_text=_describe_gain(gains.get(pair), metric),
            opening=tuple(label for label in labels if label in drawn_labels),
        )


def _choose_ranking(
    shown: Sequence[tuple[Run, int, str]], numbers: Summary
) -> tuple[list[tuple[Run, int, str]], str]:
    """Return the runs of the reference and of the variant that changes most, and the metric to sort by."""
    key = itemgetter("variant", "split", "metric")
    decisive = set(map(key, numbers["verdict"]["results"]))
    main = min(
        (entry for entry in numbers["comparisons"] if key(entry) in decisive),
        key=lambda entry: (entry["state"] == "undecided", -abs(entry["relative_pct"][0] or 0)),
        default=None,
    )
    variant = main["variant"] if main else next(iter(numbers["against"]), "")
    names = numbers["against"].get(variant), variant
    compared = [entry for name in names for entry in shown if entry[-1] == name]
    if len(compared) < len(names):
        return [], "epe"
    has_metric = main and any(main["metric"] in row for row in compared[0][0].per_sample.values())
    return compared, main["metric"] if main and has_metric else "epe"


def _measure_gains(reference: Run, run: Run, *, metric: str) -> dict[tuple[str, str], float]:
    """Return by how much a run is better than its reference on each pair for which both have a score."""
    sign = 1 if lower_is_better(metric) else -1
    gains = {
        pair: sign * (reference.per_sample.get(pair, {}).get(metric, math.nan) - row.get(metric, math.nan))
        for pair, row in run.per_sample.items()
    }
    return {pair: gain for pair, gain in gains.items() if math.isfinite(gain)}


def _describe_gain(gain: float | None, metric: str) -> str:
    if gain is None:
        return f"no {metric_label(metric)}"
    if gain == 0:
        return f"the same {metric_label(metric)}"
    return f"{'gain' if gain > 0 else 'loss'} of {with_unit(metric, abs(gain))} in {metric_label(metric)}"


def shown_runs(runs: Sequence[Run]) -> list[tuple[Run, int, str]]:
    """Choose one run per variant, preferring a common seed, or the first few runs of a single variant."""
    groups = variants(runs)
    if len(groups) == 1:
        return [(run, 0, name) for name, group in groups.items() for run in group[:MAX_RUNS]]
    common = set.intersection(*({run.seed for run in group} for group in groups.values()))
    seed = next((run.seed for run in runs if run.seed in common), None)
    return [
        (next((run for run in group if run.seed == seed), group[0]), color, name)
        for color, (name, group) in enumerate(groups.items())
    ]


def data_uri(image: UInt8[np.ndarray, "H W 3"], kind: Literal["photo", "flat"]) -> str:
    """Encode an RGB image as a data URI: lossy for `photo`, and lossless for `flat` (labels)."""
    quality = 75 if image.shape[1] >= MAX_PICTURE_WIDTH_PX else 95  # A page enlarges small images.
    suffix, options = {
        "photo": (".webp", [cv2.IMWRITE_WEBP_QUALITY, quality]),
        # With OpenCV's default PNG compression, label images are almost three times as large.
        "flat": (".png", [cv2.IMWRITE_PNG_COMPRESSION, 9]),
    }[kind]
    encoded = cv2.imencode(suffix, np.ascontiguousarray(image[..., ::-1]), options)[1]
    return f"data:image/{suffix[1:]};base64,{base64.b64encode(encoded.tobytes()).decode()}"


def shrink(image: UInt8[np.ndarray, "H W 3"], nearest: bool = False) -> UInt8[np.ndarray, "h w 3"]:
    """Scale an image down to the page size. Use `nearest` for labels and masks."""
    size = _page_size(*image.shape[:2])
    return cv2.resize(image, size, interpolation=cv2.INTER_NEAREST if nearest else cv2.INTER_AREA)


def flow_scale_px(pair: SavedPair) -> float:
    """Return the flow magnitude for full saturation: the 99th percentile of the ground truth, if any."""
    flow = pair.flow_gt[pair.valid] if pair.valid.any() else pair.flow
    return _round_scale([np.linalg.norm(flow.astype(np.float32), axis=-1)], 0.99)


def error_scale_px(pairs: Sequence[SavedPair]) -> float:
    """Return the error for the brightest color: the 98th percentile of all runs' errors, rounded up."""
    return _round_scale([_error_px(pair)[pair.valid] for pair in pairs], 0.98)


def change_scale_px(pairs: Sequence[tuple[SavedPair, SavedPair]]) -> float:
    """Return the change in error for the full color: the 95th percentile over (variant, reference) pairs."""
    changes = [np.abs(_error_px(pair) - _error_px(base))[pair.valid] for pair, base in pairs]
    return _round_scale(changes, 0.95)


def flow_picture(
    flow: Float[np.ndarray, "H W 2"], valid: Bool[np.ndarray, "H W"], max_px: float
) -> UInt8[np.ndarray, "h w 3"]:
    """Render flow as a color image at page size, averaging only valid pixels when scaling down."""
    values, known = _shrink_valid(flow.astype(np.float32), valid)
    picture = flow_to_color(values, known, max_px)
    picture[~known] = NO_TRUTH_GREY
    return picture


def error_picture(
    pair: SavedPair, max_px: float, base: SavedPair | None = None
) -> UInt8[np.ndarray, "h w 3"]:
    """Render the endpoint error at page size: black at 0, yellow from `max_px`, gray without ground truth.

    If `base` is given, render the error minus the base's error instead: blue where it is smaller, orange
    where it is larger, and nearly black at 0.
    """
    error = _error_px(pair) if base is None else _error_px(pair) - _error_px(base)
    shrunk, known = _shrink_valid(error[..., None], pair.valid)
    picture = (error_colors if base is None else change_colors)(shrunk[..., 0] / max_px)
    picture[~known] = NO_TRUTH_GREY
    return picture


def error_colors(fraction: Float32[np.ndarray, "H W"]) -> UInt8[np.ndarray, "H W 3"]:
    """Map values from 0 to 1 to the RGB colors of inferno, a color map that suits color-blind readers."""
    level = (np.nan_to_num(fraction, nan=1.0).clip(0, 1) * 255).round().astype(np.uint8)
    return np.ascontiguousarray(cv2.applyColorMap(level, cv2.COLORMAP_INFERNO)[..., ::-1])


def change_colors(fraction: Float32[np.ndarray, "H W"]) -> UInt8[np.ndarray, "H W 3"]:
    """Map values from -1 to 1 to RGB colors, from light blue through nearly black to light orange."""
    ends = np.array([[122, 200, 255], [16, 17, 20], [255, 158, 92]], dtype=np.float32)
    level = np.nan_to_num(fraction, nan=1.0).clip(-1, 1)
    weight = np.sqrt(np.abs(level))[..., None]  # The square root keeps small differences visible.
    mixed = np.where(level[..., None] < 0, ends[0], ends[2]) * weight + ends[1] * (1 - weight)
    return np.asarray(mixed.round(), dtype=np.uint8)


def _pair_pictures(split: str, saved: Sequence[Shown], against: dict[str, str], metric: str) -> PairPictures:
    first, _, _, shown = saved[0]
    flow_px, error_px = flow_scale_px(shown), error_scale_px([pair for *_, pair in saved])
    flows = {variant: pair for _, _, variant, pair in saved}
    change_px = change_scale_px(
        [(pair, flows[against[name]]) for name, pair in flows.items() if against.get(name) in flows]
    )
    has_truth = bool(shown.valid.any())
    input_pictures = [encode_photo("Frame 1", shrink(shown.image1))]
    if not shown.is_still:
        input_pictures.append(encode_photo("Frame 2", shrink(shown.image2)))
    if has_truth:
        truth = flow_picture(shown.flow_gt, shown.valid, flow_px)
        input_pictures.append(encode_photo("Ground truth", truth, f"{100 * shown.valid.mean():.0f} % valid"))
    input_pictures += mask_pictures(
        first, {"Labels of frame 1": shown.labels1, "Occluded in frame 2": shown.occluded1}
    )
    runs = []
    for run, color, variant, pair in saved:
        base = flows.get(against.get(variant, "")) if has_truth else None
        pictures = []
        if not shown.is_still:
            apart = f"{_distance_px(pair, base):.2f} px from {against[variant]} on average" if base else ""
            pictures.append(
                encode_photo("Flow", flow_picture(pair.flow, np.ones_like(pair.valid), flow_px), apart)
            )
        if has_truth:
            detail = _describe_scores(run.per_sample.get((split, pair.id), {}), metric)
            pictures.append(encode_photo("Error", error_picture(pair, error_px), detail))
        if base:
            pictures.append(encode_photo(AGAINST, error_picture(pair, change_px, base), "blue is better"))
        pictures += mask_pictures(run, {"Classes": pair.found_labels1, "Occlusion": pair.found_occluded1})
        runs.append(RunPictures(color, NAME if variant == NAME else f"{variant} seed {run.seed}", pictures))
    return PairPictures(
        id=shown.id,
        split=split,
        flow_scale_px=flow_px,
        error_scale_px=error_px,
        given=input_pictures,
        runs=runs,
        is_compared=any(picture.caption == AGAINST for run in runs for picture in run.pictures),
        classes=class_legend([(run, pair) for run, *_, pair in saved]),
        change_scale_px=change_px,
        has_truth=has_truth,
        is_still=shown.is_still,
    )


def _describe_scores(scores: Mapping[str, float], metric: str) -> str:
    """Give a pair's score in the metric that ranks the pairs, followed by its overall EPE."""
    labels = {metric: metric_label(metric), "epe": "EPE" if metric == "epe" else "overall EPE"}
    return ", ".join(f"{labels[name]} {with_unit(name, scores.get(name, math.nan))}" for name in labels)


def encode_photo(caption: str, image: UInt8[np.ndarray, "H W 3"], detail: str = "") -> Picture:
    """Encode an RGB image with lossy compression and attach its caption."""
    return Picture(caption, data_uri(image, "photo"), detail)


def class_legend(versions: Sequence[tuple[Run, SavedPair]]) -> list[tuple[str, str]]:
    """Return the name and the CSS color of each class that is labeled or predicted in versions of a pair."""
    first, shown = versions[0]
    present = set()
    for run, labels in [(first, shown.labels1), *((run, pair.found_labels1) for run, pair in versions)]:
        if labels is not None:
            classes = _classes(run)  # The decoders of two runs may have different classes.
            present |= {(label, *classes[label]) for label in np.unique(labels).tolist()}
    return list(dict.fromkeys((name, f"#{bytes(color).hex()}") for _, name, color in sorted(present)))


def mask_pictures(run: Run, masks: Mapping[str, Shaped[np.ndarray, "H W"] | None]) -> Iterator[Picture]:
    """Render label maps and occlusion masks, given by caption, and skip those that are None."""
    for caption, mask in masks.items():
        if mask is not None:
            is_mask = mask.dtype == bool
            colors = OCCLUSION_COLORS if is_mask else [color for _, color in _classes(run)]
            picture = shrink(labels_to_color(mask.astype(np.uint8), np.array(colors, np.uint8)), nearest=True)
            yield Picture(caption, data_uri(picture, "flat"), "light pixels" if is_mask else "")


def _classes(run: Run) -> list[tuple[str, tuple[int, ...]]]:
    """Return the name and color of all 256 labels, generating those that the run did not record."""
    hues = [colorsys.hsv_to_rgb(label * 0.618 % 1, 0.55, 0.8) for label in range(255)]
    table = [(f"class {label}", tuple(round(255 * part) for part in hue)) for label, hue in enumerate(hues)]
    table.append(("ignored", (24, 24, 24)))
    for entry in run.environment.get("classes", []):
        table[entry["id"]] = (display_name(entry["name"]), tuple(entry["color"]))
    return table


def _error_px(pair: SavedPair) -> Float32[np.ndarray, "H W"]:
    return _endpoint_distance_px(pair.flow, pair.flow_gt)


def _distance_px(pair: SavedPair, other: SavedPair) -> float:
    """Return the mean distance between two predicted flows, on the pixels that have ground truth."""
    return float(_endpoint_distance_px(pair.flow, other.flow)[pair.valid].mean())


def _endpoint_distance_px(
    flow: Float[np.ndarray, "H W 2"], other_flow: Float[np.ndarray, "H W 2"]
) -> Float32[np.ndarray, "H W"]:
    squares = np.square(np.subtract(flow, other_flow, dtype=np.float32))
    return np.asarray(np.sqrt(squares[..., 0] + squares[..., 1]))  # A norm over two channels is much slower.


def _shrink_valid(
    values: Float32[np.ndarray, "H W C"], valid: Bool[np.ndarray, "H W"]
) -> tuple[Float32[np.ndarray, "h w C"], Bool[np.ndarray, "h w"]]:
    """Scale values down by averaging only valid pixels, so that sparse ground truth does not fade."""
    size = _page_size(*valid.shape)
    kept = np.where(valid[..., None], values, 0).astype(np.float32)
    share = cv2.resize(valid.astype(np.float32), size, interpolation=cv2.INTER_AREA)
    total = cv2.resize(kept, size, interpolation=cv2.INTER_AREA).reshape(size[1], size[0], -1)
    return total / np.maximum(share, 1e-6)[..., None], share > 0


def _page_size(height: int, width: int) -> tuple[int, int]:
    ratio = min(1.0, MAX_PICTURE_WIDTH_PX / width)
    return round(width * ratio), max(1, round(height * ratio))


def _round_scale(parts: list[np.ndarray], quantile: float) -> float:
    """Round a quantile of the finite lengths up to 1, 2, 3 or 5 times a power of ten. The default is 1."""
    lengths = np.concatenate([part[np.isfinite(part)] for part in parts] or [np.empty(0)])
    value = float(np.quantile(lengths, quantile)) if lengths.size else 1.0
    size = 10.0 ** math.floor(math.log10(max(value, 0.1)))
    return next(size * factor for factor in (1, 2, 3, 5, 10) if size * factor >= value)
