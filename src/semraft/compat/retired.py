"""Functions and constants of earlier releases that semraft no longer uses. See `compat.table`."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from semraft.data.files.flow_units import FLOW_ENCODINGS
from semraft.data.labels import label_images
from semraft.data.labels.label_images import ClassGuess
from semraft.inference.finishing import apply_finish
from semraft.inference.settings import Finish, resolve_finish
from semraft.models.network import FlowNetwork
from semraft.models.state_dicts import unwrap_state_dict
from semraft.sample import Estimate, Flow, Image

CHOICES = {"encoding": FLOW_ENCODINGS, "sparse": ("yes", "no"), "split": ("train", "val", "test")}
CLEAR_RATIO = 4.0
ROAD_AND_SKY = {"label-ids": (7, 23), "train-ids": (0, 10), "viper-ids": (3, 2)}
VIPER_LIMIT_PX = 512.0


def classes_of_ids(paths: Sequence[Path], named: str) -> ClassGuess:
    """Call `identify_classes` for label images of ids."""
    return label_images.identify_classes(paths, named)


def classes_of_colors(paths: Sequence[Path]) -> ClassGuess:
    """Call `identify_classes` for label images of colors."""
    return label_images._classes_of_colors(label_images.count_colors(paths), "", None)


def finished(
    model: FlowNetwork, image1: Image, image2: Image, found: Estimate, early: Flow, finish: Finish
) -> Estimate:
    """Resolve `finish` for a network's weights, and post-process the estimate with `apply_finish`."""
    return apply_finish(image1, image2, found, early, resolve_finish(finish, model.validation_finish))


def unwrapped(
    source: Mapping[str, Any], prefixes: Sequence[str] = ("module.", "raft.", "model.")
) -> dict[str, Any]:
    """Call `unwrap_state_dict`, and strip the prefixes that all names share."""
    state = unwrap_state_dict(source)
    while state and (shared := [text for text in prefixes if all(name.startswith(text) for name in state)]):
        state = {name.removeprefix(shared[0]): value for name, value in state.items()}
    return state
