"""The weights that are included with semraft, and the lookup of weights by name.

An included network is stored in this folder as NAME.safetensors, in half precision. Its model card NAME.json
records the recipe, data, duration and scores of its training. Public weights are in `public.py`.
"""

from pathlib import Path
from typing import Any

from semraft.shipped import public
from semraft.storage.records import file_sha256, read_json

HERE = Path(__file__).parent
DEFAULT = "small"
"""The weights that are used if none are given."""

PRINCETON = "github.com/princeton-vl/RAFT, download_models.sh"
TORCHVISION = "torchvision.models.optical_flow"
PUBLIC_FILES = {known.file: known.about for known in (*public.PRINCETON_FILES, *public.TORCHVISION_FILES)}
"""The public files of RAFT weights that semraft reads, and the data that they were trained on."""
SHA256 = {known.file: known.sha256 for known in public.PRINCETON_FILES}
"""Digests of the RAFT authors' files. The names of torchvision's files end in their first eight digits."""


def shipped_names() -> list[str]:
    """Return the names of the included weights."""
    return sorted(path.stem for path in HERE.glob("*.safetensors"))


def is_shipped(file: Path) -> bool:
    """Check whether a file is one of the included weights."""
    return file.parent == HERE and file.stem in shipped_names()


def card(name: str) -> dict[str, Any]:
    """Read the model card of included weights."""
    return read_json(HERE / f"{name}.json", dict)


def warning(named: str) -> str:
    """Return the warning in the model card of included weights, or "" if there is none."""
    name = named or DEFAULT
    return str(card(name).get("warning", "")) if name in shipped_names() else ""


def weights_file(named: str) -> Path:
    """Find the file of the given weights, and download public weights on first use.

    Args:
        named: The name of included or public weights, or a path. "" selects the default weights.

    Raises:
        ValueError: `named` is neither a known name nor an existing path.
        OSError: The download failed.
    """
    name = named or DEFAULT
    if name in shipped_names():
        return HERE / f"{name}.safetensors"
    if downloadable := public.find_downloadable(name):
        return public.download(downloadable)
    if named and Path(named).exists():
        return Path(named)
    known = ", ".join([*shipped_names(), *public.NAMED])
    if named in SHA256:
        raise ValueError(
            f"{named} is a public file that semraft does not include: get it from {PRINCETON}, or pass one "
            f"of the names {known}"
        )
    raise ValueError(
        f"unknown weights {name!r}: give an existing file or a name ({known}); see `semraft weights`"
    )


def weights_table() -> dict[str, dict[str, Any]]:
    """List the included weights, the public weights by name, and the other public files.

    Returns:
        For each name, the architecture, training data, source and SHA-256 digest.
    """
    rows: dict[str, dict[str, Any]] = {}
    for name in shipped_names():
        digest = file_sha256(HERE / f"{name}.safetensors")
        rows[name] = {"shipped": True, "sha256": digest, **card(name)}
    files = {known.file: known for known in (*public.PRINCETON_FILES, *public.TORCHVISION_FILES)}
    for name, known in (public.NAMED | files).items():
        is_downloaded = known in public.TORCHVISION_FILES
        rows[name] = {
            "shipped": False,
            "arch": known.arch,
            "about": known.about,
            "source": TORCHVISION if is_downloaded else PRINCETON,
            "sha256": known.sha256,
            "url": public.url_of(known) if is_downloaded else None,
            "trained_on": list(known.trained_on),
        }
    return rows
