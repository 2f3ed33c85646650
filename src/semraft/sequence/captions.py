"""The texts of the overlay: the camera's speed, and a label for each moving object."""

from typing import NamedTuple

import cv2

from semraft.sample import Image
from semraft.sequence.tables import PairFacts

SHORT_TIME_S = 4.0
"""A longer time to collision is not shown."""


class Caption(NamedTuple):
    """A text, and the pixel at which its lower left corner should be."""

    text: str
    x: int
    y: int
    is_urgent: bool = False


Captions = tuple[Caption, ...]


def caption_pair(facts: PairFacts, is_drive: bool) -> Captions:
    """Return the speed, and then the labels from the nearest object to the farthest."""
    speed_m_s, captions = facts.travel.speed_m_s, []
    about = "~" if facts.lens is not None and facts.lens.has_assumed_lens else ""
    if is_drive and facts.pair.duration_s:
        speed = "? km/h" if speed_m_s is None else f"{round(3.6 * speed_m_s)} km/h"
        captions.append(Caption(f"{about}{speed} (lens assumed)" if about and speed_m_s else speed, 0, 0))
    for one in sorted((one for one in facts.objects if one.is_moving), key=lambda one: -one.box[3]):
        time_s = one.time_to_collision_s
        is_urgent = time_s is not None and time_s < SHORT_TIME_S
        # OpenCV's font may have no other letters.
        name = one.class_name[:16].encode("ascii", "replace").decode()
        distance = "" if one.distance_m is None else f"{about}{one.distance_m:.0f} m"
        if text := " ".join(filter(None, [name, distance, f"{time_s:.1f} s" if is_urgent else ""])):
            captions.append(Caption(text, *one.box[:2], is_urgent))
    return tuple(captions)


def draw_captions(image: Image, captions: Captions) -> None:
    """Draw each text on a dark plate inside the image, where it covers no earlier text, if there is room."""
    scale, taken = max(min(image.shape[:2]) / 800, 0.35), list[tuple[int, int, int, int]]()
    font, pad = (cv2.FONT_HERSHEY_SIMPLEX, scale), round(8 * scale)
    for text, x, y, is_urgent in captions:
        width, height = (side + 2 * pad for side in cv2.getTextSize(text, *font, round(scale + 0.5))[0])
        for aside, above in ((0, 1), (width // 2, 1), (0, 2), (0, 0)):
            left = max(min(x - aside, image.shape[1] - width), 0)
            top = max(min(y, image.shape[0]) - above * height, 0)
            right, bottom = left + width, top + height
            if any(left < r and x0 < right and top < b and y0 < bottom for x0, y0, r, b in taken):
                continue
            taken.append((left, top, right, bottom))
            image[top:bottom, left:right] = (170, 0, 0) if is_urgent else (20, 20, 20)
            corner = left + pad, bottom - pad
            cv2.putText(image, text, corner, *font, (255, 255, 255), round(scale + 0.5), cv2.LINE_AA)
            break
