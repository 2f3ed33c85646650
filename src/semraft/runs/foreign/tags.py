"""The tags of RAFT's training script and of its forks, translated to semraft's sets and metrics."""

import re

from semraft.runs.scores import EPE, IMAGE_MEAN

_METRICS = {
    **dict.fromkeys(("epe", "epe-pooled"), EPE),
    **dict.fromkeys(("f1", "fl", "f1-all", "fl-all"), "fl"),
    **{tag: f"{px}px" for px in "135" for tag in (f"{px}px", f"px{px}")},
}
_OF_TRAINING = _METRICS | {"loss": "total_loss", "lr": "learning_rate", "learning-rate": "learning_rate"}
_SETS = {"clean": "sintel", "sintel-clean": "sintel", "final": "sintel-final", "chairs": "chairs"}
"""RAFT logs the EPE of these sets under their bare names."""
ROLE = "train(?:ing)?|val(?:id(?:ation)?)?|eval|test"
DATASET = r"kitti\d*|viper|sintel|clean|final|chairs|things|hd1k|spring|world|shapes"
TAG_IN_NAME = re.compile(
    rf"(?<![a-z\d])(?:(?:{ROLE}|{DATASET})[-_ ])*(?:{'|'.join(_METRICS)}|(?:(?:flow|semantic|total).)?loss)$",
    re.I,
)
"""Matches the usual tags at the end of a file's name."""


def parse_tag(tag: str, keeps_val: bool = False) -> tuple[str, str] | None:
    """Return the split and the metric of a tag, or None if it is unknown.

    Args:
        keeps_val: Whether `val/kitti-epe` differs from `kitti-epe`, because a run has both.

    Examples:
        >>> parse_tag("1px"), parse_tag("val/kitti-f1"), parse_tag("test/kitti-f1")
        (('train', '1px'), ('kitti', 'fl'), ('kitti-test', 'fl'))
    """
    name = re.sub(r"[\s/_-]+", "-", tag.lower()).strip("-")
    name = re.sub(rf"^({'|'.join(_OF_TRAINING)})((?:-(?:{ROLE}|{DATASET}))+)$", r"\2-\1", name).strip("-")
    trained = re.sub(r"^train(ing)?-", "", name)
    if trained in _OF_TRAINING:
        return "train", _OF_TRAINING[trained]
    if trained.endswith("-loss") and not re.search(rf"\b({ROLE}|{DATASET})\b", trained):
        return "train", trained.replace("-", "_")
    if re.sub(rf"^({ROLE})-", "", name) in _SETS:
        name += "-epe"
    match = re.fullmatch(rf"(?:({ROLE})-)?(?:([a-z].*?)-)??({'|'.join(_METRICS)})", name)
    if match is None or re.search("zero-flow|^health|^fixed", name):  # These are statistics of semraft.
        return None
    role, dataset = re.sub(r"^(val|train).*", r"\1", match[1] or ""), match[2] or ""
    is_named = re.search(rf"\b({ROLE}|{DATASET})\b", dataset)
    if not is_named and role in ("", "train"):
        return None
    if is_named and role in ("val", "eval") and not keeps_val:
        role = ""
    split = "-".join(filter(None, [_SETS.get(dataset, dataset), role]))
    # RAFT's EPE on KITTI is the mean over images.
    return split, IMAGE_MEAN if split.startswith("kitti") and match[3] == "epe" else _METRICS[match[3]]
