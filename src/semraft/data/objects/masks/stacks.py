"""The reader of a stack (K, H, W), which holds class scores or instance masks, for arrays and files alike."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path

import numpy as np

from semraft.config.data import ID_TABLES, IdTable
from semraft.config.label_models import ObjectOptions
from semraft.data.labels.label_tables import IdCounts, count_by_thirds, count_classes, find_shift
from semraft.data.labels.taxonomy import LABEL_TABLES
from semraft.data.objects.checks import paint_checked
from semraft.data.objects.detections import mask_detection
from semraft.data.objects.doubts import doubt
from semraft.data.objects.masks.class_scores import Scores, assigns_every_pixel, cut_masks
from semraft.data.objects.masks.encodings import Encoding
from semraft.data.objects.masks.images import read_pixels, read_stack
from semraft.data.objects.masks.public_labels import (
    Decode,
    KnownTable,
    Reader,
    decode_classes,
    labels_scenery,
)
from semraft.sample import IGNORE_LABEL
from semraft.sample.instances import Instances
from semraft.system import notices
from semraft.system.notices import option, warn

_decode_foreground = Encoding("classes on a background of 0", are_classes=True).decode


def decode_scores(stack: np.ndarray, table: KnownTable) -> Instances | None:
    """Return the objects in a segmenter's scores for each class, or None if the stack holds masks."""
    if stack.dtype == bool and not assigns_every_pixel(stack):  # This saves the slow `argmax`.
        return None
    scores = Scores(stack)
    decode = _choose_decoder([scores], table)
    return None if decode is None else decode(scores.classes)


def find_stack_reader(files: Sequence[Path], options: ObjectOptions, table: KnownTable) -> Reader | None:
    """Return the reader for a sample of files, or None if they are to be read as label images."""
    sample = [Scores(stack) for stack in map(read_stack, files) if stack is not None]
    if len(sample) < len(files):
        return None
    are_scores = any(
        scores.is_complete or (scores.are_logits and scores.is_mostly_empty) for scores in sample
    )
    if are_scores and (options.objects_format != "auto" or options.object_classes):
        return None  # These options describe the image of the best classes.
    decode = _choose_decoder(sample, table)
    if decode is None:
        return _read_masks, "one mask for each object"
    return lambda file: decode(read_pixels(file)), f"the scores of {sample[0].layers} classes"


def _choose_decoder(sample: Sequence[Scores], table: KnownTable) -> Decode | None:
    """Return the decoder for the best classes of some frames, or None if their layers are masks.

    Raises:
        ValueError: The layers are classes of no known table, and class 0 is not the background.
    """
    layers = sample[0].layers
    images = [scores.classes for scores in sample]
    is_complete = 2 * sum(scores.is_complete for scores in sample) >= len(sample)
    is_binary = all(scores.is_binary for scores in sample)
    fits_stated = table.stated is not None and abs(count_classes(table.stated) - layers) <= 1
    if not (is_complete or any(scores.are_logits for scores in sample) or (fits_stated and not is_binary)):
        return None
    if table.stated and abs(count_classes(table.stated) - layers) == 1:
        return table.of_scores.get(layers) or _place_void(images, layers, table.stated, table.of_scores)
    if table.stated and not fits_stated:
        raise ValueError(
            f"the scores have {layers} classes, unlike {option('label_table', table.stated)}: {_remedy()}"
        )
    decode = table.of_scores.get(layers)
    if decode in (None, _decode_foreground):  # A road that fills the frame looks like a background.
        decode = KnownTable(table.stated).find_decoder(images) or (decode if is_complete else None)
    if decode is None and is_complete and not all(map(labels_scenery, images)):
        decode = _decode_foreground
    if decode is not None:
        table.of_scores[layers] = decode
    elif is_complete and not is_binary:
        if layers == 2:
            raise ValueError("class 0 does not look like the background: pass only the scores of the objects")
        raise ValueError(f"holds the scores of {layers} classes of no known table: {_remedy()}")
    elif all(scores.are_logits and scores.is_mostly_empty for scores in sample):
        warn(f"objects: most of the {layers} masks are empty. If these are class scores, {_remedy()}")
    return decode


def _place_void(
    images: Sequence[np.ndarray], layers: int, table: IdTable, proven: dict[int, Decode]
) -> Decode:
    """Return the decoder of scores that add a void class to a table or omit one, in front or at the end."""
    classes = LABEL_TABLES[table]
    extra = layers - count_classes(table)
    shift = find_shift(IdCounts(*np.sum(list(map(count_by_thirds, images)), axis=0)), table, (0, extra))
    if extra < 0 and classes[-1].id == layers and classes[0].common != IGNORE_LABEL:
        shift = 0  # Only the last class can be void, as in CamVid.
    if shift is not None:
        return proven.setdefault(layers, partial(decode_classes, classes, shift=shift))
    if any(decode_classes(classes, image, shift).count for image in images for shift in (0, extra)):
        shifted = "`scores[1:]`" if extra > 0 else "`scores.argmax(0) + 1`"
        doubt(
            f"the scores have {layers} classes, but {option('label_table', table)} has {layers - extra}",
            f"if void is the last class, pass `scores.argmax(0)` with 255 for void, and otherwise {shifted}",
        )
    return partial(decode_classes, classes)


def _remedy() -> str:
    other = "take their `argmax` over the classes, and pass `np.isin(classes, ids_of_people_and_vehicles)`"
    if notices.is_command_line:
        other = f"list the numbers of the classes that may move with {option('object_classes')}"
    return f"name their table with {option('label_table')} ({', '.join(ID_TABLES)}), or {other}"


def _read_masks(file: Path) -> Instances:
    stack = read_stack(file)
    if stack is None or (stack.dtype.kind != "f" and not np.isin(stack, (0, 1, 255)).all()):
        raise ValueError(
            "is not a stack of scores or masks: save one number per pixel (H, W) in each file, such as the "
            "`argmax` of a segmenter's scores over the classes"
        )
    masks = [mask_detection(mask) for mask in cut_masks(stack) if mask.any()]
    return paint_checked(masks, stack.shape[1:], str(file))
