"""The subset of FlyingThings3D that FlowNet 2.0 was trained on; 960x540, 21 818 frames a camera for training.

Folders and names are those of mmflow's guide (github.com/open-mmlab/mmflow, docs/en/data_prepare); that a
missing flow file ends a sequence is from ptlflow (github.com/hmorimitsu/ptlflow, ptlflow/data/datasets.py).
"""

from itertools import product
from pathlib import Path

from semraft.data.datasets import pairs
from semraft.data.datasets.flying_things import STEPS, SUBSET_FOLDER
from semraft.data.files.pictures import read_mask
from semraft.sample import Choose, FlowDataset, Pair


def index(
    root: Path,
    split: str,
    renderings: tuple[str, ...] = ("clean", "final"),
    cameras: tuple[str, ...] = ("left",),
    directions: tuple[str, ...] = ("future", "past"),
) -> FlowDataset:
    """FlyingThings3D's subset of FlowNet 2.0 (`train/image_clean/left/0000000.png`), with occlusion.

    Root is the folder that holds train/ and val/. Ids are `clean/left/future/0000006`. Frames are numbered
    through all sequences, and a frame without a partner in its own has no flow file: flow files alone say
    which pairs there are. A rendering that is not there is left out; occlusion masks are required where their
    folder is.

    Raises:
        ValueError: No flow folder there, or neither rendering.
    """
    folder = pairs.find_folder(
        "flying-things-subset", root / split / "flow", root / SUBSET_FOLDER / split / "flow"
    ).parent
    images = {rendering: folder / f"image_{rendering}" for rendering in renderings}
    pairs.find_folder("flying-things-subset", *images.values())
    listing = pairs.new_listing()
    frames = {
        (camera, direction): pairs.frame_numbers(
            listing, folder / "flow" / camera / f"into_{direction}", r"(\d{7})\.flo"
        )
        for camera, direction in product(("left", "right"), STEPS)
    }
    # Frames are of one sequence where flow leads from one to the next or back.
    linked = {frame + min(STEPS[direction], 0) for (_, direction), found in frames.items() for frame in found}
    first_frame: dict[int, int] = {}
    for frame in sorted(linked):
        first_frame[frame + 1] = first_frame.setdefault(frame, frame)
    candidates = []
    for rendering, camera, direction in product(renderings, cameras, directions):
        if not images[rendering].is_dir():
            continue
        place, shown = f"{camera}/into_{direction}", images[rendering] / camera
        masks = folder / "flow_occlusions" / place
        has_masks = masks.is_dir()
        for frame in sorted(frames[camera, direction]):
            files = {
                "image1": shown / f"{frame:07d}.png",
                "image2": shown / f"{frame + STEPS[direction]:07d}.png",
                "flow": folder / "flow" / place / f"{frame:07d}.flo",
            }
            if has_masks:
                files["occluded1"] = masks / f"{frame:07d}.png"
            name = f"{rendering}/{camera}/{direction}/{frame:07d}"
            scene = f"flying-things-subset/{split}/{first_frame[frame]:07d}"
            candidates.append(Pair(id=name, scene=scene, files=files))
    return pairs.make_dataset("flying-things-subset", split, candidates, listing, _read)


def _read(pair: Pair, choose: Choose) -> pairs.Fields:
    arrays, part = pairs.read_frames(pair, choose, fields={"occluded1": read_mask})
    pairs.add_out_of_frame(arrays, part)
    return arrays, part
