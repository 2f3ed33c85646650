"""The names of the files of a pack, and its recognition. `data.files.packed` reads and writes them."""

from collections.abc import Iterator
from pathlib import Path

MANIFEST = "manifest.json"
UNFINISHED = "packing.json"
JOURNAL = "packing.jsonl"


def is_pack(root: Path) -> bool:
    """Return whether a folder is a pack, complete or not. Other tools write a manifest.json too."""
    if not (root / MANIFEST).is_file():
        return (root / UNFINISHED).exists()
    with (root / MANIFEST).open("rb") as file:
        start = file.read(4096)
    return all(key in start for key in (b'"format"', b'"sources"', b'"splits"')) or any(array_files(root))


def array_files(root: Path) -> Iterator[Path]:
    """Yield the files that hold a pack's arrays."""
    for folder in ("frames", "pairs", "samples"):
        yield from filter(Path.is_file, (root / folder).rglob("*.pack"))


def unpacked_name(path: Path) -> Path:
    """Give a packed frame the name of its source, such as `frames/0.png`. Other paths stay as they are."""
    return path.with_suffix("").with_suffix("") if path.suffix == ".pack" else path
