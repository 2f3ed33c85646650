"""The warning about labels that ignore most pixels, as when the background is marked as void."""

from collections.abc import Collection

import numpy as np

from semraft.sample import IGNORE_LABEL, FlowSample
from semraft.sample.samples import CLASS_FIELDS

MAX_IGNORED_FRAC = 0.5


def count_labeled(sample: FlowSample, roles: Collection[str]) -> tuple[int, int]:
    """Count the pixels that have a common or a native class, and all pixels, in the label files `roles`."""
    labeled = total = 0
    for role in CLASS_FIELDS.keys() & roles:
        arrays = (getattr(sample, field) for field in (role, CLASS_FIELDS[role]))
        labeled += int(np.any([ids != IGNORE_LABEL for ids in arrays if ids is not None], axis=0).sum())
        total += sample.valid.size
    return labeled, total


def ignored_warning(counts: Collection[tuple[int, int]]) -> str:
    """Explain the effect on a decoder if most pixels are ignored, or return an empty string.

    Args:
        counts: The numbers of labeled pixels and of all pixels in some samples.
    """
    labeled = sum(count for count, _ in counts)
    total = sum(count for _, count in counts)
    if total - labeled <= MAX_IGNORED_FRAC * total:
        return ""
    return (
        f"{1 - labeled / total:.0%} of the pixels in the labels are ignored. A decoder that is trained on "
        "such labels gives each of these pixels one of the labeled classes. The IoU does not count these "
        "errors, so it can be far too high. To learn and score a background, leave its cell `common` in "
        "classes.csv empty."
    )
