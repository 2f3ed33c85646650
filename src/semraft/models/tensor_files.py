"""Safe reading of weights from torch files and .safetensors files. No pickled code is run."""

import hashlib
import json
import pickle
import re
import zipfile
from collections import OrderedDict
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
import safetensors
import torch
from torch import Tensor
from torch.optim import Optimizer
from torch.optim.lr_scheduler import LRScheduler

from semraft.models.legacy_files import MAGIC_NUMBER, convert_to_zip
from semraft.storage.records import DamagedFile
from semraft.storage.versions import check_format_version

LFS_POINTER = b"version https://git-lfs"
"""The beginning of the text that a clone without Git LFS has in place of a large file."""
_IGNORED = {
    "argparse": "Namespace",
    "builtins": "dict float frozenset getattr int list range slice str tuple",
    "datetime": "date datetime timedelta timezone",
    "numpy": "dtype ndarray",
    "numpy._core.multiarray": "_reconstruct scalar",
    "numpy.core.multiarray": "_reconstruct scalar",
    "omegaconf.base": "ContainerMetadata Metadata",
    "omegaconf.dictconfig": "DictConfig",
    "omegaconf.listconfig": "ListConfig",
    "omegaconf.nodes": "AnyNode BooleanNode FloatNode IntegerNode PathNode StringNode",
    "pathlib": "PosixPath PurePosixPath PureWindowsPath WindowsPath",
    "pathlib._local": "PosixPath PurePosixPath PureWindowsPath WindowsPath",
    "torch.torch_version": "TorchVersion",
    "types": "SimpleNamespace",
    "typing": "Any",
}
"""The scores, paths and settings that training code saves beside the weights, by module."""
_OPTIMIZATION = [
    f"{home}.{name}"
    for module in (torch.optim, torch.optim.lr_scheduler, torch.optim.swa_utils)
    for name, kind in vars(module).items()
    if isinstance(kind, type) and issubclass(kind, Optimizer | LRScheduler)
    for home in (module.__name__, f"torch.optim.{name.lower()}", kind.__module__)
]
"""torch's optimizers and schedulers. In older versions, the state of `OneCycleLR` holds one of its methods,
which is pickled as a call of `getattr` with the scheduler and its optimizer."""
_DICTS = (
    *("easydict.EasyDict", "yacs.config.CfgNode"),
    *(f"{package}.utilities.data.AttributeDict" for package in ("lightning.fabric", "lightning_fabric")),
)


class _Ignored:
    """Takes the place of an object that semraft does not need, so that none of the object's code runs."""

    def __init__(self, *_: object) -> None: ...

    def __setstate__(self, _: object) -> None: ...


_STAND_INS: list[Any] = [
    *((_Ignored, f"{module}.{name}") for module, names in _IGNORED.items() for name in names.split()),
    *((_Ignored, name) for name in _OPTIMIZATION),
    *((OrderedDict, name) for name in _DICTS),
    (lambda *_: {}, "collections.defaultdict"),
    (lambda *_: [], "collections.deque"),
]


def read_tensors(path: Path | str) -> Any:
    """Read a torch file or a .safetensors file.

    Tensors and plain values are read. NumPy's values, paths, common containers of settings, and torch's
    optimizers and schedulers are ignored.

    Raises:
        DamagedFile: The file cannot be read, or it holds other objects.
    """
    if Path(path).is_dir():
        inside = sorted(str(file) for file in Path(path).rglob("*.pt"))
        raise ValueError(f"{path} is a folder; pass a weights file: {', '.join(inside) or 'it has none'}")
    with open(path, "rb") as file:
        start = file.read(len(LFS_POINTER))
    if start == LFS_POINTER:
        raise DamagedFile(path, "is a pointer of Git LFS, not the weights: run `git lfs pull` in its folder")
    # The files in Hugging Face's cache have no extension. A safetensors file begins with a length and JSON.
    if Path(path).suffix == ".safetensors" or start[8:10] == b'{"':
        return _check_version(path, _read_safetensors(Path(path)))
    try:
        if zipfile.is_zipfile(path):
            with zipfile.ZipFile(path) as archive:
                deflated = any(part.compress_type != zipfile.ZIP_STORED for part in archive.infolist())
            if deflated:  # A few compressed bytes could expand to gigabytes.
                raise DamagedFile(path, "is not a valid weights file: it is compressed, unlike torch's files")
        source = convert_to_zip(Path(path).read_bytes()) if MAGIC_NUMBER in start else path
        with torch.serialization.safe_globals(_STAND_INS):
            return _check_version(path, torch.load(source, map_location="cpu", weights_only=True))
    except (
        *(pickle.UnpicklingError, EOFError, RuntimeError, ValueError, TypeError, AttributeError),
        *(LookupError, ArithmeticError, AssertionError, MemoryError, OSError, zipfile.BadZipFile),
    ) as error:  # Corrupt files can raise any of these.
        if isinstance(error, DamagedFile) or (isinstance(error, OSError) and error.filename is not None):
            raise
        reason = next(iter(str(error).splitlines()), "it is empty")
        if isinstance(error, pickle.UnpicklingError):  # torch's message recommends an unsafe load.
            named = re.search(r"GLOBAL (\S+)", str(error))
            reason = f"it holds {named[1]}, which" if named else "it is corrupt, or it holds objects that"
            reason += (
                " could run code. If you trust the file, load it in the program that wrote it and save only "
                "the weights: torch.save(model.state_dict(), FILE)"
            )
        raise DamagedFile(path, f"is not a valid weights file: {reason}") from error


def _check_version(path: Path | str, content: Any) -> Any:
    """Return the content of a file, unless it is a semraft checkpoint of a later format."""
    if isinstance(content, Mapping) and "semraft" in content:
        check_format_version(path, "checkpoint", content["semraft"])
    return content


def _read_safetensors(path: Path) -> dict[str, Any]:
    """Read a .safetensors file, as a semraft checkpoint if its metadata marks it as one."""
    try:
        with safetensors.safe_open(path, framework="pt") as file:
            notes, tensors = file.metadata() or {}, {name: file.get_tensor(name) for name in file.keys()}  # noqa: SIM118
    except safetensors.SafetensorError as error:
        raise DamagedFile(path, f"is not a valid weights file: {error}") from error
    if "semraft" not in notes:
        return tensors
    values = {name: int(text) if text.isdecimal() else text for name, text in notes.items()}
    try:
        lists = {name: json.loads(notes[name]) for name in ("plugins", "untrained_heads") if name in notes}
    except (ValueError, RecursionError) as error:
        raise DamagedFile(path, f"its list of plugins or heads is not JSON: {error}") from error
    return {**values, **lists, "model": tensors}


def digest_of(tensors: Mapping[str, Any]) -> str:
    """Compute a digest of the names, types, shapes and values of tensors."""
    digest = hashlib.sha256()
    for name, tensor in tensors.items():
        if not isinstance(tensor, Tensor):  # The extra state of a custom module.
            continue
        values = tensor.detach().cpu()
        array = np.ascontiguousarray((values.float() if values.dtype == torch.bfloat16 else values).numpy())
        digest.update(f"{name} {array.dtype} {array.shape}".encode())
        digest.update(array.tobytes())
    return digest.hexdigest()[:16]
