"""Predictions of many pairs: run the network, check what can be checked without truth, write the files."""

import sys
import warnings
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Literal, NamedTuple, TypedDict

import cv2
import numpy as np
import torch
from jaxtyping import UInt8
from tqdm import tqdm

from semraft.data.files.formats import write_flow
from semraft.data.files.pictures import write_image, write_mask, write_palette
from semraft.data.frames import FramePair, FramePairs
from semraft.data.taxonomy import PALETTE
from semraft.inference.api import carried_forward
from semraft.inference.overlay import Overlay
from semraft.ops.color import color_wheel_legend, flow_to_color
from semraft.ops.occlusion import forward_backward, out_of_frame
from semraft.ops.warp import warp
from semraft.sample import Estimate, Flow, Image, Mask
from semraft.storage.atomic import append_line
from semraft.storage.records import read_lines

Format = Literal["flo", "kitti", "color", "sheet", "labels", "backward", "untrusted"]
BOTH_WAYS: set[Format] = {"sheet", "backward", "untrusted"}
"""Formats for which the flow from frame 2 to frame 1 is computed too."""
SHEET_WIDTH_PX = 960
"""Width of one of the four pictures of a contact sheet; narrower frames are not enlarged."""
UNDONE_RESIDUAL = 1.05
"""An earlier refinement is called better if the last one's residual is at least so many times its own..."""
UNDONE_PX = 0.5
"""...and the flow has changed by so much since, in pixels, in the mean."""
RECORD = ".semraft-predict.jsonl"
"""File in an output folder with the names of all files that predictions have written there, a line each."""
_BLUR_PX = 15
"""Side of the neighbourhood whose mean grey is taken away before frames are compared: exposure may change."""


class WrittenFile(TypedDict):
    """A line of RECORD: a file's name in the output folder."""

    file: str


class Undone(NamedTuple):
    """Refinements that made a flow worse: the one that explained frame 2 best, and both residuals."""

    best: int
    """Number of the refinement, from 1."""
    best_residual: float
    """Mean absolute difference of frame 1 and frame 2 along the flow, in grey levels."""
    last_residual: float


def predict_pairs(
    predict: Callable[..., Estimate],
    found: FramePairs,
    out: Path | None,
    formats: Sequence[Format],
    overlay: Overlay | None,
    follows: bool,
) -> int:
    """Predicts every pair, writes its files and its frame of the overlay, and returns the number of pairs.

    The first pair, and every pair with a contact sheet, is checked: a warning names late refinements that
    undo earlier ones.

    Args:
        predict: `inference.estimate` of a network.
        follows: Start from the flow of the pair before, carried forward, where that is of the same sequence.
    """
    written, own = 0, set[str]() if out is None else written_before(out)
    before: tuple[Image, Flow] | None = None
    for written, pair in enumerate(tqdm(found.pairs, total=found.count, unit="pair"), start=1):
        is_checked = written == 1 or "sheet" in formats
        run = predict
        if follows and before is not None and pair.image1 is before[0]:
            run = partial(predict, start=carried_forward(before[1]))
        keep, backward = "all" if is_checked else "last", bool(BOTH_WAYS & set(formats))
        estimated = run(pair.image1, pair.image2, keep=keep, backward=backward)
        flow = estimated.flows[-1]
        before = pair.image2, flow
        if is_checked and (undone := undone_refinements(pair, estimated.flows)):
            tqdm.write(
                f"! {pair.name}: refinement {undone.best} explains frame 2 better than refinement "
                f"{len(estimated.flows)} ({undone.best_residual:.1f} against {undone.last_residual:.1f} grey "
                f"levels off): these weights may run away here, try --num-updates {undone.best}",
                file=sys.stderr,
            )
        if out is not None:
            write_prediction(out, pair, estimated, formats, own)
        if overlay is not None:
            overlay.write(pair.image1, flow)
    return written


def fastest_px(predict: Callable[..., Estimate], pairs: Iterable[FramePair]) -> float:
    """A speed for the full colour of all pairs: the 99th percentile of the flow of some, 1 px at least."""
    flows = [predict(pair.image1, pair.image2, keep="last").flows[-1] for pair in pairs]
    if not flows:  # A video of one frame.
        return 1.0
    speeds_px = np.hypot(*np.moveaxis(np.stack(flows), -1, 0))
    return max(float(np.percentile(speeds_px, 99)), 1.0)


def undone_refinements(pair: FramePair, flows: Sequence[Flow]) -> Undone | None:
    """The refinement after which the flow got clearly worse, judged by frame 2; None where there is none.

    Of every refinement the residual is the mean absolute difference of frame 1 and frame 2 warped along the
    flow, each less its local mean. It is compared where both flows stay inside frame 2.
    """
    greys = [cv2.cvtColor(image, cv2.COLOR_RGB2GRAY).astype("f4") for image in (pair.image1, pair.image2)]
    contrast1, contrast2 = (grey - cv2.blur(grey, (_BLUR_PX, _BLUR_PX)) for grey in greys)

    def compared(flow: Flow) -> tuple[np.ndarray, Mask]:
        """The difference of each pixel, and where the flow stays inside frame 2."""
        warped, seen = warp(torch.from_numpy(contrast2)[None, None], _as_tensor(flow))
        return np.abs(contrast1 - warped[0, 0].numpy()), seen[0].numpy()

    last_difference, last_seen = compared(flows[-1])
    best: Undone | None = None
    for number, flow in enumerate(flows[:-1], start=1):
        if 2 * np.abs(flow - flows[-1]).mean() < UNDONE_PX:  # Of both components together.
            continue
        difference, seen = compared(flow)
        both = seen & last_seen
        if not both.any():
            continue
        here, last = float(difference[both].mean()), float(last_difference[both].mean())
        if last > UNDONE_RESIDUAL * here and (best is None or here < best.best_residual):
            best = Undone(number, here, last)
    return best


