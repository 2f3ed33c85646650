"""Inference: load a network, predict the flow of two images, and post-process it."""

from semraft.inference.api import estimate, predict, refine_flow
from semraft.inference.conversions import FlowArray
from semraft.inference.finishing import finished
from semraft.inference.loading import load
from semraft.inference.network import EARLY_UPDATES, carried_forward, run_model, to_estimate
from semraft.inference.settings import Finish, NamedStart, Start, TopPadding, precision_of

# isort: split
# Names of release 0.1.0, in which this package was one module that imported them.
from semraft.config import CorrelationKind as CorrelationKind
from semraft.config import Precision as Precision
from semraft.inference.classical import fused as fused
from semraft.models.raft import RAFT as RAFT
from semraft.models.weights import load_model as load_model
from semraft.ops.color import flow_to_color as flow_to_color
from semraft.sample import Estimate as Estimate
from semraft.sample import Flow as Flow
from semraft.sample import Image as Image
from semraft.sample import Labels as Labels
from semraft.sample import Prediction as Prediction

decided, on_device = to_estimate, run_model

__all__ = [
    "EARLY_UPDATES",
    "Finish",
    "FlowArray",
    "NamedStart",
    "Start",
    "TopPadding",
    "carried_forward",
    "decided",
    "estimate",
    "finished",
    "load",
    "on_device",
    "precision_of",
    "predict",
    "refine_flow",
]
