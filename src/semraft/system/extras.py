"""The optional dependencies, with the commands that install them."""

import os
import shutil
import sys
from pathlib import Path

from semraft.system.quoting import shell_command

EXTRAS = {
    "clearml": ["clearml>=2.4"],
    "ray": ["ray>=2.61"],
    "spring": ["h5py>=3.16"],
    "export": ["onnx>=1.24", "onnxruntime>=1.32", "onnxscript>=0.7"],
    "figures": ["matplotlib>=3.11"],
    "labels": ["transformers>=5.27"],
}
"""The requirements of each extra, as in pyproject.toml, which is not installed with the package."""
WITHOUT_BUILD = ("h5py", "onnxruntime", "ray") if sys.version_info >= (3, 15) else ()
"""The packages of the extras that cannot be installed for the running Python."""


def how_to_get(package: str, extra: str) -> str:
    """Return the remedy for a missing package: the command for its extra, or the Python that it needs."""
    if package in WITHOUT_BUILD:
        return f"it needs Python 3.14 for now, because {package} has no build for later versions"
    return install_command(extra)


def install_command(extra: str) -> str:
    """Return the command that installs an extra. It names the packages, because semraft is not on PyPI.

    It installs into the running environment, even if the shell has not activated it.
    """
    packages = [name for name in EXTRAS[extra] if name.partition(">")[0] not in WITHOUT_BUILD]
    if _is_made_by_uv():  # Such an environment has no pip.
        return shell_command("uv", "pip", "install", *packages, "--python", sys.executable)
    if os.path.dirname(shutil.which("pip") or "") == os.path.dirname(sys.executable):
        return shell_command("pip", "install", *packages)
    return shell_command(sys.executable, "-m", "pip", "install", *packages)


def _is_made_by_uv() -> bool:
    settings = Path(sys.prefix, "pyvenv.cfg")
    return settings.is_file() and any(line.startswith(b"uv =") for line in settings.read_bytes().splitlines())
