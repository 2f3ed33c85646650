"""The weights that are included with semraft, and the lookup of weights by name.

An included network is stored in this folder as NAME.safetensors, in half precision. Its model card NAME.json
records the recipe, data, duration and scores of its training. Public weights are in `catalog.py`.
"""

from pathlib import Path
from typing import Any

from semraft.storage.hashes import file_sha256
from semraft.storage.records import read_json
from semraft.storage.shipped import catalog, hugging_face, public
from semraft.storage.shipped.catalog import PRINCETON as PRINCETON
from semraft.storage.shipped.catalog import TORCHVISION as TORCHVISION

HERE = Path(__file__).parent
DEFAULT = "small"
"""The weights that are used if none are given."""


def shipped_names() -> list[str]:
    """Return the names of the included weights."""
    return sorted(path.stem for path in HERE.glob("*.safetensors"))


def is_shipped(file: Path) -> bool:
    """Check whether a file is one of the included weights."""
    return file.parent == HERE and file.stem in shipped_names()


def card(name: str) -> dict[str, Any]:
    """Read the model card of included weights."""
    return read_json(HERE / f"{name}.json", dict)


def weights_file(named: str) -> Path:
    """Find the file of the given weights, and download public weights on first use.

    Args:
        named: The name of included or public weights, a path, or `owner/repo` on Hugging Face. "" selects
            the default weights.

    Raises:
        ValueError: `named` is not a known name, an existing path or a repository that can be downloaded.
        OSError: The download of known weights failed.
    """
    name = named or DEFAULT
    if name in shipped_names():
        return HERE / f"{name}.safetensors"
    if downloadable := public.find_downloadable(name):
        return public.download(downloadable)
    if named and Path(named).exists():
        return Path(named)
    if not hugging_face.is_repository(name):
        raise ValueError(_explain_unknown(name))
    try:
        return hugging_face.download(name, public.TIMEOUT_S)
    except OSError as error:
        raise ValueError(f"unknown weights {name!r}: the path does not exist, and semraft {error}") from error


def _explain_unknown(name: str) -> str:
    if of_arch := [short for short, known in catalog.NAMED.items() if known.arch == name]:
        return (
            f"{name} is an architecture, not weights: pass {' or '.join(of_arch)}, or a file; "
            "see `semraft weights`"
        )
    names = ", ".join([*shipped_names(), *catalog.NAMED])
    for known in (*catalog.PRINCETON_FILES, *catalog.PTLFLOW_FILES):
        if known.file == name:
            return (
                f"{name} is a public file that semraft does not include: get it from {known.source}, or pass "
                f"one of the names {names}"
            )
    return f"unknown weights {name!r}: give an existing file or a name ({names}); see `semraft weights`"


def weights_table() -> dict[str, dict[str, Any]]:
    """List the included weights, the public weights by name, and the other public files.

    Returns:
        For each name, the architecture, training data, source, SHA-256 digest and license. The rows of
            the printed table also have the published KITTI score and a use, which are otherwise None.
    """
    rows: dict[str, dict[str, Any]] = {}
    for name in shipped_names():
        digest = file_sha256(HERE / f"{name}.safetensors")
        rows[name] = {"shipped": True, "sha256": digest, **card(name), "license": "MIT"}
    # A stage of SEA-RAFT without a digest is not known to be on Hugging Face.
    downloaded = (*catalog.TORCHVISION_FILES, *(known for known in catalog.SEA_RAFT_FILES if known.sha256))
    every = (*catalog.PRINCETON_FILES, *downloaded, *catalog.PTLFLOW_FILES)
    files = {known.repository or known.file: known for known in every}
    for name, known in (catalog.NAMED | files).items():
        rows[name] = {
            "shipped": False,
            "arch": known.arch,
            "about": known.about,
            "source": known.source,
            "sha256": known.sha256,
            "url": public.url_of(known) if known in downloaded else None,
            "trained_on": list(known.trained_on),
            "license": known.license,
        }
    for name, row in rows.items():
        row["kitti"], row["use"] = catalog.ADVICE.get(name, (None, None))
    return rows
