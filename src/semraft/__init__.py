"""A PyTorch toolkit for optical flow in driving video, with or without semantic labels."""

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from semraft import losses as losses
    from semraft import metrics as metrics
    from semraft.config.label_models import ObjectOptions as ObjectOptions
    from semraft.data.files.formats import read_flow as read_flow
    from semraft.data.files.formats import write_flow as write_flow
    from semraft.data.files.pictures import read_image as read_image
    from semraft.data.lidar import lidar_flow as lidar_flow
    from semraft.data.torch_data import Augment as Augment
    from semraft.data.torch_data import collate as collate
    from semraft.datasets import open_dataset as open_dataset
    from semraft.evaluation.api import evaluate as evaluate
    from semraft.inference.api import estimate as estimate
    from semraft.inference.api import predict as predict
    from semraft.inference.api import segment as segment
    from semraft.inference.arguments import CameraArguments as CameraArguments
    from semraft.inference.arguments import FlowArguments as FlowArguments
    from semraft.inference.calibrate import calibrate as calibrate
    from semraft.inference.estimator.tracking.motions import ObjectMotion as ObjectMotion
    from semraft.inference.label import label as label
    from semraft.inference.predict_files import PredictedFiles as PredictedFiles
    from semraft.inference.predict_files import predict_files as predict_files
    from semraft.inference.predict_video import predict_video as predict_video
    from semraft.inference.refinement import estimate_scene as estimate_scene
    from semraft.inference.refinement import refine_flow as refine_flow
    from semraft.inference.stream.result import StreamResult as StreamResult
    from semraft.inference.stream.stream import Stream as Stream
    from semraft.inference.writers.overlay import Overlay as Overlay
    from semraft.loading import load as load
    from semraft.losses.auxiliary_term import Term as Term
    from semraft.metrics import evaluate_flow as evaluate_flow
    from semraft.models.iterative import IterativeNetwork as IterativeNetwork
    from semraft.models.raft import raft_large as raft_large
    from semraft.models.raft import raft_small as raft_small
    from semraft.models.raft import raft_tiny as raft_tiny
    from semraft.models.refinement import Refinement as Refinement
    from semraft.models.running.network import carried_forward as carried_forward
    from semraft.models.sea_raft import sea_raft_m as sea_raft_m
    from semraft.models.sea_raft import sea_raft_s as sea_raft_s
    from semraft.ops.user_arrays import flow_to_image as flow_to_image
    from semraft.ops.user_arrays import resize_flow as resize_flow
    from semraft.ops.user_arrays import warp as warp
    from semraft.sample import Estimate as Estimate
    from semraft.sample import FlowDataset as FlowDataset
    from semraft.sample import FlowSample as FlowSample
    from semraft.sample import Pair as Pair
    from semraft.sample import Prediction as Prediction
    from semraft.sample.geometry.camera import Camera as Camera
    from semraft.sample.geometry.camera import Certainty as Certainty
    from semraft.sample.geometry.types import CameraMotion as CameraMotion
    from semraft.sample.geometry.types import Scene as Scene
    from semraft.sample.geometry.types import SceneOptions as SceneOptions
    from semraft.sample.instances import Instances as Instances
    from semraft.system.notices import SemraftWarning as SemraftWarning
    from semraft.training.adaptation import Adaptation as Adaptation
    from semraft.training.adaptation import adapt as adapt
    from semraft.training.api import train as train


__version__ = "0.25.0"

_HOMES = {
    "Adaptation": "semraft.training.adaptation",
    "Augment": "semraft.data.torch_data",
    "Camera": "semraft.sample.geometry.camera",
    "CameraArguments": "semraft.inference.arguments",
    "CameraMotion": "semraft.sample.geometry.types",
    "Certainty": "semraft.sample.geometry.camera",
    "Estimate": "semraft.sample",
    "FlowArguments": "semraft.inference.arguments",
    "FlowDataset": "semraft.sample",
    "FlowSample": "semraft.sample",
    "Instances": "semraft.sample.instances",
    "IterativeNetwork": "semraft.models.iterative",
    "ObjectMotion": "semraft.inference.estimator.tracking.motions",
    "ObjectOptions": "semraft.config.label_models",
    "Overlay": "semraft.inference.writers.overlay",
    "Pair": "semraft.sample",
    "PredictedFiles": "semraft.inference.predict_files",
    "Prediction": "semraft.sample",
    "Refinement": "semraft.models.refinement",
    "Scene": "semraft.sample.geometry.types",
    "SceneOptions": "semraft.sample.geometry.types",
    "SemraftWarning": "semraft.system.notices",
    "Stream": "semraft.inference.stream.stream",
    "StreamResult": "semraft.inference.stream.result",
    "Term": "semraft.losses.auxiliary_term",
    "adapt": "semraft.training.adaptation",
    "calibrate": "semraft.inference.calibrate",
    "carried_forward": "semraft.models.running.network",
    "collate": "semraft.data.torch_data",
    "estimate": "semraft.inference.api",
    "estimate_scene": "semraft.inference.refinement",
    "evaluate": "semraft.evaluation.api",
    "evaluate_flow": "semraft.metrics",
    "flow_to_image": "semraft.ops.user_arrays",
    "label": "semraft.inference.label",
    "lidar_flow": "semraft.data.lidar",
    "load": "semraft.loading",
    "open_dataset": "semraft.datasets",
    "predict": "semraft.inference.api",
    "predict_files": "semraft.inference.predict_files",
    "predict_video": "semraft.inference.predict_video",
    "raft_large": "semraft.models.raft",
    "raft_small": "semraft.models.raft",
    "raft_tiny": "semraft.models.raft",
    "read_flow": "semraft.data.files.formats",
    "read_image": "semraft.data.files.pictures",
    "refine_flow": "semraft.inference.refinement",
    "resize_flow": "semraft.ops.user_arrays",
    "sea_raft_m": "semraft.models.sea_raft",
    "sea_raft_s": "semraft.models.sea_raft",
    "segment": "semraft.inference.api",
    "train": "semraft.training.api",
    "warp": "semraft.ops.user_arrays",
    "write_flow": "semraft.data.files.formats",
}
"""The module of each public name. Names are imported on first use, because importing torch takes seconds and
`semraft --help` must be fast. The imports above give the same names to editors and type checkers."""

# A type checker cannot evaluate this `__all__`, and would accept any name if it saw `__getattr__`.
if not TYPE_CHECKING:
    __all__ = ["__version__", *_HOMES]

    def __getattr__(name: str) -> Any:
        if name in ("losses", "metrics"):
            return import_module(f"semraft.{name}")
        if name not in _HOMES:
            raise AttributeError(f"module 'semraft' has no attribute {name!r}")
        return getattr(import_module(_HOMES[name]), name)

    def __dir__() -> list[str]:
        return sorted([*__all__, "losses", "metrics"])
