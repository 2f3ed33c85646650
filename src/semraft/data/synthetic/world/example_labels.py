"""The true people and vehicles of a rendered video, in COCO's format with track ids."""

from collections.abc import Sequence
from typing import Any

import cv2
import numpy as np
from jaxtyping import Shaped

from semraft.data.synthetic.world.geometry import Projection
from semraft.data.synthetic.world.route import speeds_m_s
from semraft.ops.classes import CLASSES, THINGS
from semraft.sample import Mask

type Annotation = dict[str, Any]


def label_objects(view: Projection, patches: Shaped[np.ndarray, " Q"], hidden: Mask) -> list[Annotation]:
    """Describe each object that is visible outside the `hidden` pixels, with its true speed."""
    tracks = np.where(hidden, 0, patches["instance"][view.patch])
    annotations = []
    for track in np.unique(tracks[tracks > 0]).tolist():
        mask = tracks == track
        parts = patches[patches["instance"] == track]
        annotations.append(
            {
                "category_id": int(parts["label"][0]),
                "track_id": track,
                "bbox": list(cv2.boundingRect(mask.view(np.uint8))),
                "area": int(mask.sum()),
                "iscrowd": 0,
                "segmentation": {"size": list(mask.shape), "counts": _run_lengths(mask)},
                "attributes": {"speed_m_s": round(float(speeds_m_s(parts)[0]), 2)},
            }
        )
    return annotations


def to_coco(frames: Sequence[list[Annotation]], size: tuple[int, int]) -> dict[str, Any]:
    """Join the objects of all frames in one document. An image's id is the frame's number from 0."""
    height, width = size
    annotations = [
        annotation | {"image_id": number} for number, objects in enumerate(frames) for annotation in objects
    ]
    return {
        "images": [{"id": number, "height": height, "width": width} for number in range(len(frames))],
        "categories": [
            {"id": category.id, "name": category.name} for category in CLASSES if category.id in THINGS
        ],
        "annotations": [{"id": number} | annotation for number, annotation in enumerate(annotations, 1)],
    }


def _run_lengths(mask: Mask) -> list[int]:
    """Return the alternating run lengths of background and object, in column-major order."""
    changes = np.flatnonzero(np.diff(mask.ravel("F"), prepend=False))
    return list(np.diff(changes, prepend=0, append=mask.size).tolist())