def _as_tensor(flow: Flow) -> torch.Tensor:
    return torch.from_numpy(np.ascontiguousarray(flow)).permute(2, 0, 1)[None]


def untrusted(flow: Flow, backward: Flow) -> Mask:
    """True where a flow can't be trusted: it leaves the frame, or the backward flow does not lead back."""
    forward, back = _as_tensor(flow), _as_tensor(backward)
    mask: Mask = (forward_backward(forward, back) | out_of_frame(forward))[0].numpy()
    return mask


def written_before(out: Path) -> set[str]:
    """Names of the files in a folder that predictions have written there."""
    return {line["file"] for line in read_lines(out / RECORD, WrittenFile).records}


def write_prediction(
    out: Path, pair: FramePair, found: Estimate, formats: Sequence[Format], own: set[str]
) -> None:
    """Writes the last flow as `flo` (NAME.flo), `kitti` (NAME_kitti.png) and `color` (NAME_flow.png).

    `backward` (NAME_backward.flo) is the flow from frame 2 to frame 1, `untrusted` (NAME_untrusted.png) the
    mask of `untrusted`, 255 where it is set. `sheet` (NAME_sheet.png) shows the frames, the flow and where
    it can't be trusted. Heads: the classes of frame 1 (NAME_labels.png, ids with a palette) and, with
    `labels`, of frame 2 by its own name; occluded pixels (NAME_occlusion.png, 255 where occluded).

    `own` names the files that may be written over, those of earlier predictions (`written_before`); a
    ValueError for any other that is there.
    """
    flow = found.flows[-1]

    def at(ending: str, name: str = pair.name) -> Path:
        """The path of an output; refuses a file that no prediction wrote: the user's own."""
        file = f"{name}{ending}"
        path = out / file
        if file not in own:
            if path.exists():
                raise ValueError(f"{path} is there and not written by semraft predict: take another --out")
            path.parent.mkdir(parents=True, exist_ok=True)
            own.add(file)
            append_line(out / RECORD, WrittenFile(file=file))
        return path

    if "flo" in formats:
        write_flow(at(".flo"), flow)
    if "kitti" in formats:
        path = at("_kitti.png")
        if lost := flow.shape[0] * flow.shape[1] - write_flow(path, flow, encoding="kitti"):
            warnings.warn(f"{path}: {lost} pixels beyond +-512 px are marked invalid", stacklevel=2)
    if "color" in formats:
        write_image(at("_flow.png"), flow_to_color(flow))
    if found.backward_flow is not None:
        doubtful = untrusted(flow, found.backward_flow)
        if "backward" in formats:
            write_flow(at("_backward.flo"), found.backward_flow)
        if "untrusted" in formats:
            write_mask(at("_untrusted.png"), doubtful)
        if "sheet" in formats:
            write_image(at("_sheet.png"), contact_sheet(pair, flow, doubtful))
    if found.labels1 is not None:
        write_palette(at("_labels.png"), found.labels1, PALETTE)
    if "labels" in formats and found.labels2 is not None:
        # The next pair writes the same file, but the last frame of a sequence is in no other pair.
        write_palette(at("_labels.png", pair.name2), found.labels2, PALETTE)
    if found.occluded1 is not None:
        write_mask(at("_occlusion.png"), found.occluded1)


def contact_sheet(pair: FramePair, flow: Flow, doubtful: Mask) -> UInt8[np.ndarray, "S T 3"]:
    """Four captioned pictures: frame 1, frame 2, the flow in colours, frame 1 with doubtful pixels red."""
    fastest_px = max(float(np.percentile(np.hypot(flow[..., 0], flow[..., 1]), 99.5)), 1.0)
    marked = pair.image1.copy()
    marked[doubtful] = marked[doubtful] // 3 + np.array([150, 0, 0], np.uint8)
    height, width = flow.shape[:2]
    if width > SHEET_WIDTH_PX:
        height, width = round(height * SHEET_WIDTH_PX / width), SHEET_WIDTH_PX
    tiles = []
    for caption, picture in {
        "frame 1": pair.image1,
        "frame 2": pair.image2,
        f"flow, full colour = {fastest_px:.1f} px": flow_to_color(flow, max_px=fastest_px),
        f"red: not to be trusted ({100 * doubtful.mean():.0f} % of the pixels)": marked,
    }.items():
        bar = np.full((24, width, 3), 255, np.uint8)
        cv2.putText(bar, caption, (6, 17), cv2.FONT_HERSHEY_SIMPLEX, 0.5, (0, 0, 0), 1, cv2.LINE_AA)
        # Of its own size a picture stays as it is.
        tiles.append(np.vstack([bar, cv2.resize(picture, (width, height), interpolation=cv2.INTER_AREA)]))
    side = min(height, width) // 5
    tiles[2][-side:, -side:] = color_wheel_legend(side)
    sheet: UInt8[np.ndarray, "S T 3"] = np.vstack([np.hstack(tiles[:2]), np.hstack(tiles[2:])])
    return sheet
