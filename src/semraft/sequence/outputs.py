"""Predict the flow of many pairs, check it without ground truth, and write the output files."""

import sys
import warnings
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Literal, NamedTuple

import cv2
import numpy as np
import torch
from tqdm import tqdm

from semraft.data.files.formats import write_flow
from semraft.data.files.pictures import write_image, write_mask, write_palette
from semraft.data.frames import FramePair, FramePairs
from semraft.data.labels.taxonomy import PALETTE
from semraft.inference.network import carried_forward
from semraft.objects.object_sources import ObjectSource
from semraft.ops.color import flow_to_color
from semraft.ops.warp import warp
from semraft.sample import Estimate, Flow, Image, Mask
from semraft.scene.matches import ObjectIds
from semraft.sequence.contact_sheet import contact_sheet, untrusted
from semraft.sequence.overlay import Overlay
from semraft.storage.output_folder import OutputFolder, written_before

Format = Literal["flo", "kitti", "color", "sheet", "labels", "backward", "untrusted", "moving"]
BOTH_WAYS: set[Format] = {"sheet", "backward", "untrusted"}
"""The formats that need the flow from frame 2 to frame 1 too."""
UNDONE_RESIDUAL = 1.05
"""Minimum ratio of the last iteration's residual to an earlier residual for a warning."""
UNDONE_PX = 0.5
"""Minimum mean change of the flow since the better, earlier iteration for a warning."""
_BLUR_PX = 15
"""The side of the neighborhood whose mean gray level is removed, because the exposure may change."""


class Undone(NamedTuple):
    """An iteration whose flow matches frame 2 better than the last flow does."""

    best: int
    """The number of the iteration, from 1."""
    best_residual: float
    """The mean absolute difference of frame 1 and frame 2 along the flow, in gray levels."""
    last_residual: float


def predict_pairs(
    predict: Callable[..., Estimate],
    found: FramePairs,
    out: Path | None,
    formats: Sequence[Format],
    overlay: Overlay | None,
    follows: bool,
    *,
    objects: ObjectSource | None = None,
    expects_geometry: bool = False,
) -> int:
    """Predict every pair, write its files and its frame of the overlay, and return the number of pairs.

    For the first pair, and for every pair with a contact sheet, a warning reports late iterations that make
    the flow worse.

    Args:
        predict: `inference.estimate` with the network and its options bound.
        found: The pairs.
        out: The output folder, or None to write no files.
        formats: The files to write for each pair.
        overlay: The video to append to, if any.
        follows: Start each pair from the flow of the preceding pair of its sequence.
        objects: The source of each pair's objects.
        expects_geometry: Add a notice to `found` about the pairs that the geometry did not refine.
    """
    written, own, unrefined = 0, set[str]() if out is None else written_before(out), []
    before: tuple[Image, Flow] | None = None
    for written, pair in enumerate(tqdm(found.pairs, total=found.count, unit="pair"), start=1):
        is_checked = written == 1 or "sheet" in formats
        run, ids = predict, None
        if follows and before is not None and pair.image1 is before[0]:
            run = partial(run, start=carried_forward(before[1]))
        if objects is not None:
            ids = objects.objects_of(pair.name, pair.image1)
            run = partial(run, objects=ids)
        keep, backward = "all" if is_checked else "last", bool(BOTH_WAYS & set(formats))
        estimated = run(pair.image1, pair.image2, keep=keep, backward=backward)
        flow = estimated.flows[-1]
        before = pair.image2, flow
        if estimated.moving1 is None:
            unrefined.append(pair.name)
            # Refined flow is not checked: in occlusions the correct flow matches worse than a wrong flow.
            if is_checked and (undone := undone_refinements(pair, estimated.flows)):
                tqdm.write(
                    f"! {pair.name}: iteration {undone.best} matches frame 2 better than iteration "
                    f"{len(estimated.flows)} (error {undone.best_residual:.1f} against "
                    f"{undone.last_residual:.1f} gray levels): try --num-updates {undone.best}",
                    file=sys.stderr,
                )
        if out is not None:
            write_prediction(out, pair, estimated, formats, own, ids)
        if overlay is not None:
            overlay.write(pair.image1, flow)
    if expects_geometry and unrefined:
        no_masks = ", and they have no _moving.png" if "moving" in formats else ""
        found.notices.append(
            f"{len(unrefined)} of {written} pairs show no rigid scene (the first is {unrefined[0]}): their "
            f"flow is not refined by the geometry{no_masks}"
        )
    return written


