"""Write the files of one pair."""

import math
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

import cv2
import numpy as np

from semraft.config.formats import FORMATS, HEAD_FORMATS, IMAGE_FORMATS
from semraft.data.files.formats import write_flow
from semraft.data.files.masks import write_mask
from semraft.data.files.pictures import write_ids, write_image
from semraft.data.frames import FramePair
from semraft.data.labels.predicted_labels import write_labels
from semraft.inference.estimator.camera.travel import Travel, metric_depth
from semraft.inference.writers.comparison import Comparison
from semraft.inference.writers.contact_sheet import contact_sheet, draw_comparison, draw_head_rows, untrusted
from semraft.inference.writers.panels import draw_class_overlay
from semraft.ops import user_arrays
from semraft.ops.color import flow_to_color
from semraft.sample import ClassList, Estimate, Flow, Image, Labels, Mask
from semraft.storage.atomic import atomic_write
from semraft.system.notices import warn

MARGIN_FRAC = 0.005
"""COLMAP's masks also cover this fraction of the width around an object, where features mix both motions."""


@dataclass(frozen=True)
class PairOutput:
    """A pair, its prediction and the ids of its objects. A property is None if the prediction lacks it."""

    pair: FramePair
    estimate: Estimate
    objects: np.ndarray | None = None
    travel: Travel = field(default_factory=Travel)
    fixed: Mask | None = None
    against: Comparison | None = None
    color_scale_px: float | None = None

    @property
    def flow(self) -> Flow:
        """The final flow."""
        return self.estimate.flows[-1]

    @cached_property
    def unreliable(self) -> Mask | None:
        """The pixels that leave the frame or contradict the backward flow."""
        return (
            None if self.estimate.backward_flow is None else untrusted(self.flow, self.estimate.backward_flow)
        )

    @property
    def sheet(self) -> np.ndarray | None:
        """The contact sheet."""
        if self.unreliable is None:
            return None
        sheet = contact_sheet(self.pair, self.flow, self.unreliable, self.objects, self.estimate.moving1)
        return np.vstack([sheet, *draw_head_rows(self.pair, self.estimate)])

    @property
    def comparison(self) -> np.ndarray | None:
        """The sheet with the flows of both networks."""
        return None if self.against is None else draw_comparison(self.pair, self.estimate, self.against)

    @property
    def confidence(self) -> np.ndarray | None:
        """The confidence as gray levels from 0 to 255."""
        scene = self.estimate.scene
        return None if scene is None else cv2.convertScaleAbs(scene.confidence, alpha=255)

    @property
    def depth(self) -> np.ndarray | None:
        """The depth in meters."""
        return (
            None if self.estimate.scene is None else metric_depth(self.estimate.scene, self.travel.distance_m)
        )


def _write_colmap(output: PairOutput, place: Callable[[str], Path]) -> None:
    """Write the masks of both frames, because COLMAP leaves out an image that has none."""
    pair = output.pair
    first = output.estimate.moving1
    if first is None:
        first = np.zeros(output.flow.shape[:2], bool)
    points = np.argwhere(first) + output.flow[first][:, ::-1]
    second = np.zeros_like(first)
    second[*np.clip(points.round().astype(int), 0, np.subtract(first.shape, 1)).T] = True
    side = 2 * math.ceil(MARGIN_FRAC * first.shape[1]) + 1
    margin = np.ones((side, side), np.uint8)
    for name, source, moving in ((pair.name, pair.source, first), (pair.name2, pair.file2, second)):
        suffix = source.suffix if isinstance(source, Path) else ".jpg"
        hidden = moving if output.fixed is None else moving | output.fixed
        write_mask(place(f"{name}{suffix}.png"), cv2.dilate(hidden.astype(np.uint8), margin) == 0)


def _write_kitti(path: Path, output: PairOutput) -> None:
    if lost := output.flow[..., 0].size - write_flow(path, output.flow, encoding="kitti"):
        warn(f"{output.pair.name}: {lost} pixels beyond +-512 px are marked invalid in KITTI's encoding")


def _write_array(path: Path, array: np.ndarray) -> None:
    with atomic_write(path) as file:
        np.save(file, np.ascontiguousarray(array))


def write_classes(
    name: str,
    image: Image,
    labels: Labels,
    classes: ClassList,
    formats: Collection[str],
    place: Callable[[str], Path],
) -> None:
    """Write the label image of one frame, and its overlay if that is among the `formats`."""
    write_labels(place(f"{name}{FORMATS['labels'].ending}"), labels, classes)
    if "class-overlay" in formats:
        write_image(
            place(f"{name}{FORMATS['class-overlay'].ending}"), draw_class_overlay(image, labels, classes)
        )


def _write_labels(output: PairOutput, formats: Collection[str], place: Callable[[str], Path]) -> None:
    estimate = output.estimate
    pair = output.pair
    frames = [(pair.name, pair.image1, estimate.labels1)]
    # The next pair writes the same files, but the last frame is in no other pair.
    if not set(formats).isdisjoint(IMAGE_FORMATS):
        frames.append((pair.name2, pair.image2, estimate.labels2))
    for name, image, labels in frames:
        if labels is not None:
            write_classes(name, image, labels, estimate.classes, formats, place)
    if output.against is not None and (decoded := output.against.decoded) is not None:
        path = place(f"{output.pair.name}{FORMATS['against-labels'].ending}")
        write_labels(path, decoded.labels, decoded.classes)


_WRITERS: dict[str, tuple[Callable[[PairOutput], Any], Callable[[Path, Any], object]]] = {
    "flo": (lambda output: output.flow, write_flow),
    "kitti": (lambda output: output, _write_kitti),
    "npy": (lambda output: output.flow, _write_array),
    "color": (lambda output: flow_to_color(output.flow, max_px=output.color_scale_px), write_image),
    "warped": (lambda output: user_arrays.warp(output.pair.image2, output.flow)[0], write_image),
    "moving": (lambda output: output.estimate.moving1, write_mask),
    "confidence": (lambda output: output.confidence, write_ids),
    "depth": (lambda output: output.depth, _write_array),
    "sheet": (lambda output: output.sheet, write_image),
    "backward": (lambda output: output.estimate.backward_flow, write_flow),
    "untrusted": (lambda output: output.unreliable, write_mask),
    "occlusion": (lambda output: output.estimate.occluded1, write_mask),
    "uncertainty": (lambda output: output.estimate.uncertainty, _write_array),
    "comparison": (lambda output: output.comparison, write_image),
    "against": (lambda output: output.against and output.against.flow, write_flow),
}
"""For each format of a pair: the content of its file, or None if there is none, and how that is written."""


def write_files(output: PairOutput, formats: Collection[str], place: Callable[[str], Path]) -> None:
    """Write a pair's files, and those of the network's heads. `place` returns the path for a file's name."""
    for name, (content_of, write) in _WRITERS.items():
        if name in (*formats, *HEAD_FORMATS) and (content := content_of(output)) is not None:
            write(place(f"{output.pair.name}{FORMATS[name].ending}"), content)
    if "colmap" in formats:
        _write_colmap(output, place)
    _write_labels(output, formats, place)
