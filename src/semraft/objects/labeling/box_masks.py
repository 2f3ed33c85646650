"""Object masks from boxes, with SAM (Kirillov et al., ICCV 2023) or SAM 2 (Ravi et al., ICLR 2025)."""

from collections.abc import Iterator
from typing import Any

import cv2
import numpy as np
import torch
from jaxtyping import Float
from torch import Tensor, nn
from torch.nn import functional as F

from semraft.objects.labeling.pretrained import Pretrained
from semraft.sample import Image, Mask

CONTEXT_FRAC = 0.04
"""The model sees this fraction of the image's width above and below the boxes."""
_MEAN, _STD = np.array([[123.675, 116.28, 103.53], [58.395, 57.12, 57.375]], np.float32)
"""The statistics of ImageNet, by which SAM 2 normalizes its input."""


def masks_of_boxes(sam: Pretrained, image: Image, boxes: Float[np.ndarray, "N 4"]) -> Iterator[Mask]:
    """Yield the mask of the object in each box. Boxes are (left, top, right, bottom) in pixels."""
    side, size = sam.model.config.prompt_encoder_config.image_size, image.shape[:2]
    # The encoder's time grows with the number of rows, and the objects of a road lie in a narrow band.
    margin, rows = CONTEXT_FRAC * max(size), slice(0, size[0])
    if size[0] <= size[1]:  # Otherwise the band would be enlarged.
        top, bottom = np.clip([boxes[:, 1].min(), boxes[:, 3].max()], 0, size[0]).tolist()
        rows = slice(int(max(top - margin, 0)), int(bottom + margin))
    image, boxes = image[rows], boxes - (0, rows.start) * 2
    embedding: Tensor | list[Tensor]
    if sam.processor is None:
        embedding, height, width = _embed_with_sam2(sam.model, image, side)
    else:
        inputs = sam.processor(images=image, return_tensors="pt", input_data_format="channels_last")
        pixels = inputs["pixel_values"].to(sam.model.device)
        height, width = inputs["reshaped_input_sizes"][0].tolist()
        embedding = _embed_without_padding(sam.model.vision_encoder, pixels, height, width)
    for box in boxes * ((width / image.shape[1], height / image.shape[0]) * 2):
        prompt = torch.tensor(box, dtype=torch.float32, device=sam.model.device).view(1, 1, 4)
        logits = sam.model(image_embeddings=embedding, input_boxes=prompt, multimask_output=False).pred_masks
        padded = F.interpolate(logits[0], (side, side), mode="bilinear")
        mask = np.zeros(size, bool)
        mask[rows] = cv2.resize(padded[0, 0, :height, :width].cpu().numpy(), image.shape[1::-1]) > 0
        yield mask


def _embed_with_sam2(model: Any, image: Image, side: int) -> tuple[list[Tensor], int, int]:
    """Return SAM 2's features of an image, and the height and width that it has in the model's square.

    The image keeps its aspect ratio and only the features are padded, which saves most of the encoder's time.
    """
    height, width = (-(-length * side // (32 * max(image.shape[:2]))) * 32 for length in image.shape[:2])
    resized = cv2.resize(image, (width, height), interpolation=cv2.INTER_AREA)
    pixels = torch.from_numpy((resized - _MEAN) / _STD).permute(2, 0, 1)[None].to(model.device)
    fine, middle, coarse = model.vision_encoder(pixels).fpn_hidden_states
    decoder = model.mask_decoder
    levels = [
        decoder.conv_s0(fine),
        decoder.conv_s1(middle),
        coarse + model.no_memory_embedding.view(-1, 1, 1),
    ]
    padded = [
        F.pad(level, (0, columns - level.shape[3], 0, rows - level.shape[2]), mode="replicate")
        for level, (rows, columns) in zip(levels, model.backbone_feature_sizes, strict=True)
    ]
    return padded, height, width


def _embed_without_padding(
    encoder: Any, pixels: Float[Tensor, "1 3 S S"], height: int, width: int
) -> Float[Tensor, "1 C s s"]:
    """Run the image encoder only on the part of the padded square that holds the image.

    A driving image fills a third of the square, and the encoder takes nearly all of the model's time.
    """
    patch_px = encoder.config.patch_size
    side, rows, columns = (-(-length // patch_px) for length in (pixels.shape[2], height, width))
    tokens = encoder.patch_embed(pixels)
    if encoder.pos_embed is not None:
        tokens = tokens + encoder.pos_embed
    tokens = tokens[:, :rows, :columns]
    for layer in encoder.layers:
        cropped: dict[str, Tensor] = {}
        if layer.window_size == 0 and layer.attn.use_rel_pos:
            # Global attention would stretch its table of relative positions to fit the smaller grid.
            cropped = {
                "attn.rel_pos_h": layer.attn.rel_pos_h[side - rows : side + rows - 1],
                "attn.rel_pos_w": layer.attn.rel_pos_w[side - columns : side + columns - 1],
            }
        tokens = torch.func.functional_call(layer, cropped, (tokens,))
    neck: nn.Module = encoder.neck
    return F.pad(neck(tokens), (0, side - columns, 0, side - rows), mode="replicate")
