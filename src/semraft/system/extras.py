"""The optional dependencies, with the commands that install them."""

import os
import shutil
import sys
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


def install_command(extra: str) -> str:
    """Return the command that installs an extra. It names the packages, because semraft is not on PyPI.

    It installs into the running environment, even if the shell has not activated it.
    """
    packages = EXTRAS[extra]
    if _is_made_by_uv():  # Such an environment has no pip.
        return shell_command("uv", "pip", "install", *packages, "--python", sys.executable)
    if os.path.dirname(shutil.which("pip") or "") == os.path.dirname(sys.executable):
        return shell_command("pip", "install", *packages)
    return shell_command(sys.executable, "-m", "pip", "install", *packages)


def _is_made_by_uv() -> bool:
    settings = Path(sys.prefix, "pyvenv.cfg")
    return settings.is_file() and any(line.startswith(b"uv =") for line in settings.read_bytes().splitlines())
