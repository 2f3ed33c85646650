"""FlyingThings3D: randomly flying objects at 960x540, in ten-frame sequences with flow in both directions."""

from itertools import product
from pathlib import Path

from semraft.data.datasets.pairs import find_folder, frame_numbers, make_dataset, new_listing, subfolders
from semraft.sample import FlowDataset, Pair

RENDERINGS = ("clean", "final")
STEPS = {"future": 1, "past": -1}
"""The offset from the first to the second frame, for each direction in time."""
SUBSET_FOLDER = "FlyingThings3D_subset"
"""The folder that the archives of the FlowNet 2.0 subset unpack to."""


def index(
    root: Path, split: str, renderings: tuple[str, ...] = RENDERINGS, dataset: str = "flying-things"
) -> FlowDataset:
    """FlyingThings3D: rendered objects that fly at random, with forward and backward flow.

    The dataset consists of subsets A, B and C of TRAIN or TEST, with PNG or WebP frames. As in RAFT's
    training, only the left camera is used. A rendering that is not unpacked is skipped.
    Pair ids have the form `clean/A/0000/left/future/0006`. The last frame of a sequence (for `past`, the
    first) has a flow file but no second frame, and is skipped.

    Raises:
        ValueError: If optical_flow or both renderings are missing, or `root` holds the FlowNet 2.0 subset.
    """
    roots = (root,) if (root / "optical_flow").is_dir() else (root, root / SUBSET_FOLDER)
    if any((folder / "train" / "flow").is_dir() for folder in roots):
        raise ValueError(f"flying-things: {root} holds the subset: use the dataset flying-things-subset")
    part = {"train": "TRAIN", "val": "TEST"}[split]
    flow_folder = find_folder("flying-things", root / "optical_flow" / part)
    images = {}
    for rendering in renderings:
        png, webp = (root / f"frames_{rendering}pass{suffix}" / part for suffix in ("", "_webp"))
        images[rendering] = webp if webp.is_dir() and not png.is_dir() else png
    find_folder("flying-things", *images.values())
    # The images reveal the sequences whose flow has not been unpacked.
    subsets = [subset for folder in (flow_folder, *images.values()) for subset in subfolders(folder, "[ABC]")]
    sequences = sorted(
        {flow_folder / subset.name / path.name for subset in subsets for path in subfolders(subset, r"\d{4}")}
    )
    listing, pairs = new_listing(), []
    for rendering, sequence, direction in product(renderings, sequences, STEPS):
        if not images[rendering].is_dir():
            continue
        place, step = f"{sequence.parent.name}/{sequence.name}", STEPS[direction]
        frames = images[rendering] / place / "left"
        flows = sequence / f"into_{direction}" / "left"
        prefix, suffix = f"OpticalFlowInto{direction.capitalize()}_", "_L.pfm"
        numbers = frame_numbers(listing, frames, r"(\d{4})\.(?:png|webp)")
        suffixes = {Path(name).suffix for name in listing(frames)}
        kind = "webp" if ".webp" in suffixes and ".png" not in suffixes else "png"
        numbers |= frame_numbers(listing, flows, rf"{prefix}(\d{{4}}){suffix}")
        for frame in sorted(numbers)[:-1] if step > 0 else sorted(numbers)[1:]:
            files = {
                "image1": frames / f"{frame:04d}.{kind}",
                "image2": frames / f"{frame + step:04d}.{kind}",
                "flow": flows / f"{prefix}{frame:04d}{suffix}",
            }
            name = f"{rendering}/{place}/left/{direction}/{frame:04d}"
            pairs.append(Pair(id=name, scene=f"flying-things/{part}/{place}", files=files))
    return make_dataset(dataset, split, pairs, listing)


def index_clean(root: Path, split: str) -> FlowDataset:
    """FlyingThings3D: only the clean pass, which RAFT's third stage mixes with Sintel."""
    return index(root, split, renderings=("clean",), dataset="flying-things-clean")
