"""Analysis of a folder of unknown layout: its pairs, their ground truth, and the evidence for both."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import numpy as np

from semraft.data.datasets.pair_table import OF_PAIRS
from semraft.data.file_names import files_in, group_name
from semraft.data.files.formats import read_flow
from semraft.data.files.pictures import narrow_range, read_full_depth, used_bits
from semraft.data.frames.scene_change import is_scene_change
from semraft.data.labels.converted import CONVERTED, EMBEDDED
from semraft.data.labels.label_images import Sure
from semraft.describe.annotations import read_annotations
from semraft.describe.description import Description, Guess
from semraft.describe.held_out import LEFT_OUT, assign_splits
from semraft.describe.label_set import LabelSet, note_on
from semraft.describe.labelme import embedded_folder
from semraft.describe.labels import choose_labels, orientation_notes
from semraft.describe.masks import choose_masks
from semraft.describe.pairing import (
    MAX_ERROR_RATIO,
    NEXT,
    Family,
    Fit,
    Pairs,
    families_of,
    frames_of,
    pair_up,
    read_frame,
)
from semraft.describe.roles import Roles, assign_roles
from semraft.describe.scenes import group_scenes
from semraft.describe.series import LOOKED_AT, Series, classify
from semraft.describe.splits import is_split_list, stated_splits
from semraft.describe.stated import Role, Stated
from semraft.describe.stills import is_video, separate_stills
from semraft.notices import join_some
from semraft.sample import DamagedFile, spread
from semraft.storage.paths import with_slashes

FRAMES_LOOKED_AT = 8
"""Number of frames or pairs, spread evenly, that are opened for their size, bit depth and continuity."""
MIN_DENSE_FRAC = 0.75
"""Flow is sparse if less than this fraction of the valid pixels has valid right and lower neighbors."""
MAX_CROP = (288, 960)


def describe(folder: Path, stated: Stated | None = None, out: Path | None = None) -> Description:
    """Describe a folder by its file names, its labels, a sample of its other files, and the options.

    Args:
        out: The folder of the tables, into which embedded images are extracted. Default: `folder`.

    Raises:
        ValueError: If the folder has no pair of frames and no labeled image, or an option does not fit it.
    """
    if not folder.is_dir():
        raise ValueError(f"{folder} is not a folder")
    stated = stated or Stated()
    paths = files_in(folder)
    stated_roles = stated.roles_of(folder, paths)
    files = [path for path in paths if stated_roles.get(path) != ("ignore",)]
    out = out or folder
    inputs = _annotation_inputs(files, stated_roles, stated)
    annotations = read_annotations(folder, out, inputs, {*paths} - {*inputs}, stated.has("labels"))
    series = classify(folder, [*paths, *annotations.embedded], stated_roles, annotations, stated)
    kinds = {path: kind for kind, paths in series for path in paths}
    frames = sorted(path for path, kind in kinds.items() if kind.name == "frames")
    ground_truth = {
        path: kind for path, kind in kinds.items() if kind.name not in ("frames", "other", "unusable")
    }
    families, orphans = families_of(ground_truth, frames)
    deep_frames = [frame for frame in frames if kinds[frame].has_16_bits]
    largest = max((int(image.max()) for image in _sampled_frames(folder, deep_frames)), default=0)
    bits = (stated.bits or used_bits(largest)) if deep_frames else None
    flows = [
        one for one in families if one.kind.name == "flow" and (one.kind.stated or not stated.has("flow"))
    ]
    pairs: Pairs
    pairs, fit = pair_up(folder, frames, [] if stated.stills else flows, stated.units, bits or 16)
    wanted = frames_of(pair for pair, _ in pairs) if flows and not stated.stills else set(frames)
    splits = stated_splits(folder, sorted(wanted), files)
    masks = choose_masks(folder, families, splits, bool(flows), stated)
    labels = choose_labels(folder, masks, annotations, files, splits, stated)
    why_stills = ""
    may_be_stills = stated.stills or (stated.stills is None and not flows)
    if labels:
        splits |= labels.splits
        if may_be_stills:
            pairs, why_stills = separate_stills(
                folder, pairs, labels, splits, bits or 16, bool(stated.stills)
            )
    elif stated.stills or stated.has("labels") or (may_be_stills and not is_video(folder, pairs, bits or 16)):
        _refuse_unusable_labels(folder, series)
        if stated.stills:
            raise ValueError(f"--stills needs labels, but none were found in {folder}: pass --labels")
    if not frames and (lone := [path for path in orphans if kinds[path].hint == "labels"]):
        raise ValueError(
            f"{folder} has labels such as {lone[0]}, but no images: export the labels with their images, or "
            "select these with --frames"
        )
    if not pairs:
        found = "; ".join(f"{group_name(paths)} ({kind.why})" for kind, paths in series[:5]) or "no files"
        raise ValueError(
            f"{folder}: found no two frames with consecutive numbers in their names, and no labeled "
            f"image (--frames and --labels select them). The folder has {found}"
        )
    paired = frames_of(pair for pair, _ in pairs)
    if labels and fit is None:
        labels.notes += orientation_notes(folder, labels, sorted(paired))
    used = {*filter(is_split_list, files), *(labels.used if labels else ())}
    # The colors of a tool's classes can look like those of a panoptic image.
    others = [
        one
        for one in families
        if not (labels and labels.is_export and one.files.keys() <= used) or one.kind.stated
    ]
    roles = assign_roles(folder, others, paired, fit, stated)
    sizes = {family: text for family in flows if (text := _size_mismatch(folder, family))}
    if sizes and fit is None and stated.has("flow"):
        raise ValueError(f"--flow {' '.join(stated.patterns['flow'])}: {next(iter(sizes.values()))}")
    _require_stated_roles(stated, roles, fit, labels)
    scene_of = group_scenes(folder, pairs, fit)
    extracted = f"{embedded_folder(folder, out).as_posix()}/"
    scene_of = {sequence: scene.removeprefix(extracted) for sequence, scene in scene_of.items()}
    split_of = assign_splits(folder, [pair for pair, _ in pairs], scene_of, splits)
    sparse = fit is not None and _is_sparse(folder, fit)
    unused = _unusable_series(series) + _left_out_pairs(pairs, split_of)
    unused += [
        f"{family.name}: {sizes.get(family) or reason}"
        for family in families
        if not (fit and family is fit.family)
        and not family.files.keys() <= used
        and (reason := roles.reason_not_used(family))
    ]
    unused += _unused_series(series, paired | used, "have no labels" if why_stills else "are unpaired")
    if orphans:
        unused.append(f"{len(orphans)} files that belong to no frame, such as {orphans[0]}")
    moving = [(pair, flow) for pair, flow in pairs if not pair.is_still]
    return Description(
        folder=folder,
        files=len(paths),
        rows=list(_rows(pairs, fit, roles, labels, scene_of, split_of, sparse, bits)),
        classes=labels.classes if labels else None,
        labels=labels,
        guesses=[
            _guess_of_frames(series, bits, stated),
            *_low_contrast(folder, deep_frames),
            *_guesses_of_stills(len(pairs) - len(moving), why_stills, stated),
            *_guesses_of_pairs(moving, fit, scene_of, sparse, stated),
            *_scene_changes(folder, moving, bits or 16),
            *_guesses_of_labels(labels, paired),
            *_guesses_of_roles(roles),
        ],
        unused=unused,
        has_unfit_flow=bool(sizes) and fit is None,
        has_unusable_labels=labels is None and any(kind.name == "unusable" for kind, _ in series),
        crop=_crop(folder, sorted(paired), has_stills=bool(why_stills), upright=fit is None),
    )


def _crop(folder: Path, frames: Sequence[Path], has_stills: bool, upright: bool) -> tuple[int, int]:
    """Choose a crop that fits all frames, or half of the still images, since the others are enlarged."""
    sizes = [image.shape[:2] for image in _sampled_frames(folder, frames, upright)] or [MAX_CROP]
    height, width = np.minimum(np.quantile(sizes, 0.5 if has_stills else 0, axis=0), MAX_CROP)
    return int(height) // 8 * 8, int(width) // 8 * 8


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
    found = {"frames": True, "ignore": True, "flow": fit, "labels": labels}
    for role in filter(stated.has, stated.patterns):
        if role not in roles.chosen and not found.get(role):
            raise ValueError(
                f"--{role} {' '.join(stated.patterns[role])}: these files match no pair of frames, by the "
                f"numbers in their names{' and their size' if role == 'flow' else ''}"
            )
    if (stated.label_table or stated.label_channel) and not labels:
        raise ValueError("--label-table and --label-channel need labels, but none were found: pass --labels")


def _size_mismatch(folder: Path, flows: Family) -> str:
    """Describe how the first of some flow files differs in size from its frame, or return ""."""
    path, (frame, *_) = next(iter(flows.files.items()))
    with suppress(DamagedFile, OSError):
        arrays = read_flow(folder / path, flows.kind.encoding)[0], read_full_depth(folder / frame)
        flow_size, frame_size = (f"{array.shape[1]}x{array.shape[0]}" for array in arrays)
        if flow_size != frame_size:
            return f"the flow's size is {flow_size}, but the frames are {frame_size}"
    return ""


def _sampled_frames(folder: Path, frames: Sequence[Path], upright: bool = False) -> Iterator[np.ndarray]:
    """Yield a sample of the frames in their full depth, without those that can't be read."""
    for frame in spread(frames, FRAMES_LOOKED_AT):
        with suppress(DamagedFile, OSError):
            yield read_full_depth(folder / frame, upright)


