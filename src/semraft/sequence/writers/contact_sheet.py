"""The contact sheet, an image that shows the frames, the flow, the objects and the unreliable pixels."""

import cv2
import numpy as np
import torch
from jaxtyping import Integer, UInt8

from semraft.data.frames import FramePair
from semraft.ops.bounds import in_frame
from semraft.ops.color import color_wheel_legend, flow_to_color
from semraft.ops.occlusion import forward_backward, out_of_frame
from semraft.ops.warp import match_positions
from semraft.sample import Flow, Image, Mask

SHEET_WIDTH_PX = 960
"""The largest width of one of the four images of a contact sheet."""
_RED = (225, 0, 0)
_BLUE = (0, 90, 255)
_ORANGE = (255, 140, 0)
_CYAN = (0, 255, 255)


def untrusted(flow: Flow, backward: Flow) -> Mask:
    """Return True where a flow leaves the frame, or fails the forward-backward consistency check."""
    flows = (np.ascontiguousarray(one) for one in (flow, backward))
    forward, back = (torch.from_numpy(one).permute(2, 0, 1)[None] for one in flows)
    return np.asarray((forward_backward(forward, back) | out_of_frame(forward))[0])


def contact_sheet(
    pair: FramePair,
    flow: Flow,
    doubtful: Mask,
    objects: Integer[np.ndarray, "H W"] | None = None,
    moving: Mask | None = None,
) -> UInt8[np.ndarray, "S T 3"]:
    """Draw four captioned images: frame 1 with its objects, frame 2, the flow, and the unreliable pixels.

    Args:
        doubtful: The result of `untrusted`. Pixels that leave the frame get a separate color.
        objects: The objects of frame 1, which are outlined.
        moving: The independently moving pixels, which are tinted.
    """
    # With a higher percentile, the nearest road would set the scale, and the rest would look white.
    full_color_px = max(float(np.percentile(np.hypot(flow[..., 0], flow[..., 1]), 95)), 1.0)
    leaves = ~in_frame(*match_positions(flow))
    inconsistent = doubtful & ~leaves
    first = pair.image1
    first_caption = "frame 1"
    if moving is not None:
        first = _tint(first, moving, _ORANGE)
        first_caption += "; orange: moving objects"
    if objects is not None:
        outlines = cv2.morphologyEx(objects.astype(np.float32), cv2.MORPH_GRADIENT, np.ones((3, 3), np.uint8))
        first = np.where(outlines[..., None] > 0, np.array(_CYAN, np.uint8), first)
        first_caption += "; outlined: objects"
    doubts = _tint(_tint(pair.image1, inconsistent, _RED), leaves, _BLUE)
    images = {
        first_caption: first,
        "frame 2": pair.image2,
        f"flow, full color = {full_color_px:.1f} px": flow_to_color(flow, max_px=full_color_px),
        f"red: doubtful ({inconsistent.mean():.0%}); blue: leaves the frame ({leaves.mean():.0%})": doubts,
    }
    height, width = flow.shape[:2]
    if width > SHEET_WIDTH_PX:
        height, width = round(height * SHEET_WIDTH_PX / width), SHEET_WIDTH_PX
    tiles = []
    for caption, image in images.items():
        bar = np.full((24, width, 3), 255, np.uint8)
        cv2.putText(bar, caption, (6, 17), cv2.FONT_HERSHEY_SIMPLEX, 0.5, (0, 0, 0), 1, cv2.LINE_AA)
        tiles.append(np.vstack([bar, cv2.resize(image, (width, height), interpolation=cv2.INTER_AREA)]))
    side = min(height, width) // 5
    tiles[2][-side:, -side:] = color_wheel_legend(side)
    return np.vstack([np.hstack(tiles[:2]), np.hstack(tiles[2:])])


def _tint(image: Image, mask: Mask, color: tuple[int, int, int]) -> Image:
    tinted = image.copy()
    tinted[mask] = tinted[mask] // 3 + np.array(color, np.uint8) // 3 * 2
    return tinted
