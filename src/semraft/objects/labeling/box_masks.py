"""Object masks from boxes, with Segment Anything (Kirillov et al., ICCV 2023)."""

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


def masks_of_boxes(sam: Pretrained, image: Image, boxes: Float[np.ndarray, "N 4"]) -> Iterator[Mask]:
    """Yield the mask of the object in each box. Boxes are (left, top, right, bottom) in pixels."""
    inputs = sam.processor(images=image, return_tensors="pt", input_data_format="channels_last")
    pixels = inputs["pixel_values"].to(sam.model.device)
    height, width = inputs["reshaped_input_sizes"][0].tolist()
    embedding = _embed_without_padding(sam.model.vision_encoder, pixels, height, width)
    for box in boxes * (width / image.shape[1]):
        prompt = pixels.new_tensor(box).view(1, 1, 4)
        logits = sam.model(image_embeddings=embedding, input_boxes=prompt, multimask_output=False).pred_masks
        padded = F.interpolate(logits[0], pixels.shape[2:], mode="bilinear")
        yield cv2.resize(padded[0, 0, :height, :width].cpu().numpy(), image.shape[1::-1]) > 0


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
