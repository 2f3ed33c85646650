"""The recognition of public weights, and their download by name."""

import os
import socket
import sys
from http.client import HTTPException
from pathlib import Path
from urllib.error import HTTPError

from semraft.storage.hashes import file_sha256
from semraft.storage.shipped import hugging_face
from semraft.storage.shipped.catalog import (
    NAMED,
    PRINCETON_FILES,
    PTLFLOW_FILES,
    SEA_RAFT_FILES,
    TORCHVISION_FILES,
    PublicWeights,
)
from semraft.system.notices import inform

TORCHVISION_URL = "https://download.pytorch.org/models"
MIRROR_VARIABLE = "SEMRAFT_WEIGHTS_URL"
"""Environment variable with the address of a mirror that replaces `TORCHVISION_URL`."""
TIMEOUT_S = 15.0
"""Seconds to wait for an answer. Firewalls of compute nodes often drop packets instead of rejecting them."""


def find_downloadable(name: str) -> PublicWeights | None:
    """Return the known weights that `name` downloads, or None.

    An existing file of that name takes precedence. So does a folder with weights, unless the name is one of
    torchvision's.
    """
    path = Path(name)
    files = {known.repository or known.file: known for known in (*TORCHVISION_FILES, *SEA_RAFT_FILES)}
    known = (files | NAMED).get(name)
    if known is None or path.is_file():
        return None
    return None if known.repository and _file_of(path).is_file() else known


def _file_of(path: Path) -> Path:
    """Return the weights in a run directory or in a Hugging Face folder, or else the path itself."""
    last = path / "checkpoints" / "last.pt"
    return last if last.is_file() else hugging_face.file_in(path) or path


def identify(name: str) -> PublicWeights | None:
    """Recognize public weights by their name, or by the digest of a file that may have been renamed."""
    if downloadable := find_downloadable(name):
        return downloadable
    file = _file_of(Path(name))
    if not name or file.is_dir():
        return None
    if file.is_file():
        digest = file_sha256(file)
        for known in (*NAMED.values(), *TORCHVISION_FILES, *PRINCETON_FILES, *SEA_RAFT_FILES, *PTLFLOW_FILES):
            if known.sha256 and digest.startswith(known.sha256):
                return known
    return find_by_file_name(hugging_face.name_of(file))


def find_by_file_name(name: str) -> PublicWeights | None:
    """Recognize the weights of SEA-RAFT and ptlflow by the name of a file or folder.

    SEA-RAFT's weights circulate in several formats, whose digests are not all published. Names such as
    raft-kitti.pth prove nothing, because RAFT's training script gives them to everyone's results.
    """
    stems = {short: known for short, known in NAMED.items() if known.repository}
    for known in (*SEA_RAFT_FILES, *PTLFLOW_FILES):
        stem = Path(known.file).stem.lower()
        stems[stem if stem.startswith("raft") else stem.removesuffix(f"-{known.sha256}")] = known
    matching_stems = [stem for stem in stems if stem in name.lower()]
    return stems[max(matching_stems, key=len)] if matching_stems else None


def url_of(weights: PublicWeights) -> str:
    """Return the address of weights that are downloaded by name."""
    if weights.repository:
        server = (os.environ.get("HF_ENDPOINT") or f"https://{weights.source}").rstrip("/")
        return f"{server}/{weights.repository}/resolve/main/{hugging_face.FILES[0]}"
    return f"{(os.environ.get(MIRROR_VARIABLE) or TORCHVISION_URL).rstrip('/')}/{weights.file}"


def download(weights: PublicWeights) -> Path:
    """Return the path of weights in their cache, and download them if they are missing.

    torchvision's files share torch's cache with it. Their digest is checked on every call, because users
    without a network copy the file there themselves.

    Raises:
        OSError: The download failed or the file has another digest. The message gives the address and the
            path at which the file is expected.
    """
    if weights.repository:
        return hugging_face.download(weights.repository, TIMEOUT_S)
    import torch.hub  # Listing the weights must not import torch.

    url, path = url_of(weights), Path(torch.hub.get_dir()) / "checkpoints" / weights.file
    if path.is_file():
        if not (digest := file_sha256(path)).startswith(weights.sha256):
            raise OSError(
                f"{path} is corrupt (its SHA-256 starts with {digest[:8]}, expected {weights.sha256[:8]}): "
                f"delete it and run the command again, or replace it with {url}"
            )
        return path
    previous_timeout = socket.getdefaulttimeout()
    socket.setdefaulttimeout(TIMEOUT_S)  # torch's downloader has no timeout argument.
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        torch.hub.download_url_to_file(url, str(path), weights.sha256, progress=sys.stderr.isatty())
    except (OSError, HTTPException, RuntimeError, ValueError) as error:  # RuntimeError: another digest.
        if isinstance(error, HTTPError):
            error.close()  # It holds the open response.
        reason = " ".join(str(error).split())
        raise OSError(
            f"cannot download {url} ({reason}): download it on another machine and save it as {path} "
            "(the variable TORCH_HOME moves that cache)"
        ) from error
    finally:
        socket.setdefaulttimeout(previous_timeout)
    inform(f"downloaded {url} to {path}")
    return path
