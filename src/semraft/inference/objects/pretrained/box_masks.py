"""Object masks from boxes, with SAM (Kirillov et al., ICCV 2023) or SAM 2 (Ravi et al., ICLR 2025)."""

from collections.abc import Iterator
from typing import Any

import cv2
import numpy as np
import torch
from jaxtyping import Float
from torch import Tensor, nn

from semraft.inference.objects.pretrained.loading import Pretrained
from semraft.ops.kernels.backends import autocast
from semraft.sample import Image, Mask

CONTEXT_FRAC = 0.04
"""The model sees this fraction of the image's width above and below the boxes."""
WINDOW_CELLS = 6
"""The decoder reads the features of a box and of this many cells of 16 x 16 input pixels around it."""
TILE_PX = 112
"""The side of the tile in which `masks_in_tiles` shows an object. Four tiles fill one of SAM 2's windows."""
TILE_MARGIN_FRAC = 0.2
"""A tile shows this fraction of a box's size on each of its sides."""
MAX_TILED_PX = 130
"""The largest object gets a tile of twice the side if it is larger than this."""
MAX_STRETCH = 1.5
"""An object is stretched by at most this factor to fill its tile."""
_MEAN, _STD = np.array([[123.675, 116.28, 103.53], [58.395, 57.12, 57.375]], np.float32)
"""The statistics of ImageNet, by which SAM 2 normalizes its input."""


def masks_of_boxes(
    sam: Pretrained, image: Image, boxes: Float[np.ndarray, "N 4"], max_side: int | None = None
) -> Iterator[Mask]:
    """Yield the mask of the object in each box, which is (left, top, right, bottom) in pixels.

    `max_side` limits the input of SAM 2.
    """
    size = image.shape[:2]
    # The encoder's time grows with the number of rows, and the objects of a road lie in a narrow band.
    margin, rows = CONTEXT_FRAC * max(size), slice(0, size[0])
    if size[0] <= size[1]:  # Otherwise the band would be enlarged.
        top, bottom = np.clip([boxes[:, 1].min(), boxes[:, 3].max()], 0, size[0]).tolist()
        rows = slice(int(max(top - margin, 0)), int(bottom + margin))
    return _masks_in_band(sam, image, boxes, max_side, rows)


def _masks_in_band(
    sam: Pretrained,
    image: Image,
    boxes: np.ndarray,
    max_side: int | None,
    rows: slice,
    precision: str = "float32",
) -> Iterator[Mask]:
    """Yield the masks of the boxes, from the embedding of some rows of the image."""
    side = sam.model.config.prompt_encoder_config.image_size
    size = image.shape[:2]
    image, boxes = image[rows], boxes - (0, rows.start) * 2
    if sam.processor is None:
        with autocast(sam.model.device, precision):
            levels, height, width = _embed_with_sam2(sam.model, image, min(side, max_side or side))
        levels = [level.float() for level in levels]
    else:
        inputs = sam.processor(images=image, return_tensors="pt", input_data_format="channels_last")
        pixels = inputs["pixel_values"].to(sam.model.device)
        height, width = inputs["reshaped_input_sizes"][0].tolist()
        levels = [_embed_without_padding(sam.model.vision_encoder, pixels, height, width)]
    positions = sam.model.get_image_wide_positional_embeddings()
    cell_px = side // positions.shape[3]
    for box in boxes * ((width / image.shape[1], height / image.shape[0]) * 2):
        logits = _decode(sam.model, levels, positions, box, cell_px)
        logits = cv2.resize(logits, None, fx=cell_px / 4, fy=cell_px / 4)[:height, :width]
        mask = np.zeros(size, bool)
        mask[rows] = cv2.resize(logits, image.shape[1::-1]) > 0
        yield mask


