"""The suffix of an output promises a format. A command writes that format, or refuses the name."""

from collections.abc import Collection, Mapping
from pathlib import Path

from semraft.system.notices import option

PAGES = (".html", ".htm", "")
"""A name without a suffix promises no other format. A device, such as /dev/null, has none."""
TABLES = (".csv", ".md", ".tex")
FIGURES = (".pdf", ".svg", ".png")
FILE_SUFFIXES = {
    *filter(None, PAGES),
    *TABLES,
    *FIGURES,
    *(".mp4", ".avi", ".webm", ".mov", ".mkv", ".gif", ".jpg", ".jpeg", ".tif", ".tiff", ".eps"),
    *(".flo", ".flo5", ".pfm", ".npy", ".npz", ".pt", ".pth", ".safetensors", ".onnx", ".pt2"),
    *(".tsv", ".xls", ".xlsx", ".docx", ".parquet", ".h5", ".zip", ".tar", ".gz"),
}
"""A name with one of these endings means a file, so no output folder gets it."""
SETTINGS = (".json", ".jsonl", ".yaml", ".yml")
"""These are formats too, but a script may name its folders after such inputs."""


def require_format(path: Path, formats: Mapping[str, Collection[str]], advice: str = "") -> None:
    """Raise a ValueError unless the suffix of `out` selects one of its formats, such as "a page"."""
    if not any(path.suffix.lower() in suffixes for suffixes in formats.values()):
        choices = (f"{what} ({', '.join(filter(None, suffixes))})" for what, suffixes in formats.items())
        raise ValueError(f"{option('out', path)}: the suffix must be that of {' or '.join(choices)}{advice}")


def refuse_other_format(path: Path, own: tuple[str, ...], argument: str = "") -> None:
    """Raise a ValueError if a file whose format an option has chosen is named like another format."""
    if path.suffix.lower() in FILE_SUFFIXES.union(SETTINGS).difference(own):
        named = option(argument, path) if argument else path
        raise ValueError(f"{named} would not hold what {path.suffix} promises: end it in {own[0]}")
