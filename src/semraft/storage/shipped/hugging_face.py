"""The client of Hugging Face, and weights in the format of its `PyTorchModelHubMixin`."""

import logging
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from semraft.system.notices import inform

FILES = ("model.safetensors", "pytorch_model.bin")
"""The names of the weights in a repository. Early versions of the mixin wrote the second one."""
LOCAL_FOLDERS = ("runs", "studies", "checkpoints", "models", "weights", "pretrained", "data", "out")
"""Usual beginnings of paths. A path that is given in the wrong folder must not fetch a stranger's weights."""
LOCAL_SUFFIXES = (".pt", ".pth", ".ckpt", ".safetensors", ".bin", ".onnx", ".pt2")


def looks_like_path(name: str) -> bool:
    """Check whether a name is meant as a local path, so that it must not be sent to the server."""
    if not re.fullmatch(r"(\w[\w.-]*/)?\w[\w.-]*", name, re.ASCII):
        return True
    return name.endswith(LOCAL_SUFFIXES) or Path(name).parent.name in LOCAL_FOLDERS


def is_repository(name: str) -> bool:
    """Check whether the name of some weights has the form `owner/repo`, and no folder is called `owner`."""
    return "/" in name and not looks_like_path(name) and not Path(name).parent.exists()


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
        if cached := cached_file(repository, FILES):
            return cached
        with quiet_loggers():
            path = Path(hub.hf_hub_download(repository, find_file(repository, FILES, timeout_s)))
    except Exception as error:  # The client's errors share no base class.
        raise OSError(
            f"cannot download {hub.constants.ENDPOINT}/{repository} ({describe_failure(error)}): check the "
            "name, or download it on another machine and pass its folder"
        ) from error
    inform(f"downloaded {repository} to {path}")
    return path


def cached_file(repository: str, names: Sequence[str]) -> Path | None:
    """Return the first of a repository's files that is in the cache, without asking the server."""
    import huggingface_hub as hub

    for name in names:
        with suppress(ValueError):  # The repository's name is not valid.
            if isinstance(cached := hub.try_to_load_from_cache(repository, name), str):
                return Path(cached)
    return None


def find_file(repository: str, names: Sequence[str], timeout_s: float) -> str:
    """Ask the server which of these files a repository has. Unlike a download, this fails without retries.

    Raises:
        OSError: The server cannot be asked, or it has none of the files.
    """
    import huggingface_hub as hub
    from huggingface_hub.errors import EntryNotFoundError, RepositoryNotFoundError

    if hub.constants.HF_HUB_OFFLINE:
        raise OSError(f"HF_HUB_OFFLINE is set, and it is not in the cache {hub.constants.HF_HUB_CACHE}")
    for name in names:
        try:
            answer = hub.get_hf_file_metadata(hub.hf_hub_url(repository, name), timeout=timeout_s)
        except EntryNotFoundError:
            continue
        except RepositoryNotFoundError as error:
            raise OSError("the repository does not exist, or it needs HF_TOKEN") from error
        except Exception as error:  # The client's errors share no base class.
            raise OSError(first_sentence(error)) from error
        if answer.commit_hash is None:
            raise OSError("the answer is not from Hugging Face, but perhaps from a proxy")
        return name
    raise OSError(f"the repository has no {names[0]}")


def describe_failure(error: BaseException) -> str:
    """State an error and its innermost cause, because the libraries blame the network for any error."""
    cause = error
    while inner := cause.__cause__ or (None if cause.__suppress_context__ else cause.__context__):
        cause = inner
    outer, innermost = first_sentence(error), first_sentence(cause)
    if cause is error:
        return outer
    named = f"{type(cause).__name__}: {innermost}"
    return named if innermost == outer else f"{outer}; {named}"


def first_sentence(error: BaseException) -> str:
    """Shorten an error of the client or of `transformers` to the reason that fits into one line."""
    return re.split(r"\. |\n| for url", str(error).strip())[0].removesuffix(".") or type(error).__name__


@contextmanager
def quiet_loggers(*others: str) -> Iterator[None]:
    """Silence the client's reports of retries, and other loggers, because a failure gets one line."""
    levels = {logger: logger.level for logger in map(logging.getLogger, ("huggingface_hub", *others))}
    for logger in levels:
        logger.setLevel(logging.ERROR)
    try:
        yield
    finally:
        for logger, level in levels.items():
            logger.setLevel(level)
