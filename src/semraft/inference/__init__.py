"""The flow of one pair of images: loading a network, predicting, and post-processing.

`identity` decides whether stored predictions belong to a network and a request.
"""

from semraft.inference.api import estimate, predict, segment
from semraft.inference.conversions import FlowArray
from semraft.inference.loading import load
from semraft.inference.network import EARLY_UPDATES, carried_forward
from semraft.inference.refinement import estimate_scene, refine_flow
from semraft.inference.settings import Finish, NamedStart, Start, TopPadding, precision_of

__all__ = [
    "EARLY_UPDATES",
    "Finish",
    "FlowArray",
    "NamedStart",
    "Start",
    "TopPadding",
    "carried_forward",
    "estimate",
    "estimate_scene",
    "load",
    "precision_of",
    "predict",
    "refine_flow",
    "segment",
]
