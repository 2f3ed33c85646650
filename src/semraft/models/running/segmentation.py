"""Segment single frames with a network's decoder, at the scale that the decoder was trained on."""

import cv2
import numpy as np
import torch
from jaxtyping import Float32
from torch.nn import functional as F

from semraft.models.custom import unwrap_module
from semraft.models.heads import given_by
from semraft.models.inputs import size_multiple_of
from semraft.models.network import FlowNetwork, reference_tensor
from semraft.models.running.network import padding_of, predicting
from semraft.models.running.settings import Settings
from semraft.models.with_heads import NetworkWithHeads
from semraft.sample import IGNORE_LABEL, Image, Labels
from semraft.sample.geometry.bars import find_picture
from semraft.sample.geometry.sizes import interpolate, limit_side, reduced_size, shrink
from semraft.system.notices import option

type ClassScores = Float32[np.ndarray, "_ _ _"]
"""One map (h, w) per class, and a last one for black bars. The maps span the frame at any resolution."""

MAX_HEIGHT_RATIO = 1.25
"""Frames that are taller than the decoder's training frames by more than this factor are reduced."""


def has_decoder(network: FlowNetwork) -> bool:
    """Return whether a network has a trained decoder, or a module that returns classes itself."""
    is_untrained = "segmentation1" in given_by(network.untrained_heads)
    return bool(network.class_list) and not is_untrained


def has_occlusion_head(network: FlowNetwork) -> bool:
    """Return whether a network has one of the built-in occlusion heads, and that is trained."""
    is_untrained = "occlusion" in given_by(network.untrained_heads)
    return getattr(network, "occlusion_head", None) is not None and not is_untrained


def require_decoder(network: FlowNetwork, purpose: str) -> None:
    """Raise a ValueError that starts with `purpose` if a network has no trained decoder."""
    if not network.class_list:
        source = f" ({network.source})" if network.source else ""
        raise ValueError(
            f"{purpose} needs a segmentation decoder, which the network{source} does not have: "
            f"train one with {option('model.heads', 'segmentation')}, or use `semraft label` instead"
        )
    if not has_decoder(network):
        raise ValueError(
            f"{purpose} needs a trained decoder, but this one has random weights: use a checkpoint that was "
            "trained with the decoder's loss"
        )


def decoder_size(network: FlowNetwork, size: tuple[int, ...], settings: Settings) -> tuple[int, ...]:
    """Return the height and width at which frames of this size are segmented."""
    height, width = limit_side(size, settings.max_side)
    training_height = getattr(network.decoder, "training_height", 0)
    if training_height and height > MAX_HEIGHT_RATIO * training_height:
        return reduced_size((height, width), training_height**2 * width / height)
    return height, width


def is_segmented_unchanged(network: FlowNetwork, image: Image, settings: Settings) -> bool:
    """Return whether the decoder gets a frame as it is, neither reduced nor cropped."""
    picture = image[find_picture(image, image)]
    return decoder_size(network, image.shape, settings) == image.shape[:2] == picture.shape[:2]


@torch.inference_mode()
def class_probabilities(network: FlowNetwork, image: Image, settings: Settings) -> ClassScores:
    """Run the decoder on one frame. Black bars are cropped, because they would shift its normalization."""
    model = unwrap_module(network)
    assert isinstance(model, NetworkWithHeads)
    parameter = reference_tensor(model)
    small = shrink(image, decoder_size(model, image.shape, settings))
    rows, columns = find_picture(small, small)
    picture = torch.from_numpy(np.array(small[rows, columns], order="C"))
    height, width = picture.shape[:2]
    left, _, top, _ = padding = padding_of(height, width, multiple=size_multiple_of(model))
    with predicting(network, settings.precision):
        images = picture.permute(2, 0, 1)[None].to(parameter.device).to(parameter.dtype)
        logits = model.segment(F.pad(images, padding, mode="replicate"))
        crop_probabilities = (
            logits[0, :, top : top + height, left : left + width].float().softmax(dim=0).cpu()
        )
    probabilities = np.zeros((len(crop_probabilities) + 1, *small.shape[:2]), np.float32)
    probabilities[:-1, rows, columns] = crop_probabilities.numpy()
    probabilities[-1] = 1
    probabilities[-1, rows, columns] = 0
    return probabilities


def to_labels(scores: ClassScores, size: tuple[int, ...]) -> Labels:
    """Return the best class of each pixel of a frame. Interpolating the scores keeps the outlines smooth."""
    labels = np.full(size[:2], IGNORE_LABEL, np.uint8)
    best = np.zeros(size[:2], np.float32)
    highest = scores.max(axis=0)
    ids = (*range(len(scores) - 1), IGNORE_LABEL)
    for label, score in zip(ids, scores, strict=True):
        if (score == highest).any():
            enlarged = interpolate(score, size)
            np.copyto(labels, label, where=enlarged > best)
            cv2.max(best, enlarged, best)
    return labels


def to_probabilities(scores: ClassScores, size: tuple[int, ...]) -> Float32[np.ndarray, "H W K"]:
    """Return the class probabilities of each pixel of a frame. They sum to 1, or are zero on black bars."""
    maps = np.stack([interpolate(score, size) for score in scores[:-1]], axis=-1)
    is_picture = maps.max(axis=-1) >= interpolate(scores[-1], size)
    maps /= np.where(is_picture, maps.sum(axis=-1), np.inf)[..., None]
    return maps


def segment_frame(network: FlowNetwork, image: Image, settings: Settings) -> Labels:
    """Return the classes of one frame."""
    return to_labels(class_probabilities(network, image, settings), image.shape)
