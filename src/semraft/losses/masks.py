"""Masks that select the pixels of a term: a region, and the occluded pixels."""

import torch
from jaxtyping import Bool, Int64
from torch import Tensor

from semraft.ops import occlusion
from semraft.ops.classes import THINGS, class_ids
from semraft.sample import IGNORE_LABEL, FlowBatch, Prediction, required


def region(
    where: str, labels1: Int64[Tensor, "B H W"] | None, trusted: Bool[Tensor, "B H W"]
) -> Bool[Tensor, "B H W"]:
    """Return the mask for the option `where`: all pixels, pixels without ground truth, or some classes."""
    if where == "all":
        return torch.ones_like(trusted)
    if where == "unsupervised":
        return ~trusted
    labels1 = required(labels1)
    things = torch.tensor(THINGS, device=labels1.device)
    if where == "things":
        return torch.isin(labels1, things)
    if where == "static":
        return ~torch.isin(labels1, things) & (labels1 != IGNORE_LABEL)
    return torch.isin(labels1, torch.tensor(class_ids(where.split("+")), device=labels1.device))


def occluded_pixels(mask: str, prediction: Prediction, batch: FlowBatch) -> Bool[Tensor, "B H W"] | None:
    """Find the pixels that are not visible in frame 2, by a method that `TermConfig.mask` names."""
    if mask == "exact":
        return required(batch.occluded1)
    if mask == "forward-backward":
        forward = prediction.flow.detach().float()
        covered = occlusion.forward_backward(forward, required(prediction.backward_flow).float())
        return covered | occlusion.out_of_frame(forward)
    if mask == "predicted":
        return occlusion.occlusion_mask(required(prediction.occlusion))
    if mask == "same-label":
        return occlusion.label_mismatch(required(batch.labels1), required(batch.labels2))
    return None