def masks_in_tiles(
    sam: Pretrained, image: Image, boxes: Float[np.ndarray, "N 4"], precision: str = "float32"
) -> list[Mask]:
    """Return masks as `masks_of_boxes` does, from a small mosaic of the objects. The largest comes first.

    The time depends on the number of objects, and not on their size or on the space between them.
    """
    if not len(boxes):
        return []
    sizes = boxes[:, 2:] - boxes[:, :2]
    sides = np.full(len(boxes), TILE_PX)
    if np.prod(sizes[0]) > MAX_TILED_PX**2:
        sides[0] *= 2
    # The tiles fill columns of two from the left.
    columns, rows = np.divmod(np.cumsum(np.r_[0, (sides // TILE_PX) ** 2]), 2)
    corners = TILE_PX * np.c_[columns, rows][:-1]
    width = 32 * -(-(corners[-1, 0] + sides[-1]) // 32)
    mosaic = np.zeros((2 * TILE_PX, width, 3), np.uint8)

    extents = np.maximum(sizes, sizes[:, ::-1] / MAX_STRETCH) * (1 + 2 * TILE_MARGIN_FRAC)
    centers = (boxes[:, :2] + boxes[:, 2:]) / 2
    windows = (
        np.rint(np.c_[centers - extents / 2, centers + extents / 2])
        .astype(int)
        .clip(0, image.shape[1::-1] * 2)
    )
    scales = sides[:, None] / (windows[:, 2:] - windows[:, :2])
    tiles = [np.s_[y : y + side, x : x + side] for (x, y), side in zip(corners, sides, strict=True)]
    parts = [np.s_[top:bottom, left:right] for left, top, right, bottom in windows]
    for tile, part, scale in zip(tiles, parts, scales, strict=True):
        method = cv2.INTER_AREA if scale.max() < 1 else cv2.INTER_LINEAR
        mosaic[tile] = cv2.resize(image[part], mosaic[tile].shape[1::-1], interpolation=method)

    prompts = (boxes - np.tile(windows[:, :2], 2)) * np.tile(scales, 2) + np.tile(corners, 2)
    with sam.running():
        mosaic_masks = list(
            _masks_in_band(sam, mosaic, prompts, max(mosaic.shape), slice(0, len(mosaic)), precision)
        )
    masks = []
    for tile, part, mosaic_mask in zip(tiles, parts, mosaic_masks, strict=True):
        # The coarse logits round off the roof and the wheels, whose distance is the object's height.
        grown = cv2.dilate(mosaic_mask[tile] * np.uint8(255), np.ones((4, 1), np.uint8))
        mask = np.zeros(image.shape[:2], bool)
        mask[part] = cv2.resize(grown, mask[part].shape[::-1]) > 127
        masks.append(mask)
    return masks


def _decode(model: Any, levels: list[Tensor], positions: Tensor, box: np.ndarray, cell_px: int) -> np.ndarray:
    """Return 4 x 4 logits of a box's mask for each cell. Decoding all cells would take most of the time."""
    rows, columns = levels[-1].shape[2:]
    left, top = np.clip(box[:2] // cell_px - WINDOW_CELLS, 0, (columns - 1, rows - 1)).astype(int)
    right, bottom = np.clip(
        box[2:] // cell_px + WINDOW_CELLS + 1, (left + 1, top + 1), (columns, rows)
    ).astype(int)

    def window(values: Any, k: int = 1) -> Any:
        return values[..., k * top : k * bottom, k * left : k * right]

    prompt = torch.tensor(box, dtype=torch.float32, device=model.device).view(1, 1, 4)
    sparse, dense = model.prompt_encoder(None, None, prompt, None)
    *fine, coarse = (window(level, level.shape[2] // rows).contiguous() for level in levels)
    details = {"high_resolution_features": fine} if fine else {}
    masks = model.mask_decoder(
        coarse, window(positions), sparse, window(dense), multimask_output=False, **details
    )[0]
    logits = np.full((4 * rows, 4 * columns), -20, np.float32)
    window(logits, 4)[:] = masks[0, 0, 0].cpu().numpy()
    return logits


def _embed_with_sam2(model: Any, image: Image, side: int) -> tuple[list[Tensor], int, int]:
    """Return SAM 2's features of an image, and the height and width that it has in the model's square.

    The image keeps its aspect ratio and is not padded, which saves most of the encoder's time.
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
    return levels, height, width


def _embed_without_padding(
    encoder: Any, pixels: Float[Tensor, "1 3 S S"], height: int, width: int
) -> Float[Tensor, "1 C h w"]:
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
    embedding: Tensor = neck(tokens)
    return embedding
