"""Grouping of a folder's files into series, each of which has one kind."""

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path

from semraft.data.describe.annotations import Annotations
from semraft.data.describe.kinds import Kind, is_named_as_mask, kind_of, name_hint
from semraft.data.describe.stated import Role, Stated
from semraft.data.file_names import collection_names, series_name
from semraft.data.frames.folders import find_outputs
from semraft.data.labels.predicted_labels import stated_classes
from semraft.data.objects.name_lists import FILE_NAMES
from semraft.sample import spread

LOOKED_AT = 3
"""Number of files of a series, spread evenly, that are opened to classify it."""
_ENDING = re.compile(r"(?P<mask>_mask|_L|_gtFine_[a-zA-Z]+)$|_leftImg8bit$")
"""What the formats of Roboflow, CamVid and Cityscapes append to the name of an image."""
type Series = list[tuple[Kind, list[Path]]]


def classify(
    folder: Path,
    paths: Sequence[Path],
    roles: Mapping[Path, tuple[Role, ...]],
    annotations: Annotations,
    stated: Stated,
) -> Series:
    """Group the files into series, and classify each series.

    Args:
        roles: The roles that the user gave some files.
    """
    outputs = find_outputs([folder / path for path in paths])
    series = [(Kind("unusable", why), [path]) for path, why in annotations.unusable.items()]
    if usable := sorted(annotations.classes.keys() - annotations.unusable.keys()):
        series.append((Kind("other", "annotations; pass --labels to use them"), usable))
    paths = [path for path in paths if path not in annotations.classes and path not in annotations.unusable]
    names = _without_image_names(paths)
    names |= {image: series_name(image.with_stem("*")) for image in annotations.entries}
    names |= collection_names([path for path in paths if path not in names])
    groups: dict[tuple[str, tuple[Role, ...]], list[Path]] = defaultdict(list)
    for path in paths:
        own_roles = roles.get(path, ())
        is_list = path.name.lower() in FILE_NAMES
        if own_roles == ("labels",) and (is_list or path in annotations.entries):
            own_roles = ()  # The user has selected a folder that holds these files too.
        groups[names[path], own_roles].append(path)
    for (name, own_roles), members in groups.items():
        # In a collection, only the shared words are evidence: `flower.jpg` does not show flow.
        example = members[0] if name == series_name(members[0]) else Path(name)
        sample = [folder / path for path in spread(members, LOOKED_AT)]
        kind = kind_of(sample, example, own_roles)
        if not own_roles and kind.name != "frames" and any(path in annotations.entries for path in members):
            kind = kind_of(sample, example, ("frames",))._replace(why="annotated images", stated=())
        if kind.name in ("other", "unusable") and own_roles not in ((), ("ignore",)):
            raise ValueError(f"--{own_roles[0]} selects {members[0]}, which {kind.why}")
        if not own_roles and not stated.has("instances") and _is_beside_classes(folder, members[0]):
            kind = Kind("instances", "`semraft label` writes them beside its classes", stated=("instances",))
        is_usable = kind.name == "flow" or members[0].stem.endswith(("_labels", "_occlusion"))
        if not own_roles and folder / members[0] in outputs and not is_usable:
            kind = Kind("other", "named like an output of `semraft predict`")
        series.append((kind, members))
    # Camera images whose names suggest labels are the frames only if there are no others.
    has_frames = any(kind.name == "frames" for kind, _ in series)
    for number, (kind, members) in enumerate(series):
        if kind.name == "unusable" and not has_frames and members[0].suffix.lower() in (".jpg", ".jpeg"):
            sample = [folder / path for path in spread(members, LOOKED_AT)]
            kind = kind_of(sample, Path("frames.jpg"))  # Masks need images, so these are plain photographs.
            series[number] = kind, members
        if kind.name in ("frames", "preview") and stated.has("frames") and not kind.stated:
            series[number] = Kind("other", "not selected by --frames"), members
        elif kind.name == "preview":
            why = "the name suggests images of labels or measurements; pass --frames if they are frames"
            series[number] = Kind("other", why) if has_frames else kind._replace(name="frames"), members
    return series


def _is_beside_classes(folder: Path, path: Path) -> bool:
    """Return whether a file is `instances/NAME` and `classes/NAME` has the palette that semraft writes."""
    places = (place for place, part in enumerate(path.parts[:-1]) if part == "instances")
    return any(
        stated_classes(folder.joinpath(*path.parts[:k], "classes", *path.parts[k + 1 :])) for k in places
    )


def _without_image_names(paths: Sequence[Path]) -> dict[Path, str]:
    """Name the group of each photograph that has a mask, and of the files that are named after it.

    Their shared name is the user's text, so it is no evidence: `object_3.png` may well hold classes.
    """

    holds_images = cache(
        lambda parent: name_hint(parent / "*.png") == "frames" or parent.name == "JPEGImages"
    )
    holds_masks = cache(lambda parent: is_named_as_mask(parent / "*.png"))
    stems = {path: _ENDING.sub("", path.stem) for path in paths}
    images = set()
    masks = set()
    for path, stem in stems.items():
        ending = _ENDING.search(path.stem)
        if (ending and ending["mask"]) or holds_masks(path.parent):
            masks.add(stem)
        elif path.suffix.lower() in (".jpg", ".jpeg") or holds_images(path.parent):
            images.add(stem)
    # Labelme names a folder after each image.
    folders = {path.parent for path in paths if path.name == "label.png" and path.with_stem("img") in stems}
    names = {}
    for path, stem in stems.items():
        if path.parent in folders:
            names[path] = f"*/{path.name}"
        elif stem in images and stem in masks:
            names[path] = series_name(path.with_stem(path.stem.replace(stem, "*", 1)))
    return names
