"""FlyingChairs: 22,872 pairs at 512x384 of chairs that move in front of photographs, without labels."""

from pathlib import Path

from semraft.data.datasets.pairs import find_folder, frame_numbers, make_dataset, new_listing
from semraft.sample import DamagedFile, FlowDataset, Pair
from semraft.storage.records import read_text

SPLIT_FILES = ("FlyingChairs_train_val.txt", "chairs_split.txt")
"""The official name of the split file and RAFT's name for it.

Line n holds 1 if pair n is for training, and 2 if it is for validation.
"""


def index(root: Path, split: str) -> FlowDataset:
    """FlyingChairs: 22,872 pairs of chairs in front of photographs.

    Pair ids have the form `00001`, and each pair is a scene. A partial download gives the pairs that it has.

    Args:
        root: FlyingChairs_release, or the folder that holds it. The split file may be in either folder, or
            next to the pairs.
        split: `train` or `val`, as assigned by the split file.

    Raises:
        ValueError: If the data folder or the split file is missing, or the split file is too short.
        DamagedFile: If the split file holds anything other than 1 and 2.
    """
    folder = find_folder("flying-chairs", root / "FlyingChairs_release" / "data", root / "data")
    split_files = (place / name for place in (root, folder.parent, folder) for name in SPLIT_FILES)
    split_file = next(filter(Path.is_file, split_files), None)
    if split_file is None:
        raise ValueError(
            f"flying-chairs: no {SPLIT_FILES[0]} in {root}. This file assigns the pairs to the splits: "
            "download it from the dataset's page and put it there."
        )
    parts = read_text(split_file).split()
    if strange := sorted(set(parts) - {"1", "2"}):
        raise DamagedFile(split_file, f"must have 1 or 2 on each line, but has {strange[0]!r}")
    listing = new_listing()
    numbers = frame_numbers(listing, folder, r"(\d{5})_(?:img[12]\.ppm|flow\.flo)")
    if max(numbers, default=0) > len(parts):
        raise ValueError(
            f"flying-chairs: {folder} has pair {max(numbers):05d}, but the split file has {len(parts)} lines "
            "(the official file has 22,872)"
        )
    pairs = []
    for name in (f"{number:05d}" for number in sorted(numbers)):
        if parts[int(name) - 1] == {"train": "1", "val": "2"}[split]:
            files = {
                "image1": folder / f"{name}_img1.ppm",
                "image2": folder / f"{name}_img2.ppm",
                "flow": folder / f"{name}_flow.flo",
            }
            pairs.append(Pair(id=name, scene=f"flying-chairs/{name}", files=files))
    return make_dataset("flying-chairs", split, pairs, listing)
