"""The panels that the sheets and the overlay share: classes, masks, the difference of flows, and legends."""

from collections.abc import Collection, Sequence
from functools import lru_cache

import cv2
import numpy as np

from semraft.inference.writers.lettering import FONT, FONT_SCALE, LINE_PX, draw_text
from semraft.metrics import display_name
from semraft.ops.class_lists import COMMON_LIST, palette_of
from semraft.ops.classes import Color
from semraft.sample import ClassList, Image, Labels, Mask, required
from semraft.sample.geometry.derived import to_gray
from semraft.system.notices import warn

CLASS_FRAC = 0.65
"""The opacity of the classes' colors over the gray frame."""
OCCLUDED_COLOR = (255, 0, 255)
MIN_FONT_SCALE = 0.3
MAX_OVERLAY_PX = 2048
"""The longer side of an image's overlay. At its full size, a photograph would take tens of megabytes."""


def tint(image: Image, mask: Mask, color: Color) -> Image:
    """Return a copy of an image with a color over the pixels of a mask."""
    tinted = image.copy()
    tinted[mask] = tinted[mask] // 3 + np.array(color, np.uint8) // 3 * 2
    return tinted


def draw_classes(image: Image, labels: Labels, classes: ClassList = ()) -> Image:
    """Draw the colors of the classes over the gray frame."""
    colors = cv2.LUT(cv2.cvtColor(labels, cv2.COLOR_GRAY2RGB), palette_of(classes or COMMON_LIST)[None])
    gray = cv2.cvtColor(to_gray(image), cv2.COLOR_GRAY2RGB)
    return np.asarray(cv2.addWeighted(colors, CLASS_FRAC, gray, 1 - CLASS_FRAC, 0))


def draw_class_overlay(image: Image, labels: Labels, classes: ClassList) -> np.ndarray:
    """Draw the classes over a frame, above a legend of those that occur. A large frame is reduced."""
    height, width = labels.shape
    scale = min(1, MAX_OVERLAY_PX / max(height, width))
    size = round(scale * width), round(scale * height)
    panel = cv2.resize(draw_classes(image, labels, classes), size, interpolation=cv2.INTER_AREA)
    present = np.flatnonzero(np.bincount(labels.ravel())).tolist()
    return np.vstack([panel, draw_class_legend(present, size[0], max(LINE_PX, size[0] // 40), classes)])


def draw_class_legend(
    labels: Collection[int], width: int, line_px: int = LINE_PX, classes: ClassList = ()
) -> np.ndarray:
    """Draw the colors and names of some classes on white, in as many lines as this width requires."""
    entries = _legend_entries(classes or COMMON_LIST, line_px)
    gap = line_px // 4
    lines = [np.full((line_px, width, 3), 255, np.uint8)]
    left = gap
    for entry in (entries[label][:, : width - gap] for label in labels if label < len(entries)):
        extent = entry.shape[1]
        if left + extent > width:
            lines.append(np.full_like(lines[0], 255))
            left = gap
        lines[-1][:, left : left + extent] = entry
        left += extent + 2 * gap
    return np.vstack(lines)


@lru_cache(maxsize=8)
def _legend_entries(classes: ClassList, line_px: int) -> list[np.ndarray]:
    """Draw the color and the name of each class. A name that no font can draw is replaced by its id."""
    gap = line_px // 4
    entries = []
    unreadable = []
    for number, entry in enumerate(classes):
        name = draw_text(display_name(entry.name), line_px)
        if name is None:
            unreadable.append(f"{entry.name!r} as class {number}")
            name = required(draw_text(f"class {number}", line_px))
        swatch = np.full((line_px, line_px, 3), 255, np.uint8)
        # This is the class's color over a middle gray, as in the panel.
        swatch[gap // 2 : -(gap // 2), :-gap] = CLASS_FRAC * np.array(entry.color) + (1 - CLASS_FRAC) * 128
        entries.append(np.hstack([swatch, cv2.cvtColor(name, cv2.COLOR_GRAY2RGB)]))
    if unreadable:
        warn(f"the legend shows {', '.join(unreadable)}: install a font with these letters")
    return entries


def draw_difference(difference_px: np.ndarray, largest_px: float) -> Image:
    """Draw a distance from black at zero to yellow at `largest_px`, with a color bar in the corner."""
    fractions = np.nan_to_num(difference_px / largest_px, nan=1.0).clip(0, 1)
    height, width = fractions.shape
    bar = fractions[-max(height // 30, 1) :, -max(width // 6, 1) :]
    bar[:] = np.linspace(0, 1, bar.shape[1])
    colors = cv2.applyColorMap(cv2.convertScaleAbs(fractions, alpha=255), cv2.COLORMAP_INFERNO)
    return np.asarray(cv2.cvtColor(colors, cv2.COLOR_BGR2RGB))


def draw_title(text: str, width: int, line_px: int = LINE_PX) -> np.ndarray:
    """Draw one line of text on white, in a smaller font if it would not fit."""
    text = text.encode("ascii", "replace").decode()  # OpenCV's font may have no other letters.
    gap = line_px // 4
    scale = FONT_SCALE * line_px / LINE_PX
    while scale > MIN_FONT_SCALE and cv2.getTextSize(text, FONT, scale, 1)[0][0] > width - 2 * gap:
        scale *= 0.95
    bar = np.full((line_px, width, 3), 255, np.uint8)
    cv2.putText(bar, text, (gap, line_px - gap - 1), FONT, scale, (0, 0, 0), 1, cv2.LINE_AA)
    return bar


def arrange(panels: Sequence[np.ndarray], columns: int) -> np.ndarray:
    """Join panels of one size row by row."""
    return np.vstack([np.hstack(panels[at : at + columns]) for at in range(0, len(panels), columns)])
