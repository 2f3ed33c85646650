"""The presentation of a run in ClearML: tags, plot titles, hyperparameters and flow images."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np

from semraft.config import flat
from semraft.metrics import OF_HEADS
from semraft.ops.color import flow_to_color
from semraft.runs.schema import PAIR_LAYOUT, PAIR_MAY_LACK
from semraft.runs.study_layout import STUDY, Membership, outermost_study, study_of
from semraft.sample import Image
from semraft.storage.npz import read_npz
from semraft.storage.records import read_json

HEADLINE_SCALARS = ("1px", "kitti-epe", "kitti-f1")
"""The curves that the original study compared. Each keeps its own plot, as in that study's tasks."""
_ERRORS = ("epe", "epe-pooled", "epe_image_mean", "fl", "f1", "outliers_3px_pct")
_ACCURACIES = ("1px", "3px", "5px")


def study_tags(run: Path) -> list[str]:
    """Return the names of a run's study and of its folder, because a study can be run more than once."""
    if not (study := study_of(run)):
        return []
    folder = outermost_study(study)
    name = read_json(folder / STUDY, Membership).get("name", folder.name)
    return list(dict.fromkeys([name, folder.name]))


def plot_title(scalar: str, group: str) -> str:
    """Return the title of the plot that shows a scalar. Within the plot, the series keeps the scalar's name.

    Args:
        scalar: The name of the scalar.
        group: Its split, `health` or `pulse`.

    Examples:
        >>> plot_title("flow_loss", "train"), plot_title("viper-val-3px", "viper-val")
        ('train loss', 'viper-val accuracy')
    """
    if scalar in HEADLINE_SCALARS:
        return scalar
    metric = scalar.removeprefix(f"{group}-")
    if group in ("health", "pulse"):
        return group
    if metric in _ERRORS:
        return f"{group} error"
    if metric in _ACCURACIES:
        return f"{group} accuracy"
    if metric in OF_HEADS:
        return f"{group} heads"
    if metric.endswith("_loss"):
        return f"{group} loss"
    return metric if metric == "learning_rate" else f"{group} details"


def hyperparameters(config: Mapping[str, Any]) -> dict[str, Any]:
    """Flatten the contents of config.json to ClearML's `section/name` keys.

    The sections are the parts of the configuration (`optim/batch`), and top-level fields go to `General`.
    Loss terms are listed by name (`loss/terms.semantic-v1.weight`), so that a term can be compared across
    tasks whatever its position is.
    """
    fields = flat(config)
    if terms := fields.get("loss.terms"):
        fields["loss.terms"] = [term["name"] for term in terms]
        for term in terms:
            settings = {name: value for name, value in term.items() if name != "name"}
            fields |= flat(settings, f"loss.terms.{term['name']}.")
    return {
        name.replace(".", "/", 1) if "." in name else f"General/{name}": value
        for name, value in fields.items()
    }


def flow_image(path: Path) -> Image:
    """Stack the first frame, the ground truth and the prediction of a saved pair, on one color scale."""
    pair = read_npz(path, PAIR_LAYOUT, may_lack=PAIR_MAY_LACK)
    truth, flow = pair["flow_gt"].astype(np.float32), pair["flow"].astype(np.float32)
    max_px = float(np.linalg.norm(truth[pair["valid"]], axis=-1).max(initial=1.0))
    parts = [pair["image1"], flow_to_color(truth, pair["valid"], max_px), flow_to_color(flow, max_px=max_px)]
    return np.concatenate(parts)