def fastest_px(predict: Callable[..., Estimate], pairs: Iterable[FramePair]) -> float:
    """Return the flow magnitude for full saturation: the 99th percentile over these pairs, at least 1 px."""
    flows = [predict(pair.image1, pair.image2, keep="last").flows[-1] for pair in pairs]
    if not flows:  # The video has only one frame.
        return 1.0
    speeds_px = np.hypot(*np.moveaxis(np.stack(flows), -1, 0))
    return max(float(np.percentile(speeds_px, 99)), 1.0)


def undone_refinements(pair: FramePair, flows: Sequence[Flow]) -> Undone | None:
    """Return the iteration after which the flow became clearly worse, or None if there is none.

    The residual of an iteration is the mean absolute difference of frame 1 and the warped frame 2, each minus
    its local mean. Two iterations are compared where both flows stay inside frame 2.
    """
    greys = [cv2.cvtColor(image, cv2.COLOR_RGB2GRAY).astype("f4") for image in (pair.image1, pair.image2)]
    contrast1, contrast2 = (grey - cv2.blur(grey, (_BLUR_PX, _BLUR_PX)) for grey in greys)

    def compared(flow: Flow) -> tuple[np.ndarray, Mask]:
        """Return the residual at each pixel, and the mask of pixels whose flow stays inside frame 2."""
        warped, seen = warp(torch.from_numpy(contrast2)[None, None], _as_tensor(flow))
        return np.abs(contrast1 - warped[0, 0].numpy()), seen[0].numpy()

    last_difference, last_seen = compared(flows[-1])
    best: Undone | None = None
    for number, flow in enumerate(flows[:-1], start=1):
        if 2 * np.abs(flow - flows[-1]).mean() < UNDONE_PX:  # The sum of both components.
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


def write_prediction(
    out: Path,
    pair: FramePair,
    found: Estimate,
    formats: Sequence[Format],
    own: set[str],
    objects: ObjectIds | None = None,
) -> None:
    """Write the files of one pair.

    The formats are `flo` (NAME.flo), `kitti` (NAME_kitti.png), `color` (NAME_flow.png), `backward`
    (NAME_backward.flo), `sheet` (NAME_sheet.png), and the masks `untrusted` (NAME_untrusted.png) and `moving`
    (NAME_moving.png). A network with heads also writes NAME_labels.png and NAME_occlusion.png, and with
    `labels` the classes of frame 2 under that frame's name.

    Raises:
        ValueError: A file exists and is not among `own`, the names from `written_before`.
    """
    flow, folder = found.flows[-1], OutputFolder(out, own)

    def at(ending: str, name: str = pair.name) -> Path:
        return folder.claim(f"{name}{ending}")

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
            write_image(at("_sheet.png"), contact_sheet(pair, flow, doubtful, objects, found.moving1))
    if "moving" in formats and found.moving1 is not None:
        write_mask(at("_moving.png"), found.moving1)
    if found.labels1 is not None:
        write_palette(at("_labels.png"), found.labels1, PALETTE)
    if "labels" in formats and found.labels2 is not None:
        # The next pair writes the same file, but the last frame of a sequence is in no other pair.
        write_palette(at("_labels.png", pair.name2), found.labels2, PALETTE)
    if found.occluded1 is not None:
        write_mask(at("_occlusion.png"), found.occluded1)