def _low_contrast(folder: Path, frames: Sequence[Path]) -> Iterator[Guess]:
    for image in _sampled_frames(folder, frames[:1]):
        if narrow := narrow_range([image]):
            why = "training keeps few of these levels: stretch the frames to 8 bits first"
            yield Guess("contrast", f"{frames[0]} holds values from {narrow[0]} to {narrow[1]}", "sure", why)


def _is_sparse(folder: Path, fit: Fit) -> bool:
    dense = []
    for path in spread(sorted(fit.family.files), LOOKED_AT):
        with suppress(DamagedFile, OSError):
            _, valid = fit.units.read(folder / path, use_mask=not fit.family.kind.holds_occlusion)
            inner = valid[:-1, :-1]
            dense.append((inner & valid[1:, :-1] & valid[:-1, 1:]).sum() / max(1, inner.sum()))
    return bool(dense) and float(np.mean(dense)) < MIN_DENSE_FRAC


def _unusable_series(series: Series) -> list[str]:
    """Describe the labels that cannot be read, with one line for all files that have the same reason."""
    files: dict[str, list[Path]] = defaultdict(list)
    for kind, paths in series:
        if kind.name == "unusable":
            files[kind.why] += paths
    lines = []
    for why, (first, *others) in files.items():
        more = f" (and {len(others)} more)" if others else ""
        lines.append(f"{first}{more} {why}")
    return lines


