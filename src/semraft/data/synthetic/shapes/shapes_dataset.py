"""The dataset `shapes`: image pairs of layered scenes, rendered on demand."""

import random
from functools import partial
from pathlib import Path

import numpy as np

from semraft.config import ShapesConfig
from semraft.data.synthetic.shapes.layer_render import render
from semraft.data.synthetic.shapes.layer_textures import texture_bank
from semraft.data.synthetic.shapes.layer_truth import flow_and_occlusion
from semraft.data.synthetic.shapes.layered_scene import draw_scene
from semraft.data.synthetic.shapes.outlines import outline_bank
from semraft.data.synthetic.shapes.photo import develop
from semraft.data.synthetic.shapes.shadows import cast
from semraft.sample import OPTIONAL_FIELDS, FlowDataset, FlowSample, Pair

VALIDATION_SCENES = 1000
_SPLITS = ("train", "val")


def index(shapes: ShapesConfig, split: str) -> FlowDataset:
    """Layered scenes for pre-training: random objects over a background, with exact ground truth.

    The training split has `shapes.scenes` scenes. The validation split has `VALIDATION_SCENES` scenes, with
    different outlines and textures. A scene is rendered each time it is read, always with the same result.

    Raises:
        ValueError: The texture folder contains no images.
    """
    count = shapes.scenes if split == "train" else VALIDATION_SCENES
    if shapes.textures:
        texture_bank((shapes.seed, _SPLITS.index(split)), shapes.textures)
    nothing: dict[str, Path] = {}
    names = (f"{split}/{number:06d}" for number in range(count))
    return FlowDataset(
        name="shapes",
        split=split,
        pairs=tuple(Pair(id=name, scene=f"shapes/{name}", files=nothing) for name in names),
        read=partial(_read, shapes, split),
        provides=frozenset(OPTIONAL_FIELDS) - {"labels1", "labels2"},
    )


def scene(shapes: ShapesConfig, index: int, split: str = "train") -> FlowSample:
    """Render one image pair, at least 64 px per side, with all of its ground truth.

    Instances are numbered from 1, nearest first, and 0 is the background. Every pixel has valid flow.
    """
    if index < 0:
        raise ValueError(f"index must be non-negative, got {index}")
    rng = random.Random(f"shapes/{split}/{shapes.seed}/{index}")
    bank_seed = (shapes.seed, _SPLITS.index(split))
    outlines, textures = outline_bank(bank_seed), texture_bank(bank_seed, shapes.textures)
    layers, light, shadows = draw_scene(
        rng, shapes.size, shapes.motion_px, shapes.effects, outlines, textures
    )
    first, second = (render(layers, frame, shapes.size, outlines, textures) for frame in (0, 1))
    flow, occluded1, stays = flow_and_occlusion(layers, 0, first, second, outlines)
    backward_flow, occluded2, _ = flow_and_occlusion(layers, 1, second, first, outlines)
    for frame, seen in enumerate((first, second)):
        cast(shadows, frame, outlines, seen.color)
    # The last layer is the background, which is not an instance.
    instances = [(seen.layer + 1) * (seen.layer < len(layers.outline) - 1) for seen in (first, second)]
    valid = np.ones(shapes.size, bool)
    name = f"{split}/{index:06d}"
    return FlowSample(
        id=name,
        scene=f"shapes/{name}",
        dataset="shapes",
        image1=develop(first.color, light, 0),
        image2=develop(second.color, light, 1),
        flow=flow,
        valid=valid,
        valid_noc=stays,
        backward_flow=backward_flow,
        backward_valid=valid.copy(),
        instances1=instances[0].astype(np.int32),
        instances2=instances[1].astype(np.int32),
        occluded1=occluded1,
        occluded2=occluded2,
        moving1=layers.own_motion.take(first.layer),
    )


def _read(shapes: ShapesConfig, split: str, pair: Pair) -> FlowSample:
    return scene(shapes, int(pair.id.rsplit("/", 1)[1]), split)
