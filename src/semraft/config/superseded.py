"""The successors of recipes and heads. A superseded name keeps its meaning, but is not listed by default."""

from collections.abc import Iterable

from semraft.config.run import Head, RunConfig
from semraft.system.notices import warn

HEAD_SUCCESSORS: dict[Head, Head] = {
    "decoder": "segmentation",
    "decoder-down": "segmentation",
    "occlusion": "warp-occlusion",
}

RECIPE_SUCCESSORS = {
    # These train V1 at about half its original strength.
    "viper-semantic-v1": "viper-v1",
    "viper-overfit-100-semantic-v1": "the study viper-overfit",
    "virtual-kitti-semantic-v1": "the study virtual-kitti",
    "virtual-kitti-overfit-100-semantic-v1": "the study viper-overfit",
    "viper+virtual-kitti-semantic-v1": "the study viper+virtual-kitti",
    "viper+virtual-kitti-overfit-100-semantic-v1": "the study viper-overfit",
    "viper-then-virtual-kitti-semantic-v1": "the study viper-then-virtual-kitti",
    # These have a superseded head.
    "viper-decoder": "viper-segmentation",
    "viper-decoder-down": "viper-segmentation",
    "viper-decoder-temporal": "viper-temporal",
    "viper-occlusion": "viper-occlusion-head",
    "viper-occlusion-label-warp": "viper-warp-predicted",
    "world-decoder": "viper-segmentation",
    "world-decoder-down": "viper-segmentation",
    "world-decoder-temporal": "viper-temporal",
    "world-occlusion": "viper-warp-predicted",
    # Its mask mostly finds the network's errors instead of occlusion.
    "viper-label-warp": "viper-warp-flow",
}
"""The value of `Recipe.superseded_by` for the built-in recipes."""


def announce_successor(subject: str, successor: str, configs: Iterable[RunConfig]) -> None:
    """Warn in one line if a recipe or study has a successor, or else if it trains superseded heads."""
    if successor:
        clauses = [f"{subject} is superseded by {successor}"]
    else:
        used = {head for config in configs for head in config.model.heads}
        clauses = [
            f"the head {old} is superseded by {new}" for old, new in HEAD_SUCCESSORS.items() if old in used
        ]
    if clauses:
        warn(f"{'; '.join(clauses)} (docs/upgrading.md)")
