"""The subset of FlyingThings3D that FlowNet 2.0 was trained on: 21,818 frames per camera at 960x540.

The folders and names follow mmflow's guide (github.com/open-mmlab/mmflow, docs/en/data_prepare). As in
ptlflow (github.com/hmorimitsu/ptlflow, ptlflow/data/datasets.py), a missing flow file marks the end of a
sequence.
"""

from itertools import product
from pathlib import Path

from semraft.data.datasets import pairs
from semraft.data.datasets.flying_things import RENDERINGS, STEPS, SUBSET_FOLDER
from semraft.data.datasets.sintel import read_with_masks
from semraft.sample import FlowDataset, Pair


def index(root: Path, split: str) -> FlowDataset:
    """FlyingThings3D's FlowNet 2.0 subset (`train/image_clean/left/0000000.png`), with occlusion masks.

    `root` is FlyingThings3D_subset or the folder that holds it. Pair ids have the form
    `clean/left/future/0000006`. The frame numbers run through all sequences, so the flow files define the
    pairs: the last frame of a sequence has none. A rendering that is not unpacked is skipped. Occlusion masks
    are required if their folder exists.
    """
    folder = pairs.find_folder(
        "flying-things-subset", root / split / "flow", root / SUBSET_FOLDER / split / "flow"
    ).parent
    images = {rendering: folder / f"image_{rendering}" for rendering in RENDERINGS}
    pairs.find_folder("flying-things-subset", *images.values())
    listing = pairs.new_listing()
    frames = {
        (camera, direction): pairs.frame_numbers(
            listing, folder / "flow" / camera / f"into_{direction}", r"(\d{7})\.flo"
        )
        for camera, direction in product(("left", "right"), STEPS)
    }
    # Two adjacent frames belong to one sequence if a flow file links them in either direction.
    linked = {
        frame + min(STEPS[direction], 0) for (_, direction), numbers in frames.items() for frame in numbers
    }
    first_frame: dict[int, int] = {}
    for frame in sorted(linked):
        first_frame[frame + 1] = first_frame.setdefault(frame, frame)
    candidates = []
    for rendering, direction in product(RENDERINGS, STEPS):
        if not images[rendering].is_dir():
            continue
        place = f"left/into_{direction}"
        image_folder = images[rendering] / "left"
        masks = folder / "flow_occlusions" / place
        has_masks = masks.is_dir()
        for frame in sorted(frames["left", direction]):
            files = {
                "image1": image_folder / f"{frame:07d}.png",
                "image2": image_folder / f"{frame + STEPS[direction]:07d}.png",
                "flow": folder / "flow" / place / f"{frame:07d}.flo",
            }
            if has_masks:
                files["occluded1"] = masks / f"{frame:07d}.png"
            name = f"{rendering}/left/{direction}/{frame:07d}"
            scene = f"flying-things-subset/{split}/{first_frame[frame]:07d}"
            candidates.append(Pair(id=name, scene=scene, files=files))
    return pairs.make_dataset("flying-things-subset", split, candidates, listing, read_with_masks)
