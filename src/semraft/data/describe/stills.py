"""Recognition of labeled still images: photographs, and frames of a video that are too far apart for flow."""

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import numpy as np

from semraft.data.describe.held_out import joins_splits
from semraft.data.describe.label_set import LabelSet
from semraft.data.describe.pairing import Candidate, Pairs, frames_of, read_pair
from semraft.data.file_names import numbers, series_name
from semraft.data.frames.scene_change import MIN_CONSECUTIVE_FRAC, MIN_MATCHED_FRAC, shared_fraction
from semraft.data.frames.sequences import in_order
from semraft.sample import DamagedFile, spread

LOOKED_AT = 8
"""Number of pairs of a series, spread evenly, whose frames are compared."""
SKIPPING_STEPS = range(10, 1001)
"""Steps between frame numbers that suggest skipped frames. They could also be milliseconds."""
MIN_SKIPPING_FRAC = 0.45
"""With such steps, three quarters of the pairs must share this fraction, because the camera may pause."""
_ROBOFLOW_COPY = re.compile(r"\.rf\.[0-9a-zA-Z]{20,}$")
"""The ending of the names in Roboflow's exports. It distinguishes the augmented copies of an image."""


def separate_stills(
    folder: Path, pairs: Pairs, labels: LabelSet, splits: Mapping[Path, str], is_stated: bool
) -> tuple[Pairs, str]:
    """Replace the pairs that are not consecutive frames with the labeled images among them, and say why.

    Labeled images outside all pairs become still images too, unless they are a few strays of a video.
    The export of a labeling tool has pairs only if it consists of videos whose frames all have labels.
    A video also becomes still images if its splits are so mixed that a labeled frame would be in no pair.

    Args:
        pairs: The pairs that the file names suggest.
        splits: The stated split of each frame.
        is_stated: Whether the user has stated that all images are still images.
    """
    labeled = labels.files.keys()
    # Roboflow shuffles and augments the frames of a video.
    pairs = [(pair, flow) for pair, flow in pairs if not _ROBOFLOW_COPY.search(pair.image1.stem)]
    series: dict[str, list[Candidate]] = defaultdict(list)
    for pair, _ in pairs:
        series[series_name(pair.image1)].append(pair)
    kept: list[Candidate] = []
    videos: dict[Path, str] = {}
    reasons = []
    for name, members in series.items():
        shared = _shared_fractions(folder, members) or [0.0 if labels.is_export else 1.0]
        if np.median(shared) >= MIN_MATCHED_FRAC:  # Related frames must stay in one split.
            videos |= {image: pair.scene for pair in members for image in (pair.image1, pair.image2)}
        within = [pair for pair in members if not joins_splits(pair, splits)]
        if is_stated or not _are_consecutive(members[0], shared):
            reasons.append(f"successive images of {name} differ too much for flow")
        elif not labeled.isdisjoint(frames_of(members) - frames_of(within)):
            reasons.append(f"successive images of {name} belong to different splits")
        else:
            kept += within
    paired = frames_of(kept)
    if labels.is_export and paired and paired != labeled:
        reasons.append("the labeled images are not whole videos")
        kept.clear()
        paired.clear()
    alone = labeled - paired
    if not alone or (not reasons and 2 * len(alone) < len(labeled)):
        return [(pair, flow) for pair, flow in pairs if not joins_splits(pair, splits)], ""
    for image in alone:
        scene = videos.get(image) or _ROBOFLOW_COPY.sub("", image.with_suffix("").as_posix())
        kept.append(Candidate(image, image, scene, "still images"))
    kept.sort(key=lambda pair: in_order(pair.image1))
    why = "their names have no consecutive numbers"
    if is_stated:
        why = "stated with --stills"
    elif reasons:
        why = f"{reasons[0]} (--consecutive pairs them anyway)"
    return [(pair, None) for pair in kept], why


def is_video(folder: Path, pairs: Pairs) -> bool:
    """Return whether a sample of the pairs shows consecutive frames."""
    shared = _shared_fractions(folder, [pair for pair, _ in pairs])
    return (
        bool(shared)
        and not _ROBOFLOW_COPY.search(pairs[0][0].image1.stem)
        and _are_consecutive(pairs[0][0], shared)
    )


def _are_consecutive(example: Candidate, shared: Sequence[float]) -> bool:
    both = zip(numbers(example.image1.stem), numbers(example.image2.stem), strict=False)
    steps = [second - first for first, second in both if first != second]
    if len(steps) == 1 and steps[0] in SKIPPING_STEPS:
        return bool(np.quantile(shared, 0.25) >= MIN_SKIPPING_FRAC)
    return bool(np.median(shared) >= MIN_CONSECUTIVE_FRAC)


def _shared_fractions(folder: Path, pairs: Sequence[Candidate]) -> list[float]:
    """Measure how much texture the frames of some pairs share. Pairs without texture are left out."""
    shared = []
    for pair in spread(pairs, LOOKED_AT):
        with suppress(DamagedFile, OSError):
            if (fraction := shared_fraction(*read_pair(folder, pair, upright=True))) is not None:
                shared.append(fraction)
    return shared
