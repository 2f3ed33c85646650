"""RAFT optical flow that knows the objects, for driving video."""

from importlib import import_module
from typing import Any

from semraft.compat.modules import install_finder

install_finder()

__version__ = "0.5.0"

_HOMES = {
    "Augment": "semraft.data.torch_data",
    "Camera": "semraft.geometry.camera",
    "FlowDataset": "semraft.sample",
    "FlowSample": "semraft.sample",
    "Instances": "semraft.objects",
    "ObjectOptions": "semraft.config.label_models",
    "Pair": "semraft.sample",
    "Prediction": "semraft.sample",
    "Scene": "semraft.geometry.types",
    "SceneOptions": "semraft.geometry.types",
    "SemraftWarning": "semraft.notices",
    "Stream": "semraft.sequence.stream",
    "Term": "semraft.losses.auxiliary_term",
    "adapt": "semraft.adaptation.adapt",
    "calibrate": "semraft.sequence.calibration.calibrate",
    "collate": "semraft.data.torch_data",
    "estimate_scene": "semraft.inference",
    "evaluate": "semraft.api",
    "evaluate_flow": "semraft.metrics",
    "flow_to_image": "semraft.ops.user_arrays",
    "label": "semraft.inference.label",
    "lidar_flow": "semraft.data.lidar",
    "load": "semraft.inference",
    "open_dataset": "semraft.api",
    "predict": "semraft.inference",
    "predict_files": "semraft.sequence.predict_files",
    "raft_large": "semraft.models.raft",
    "raft_small": "semraft.models.raft",
    "raft_tiny": "semraft.models.raft",
    "read_flow": "semraft.data.files.formats",
    "read_image": "semraft.data.files.pictures",
    "refine_flow": "semraft.inference",
    "train": "semraft.api",
    "warp": "semraft.ops.user_arrays",
    "write_flow": "semraft.data.files.formats",
}
"""The module of each public name. Names are imported on first use, because importing torch takes seconds and
`semraft --help` must be fast."""

__all__ = ["__version__", *_HOMES]


def __getattr__(name: str) -> Any:
    if name in ("losses", "metrics"):
        return import_module(f"semraft.{name}")
    if name not in _HOMES:
        raise AttributeError(f"module 'semraft' has no attribute {name!r}")
    return getattr(import_module(_HOMES[name]), name)


def __dir__() -> list[str]:
    return sorted([*__all__, "losses", "metrics"])
