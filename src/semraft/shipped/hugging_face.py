"""Weights in the format of Hugging Face's `PyTorchModelHubMixin`: in a folder, in the cache or on the Hub."""

import logging
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from semraft.notices import inform

FILES = ("model.safetensors", "pytorch_model.bin")
"""The names of the weights in a repository. Early versions of the mixin wrote the second one."""
LOCAL_FOLDERS = ("runs", "studies", "checkpoints", "models", "weights", "pretrained", "data", "out")
"""Usual beginnings of paths. A path that is given in the wrong folder must not fetch a stranger's weights."""
LOCAL_SUFFIXES = (".pt", ".pth", ".ckpt", ".safetensors", ".bin", ".onnx", ".pt2")


def is_repository(name: str) -> bool:
    """Check whether a name has the form `owner/repo`, and does not look like a local path."""
    if not re.fullmatch(r"\w[\w.-]*/\w[\w.-]*", name, re.ASCII) or name.endswith(LOCAL_SUFFIXES):
        return False
    owner = Path(name).parent
    return owner.name not in LOCAL_FOLDERS and not owner.exists()


def file_in(folder: Path) -> Path | None:
    """Find the weights in a copy of a repository, in a snapshot, or in a repository's folder in the cache."""
    if (reference := folder / "refs" / "main").is_file():
        folder = folder / "snapshots" / reference.read_text(encoding="utf-8").strip()
    return next((folder / name for name in FILES if (folder / name).is_file()), None)


def name_of(file: Path) -> str:
    """Return the part of a path that names the weights. In a repository, that is the folder."""
    if file.name not in FILES:
        return file.name
    folder = file.absolute().parent
    return folder.parents[1].name if folder.parent.name == "snapshots" else folder.name


def download(repository: str, timeout_s: float) -> Path:
    """Return the weights of a repository in the cache. The server is asked only if they are missing.

    Raises:
        OSError: The download failed or is forbidden. The message gives the address and the reason.
    """
    import huggingface_hub as hub  # Its import is slow, and it reads its environment variables only once.

    try:
        for name in FILES:
            if isinstance(cached := hub.try_to_load_from_cache(repository, name), str):
                return Path(cached)
        if hub.constants.HF_HUB_OFFLINE:
            raise OSError(f"HF_HUB_OFFLINE is set, and it is not in the cache {hub.constants.HF_HUB_CACHE}")
        with _quiet_client():
            name = _find_file(repository, timeout_s)
            path = Path(hub.hf_hub_download(repository, name))
    except Exception as error:  # The client's errors share no base class.
        raise OSError(
            f"cannot download {hub.constants.ENDPOINT}/{repository} ({_reason(error)}): check the name, or "
            "download it on another machine and pass its folder"
        ) from error
    inform(f"downloaded {repository} to {path}")
    return path


def _find_file(repository: str, timeout_s: float) -> str:
    """Ask the server for the name of the weights. Unlike a download, this fails without long retries."""
    import huggingface_hub as hub
    from huggingface_hub.errors import EntryNotFoundError, RepositoryNotFoundError

    try:
        for name in FILES:
            with suppress(EntryNotFoundError):
                answer = hub.get_hf_file_metadata(hub.hf_hub_url(repository, name), timeout=timeout_s)
                if answer.commit_hash is None:
                    raise OSError("the answer is not from Hugging Face, but perhaps from a proxy")
                return name
    except RepositoryNotFoundError as error:
        raise OSError("the repository does not exist, or it needs HF_TOKEN") from error
    raise OSError(f"the repository has no {FILES[0]}")


def _reason(error: Exception) -> str:
    return re.split(r"\. |\n| for url", str(error).strip())[0].removesuffix(".") or type(error).__name__


@contextmanager
def _quiet_client() -> Iterator[None]:
    """Silence the client's reports of retries, because a failure is reported in one line."""
    logger = logging.getLogger("huggingface_hub")
    level = logger.level
    logger.setLevel(logging.ERROR)
    try:
        yield
    finally:
        logger.setLevel(level)