def _left_out_pairs(pairs: Pairs, splits: Sequence[str]) -> list[str]:
    firsts = [pair.image1 for (pair, _), split in zip(pairs, splits, strict=True) if split == LEFT_OUT]
    return note_on("rows that would put an image or its copy into two splits", firsts)


def _unused_series(series: Series, used: set[Path], why: str) -> Iterator[str]:
    for kind, paths in series:
        if not (left := [path for path in paths if path not in used]):
            continue
        if kind.name == "other":
            yield f"{group_name(left)}: {kind.why}"
        elif kind.name == "frames":
            yield f"{group_name(paths)}: {len(left)} of {len(paths)} frames {why}, e.g. {left[0]}"


def _scene_changes(folder: Path, pairs: Pairs, bits: int) -> Iterator[Guess]:
    """Check a sample of pairs, and yield a finding if the frames of any pair show different scenes."""
    sample, changes = spread(pairs, FRAMES_LOOKED_AT), []
    for pair, _ in sample:
        with suppress(DamagedFile, OSError):
            image1, image2 = (read_frame(folder / path, bits) for path in (pair.image1, pair.image2))
            if image1.shape == image2.shape and is_scene_change(image1, image2):
                changes.append(pair)
    if changes:
        found = f"{len(changes)} of {len(sample)} sampled pairs show two different scenes"
        why = f"for example {changes[0].image1} and {changes[0].image2}: delete such rows"
        yield Guess("cuts", found, "likely", why)


def _rows(
    pairs: Pairs,
    fit: Fit | None,
    roles: Roles,
    labels: LabelSet | None,
    scene_of: dict[str, str],
    splits: Sequence[str],
    sparse: bool,
    bits: int | None,
) -> Iterator[dict[str, str]]:
    files: dict[Role, dict[Path, Path]] = defaultdict(dict)
    files |= {role: choice.family.of_frame() for role, choice in roles.chosen.items()}
    if labels:
        files["labels"] = labels.files | {image: labels.converted_path(image) for image in labels.conversions}
    scale_u, scale_v = fit.units.scale if fit and fit.units.scale != (1, 1) else (None, None)
    holds_occlusion = fit is not None and fit.family.kind.holds_occlusion
    for (pair, flow), split in zip(pairs, splits, strict=True):
        if split == LEFT_OUT:
            continue
        cells = {
            "image1": pair.image1,
            "image2": pair.image2,
            "flow": flow,
            "valid": files["valid"].get(pair.image1),
            "invalid": files["invalid"].get(pair.image1),
            "labels1": files["labels"].get(pair.image1),
            "labels2": files["labels"].get(pair.image2),
            "instances1": files["instances"].get(pair.image1),
            "instances2": files["instances"].get(pair.image2),
            "occlusion": flow if holds_occlusion else files["occlusion"].get(pair.image1),
            "encoding": fit and fit.units.encoding,
            "scale_u": scale_u,
            "scale_v": scale_v,
            "sparse": sparse and "yes",
            "instance_channels": " ".join(roles.instance_channels),
            "bits": bits,
            "scene": scene_of[pair.scene],
            "split": split,
        }
        if pair.is_still:
            cells = {name: cell for name, cell in cells.items() if name not in OF_PAIRS}
        yield {name: with_slashes(str(cell)) for name, cell in cells.items() if cell}


