"""The tags of RAFT's training script and of its forks, translated to semraft's sets and metrics."""

import re

from semraft.runs.scores import EPE, IMAGE_MEAN

_METRICS = {
    "epe": EPE,
    "epe-pooled": EPE,
    **dict.fromkeys(("f1", "fl", "f1-all", "fl-all"), "fl"),
    **{tag: f"{px}px" for px in "135" for tag in (f"{px}px", f"px{px}")},
}
_OF_TRAINING = _METRICS | {"loss": "total_loss", "lr": "learning_rate", "learning-rate": "learning_rate"}
_SETS = {"clean": "sintel", "sintel-clean": "sintel", "final": "sintel-final", "chairs": "chairs"}
"""RAFT logs the EPE of these sets under their bare names."""
VALIDATION = "val(?:id(?:ation)?)?|eval|test"
TAG_IN_NAME = re.compile(
    rf"(?<![a-z\d])(?:(?:(?:train|{VALIDATION}|kitti|viper|sintel|clean|final|chairs)[-_ ])*"
    r"(?:epe|f[1l]|[135]px|px[135])|(?:(?:flow|semantic|total)[-_ ])?loss$)(?![a-z\d])"
    r"|^(?:clean|final|chairs)$",
    re.I,
)
"""Matches the usual tags inside the name of a file."""


def parse_tag(tag: str) -> tuple[str, str] | None:
    """Return the split and the metric of a tag, or None if it is unknown.

    Examples:
        >>> parse_tag("1px"), parse_tag("kitti-epe"), parse_tag("viper-val-px3")
        (('train', '1px'), ('kitti', 'epe_image_mean'), ('viper-val', '3px'))
    """
    name = re.sub(r"^train(ing)?-", "", re.sub(r"[\s/_-]+", "-", tag.lower()).strip("-"))
    if name in _OF_TRAINING:
        return "train", _OF_TRAINING[name]
    if name.endswith("-loss") and not re.search(rf"\b({VALIDATION})\b", name):
        return "train", name.replace("-", "_")
    if (bare := _without_prefix(name)) in _SETS:
        return _SETS[bare], EPE
    match = re.fullmatch(rf"(.+?)-({'|'.join(_METRICS)})", name)
    if match is None or re.search("zero-flow|^health|^fixed", name):  # These are statistics of semraft.
        return None
    split = _without_prefix(match[1])
    # RAFT's EPE on KITTI is the mean over images.
    metric = IMAGE_MEAN if split.startswith("kitti") and match[2] == "epe" else _METRICS[match[2]]
    return _SETS.get(split, split), metric


def _without_prefix(name: str) -> str:
    return re.sub(rf"^({VALIDATION})-", "", name)
