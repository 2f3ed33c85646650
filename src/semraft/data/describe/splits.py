"""The splits that a folder states: in the names of its subfolders and files, or in Pascal VOC's lists."""

import re
from collections.abc import Sequence
from functools import lru_cache
from pathlib import Path

from semraft.data.datasets.pair_table import SPLITS
from semraft.storage.table_rows import read_lines

_FILLERS = re.compile(r"20\d\d$|images?|imgs?|[\W_]")
"""What the name of a split's folder may hold besides the split, as in `val2017` and `train_images`."""
_WEAK_FILLERS = re.compile(r"frames|data|set|split")
"""Further such words. They count only without a clearer folder, because `test_data/train` is for training."""


@lru_cache(maxsize=4096)
def split_of_folder(folder: Path) -> str:
    """Return the split that a folder or one above it is named after, or an empty string."""
    names = [_FILLERS.sub("", part.lower()) for part in folder.parts]
    names += [_WEAK_FILLERS.sub("", name) for name in reversed(names)]
    return next((SPLITS[name] for name in names if name in SPLITS), "")


def split_of_file(path: Path) -> str:
    """Return the split of a file such as `instances_val2017.json` or `valid/_annotations.coco.json`."""
    named = {SPLITS[word] for word in re.findall(r"[a-z]+", path.stem.lower()) if word in SPLITS}
    return named.pop() if len(named) == 1 else split_of_folder(path.parent)


def is_split_list(path: Path) -> bool:
    """Return whether a file lists the images of a split, as `ImageSets/Segmentation/val.txt` does."""
    return path.parts[-3:-1] == ("ImageSets", "Segmentation") and path.stem.lower() in SPLITS


def stated_splits(folder: Path, frames: Sequence[Path], files: Sequence[Path]) -> dict[Path, str]:
    """Return the split of each frame, which is empty if neither a list nor a folder states it."""
    listed = {
        path.parents[2] / "JPEGImages" / line.strip().strip('"'): SPLITS[path.stem.lower()]
        for path in filter(is_split_list, files)
        for line in read_lines(folder / path)
    }
    return {frame: listed.get(frame.with_suffix("")) or split_of_folder(frame.parent) for frame in frames}
