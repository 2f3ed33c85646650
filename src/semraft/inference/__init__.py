"""Inference: load a network, predict the flow of two images, and post-process it."""

from semraft.inference.api import (
    EARLY_UPDATES,
    Finish,
    FlowArray,
    NamedStart,
    Start,
    TopPadding,
    carried_forward,
    decided,
    estimate,
    finished,
    load,
    on_device,
    precision_of,
    predict,
)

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
]
