"""Classification of a series of files by content and name: frames, flow, labels, instances or masks.

`names` and `pairing` decide which file belongs to which frame, and `roles` decides which series are used.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Literal, NamedTuple

import numpy as np
from jaxtyping import Bool, Int64, Integer

from semraft.data.describe.stated import Role
from semraft.data.describe.unread_formats import ANY_EXPORT, describe_unread
from semraft.data.files.arrays import ARRAY_SUFFIXES, read_mask_file, validity_key
from semraft.data.files.channels import alpha_holds_ids, read_samples
from semraft.data.files.formats import KUBRIC_FLOW, Encoding, is_kubric_flow, read_flow
from semraft.data.files.pictures import JPEG_MASK, holds_ids, read_full_depth, read_ids
from semraft.data.frames import IMAGES
from semraft.data.frames.folders import MIN_FLAT_FRAC
from semraft.data.labels.label_counts import count_labels
from semraft.data.labels.label_images import is_panoptic
from semraft.data.labels.predicted_labels import stated_classes
from semraft.ops.bounds import in_frame
from semraft.ops.warp import match_positions
from semraft.sample import DamagedFile, Flow, Mask

FLOW_SUFFIXES = (".flo", ".flo5", ".pfm", ".npy", ".npz")
PICTURES_OF = re.compile(
    r"(?<!robo)flow(?!er)|viz|vis$|visuali[sz]|depth|disp(?!lay)|overlay|sheet|error|confidence",
    re.IGNORECASE,
)
"""Words in the name of a file or its folder that mark an image as the visualization of a measurement."""
MAX_CLASSES, MAX_INSTANCES = 64, 1024
"""Maximum number of distinct values in a sample of label images, and in one instance image."""
MAX_NOISY_VALUES = 16
"""An image with at most this many values is not a frame, even if the values change from pixel to pixel."""
MIN_NAMED_FLAT_FRAC = 0.6
"""Replaces `MIN_FLAT_FRAC` for files that are named as masks, which may have many small regions."""
MIN_DRAWN_FRAC = 0.6
"""In a JPEG mask, `MAX_NOISY_VALUES` coarse colors cover at least this fraction of the pixels."""
Hint = Literal["occlusion", "panoptic", "instances", "labels", "frames", ""]
_HINTS: dict[Hint, str] = {
    "occlusion": r"occ|occl|occlu(sions?|ded)|invalid",
    "panoptic": r"panoptic|bitmasks?",
    "instances": r"ins|inst|insseg|instance\w*|obj|objects?",
    "labels": r"label\w*|segs?|segm|semseg|segmentations?|semantics?|class(es|gt)?|cls|annotations?|\w*annot",
    "frames": r"frames?|images?|imgs?|rgb|colou?r|cam|camera",
}
"""The words in a name that suggest each kind of file. Earlier entries take precedence."""


class Kind(NamedTuple):
    """The kind of a series of files, and the evidence for it.

    A `panoptic` image holds classes in its red channel and instances in the others. A `preview` is a camera
    image whose name suggests labels. `undecided` files hold ids whose meaning is unknown. `unusable` files
    are labels in a form that cannot be read.
    """

    name: Literal[
        "frames",
        "flow",
        "labels",
        "colour labels",
        "instances",
        "panoptic",
        "mask",
        "preview",
        "undecided",
        "unusable",
        "other",
    ]
    why: str
    encoding: Encoding | None = None
    hint: Hint = ""
    """The kind that the file names suggest."""
    stated: tuple[Role, ...] = ()
    """The roles that the user specified or that are otherwise certain."""
    has_16_bits: bool = False
    """Whether frames have 16 bits per channel."""
    holds_occlusion: bool = False
    """Whether the array `mask` in the flow files marks occluded pixels rather than valid ones."""
    is_unread_flow: bool = False
    """Whether the files hold flow that must be converted first."""


_KUBRIC = Kind("other", KUBRIC_FLOW, is_unread_flow=True)


def kind_of(paths: Sequence[Path], name: Path | None = None, stated: tuple[Role, ...] = ()) -> Kind:
    """Classify a series by a sample of its files. Unreadable files are skipped.

    Args:
        paths: The sample.
        name: The path of a file relative to the described folder. Default: its name and its folder's name.
        stated: The roles that the user gave these files.
    """
    name = name or Path(paths[0].parent.name, paths[0].name)
    try:
        kind = _stated_kind(paths, stated) if stated else _guessed_kind(paths, name)
    except (DamagedFile, OSError) as error:
        unreadable = Kind("other", f"cannot be read: {error}")
        return kind_of(paths[1:], name, stated) if len(paths) > 1 else unreadable
    return kind._replace(hint=name_hint(name), stated=stated)


def name_hint(name: Path) -> Hint:
    """Guess the kind of a file from its path. Components closer to the file name take precedence."""
    stem, *folders = (_hint_of(part) for part in reversed(name.with_suffix("").parts))
    # Ground truth is often named after its frame, as in `labels/frame_0001.png`.
    hints = (*folders, stem) if stem == "frames" else (stem, *folders)
    return next(filter(None, hints), "")


def marks_leaving_pixels(mask: Bool[np.ndarray, "h w"], flow: Flow, valid: Mask) -> bool:
    """Return whether a mask covers the pixels whose flow leaves the image, and few others."""
    leaving = valid & ~in_frame(*match_positions(flow))
    if mask.shape != valid.shape or not 0.005 < leaving.mean() < 1:
        return False
    if not flow[valid & ~mask].any():
        return False  # Sparse flow is zero or unknown outside its mask, so only valid pixels can leave.
    return bool(mask[leaving].mean() > 0.9 and mask[~leaving].mean() < 0.3)


def _hint_of(part: str) -> Hint:
    words = re.findall(r"[a-z]+", re.sub(r"(?<=[a-z])(?=[A-Z])", " ", part).lower())
    return next(
        (hint for hint, pattern in _HINTS.items() if any(re.fullmatch(pattern, w) for w in words)), ""
    )


def _stated_kind(paths: Sequence[Path], stated: tuple[Role, ...]) -> Kind:
    why = f"stated with --{' and --'.join(stated)}"
    match stated[0]:
        case "ignore":
            return Kind("other", why)
        case "frames":
            return _frames(paths, why)
        case "flow" if paths[0].suffix.lower() == ".png":
            samples = read_samples(paths[0])
            if is_kubric_flow(paths[0], samples):
                return _KUBRIC
            if encoding := _png_encoding(samples):
                return Kind("flow", why, encoding)
            raise DamagedFile(paths[0], "is not a 16-bit RGB image whose third channel marks valid flow")
        case "flow":
            return _flow(paths)._replace(why=why)
        case "labels" | "instances" if paths[0].suffix.lower() != ".png":
            return _labels_of_wrong_format(paths)
        case "labels" | "instances":
            read_samples(paths[0])
            return Kind(
                "panoptic" if len(stated) > 1 else "labels" if "labels" in stated else "instances", why
            )
        case role:
            read_mask_file(paths[0], role=role)
            return Kind("mask", why)


def _guessed_kind(paths: Sequence[Path], name: Path) -> Kind:
    suffix = paths[0].suffix.lower()
    if suffix in FLOW_SUFFIXES:
        try:
            return _flow(paths)
        except DamagedFile:
            if suffix in ARRAY_SUFFIXES:
                with suppress(DamagedFile):
                    read_mask_file(paths[0], role="occlusion")
                    return Kind("mask", f"{suffix} files with one whole number per pixel")
            raise
    if suffix == ".png":
        return _kind_of_png(paths, name)
    if (
        suffix in IMAGES
        and is_named_as_mask(name)
        and not _shows_measurement(name)
        and all(map(_is_drawn, paths))
    ):
        return _labels_of_wrong_format(paths)
    if suffix in IMAGES:
        return _camera_images(paths, name)
    if unread := describe_unread(paths):
        return Kind("unusable", unread)
    return Kind("other", "neither an image nor flow")


def is_named_as_mask(name: Path) -> bool:
    """Return whether the path of a file suggests class labels."""
    plain = _without_sequences(name)
    return name_hint(plain) == "labels" or "mask" in f"{plain.parent.name}/{plain.name}".lower()


def _without_sequences(name: Path) -> Path:
    """Remove the numbered folders such as `seg_01`, which name a sequence and not the kind of its files."""
    return Path(*(part for part in name.parts[:-1] if not re.search(r"[\d#]", part)), name.name)


def _is_drawn(path: Path) -> bool:
    """Return whether an image consists of a few flat colors, apart from the artifacts of its compression."""
    counts = np.unique(_pack(read_full_depth(path)[::2, ::2] >> 2), return_counts=True)[1]
    return bool(np.sort(counts)[-MAX_NOISY_VALUES:].sum() > MIN_DRAWN_FRAC * counts.sum())


def _labels_of_wrong_format(paths: Sequence[Path]) -> Kind:
    suffix = paths[0].suffix.lower()
    if suffix in (".jpg", ".jpeg"):
        return Kind("unusable", JPEG_MASK)
    is_mask = suffix in (*IMAGES, *ARRAY_SUFFIXES, ".tif", ".tiff", ".gif", ".pgm")
    remedy = "convert the masks to PNG files" if is_mask else ANY_EXPORT
    return Kind("unusable", describe_unread(paths) or f"is not a PNG file: {remedy}")


def _flow(paths: Sequence[Path]) -> Kind:
    first, *others = paths
    flow, valid = read_flow(first, use_mask=False)
    why = f"{first.suffix.lower()} files with two components"
    key = validity_key(first)
    # The first file is not enough, because no pixel leaves the image while the camera is stationary.
    if key == "mask" and (
        marks_leaving_pixels(read_mask_file(first), flow, valid) or any(map(_holds_occlusion, others))
    ):
        return Kind("flow", why, holds_occlusion=True)
    return Kind("flow", f"{why}; their array `{key}` marks the valid pixels" if key else why)


def _holds_occlusion(path: Path) -> bool:
    """Return whether the mask in a flow file marks occluded pixels. An unreadable file gives False."""
    with suppress(DamagedFile, OSError):
        return marks_leaving_pixels(read_mask_file(path), *read_flow(path, use_mask=False))
    return False


def _png_encoding(samples: Integer[np.ndarray, "H W C"]) -> Encoding | None:
    """Return the flow encoding that the third channel of a PNG file suggests, or None if it is not flow."""
    if samples.dtype != np.uint16 or samples.shape[2] != 3 or 0 < samples[..., 0].max() <= 255:
        return None
    encodings: dict[int, Encoding] = {1: "kitti", 65535: "virtual-kitti"}
    return next((name for flag, name in encodings.items() if np.isin(samples[..., 2], (0, flag)).all()), None)


def _kind_of_png(paths: Sequence[Path], name: Path) -> Kind:
    if all(map(stated_classes, paths)):
        return Kind("labels", "the palette that semraft writes")
    images = [read_samples(path) for path in paths]
    if is_kubric_flow(paths[0], images[0]):
        return _KUBRIC
    if encoding := _png_encoding(images[0]):
        return Kind("flow", "16-bit PNG files whose third channel marks valid pixels", encoding)
    is_ids = all(map(holds_ids, paths))
    hint = name_hint(name)
    codes = [
        read_ids(path) if holds_ids(path) else _pack(image) for path, image in zip(paths, images, strict=True)
    ]
    is_named = is_named_as_mask(name)
    flat_frac = np.mean([np.mean(array[:, 1:] == array[:, :-1]) for array in codes])
    is_flat = flat_frac >= (MIN_NAMED_FLAT_FRAC if is_named else MIN_FLAT_FRAC)
    values = [np.unique(array if is_flat else array[::2, ::2]) for array in codes]
    most, count = max(map(len, values)), len(np.unique(np.concatenate(values)))
    is_rendered = count > MAX_CLASSES and hint == "frames" and not is_named
    if most > (MAX_INSTANCES if is_flat else MAX_NOISY_VALUES) or is_rendered:
        if is_ids and images[0].dtype == np.uint16 and hint != "frames":
            return Kind("other", "16-bit grayscale images, as of depth; pass --frames if they are frames")
        return _camera_images(paths, name)
    why = f"images with {count} {'values' if is_ids else 'colors'}"
    is_binary = all(len(some) <= 2 for some in values) and count <= 2
    is_named_mask = "mask" in name.as_posix().lower()
    if hint == "occlusion" or (is_binary and (is_named_mask or hint in ("", "frames"))):
        return Kind("mask", why)
    if hint in ("", "frames") and _shows_measurement(name):
        return Kind("other", "the name suggests a visualization")
    if not is_ids and is_panoptic(count_labels(paths).colors):
        return Kind("panoptic", f"{why}: few small values in red, and more in the other channels")
    if hint in ("instances", "panoptic") or alpha_holds_ids(images[0]):
        return Kind("instances", why)
    has_large_ids = is_ids and max(some[-1] for some in values) > 255
    if is_named and (count > 255 or has_large_ids):
        remedy = "merge classes, or export the masks without smoothed edges"
        return Kind("unusable", f"has too many or too large values for the limit of 254 classes: {remedy}")
    if (count > MAX_CLASSES and not is_named) or has_large_ids:
        return Kind("undecided", why)
    return Kind("labels" if is_ids else "colour labels", why)


def _pack(samples: Integer[np.ndarray, "H W C"]) -> Int64[np.ndarray, "H W"]:
    """Combine the channels of each pixel into one number."""
    packed = np.zeros(samples.shape[:2], np.int64)
    for channel in np.moveaxis(samples, 2, 0):
        packed = packed << 8 * samples.itemsize | channel
    return packed


def _camera_images(paths: Sequence[Path], name: Path) -> Kind:
    kind = _frames(paths, "camera images")
    if _shows_measurement(name):
        return Kind("other", "the name suggests a visualization; pass --frames if they are frames")
    plain = _without_sequences(name)
    is_preview = name_hint(plain) not in ("", "frames") or "mask" in plain.parent.name.lower()
    is_preview |= not name_hint(name) and PICTURES_OF.search(name.parent.as_posix()) is not None
    return kind._replace(name="preview") if is_preview else kind


def _frames(paths: Sequence[Path], why: str) -> Kind:
    image = read_full_depth(paths[0])
    height, width = image.shape[:2]
    return Kind("frames", f"{why}, {width}x{height}", has_16_bits=image.dtype == np.uint16)


def _shows_measurement(name: Path) -> bool:
    return PICTURES_OF.search(f"{name.parent.name}/{name.stem}") is not None