def _guess_of_frames(series: Series, bits: int | None, stated: Stated) -> Guess:
    frames = [(kind, paths) for kind, paths in series if kind.name == "frames"]
    names = join_some([group_name(paths) for _, paths in frames], 3)
    found = f"{sum(len(paths) for _, paths in frames)} in {names}"
    why = frames[0][0].why + (f"; 16-bit files that use {bits} bits" if bits else "")
    if bits and bits < 16 and not stated.bits:
        return Guess("frames", found, "likely", f"{why}, judging by their largest value (set it with --bits)")
    return Guess("frames", found, "sure", why)


def _guesses_of_stills(count: int, why: str, stated: Stated) -> Iterator[Guess]:
    if count:
        found = f"{count} labeled still images, which train only the segmentation decoder"
        yield Guess("stills", found, "sure" if stated.stills else "likely", why)


def _guesses_of_pairs(
    pairs: Pairs, fit: Fit | None, scene_of: dict[str, str], sparse: bool, stated: Stated
) -> Iterator[Guess]:
    if not pairs:
        return
    scene_of = {pair.scene: scene_of[pair.scene] for pair, _ in pairs}
    scenes = len(set(scene_of.values()))
    found = f"{len(pairs)} in {scenes} scene{'s' if scenes > 1 else ''}: "
    if fit is None:
        why = "by their names; there is no flow of their size to verify this"
        yield Guess("pairs", f"{found}{pairs[0][0].how}", "guess", why)
    else:
        camera = f", camera {' '.join(fit.camera)}" if fit.camera and fit.how == NEXT else ""
        fits = fit.error <= MAX_ERROR_RATIO * fit.zero_error
        why = f"the photometric error is {fit.error:.1f} with the flow and {fit.zero_error:.1f} without it"
        yield Guess("pairs", f"{found}{fit.how}{camera}", "sure" if fits else "guess", why)
        yield _guess_of_flow(fit, fits, sparse, stated)
    if scenes < len(scene_of):
        found = f"{len(scene_of)} sequences form {scenes} scene{'s' if scenes > 1 else ''}"
        yield Guess(
            "scenes", found, "likely", "their names or contents suggest cameras or variants of one drive"
        )


def _guess_of_flow(fit: Fit, fits: bool, sparse: bool, stated: Stated) -> Guess:
    kind, units = fit.family.kind, fit.units
    found = f"{len(fit.family.files)} in {fit.family.name}"
    found += f" in the encoding {units.encoding}" if units.encoding else ""
    found += f", scaled by {units.scale}" if units.scale != (1, 1) else ""
    found += f", {'sparse' if sparse else 'dense'}, {fit.valid_frac:.0%} valid"
    why = kind.why + ("; their array `mask` marks occluded pixels" if kind.holds_occlusion else "")
    sure: Sure = "sure"
    if not fits:
        sure, why = "guess", f"{why}, but they do not explain the frames: check --encoding and --flow-scale"
    elif stated.units is None and units.encoding != kind.encoding:
        sure, why = "likely", f"{why}; this encoding explains the frames best (override with --encoding)"
    return Guess("flow", found, sure, why)


def _guesses_of_labels(labels: LabelSet | None, paired: set[Path]) -> Iterator[Guess]:
    if labels is None:
        return
    classes = labels.classes
    count = len(labels.conversions or set(labels.files.values()))
    found = f"{count} in {labels.name}: {classes.found}"
    if missing := len(paired - labels.files.keys()):
        found += f"; {missing} frames have none"
    why = classes.why + (f"; training reads them as masks from {CONVERTED}/" if labels.conversions else "")
    if labels.embedded:
        why += f"; {len(labels.embedded)} images are extracted from these files into {EMBEDDED.as_posix()}/"
    if labels.rival:
        yield Guess(
            "labels",
            found,
            "guess",
            f"{labels.rival} could be the labels as well: choose with --labels; {why}",
        )
    else:
        yield Guess("labels", found, classes.sure, why)


def _guesses_of_roles(roles: Roles) -> Iterator[Guess]:
    for role, (family, sure, why) in roles.chosen.items():
        found = f"{len(family.files)} in {family.name}"
        if role == "instances" and roles.instance_channels:
            found += f", in the channels {' '.join(roles.instance_channels)}"
        yield Guess(role, found, sure, why)
