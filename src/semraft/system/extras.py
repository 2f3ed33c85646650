"""The optional dependencies and the builds of torch, with the commands that install them."""

import os
import shutil
import sys
from contextlib import suppress
from importlib import metadata
from pathlib import Path

from semraft.system.quoting import shell_command

EXTRAS = {
    "clearml": ["clearml>=2.1"],
    "ray": ["ray>=2.40"],
    "spring": ["h5py>=3.11"],
    "export": ["onnx>=1.18", "onnxruntime>=1.22", "onnxscript>=0.5"],
    "figures": ["matplotlib>=3.8"],
    "labels": ["transformers>=5.18"],
}
"""The requirements of each extra, as in pyproject.toml, which is not installed with the package."""
PYTORCH_INDEX = "https://download.pytorch.org/whl"
TESTED_TORCH = {"torch": "2.13.0", "torchvision": "0.28.0"}
"""The tested versions, as in pyproject.toml. The installed ones may have no build for an older CUDA."""
CLONE = Path(__file__).parents[3]
"""The root of the repository, if semraft runs from one."""


def install_command(extra: str) -> str:
    """Return the command that installs an extra. It names the packages, because semraft is not on PyPI."""
    return _pip_install(*EXTRAS[extra])


def torch_advice(build: str) -> str:
    """Return the instruction that installs a build of torch, such as "cu130", so that it stays installed."""
    index = f"{PYTORCH_INDEX}/{build}"
    if (CLONE / "uv.lock").exists() and Path(sys.prefix).resolve().parent == CLONE.resolve():
        # `uv run` would replace any build that pyproject.toml does not name.
        # uv ties packages only to a single index, so the empty option cancels a mirror in UV_DEFAULT_INDEX.
        indexes = ("--default-index=", "--index", f"pytorch={index}")
        select = shell_command("uv", "add", "--dev", "--frozen", "torch", "torchvision", *indexes)
        return f"run `{select}` and `uv sync` in {CLONE}"
    words = ["--index-url", index]
    for package, version in TESTED_TORCH.items():  # torchvision works only with the same build of torch.
        with suppress(metadata.PackageNotFoundError):
            metadata.version(package)  # A package that is not installed is left out.
            words.append(f"{package}=={version}+{build}")
    return f"run `{_pip_install(*words)}`"


def _pip_install(*words: str) -> str:
    """Return a command that installs into the running environment, even if the shell has not activated it."""
    if _is_made_by_uv():  # Such an environment has no pip.
        return shell_command("uv", "pip", "install", *words, "--python", sys.executable)
    if os.path.dirname(shutil.which("pip") or "") == os.path.dirname(sys.executable):
        return shell_command("pip", "install", *words)
    return shell_command(sys.executable, "-m", "pip", "install", *words)


def _is_made_by_uv() -> bool:
    settings = Path(sys.prefix, "pyvenv.cfg")
    return settings.is_file() and any(line.startswith(b"uv =") for line in settings.read_bytes().splitlines())
