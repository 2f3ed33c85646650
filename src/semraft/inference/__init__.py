"""Inference: load a network, predict the flow of two images, and post-process it."""

from semraft.inference.api import estimate, estimate_scene, predict, refine_flow, segment
from semraft.inference.conversions import FlowArray
from semraft.inference.loading import load
from semraft.inference.network import EARLY_UPDATES, carried_forward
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
