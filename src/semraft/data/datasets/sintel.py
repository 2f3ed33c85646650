"""MPI-Sintel: 1041 pairs from 23 scenes of an animated film at 1024x436, in a clean and a final pass."""

from pathlib import Path

from semraft.data.datasets import pairs
from semraft.data.files.masks import read_mask
from semraft.sample import Choose, FlowDataset, Pair

MASKS = {"occluded1": "occlusions", "invalid": "invalid"}


def index(root: Path, split: str, rendering: str = "clean") -> FlowDataset:
    """MPI-Sintel: 1041 pairs of an animated film in the clean pass, with occlusion masks.

    `root` is the folder that holds training/, or training/ itself. Both `train` and `val` are all training
    pairs, because published results use all of them. Pair ids have the form `alley_1/frame_0001`. The
    occlusion and invalid masks are required if their folders exist.
    """
    name = "sintel" if rendering == "clean" else f"sintel-{rendering}"
    folder = pairs.find_folder(name, root / "training" / rendering, root / rendering).parent
    masks = {role: folder / kind for role, kind in MASKS.items() if (folder / kind).is_dir()}
    listing, candidates = pairs.new_listing(), []
    for images in pairs.subfolders(folder / rendering):
        scene = images.name
        shown = pairs.frame_numbers(listing, images, r"frame_(\d{4})\.png")
        flowing = pairs.frame_numbers(listing, folder / "flow" / scene, r"frame_(\d{4})\.flo")
        for frame in sorted(flowing | shown - {max(shown, default=0)}):
            stem = f"frame_{frame:04d}"
            files = {
                "image1": images / f"{stem}.png",
                "image2": images / f"frame_{frame + 1:04d}.png",
                "flow": folder / "flow" / scene / f"{stem}.flo",
                **{role: place / scene / f"{stem}.png" for role, place in masks.items()},
            }
            candidates.append(Pair(id=f"{scene}/{stem}", scene=f"sintel/{scene}", files=files))
    return pairs.make_dataset(name, split, candidates, listing, read_with_masks)


def index_final(root: Path, split: str) -> FlowDataset:
    """MPI-Sintel: the same 1041 pairs in the final pass, with motion blur and haze."""
    return index(root, split, rendering="final")


def read_with_masks(pair: Pair, choose: Choose) -> pairs.Fields:
    """Read a window of a pair, and apply each of the `MASKS` that the pair has."""
    arrays, part = pairs.read_frames(pair, choose, fields=dict.fromkeys(MASKS, read_mask))
    if "invalid" in arrays:
        arrays["valid"] &= ~arrays.pop("invalid")
        arrays["flow"][~arrays["valid"]] = 0
    pairs.add_out_of_frame(arrays, part)
    return arrays, part
