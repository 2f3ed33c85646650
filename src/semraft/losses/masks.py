"""Masks that select the pixels of a term: a region, and the occluded pixels."""

import torch
from jaxtyping import Bool, Float, Int64, UInt8
from torch import Tensor

from semraft.losses.arguments import checked_loss
from semraft.ops import occlusion
from semraft.ops.classes import THINGS, class_ids
from semraft.ops.collisions import derive_occlusion
from semraft.ops.constants import constant
from semraft.ops.image_range import describe_range, normalized_range
from semraft.ops.labels import separate_own_classes
from semraft.sample import IGNORE_LABEL, FlowBatch, Prediction, required

MAX_GAP_FRAC = 0.1
"""Ground truth is sparse if a larger fraction of its pixels has an invalid pixel below or to the right."""


def region(
    where: str, labels1: Int64[Tensor, "B H W"] | None, trusted: Bool[Tensor, "B H W"]
) -> Bool[Tensor, "B H W"]:
    """Return the mask for the option `where`: all pixels, pixels without ground truth, or some classes."""
    if where == "all":
        return torch.ones_like(trusted)
    if where == "unsupervised":
        return ~trusted
    labels1 = required(labels1)
    things = constant(THINGS, labels1.device)
    if where == "things":
        return torch.isin(labels1, things)
    if where == "static":
        return ~torch.isin(labels1, things) & (labels1 != IGNORE_LABEL)
    return torch.isin(labels1, constant(class_ids(where.split("+")), labels1.device))


def occluded_pixels(mask: str, prediction: Prediction, batch: FlowBatch) -> Bool[Tensor, "B H W"] | None:
    """Find the pixels that are not visible in frame 2, by a method that `TermConfig.mask` names."""
    if mask == "exact":
        return required(batch.occluded1)
    if mask == "flow":
        return required(batch.occluded_by_flow)
    if mask == "forward-backward":
        forward = prediction.flow.detach().float()
        covered = occlusion.forward_backward(forward, required(prediction.backward_flow).float())
        return covered | occlusion.out_of_frame(forward)
    if mask == "predicted":
        return occlusion.occlusion_mask(required(prediction.occlusion))
    if mask == "same-label":
        return occlusion.label_mismatch(
            separate_own_classes(required(batch.labels1), batch.class_ids1),
            separate_own_classes(required(batch.labels2), batch.class_ids2),
        )
    return None


@checked_loss
def occlusion_from_flow(
    image1: Float[Tensor, "B 3 H W"],
    image2: Float[Tensor, "B 3 H W"],
    flow: Float[Tensor, "B 2 H W"],
    valid: Bool[Tensor, "B H W"],
) -> Bool[Tensor, "B H W"]:
    """Derive the occlusion mask of frame 1 from the dense ground-truth forward flow.

    Where two surfaces land on one place, the one whose colors match frame 2 is visible and the other one is
    covered. A region is also covered if it looks very different in frame 2, as behind an entering object or
    an erased box. A global color change between the frames is compensated. The computation runs on the CPU.

    Args:
        image1: RGB images (B, 3, H, W) in 0..255.
        image2: The second frames.
        flow: The ground-truth flow (B, 2, H, W) in pixels. A predicted flow is too smooth at boundaries.
        valid: The pixels that have ground truth. Pixels whose flow is not finite count as invalid.

    Returns:
        A bool mask (B, H, W) on the device of the inputs. It is True for the valid pixels that are covered
            in frame 2 or leave it, and False for invalid pixels.

    Raises:
        ValueError: The ground truth is sparse, as from lidar, or the images are normalized.

    Examples:
        >>> image1, flow = torch.zeros(1, 3, 4, 8), torch.zeros(1, 2, 4, 8)
        >>> image1[..., 1:3] = 255  # A white bar moves two pixels to the right.
        >>> flow[:, 0, :, 1:3] = 2
        >>> mask = semraft.losses.occlusion_from_flow(image1, image1.roll(2, -1), flow, torch.ones(1, 4, 8))
        >>> mask[0, 0].int().tolist()
        [0, 0, 0, 1, 1, 0, 0, 0]
    """
    images = _to_bytes("image1", image1), _to_bytes("image2", image2)
    vectors = flow.detach().cpu().float().permute(0, 2, 3, 1)
    known = valid.cpu() & vectors.isfinite().all(dim=-1)
    occluded = torch.empty_like(known)
    for index in range(len(known)):
        if _is_sparse(known[index]):
            raise ValueError(
                f"valid: the ground truth of pair {index} is sparse, but occlusion can be derived only from "
                "dense flow: use a forward-backward check instead"
            )
        first, second = (image[index].numpy() for image in images)
        mask = derive_occlusion(
            first, second, vectors[index].numpy(), known[index].numpy(), may_be_erased=True
        )
        occluded[index] = torch.from_numpy(mask)
    return occluded.to(valid.device)


def _to_bytes(name: str, image: Float[Tensor, "B 3 H W"]) -> UInt8[Tensor, "B H W 3"]:
    if value_range := normalized_range(image):
        raise ValueError(describe_range(name, value_range))
    return image.detach().round().clamp(0, 255).byte().cpu().permute(0, 2, 3, 1)


def _is_sparse(valid: Bool[Tensor, "H W"]) -> bool:
    """Return whether the valid pixels are scattered, rather than being regions beside an invalid sky."""
    gaps = int((valid[:-1, :-1] & ~(valid[1:, :-1] & valid[:-1, 1:])).sum())
    outline_px = 2 * sum(valid.shape)  # A crop may show only a pole or a treetop in front of the sky.
    return gaps > outline_px + MAX_GAP_FRAC * int(valid.sum())
