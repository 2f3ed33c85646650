"""Public RAFT weights: their names, their training data, and their download into torch's cache."""

import os
import socket
import sys
from dataclasses import dataclass
from http.client import HTTPException
from pathlib import Path
from urllib.error import HTTPError

from semraft.notices import inform
from semraft.storage.records import file_sha256

TORCHVISION_URL = "https://download.pytorch.org/models"
MIRROR_VARIABLE = "SEMRAFT_WEIGHTS_URL"
"""Environment variable with the address of a mirror that replaces `TORCHVISION_URL`."""
TIMEOUT_S = 15.0
"""Seconds to wait for an answer. Firewalls of compute nodes often drop packets instead of rejecting them."""


@dataclass(frozen=True, slots=True)
class PublicWeights:
    """A published file of RAFT weights."""

    file: str
    sha256: str
    """The SHA-256 digest of the file. torchvision publishes only the first eight digits."""
    about: str
    trained_on: tuple[str, ...]
    """Names of the datasets whose training split the weights were trained on."""

    @property
    def arch(self) -> str:
        """The architecture: "large" or "small"."""
        return "small" if "small" in self.file else "large"


def _torchvision(stem: str, sha256: str, trained: tuple[str, tuple[str, ...]]) -> PublicWeights:
    return PublicWeights(f"{stem}-{sha256}.pth", sha256, *trained)


# The description and the datasets of each stage of RAFT's training.
_ON_CHAIRS = "trained on FlyingChairs", ("flying-chairs",)
_ON_THINGS = f"{_ON_CHAIRS[0]} and FlyingThings3D", (*_ON_CHAIRS[1], "flying-things", "flying-things-subset")
_SINTEL = (*_ON_THINGS[1], "sintel", "sintel-final", "kitti", "hd1k")
_ON_SINTEL = f"{_ON_THINGS[0]}, then on Sintel, KITTI 2015 and HD1K", _SINTEL
_ON_KITTI = f"{_ON_SINTEL[0]}, then on KITTI 2015 only", _SINTEL

NAMED = {
    "raft-things": _torchvision("raft_large_C_T_V1", "22a6c225", _ON_THINGS),
    "raft-large": _torchvision("raft_large_C_T_SKHT_V2", "ff5fadd5", _ON_SINTEL),
    "raft-kitti": _torchvision("raft_large_C_T_SKHT_K_V2", "b5c70766", _ON_KITTI),
    "raft-small": _torchvision("raft_small_C_T_V2", "01064c6d", _ON_THINGS),
}
"""The weights that are downloaded by name.

`raft-things` is torchvision's port of the RAFT authors' raft-things.pth, the start of the original study."""

TORCHVISION_FILES = (
    *NAMED.values(),
    _torchvision("raft_large_C_T_V2", "1bb1363a", _ON_THINGS),
    _torchvision("raft_large_C_T_SKHT_V1", "0b8c9e55", _ON_SINTEL),
    _torchvision("raft_large_C_T_SKHT_K_V1", "4a6a5039", _ON_KITTI),
    _torchvision("raft_small_C_T_V1", "ad48884c", _ON_THINGS),
)
"""All RAFT weights of torchvision. Each can also be downloaded by its file name."""

PRINCETON_FILES = tuple(
    PublicWeights(f"raft-{name}.pth", sha256, *trained)
    for name, sha256, trained in (
        ("small", "c7d41b9cc88442bb8aa911dbb33086dac55a226394b142937ff22d5578717332", _ON_THINGS),
        ("chairs", "c6c75465cf995d137f89ca2e2d08594ed390befbb8859f7f65c48bcc8feb0fd7", _ON_CHAIRS),
        ("things", "fcfa4125d6418f4de95d84aec20a3c5f4e205101715a79f193243c186ac9a7e1", _ON_THINGS),
        ("sintel", "90630d2e7d488a0d3ccb5e8194524850c4c05c732ea4ff99799822c7fa5c5cbf", _ON_SINTEL),
        ("kitti", "b9d170362415e1a27bd8402ee966a3ddf0d60df9b2df2c0b4949f5ced490a9e6", _ON_KITTI),
    )
)
"""The files of the RAFT authors. semraft reads them but does not download them."""


def find_downloadable(name: str) -> PublicWeights | None:
    """Return the weights that `name` downloads, or None. An existing file of that name takes precedence."""
    if Path(name).is_file():
        return None
    return NAMED.get(name) or next((known for known in TORCHVISION_FILES if known.file == name), None)


def identify(name: str) -> PublicWeights | None:
    """Recognize public weights by their name, or by the digest of a file that may have been renamed."""
    if not Path(name).is_file():
        return find_downloadable(name)
    digest = file_sha256(Path(name))
    known = (*NAMED.values(), *TORCHVISION_FILES, *PRINCETON_FILES)
    return next((weights for weights in known if digest.startswith(weights.sha256)), None)


def url_of(weights: PublicWeights) -> str:
    """Return the download address of one of torchvision's files."""
    return f"{(os.environ.get(MIRROR_VARIABLE) or TORCHVISION_URL).rstrip('/')}/{weights.file}"


def download(weights: PublicWeights) -> Path:
    """Return the path of one of torchvision's files in torch's cache, and download it if it is missing.

    The cache is shared with torchvision. The digest is checked on every call, because users without a
    network copy the file there themselves.

    Raises:
        OSError: The download failed or the file has another digest. The message gives the address and the
            path at which the file is expected.
    """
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
