"""The rules by which earlier releases read data and trained, which their runs and studies keep."""

import re
from dataclasses import replace
from typing import NamedTuple

from semraft.config import DataConfig, RunConfig, changed


class ReleaseRules(NamedTuple):
    """The differences between a release and this one."""

    release: str
    ignores_orientation: bool = False
    """Up to 0.6.0, photographs were not turned upright."""
    ignores_sides: bool = False
    """Up to 0.7.0, a mirrored crop kept its classes."""
    shares_frames: bool = False
    """Up to 0.7.0, a training pair could have a frame of a pair that `data.split` holds out."""
    has_earlier_batch_norm: bool = False
    """Up to 0.7.0, batch norm was not synchronized, and only a frozen context froze its statistics."""
    ignores_plugin_weights: bool = False
    """Up to 0.7.0, a plugin's pretrained network was trained like a random one."""
    scores_common_classes: bool = False
    """Up to 0.8.0, the flow's scores ignored the native classes and their boundaries."""
    scales_plugin_weighting: bool = False
    """Up to 0.8.0, another network scaled the weight of a plugin's term that has `weights_flow_loss`."""
    compares_names: bool = False
    """Up to 0.9.0, the training pairs were selected by their ids and paths, and not by their real files."""
    overlooks_sequences: bool = False
    """Up to 0.10.0, a sequence with images and no flow did not count as missing files."""
    ignores_reduction: bool = False
    """Up to 0.12.0, a decoder recorded the full height of frames that the augmentation reduces."""
    has_no_short_pass: bool = False
    """Up to 0.12.0, heads on the frozen included weights did not keep the short pass."""

    def tolerate_missing(self, data: DataConfig) -> DataConfig:
        """Return the settings for opening the data. The run's own record still reveals a lost file."""
        return replace(data, missing="skip") if self.overlooks_sequences else data

    def resolve(self, config: RunConfig) -> RunConfig:
        """Resolve each `auto` that meant something else in this release."""
        model = config.model
        if self.has_earlier_batch_norm and model.batch_norm == "auto" and model.is_frozen("context"):
            return changed(config, model={"batch_norm": "freeze"})
        return config


def release_number(release: str) -> tuple[int, ...]:
    """Return the major and the minor number of a release."""
    return tuple(map(int, re.findall(r"\d+", release)[:2]))


def rules_of_release(release: str) -> ReleaseRules:
    """Return the rules of a release, such as "0.7.0"."""
    number = release_number(release)
    return ReleaseRules(
        release=release,
        ignores_orientation=number < (0, 7),
        ignores_sides=number < (0, 8),
        shares_frames=number < (0, 8),
        has_earlier_batch_norm=number < (0, 8),
        ignores_plugin_weights=number < (0, 8),
        scores_common_classes=number < (0, 9),
        compares_names=number < (0, 10),
        scales_plugin_weighting=number < (0, 9),
        overlooks_sequences=number < (0, 11),
        ignores_reduction=number < (0, 13),
        has_no_short_pass=number < (0, 13),
    )
