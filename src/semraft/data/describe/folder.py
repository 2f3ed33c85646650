"""Analysis of a folder of unknown layout: its pairs, their ground truth, and the evidence for both."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from semraft.data.describe.annotations import read_annotations
from semraft.data.describe.description import Description
from semraft.data.describe.findings import (
    describe_left_out,
    describe_unusable,
    describe_unused,
    guess_of_frames,
    guesses_of_labels,
    guesses_of_matches,
    guesses_of_pairs,
    guesses_of_roles,
    guesses_of_stills,
)
from semraft.data.describe.held_out import assign_splits
from semraft.data.describe.label_set import LabelSet
from semraft.data.describe.labels import choose_labels
from semraft.data.describe.masks import choose_masks
from semraft.data.describe.pairing import Fit, Pairs, families_of, frames_of, pair_up
from semraft.data.describe.probes import (
    choose_crop,
    describe_size_mismatch,
    find_low_contrast,
    measure_validity,
    sample_frames,
)
from semraft.data.describe.roles import Roles, assign_roles
from semraft.data.describe.rows import table_rows
from semraft.data.describe.scenes import group_scenes
from semraft.data.describe.series import Series, classify
from semraft.data.describe.splits import is_split_list, stated_splits
from semraft.data.describe.stated import Role, Stated
from semraft.data.describe.stills import is_video, separate_stills
from semraft.data.file_names import files_in, group_name
from semraft.data.files.pictures import used_bits


def describe(folder: Path, stated: Stated | None = None) -> Description:
    """Describe a folder by its file names, its labels, a sample of its other files, and the options.

    Raises:
        ValueError: If the folder has no pair of frames and no labeled image, or an option does not fit it.
    """
    if not folder.is_dir():
        raise ValueError(f"{folder} is not a folder")
    stated = stated or Stated()
    paths = files_in(folder)
    stated_roles = stated.roles_of(folder, paths)
    files = [path for path in paths if stated_roles.get(path) != ("ignore",)]
    inputs = _annotation_inputs(files, stated_roles, stated)
    annotations = read_annotations(folder, inputs, {*paths} - {*inputs}, stated.has("labels"))
    series = classify(folder, paths, stated_roles, annotations, stated)
    kinds = {path: kind for kind, paths in series for path in paths}
    frames = sorted(path for path, kind in kinds.items() if kind.name == "frames")
    ground_truth = {
        path: kind for path, kind in kinds.items() if kind.name not in ("frames", "other", "unusable")
    }
    excluded = [path for path, kind in kinds.items() if kind.name == "other"]
    families, orphans = families_of(ground_truth, frames, excluded)
    deep_frames = [frame for frame in frames if kinds[frame].has_16_bits]
    largest = max((int(image.max()) for image in sample_frames(folder, deep_frames)), default=0)
    bits = (stated.bits or used_bits(largest)) if deep_frames else None
    flows = [
        family
        for family in families
        if family.kind.name == "flow" and (family.kind.stated or not stated.has("flow"))
    ]
    pairs: Pairs
    pairs, fit = pair_up(folder, frames, [] if stated.stills else flows, stated.units)
    wanted = frames_of(pair for pair, _ in pairs) if flows and not stated.stills else set(frames)
    splits = stated_splits(folder, sorted(wanted), files)
    masks = choose_masks(folder, families, splits, bool(flows), stated)
    labels = choose_labels(folder, masks, annotations, files, splits, stated)
    why_stills = ""
    may_be_stills = stated.stills or (stated.stills is None and not flows)
    if labels:
        splits |= labels.splits
        if may_be_stills:
            pairs, why_stills = separate_stills(folder, pairs, labels, splits, bool(stated.stills))
    elif stated.stills or stated.has("labels") or (may_be_stills and not is_video(folder, pairs)):
        _refuse_unusable_labels(folder, series)
        if stated.stills:
            raise ValueError(f"--stills needs labels, but none were found in {folder}: pass --labels")
    if not frames and (lone := [path for path in orphans if kinds[path].hint == "labels"]):
        raise ValueError(
            f"{folder} has labels such as {lone[0]}, but no images: export the labels with their images, or "
            "select these with --frames"
        )
    if not pairs:
        contents = "; ".join(f"{group_name(paths)} ({kind.why})" for kind, paths in series[:5]) or "no files"
        raise ValueError(
            f"{folder}: found no two frames with consecutive numbers in their names, and no labeled "
            f"image (--frames and --labels select them). The folder has {contents}"
        )
    paired = frames_of(pair for pair, _ in pairs)
    used = {*filter(is_split_list, files), *(labels.used if labels else ())}
    # The colors of a tool's classes can look like those of a panoptic image.
    others = [
        family
        for family in families
        if not (labels and labels.is_export and family.files.keys() <= used) or family.kind.stated
    ]
    roles = assign_roles(folder, others, paired, fit, stated)
    sizes = {family: text for family in flows if (text := describe_size_mismatch(folder, family))}
    if sizes and fit is None and stated.has("flow"):
        raise ValueError(f"--flow {' '.join(stated.patterns['flow'])}: {next(iter(sizes.values()))}")
    _require_stated_roles(stated, roles, fit, labels)
    scene_of = group_scenes(folder, pairs, fit)
    split_of = assign_splits(folder, [pair for pair, _ in pairs], scene_of, splits)
    validity = fit and measure_validity(folder, pairs, split_of, fit, roles, stated.zeros)
    unused = describe_unusable(series) + describe_left_out(pairs, split_of)
    unused += [
        f"{family.name}: {sizes.get(family) or reason}"
        for family in families
        if not (fit and family is fit.family)
        and not family.files.keys() <= used
        and (reason := roles.reason_not_used(family))
    ]
    unused += describe_unused(series, paired | used, "have no labels" if why_stills else "are unpaired")
    if orphans:
        unused.append(f"{len(orphans)} files that belong to no frame, such as {orphans[0]}")
    moving = [(pair, flow) for pair, flow in pairs if not pair.is_still]
    return Description(
        folder=folder,
        files=len(paths),
        rows=list(table_rows(pairs, fit, roles, labels, scene_of, split_of, validity, stated.zeros, bits)),
        classes=labels.classes if labels else None,
        labels=labels,
        guesses=[
            guess_of_frames(series, bits, stated),
            *find_low_contrast(folder, deep_frames),
            *guesses_of_stills(len(pairs) - len(moving), why_stills, stated),
            *guesses_of_pairs(moving, fit, scene_of, validity, stated),
            *guesses_of_labels(labels, paired),
            *guesses_of_roles(roles),
            *guesses_of_matches(pairs, labels, roles, excluded),
        ],
        unused=unused,
        has_unstated_zeros=bool(validity and any(validity.zeros_fracs) and not stated.zeros),
        has_unfit_flow=bool(sizes) and fit is None,
        has_unusable_labels=labels is None and any(kind.name == "unusable" for kind, _ in series),
        has_unread_flow=fit is None and any(kind.is_unread_flow for kind, _ in series),
        crop=choose_crop(folder, sorted(paired), has_stills=bool(why_stills), upright=fit is None),
    )


def _annotation_inputs(
    files: Sequence[Path], roles: Mapping[Path, tuple[Role, ...]], stated: Stated
) -> list[Path]:
    """Return the files that the options allow as annotation files or as their images."""
    needed: dict[Path, Role] = {
        path: "labels" if path.suffix.lower() == ".json" else "frames" for path in files
    }
    return [path for path, role in needed.items() if not stated.has(role) or role in roles.get(path, ())]


def _refuse_unusable_labels(folder: Path, series: Series) -> None:
    """Raise a ValueError if the folder has labels in a form that cannot be read."""
    for kind, paths in series:
        if kind.name == "unusable":
            raise ValueError(f"{folder / paths[0]} {kind.why}")


def _require_stated_roles(stated: Stated, roles: Roles, fit: Fit | None, labels: LabelSet | None) -> None:
    role_matches = {"frames": True, "ignore": True, "flow": fit, "labels": labels}
    for role in filter(stated.has, stated.patterns):
        if role not in roles.chosen and not role_matches.get(role):
            raise ValueError(
                f"--{role} {' '.join(stated.patterns[role])}: these files match no pair of frames, by the "
                f"numbers in their names{' and their size' if role == 'flow' else ''}"
            )
    if stated.zeros and not fit:
        raise ValueError("--zeros needs flow of the frames' size, but none was found: pass --flow")
    if (stated.label_table or stated.label_channel) and not labels:
        raise ValueError("--label-table and --label-channel need labels, but none were found: pass --labels")
