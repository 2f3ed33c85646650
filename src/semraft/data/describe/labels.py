"""Choice between the masks and the annotations of a folder."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from semraft.data.describe.annotations import Annotations, annotated_labels
from semraft.data.describe.label_set import LabelSet
from semraft.data.describe.masks import name_classes
from semraft.data.describe.stated import Stated
from semraft.data.objects.name_lists import find_lists


def choose_labels(
    folder: Path,
    masks: LabelSet | None,
    annotations: Annotations,
    files: Sequence[Path],
    splits: Mapping[Path, str],
    stated: Stated,
) -> LabelSet | None:
    """Return the masks with their classes, or the annotations if they label more images or alone have names.

    Args:
        files: The files of the folder that are not ignored.
        splits: The stated split of each frame that needs labels.
    """
    annotated = len(annotations.entries.keys() & splits.keys())
    if masks and masks.files:
        has_names = masks.classes.sure != "guess" or bool(find_lists(masks.files.values(), files))
        if stated.label_table or stated.label_channel or (len(masks.files), has_names) > (annotated, False):
            name_classes(folder, masks, files, splits, stated)
            return masks
    if annotated and (stated.label_table or stated.label_channel):
        raise ValueError("--label-table and --label-channel apply only to masks: omit them for annotations")
    return annotated_labels(folder, annotations, set(splits))
