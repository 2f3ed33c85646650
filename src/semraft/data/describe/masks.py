"""Labels that are stored as masks: the choice of their files, the image of each, and their classes."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import numpy as np

from semraft.data.describe.class_rows import (
    Value,
    complete_classes,
    count_values,
    listed_classes,
    number_classes,
    unlisted_values,
)
from semraft.data.describe.label_set import TWO_LABELS, LabelSet, describe_second, note_on, with_progress
from semraft.data.describe.pairing import Family
from semraft.data.describe.roles import LABELS_LOOKED_AT, eligible, is_flow_mask
from semraft.data.describe.stated import Stated
from semraft.data.file_names import added_to_name, series_name
from semraft.data.files.pictures import holds_ids, is_grayscale
from semraft.data.labels.label_counts import count_labels
from semraft.data.labels.label_images import ClassGuess, classes_of_counts, identify_classes
from semraft.data.labels.taxonomy import read_source_ids
from semraft.data.objects.name_lists import NameList, find_lists, read_name_list
from semraft.ops.class_lists import BLACK
from semraft.sample import IGNORE_LABEL, DamagedFile, Labels, OwnTable, spread

_CLEAR_KINDS = ("labels", "colour labels", "panoptic")


def choose_masks(
    folder: Path, families: Sequence[Family], splits: Mapping[Path, str], has_flow: bool, stated: Stated
) -> LabelSet | None:
    """Choose the label images of the frames in `splits`. Their classes are a guess from a sample.

    Candidates are ranked by frames covered, known label table, file name, and ids over colors.
    """
    frames = set(splits)
    ranked = []
    for family in _candidates(eligible(families, "labels", stated), has_flow):
        kind = family.kind
        if not (coverage := len(frames & family.of_frame().keys())):
            continue
        series = series_name(min(family.files))
        # The labels of a test split may be blank.
        telling = [mask for mask, images in family.files.items() if splits.get(images[0]) != "test"]
        sample = [folder / mask for mask in spread(sorted(telling or family.files), LABELS_LOOKED_AT)]
        classes = identify_classes(sample, series, stated.label_table, stated.label_channel)
        is_known = classes.sure != "guess"
        if is_known or kind.stated or kind.hint != "instances":
            holds_ids = not (classes.by_color or classes.channel)
            rank = coverage, is_known, kind.hint == "labels", kind.name in _CLEAR_KINDS, holds_ids
            ranked.append((rank, family, classes))
    if not ranked:
        return None
    rank, family, classes = max(ranked, key=lambda entry: entry[0])
    # A colored copy of the ids is not a second label.
    alike = [other for other_rank, other, _ in ranked if other is not family and other_rank[-1] == rank[-1]]
    files, notes = _one_mask_per_image(family, alike, frames)
    rivals = [other.name for other_rank, other, _ in ranked if other_rank == rank and other is not family]
    return LabelSet(
        name=family.name,
        files=files,
        classes=classes,
        used=set(family.files),
        rival=rivals[0] if rivals else "",
        notes=notes,
    )


def name_classes(
    folder: Path, masks: LabelSet, files: Sequence[Path], splits: Mapping[Path, str], stated: Stated
) -> None:
    """Read all training and validation masks, and give `masks` their final classes.

    Args:
        files: The files among which the lists of names are found.
        splits: The stated split of each image.
    """
    _drop_blank_test(folder, masks, splits)
    if not stated.label_channel:
        _require_one_encoding(folder, sorted(set(masks.files.values())))
    list_of = {} if stated.label_table else find_lists(masks.files.values(), files)
    members: dict[Path, list[Path]] = defaultdict(list)
    for mask, path in list_of.items():
        members[path].append(folder / mask)
    lists = {path: read_name_list(folder / path, _read_used_ids(members[path])) for path in sorted(members)}
    if len(set(lists.values())) > 1:
        _convert_by_own_lists(folder, masks, list_of, members, lists, stated)
        return
    has_val = any(splits[image] == "val" for image in masks.files)  # Otherwise `test` replaces it.
    counted = sorted({mask for image, mask in masks.files.items() if splits[image] != "test" or not has_val})
    content = count_labels(folder / mask for mask in with_progress(counted, "counting classes"))
    masks.notes += note_on("label files that cannot be read", content.unreadable)
    classes = classes_of_counts(content, series_name(counted[0]), stated.label_table, stated.label_channel)
    if lists:
        path, listed = next(iter(lists.items()))
        named = listed_classes(listed, content, classes.channel, str(path))
        if named and (classes.sure == "guess" or not complete_classes(named, content, masks.name).unsure):
            classes = named
            masks.is_export = True
            masks.used |= lists.keys()
        else:
            masks.notes.append(f"{path} is not applied, because it does not list the values of the masks")
    if stated.label_table:
        _require_fitting_table(classes, count_values(classes, content), unlisted_values(classes, content))
    masks.classes = complete_classes(classes, content, masks.name)


def _read_used_ids(masks: Sequence[Path]) -> Iterator[int]:
    """Yield the ids in some masks, which are read only when the first id is needed."""
    content = count_labels(with_progress(masks, "counting classes"))
    yield from np.flatnonzero(content.ids.whole[:IGNORE_LABEL]).tolist()


def _require_one_encoding(folder: Path, masks: Sequence[Path]) -> None:
    """Raise a ValueError if some masks are grayscale images and others have colors in several channels."""
    gray = []
    others = []
    for mask in masks:
        with suppress(DamagedFile, OSError):  # Counting the classes reports it.
            if is_grayscale(folder / mask):
                gray.append(mask)
            elif not holds_ids(folder / mask):
                others.append(mask)
    with_ids = (mask for mask in gray if count_labels([folder / mask]).colors.keys() - {BLACK})
    with_colors = (
        mask for mask in others if any(len({*color}) > 1 for color in count_labels([folder / mask]).colors)
    )
    if gray and (colored := next(with_colors, None)) and (numbered := next(with_ids, None)):
        raise ValueError(
            f"{folder}: some masks hold ids, such as {numbered}, and others hold colors, such as {colored}: "
            "export all masks in the same way, or leave one kind out with --ignore"
        )


def _require_fitting_table(classes: ClassGuess, pixels: dict[Value, int], unlisted: dict[Value, int]) -> None:
    if 2 * sum(unlisted.values()) > sum(pixels.values()):
        raise ValueError(
            f"--label-table: most pixels have values that are not among the {classes.found}, such as "
            f"{max(unlisted, key=unlisted.__getitem__)}: omit the option, or choose another table"
        )


def _candidates(families: Sequence[Family], has_flow: bool) -> list[Family]:
    """Join the groups of PNG files that are named alike, and return those that may be labels.

    One export has masks with no, few and many classes, which look like different kinds of files.
    """
    alike: dict[frozenset[str], list[Family]] = defaultdict(list)
    for family in families:
        is_png = next(iter(family.files)).suffix.lower() == ".png"
        if is_png and family.kind.name in (*_CLEAR_KINDS, "mask", "undecided"):
            alike[family.words].append(family)
    candidates = []
    for words, members in alike.items():
        kinds = [member.kind for member in members if member.kind.name in _CLEAR_KINDS]
        if not has_flow:  # Binary masks then mark one class.
            kinds += [
                member.kind for member in members if member.kind.name == "mask" and not is_flow_mask(member)
            ]
        if kinds:
            files = {path: owners for member in members for path, owners in member.files.items()}
            candidates.append(Family(kinds[0], files, words))
    return candidates


def _one_mask_per_image(
    family: Family, others: Sequence[Family], frames: set[Path]
) -> tuple[dict[Path, Path], list[str]]:
    """Return the mask of each image, and notes on the masks that are left out."""
    added = {
        (mask, image): added_to_name(mask, image) for mask, images in family.files.items() for image in images
    }
    named = {mask for (mask, _), text in added.items() if text is not None}
    votes = Counter((mask.parent, mask in named) for mask in family.files)
    # Where masks carry the names of their images, one that shares only a number has lost its image.
    strays = {
        mask for mask in family.files.keys() - named if votes[mask.parent, True] > votes[mask.parent, False]
    }
    files: dict[Path, Path] = {}
    seconds = []
    for mask, image in sorted(added, key=lambda both: (added[both] is None, len(added[both] or ""), both)):
        if image in files:
            seconds.append(describe_second(image, files[image], mask))
        elif image in frames and mask not in strays:
            files[image] = mask
    for other in others:
        mask_of = other.of_frame()
        seconds += [
            describe_second(image, files[image], mask_of[image]) for image in mask_of if image in files
        ]
    notes = note_on(TWO_LABELS, seconds)
    return files, notes + note_on("label files without an image of their name", sorted(strays))


def _drop_blank_test(folder: Path, masks: LabelSet, splits: Mapping[Path, str]) -> None:
    """Leave out a test split whose labels are withheld: they have one value, or only ignored ones."""
    test = [mask for image, mask in masks.files.items() if splits[image] == "test"]
    others = {image: mask for image, mask in masks.files.items() if splits[image] != "test"}
    if not test or not others:
        return
    guess = masks.classes
    void = [row for row in guess.classes if row.common == IGNORE_LABEL and row.id not in guess.unsure]
    ignored = {row.color if guess.by_color else row.id for row in void}
    values: set[Value] = set()
    for mask in test:
        values |= count_values(guess, count_labels([folder / mask])).keys()
        if len(values) > 1 and not values <= ignored:
            return
    masks.files = others
    masks.notes += note_on("blank labels of the test split, which is left out", test)


def _convert_by_own_lists(
    folder: Path,
    masks: LabelSet,
    list_of: Mapping[Path, Path],
    members: Mapping[Path, Sequence[Path]],
    lists: Mapping[Path, NameList],
    stated: Stated,
) -> None:
    """Number the classes of several different lists anew, and convert each mask by its own list."""
    without_list = [mask for mask in masks.files.values() if mask not in list_of]
    masks.notes += note_on("masks that are left out, because they have no list of names", without_list)
    masks.files = {image: mask for image, mask in masks.files.items() if mask in list_of}
    tables = {}
    for path in with_progress(lists, "counting classes"):
        content = count_labels(with_progress(members[path], "counting classes"))
        channel = classes_of_counts(content, channel=stated.label_channel).channel
        named = listed_classes(lists[path], content, channel, str(path))
        if named is None or (complete := complete_classes(named, content, str(path.parent))).unsure:
            values = ", ".join(
                map(str, list(unlisted_values(named, content) if named else content.colors)[:5])
            )
            raise ValueError(f"{folder / path} lacks the values {values} of its masks: add their names to it")
        tables[path] = complete.table._replace(path="")
    names = (entry.name for table in tables.values() for entry in table.classes)
    why = f"{len(lists)} lists such as {min(lists)} differ, so each mask follows its own"
    masks.classes, ids = number_classes(names, masks.name, why)
    masks.is_export = True
    masks.used |= lists.keys()
    for image, mask in masks.files.items():
        masks.conversions[image] = partial(_renumber, folder / mask, tables[list_of[mask]], ids)


def _renumber(path: Path, table: OwnTable, ids: Mapping[str, int]) -> Labels:
    lookup = np.zeros(256, np.uint8)
    for entry in table.classes:
        is_background = entry.common is None and ids[entry.name] == IGNORE_LABEL
        lookup[entry.id] = 0 if is_background else ids[entry.name]
    return lookup.take(read_source_ids(path, table))
