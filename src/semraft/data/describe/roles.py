"""Choice of the files that serve as instances and as masks of the flow.

A family of files has one role, except that panoptic images hold both labels and instances. A family whose
role cannot be decided is not used, and is reported with the options that state its role.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import numpy as np

from semraft.data.describe.kinds import marks_leaving_pixels
from semraft.data.describe.pairing import Family, Fit
from semraft.data.describe.stated import Role, Stated
from semraft.data.files.arrays import read_mask_file
from semraft.data.files.channels import CHANNELS, Channels, alpha_holds_ids, join_channels, read_samples
from semraft.data.labels.label_counts import count_labels
from semraft.data.labels.label_images import Sure
from semraft.sample import DamagedFile, spread

LABELS_LOOKED_AT = 12
"""Number of label or instance images, spread evenly, that are opened to identify their content."""
_MASK_WORDS: dict[Role, str] = {
    "occlusion": r"(flow)?occ(l|lusions?|luded)?(masks?|maps?)?",
    "valid": r"(flow)?valid(ity)?(flow)?(masks?|maps?)?",
    "invalid": r"(flow)?invalid(masks?|maps?)?",
}
"""The words in a file name that indicate each role of a mask."""
_OTHER_MEANINGS = {"no", "non", "not", "depth", "disp", "disparity", "bw", "bwd", "backward", "backwards"}
"""Words in a mask's name that invert its meaning, or show that it does not belong to the forward flow."""
_MASK_OPTIONS = "--valid, --invalid, --occlusion, --labels or --instances"


class Choice(NamedTuple):
    """The group of files that was chosen for a role, and the evidence for the choice."""

    family: Family
    sure: Sure
    why: str


@dataclass
class Roles:
    """The groups of files that were chosen, and what is known about their content."""

    chosen: dict[Role, Choice] = field(default_factory=dict)
    instance_channels: Channels = ()
    has_flow: bool = False

    def reason_not_used(self, family: Family) -> str:
        """Explain why a group of files is unused and how to use it. The result is empty if it is used."""
        if any(choice.family is family for choice in self.chosen.values()):
            return ""
        match family.kind.name:
            case "flow" if not self.has_flow:
                return "flow that belongs to no pair of frames, or has no valid pixel"
            case "flow":
                return "flow that fits the frames no better than the chosen flow; pass --flow to use it"
            case "mask":
                return f"masks whose role is undecided; state it with {_MASK_OPTIONS}"
            case _:
                return f"{family.kind.why} whose role is undecided; state it with --labels or --instances"


def assign_roles(
    folder: Path, families: Sequence[Family], frames: set[Path], fit: Fit | None, stated: Stated
) -> Roles:
    """Choose the instances and the masks that belong to the paired `frames`."""
    roles = Roles(has_flow=fit is not None)
    if instances := _choose_instances(eligible(families, "instances", stated), frames):
        roles.chosen["instances"] = instances
        roles.instance_channels = stated.instance_channels or _instance_channels(folder, instances.family)
    for role in _MASK_WORDS:
        if mask := _choose_mask(folder, eligible(families, role, stated), role, fit):
            roles.chosen[role] = mask
    return roles


def is_flow_mask(family: Family) -> bool:
    """Return whether the names of binary masks suggest occlusion or validity rather than a class."""
    return family.kind.hint == "occlusion" or bool(
        _named_roles(family.words) or family.words & _OTHER_MEANINGS
    )


def eligible(families: Sequence[Family], role: Role, stated: Stated) -> list[Family]:
    """Return the groups of files that are known to have a role, or else the undecided groups."""
    known = [family for family in families if role in family.kind.stated]
    return known if known or stated.has(role) else [family for family in families if not family.kind.stated]


