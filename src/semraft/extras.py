"""The optional dependencies, and the command that installs them."""

from semraft.system.quoting import shell_command

EXTRAS = {
    "clearml": ["clearml>=2.1"],
    "ray": ["ray>=2.40"],
    "spring": ["h5py>=3.11"],
    "export": ["onnx>=1.18", "onnxruntime>=1.22", "onnxscript>=0.5"],
    "labels": ["transformers>=5.18"],
}
"""The requirements of each extra, as in pyproject.toml, which is not installed with the package."""


def install_command(extra: str) -> str:
    """Return the command that installs an extra. It names the packages, because semraft is not on PyPI."""
    return shell_command("pip", "install", *EXTRAS[extra])