def _choose_instances(families: Sequence[Family], frames: set[Path]) -> Choice | None:
    candidates = (family for family in families if family.kind.name in ("instances", "panoptic"))
    ranks = {
        family: (coverage, family.kind.hint == "instances")
        for family in candidates
        if (coverage := len(frames & family.of_frame().keys()))
    }
    if not ranks:
        return None
    family = max(ranks, key=ranks.__getitem__)
    if rivals := [other.name for other in ranks if ranks[other] == ranks[family] and other is not family]:
        return Choice(family, "guess", f"{rivals[0]} could be the instances as well: choose with --instances")
    if family.kind.stated:
        return Choice(family, "sure", family.kind.why)
    is_named = family.kind.hint in ("instances", "panoptic")
    return Choice(family, "likely", family.kind.why + ("; the name suggests instances" if is_named else ""))


def _instance_channels(folder: Path, family: Family) -> Channels:
    """Return the smallest set of channels that encodes the instances, which is empty for ids and colors."""
    paths = [folder / path for path in spread(sorted(family.files), LABELS_LOOKED_AT)]
    images = {}
    for path in paths:
        with suppress(DamagedFile, OSError):
            images[path] = read_samples(path)
    if any(map(alpha_holds_ids, images.values())):
        options = [CHANNELS[2:], CHANNELS[1:], CHANNELS]
    elif count_labels(paths).palette is None:
        return CHANNELS[:3]
    elif any(image.dtype == np.uint16 and image.shape[2] > 1 for image in images.values()):
        return ("green",) if any(image[..., 1].any() for image in images.values()) else ("blue",)
    elif family.kind.name == "panoptic":
        options = [CHANNELS[1:3], CHANNELS[:3]]
    else:
        return ()

    def merges_instances(channels: Channels) -> bool:
        for path, image in images.items():
            with suppress(DamagedFile):
                ids = join_channels(path, image, channels)
                with_class = ids[ids > 0].astype(np.int64) << 8 | image[..., 0][ids > 0]
                if len(np.unique(with_class)) > len(np.unique(ids[ids > 0])):
                    return True
        return False

    return next((channels for channels in options if not merges_instances(channels)), options[-1])


def _choose_mask(folder: Path, families: Sequence[Family], role: Role, fit: Fit | None) -> Choice | None:
    masks = [family for family in families if family.kind.name == "mask"]
    if masks and masks[0].kind.stated:
        return Choice(masks[0], "sure", masks[0].kind.why)
    flow_words = fit.family.words if fit else frozenset()
    named = [
        family for family in masks if _named_roles(family.words - (flow_words & _OTHER_MEANINGS)) == [role]
    ]
    ranks = {family: (len(family.files), len(family.words & flow_words)) for family in named}
    best = [family for family in named if ranks[family] == max(ranks.values())]
    if len(best) == 1:
        return Choice(best[0], "likely", f"{best[0].kind.why}; the name suggests {role}")
    if role == "occlusion" and fit and not named:
        for family in masks:
            if family.words - flow_words <= {"mask", "masks"} and _marks_leaving_pixels(folder, family, fit):
                why = "the masks cover the pixels whose flow leaves the image, and few others"
                return Choice(family, "likely", why)
    return None


def _named_roles(words: frozenset[str]) -> list[Role]:
    if words & _OTHER_MEANINGS:
        return []
    return [
        role for role, pattern in _MASK_WORDS.items() if any(re.fullmatch(pattern, word) for word in words)
    ]


def _marks_leaving_pixels(folder: Path, family: Family, fit: Fit) -> bool:
    """Return whether most of a sample of masks look like occlusion masks of the chosen flow."""
    masks, flows, votes = family.of_frame(), fit.family.of_frame(), []
    for frame in spread(sorted(masks.keys() & flows.keys()), 3):
        with suppress(DamagedFile, OSError):
            mask = read_mask_file(folder / masks[frame], role="occlusion")
            votes.append(marks_leaving_pixels(mask, *fit.units.read(folder / flows[frame])))
    return 2 * sum(votes) > len(votes)
