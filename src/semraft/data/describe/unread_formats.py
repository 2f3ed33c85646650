"""Recognition of the label formats that semraft does not read, so that a message can name them."""

import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

HEAD_BYTES = 2**16
"""A format is recognized by this much of the beginning of a file."""
ANY_EXPORT = "export the labels for segmentation, as COCO JSON or as PNG masks"
_FRACTION = r"-?(?:[01](?:\.\d*)?|\d(?:\.\d*)?e-\d+)"
_JSON = (".json", ".jsonl", ".ndjson")


class UnreadFormat(NamedTuple):
    """A format, a pattern that occurs in its files, and the export that semraft reads instead."""

    name: str
    suffixes: tuple[str, ...]
    pattern: str
    remedy: str = ANY_EXPORT


FORMATS = (
    UnreadFormat(
        "CVAT's XML format",
        (".xml",),
        r"<annotations[\s>]",
        "export the task as `COCO 1.0` or as `Segmentation mask 1.1`",
    ),
    UnreadFormat("LabelMe's XML format", (".xml",), r"<annotation[\s>].*<(pt|imagesize)>"),
    UnreadFormat("Pascal VOC's XML format", (".xml",), r"<annotation[\s>]"),
    UnreadFormat(
        "YOLO's text format", (".txt",), rf"\A\s*\d+(?:[ \t]+{_FRACTION}){{4,}}+[ \t]*(?:[\r\n]|\Z)"
    ),
    UnreadFormat(
        "Label Studio's format",
        (*_JSON, ".csv", ".tsv"),
        r'"(from_name|(polygon|brush|rectangle|keypoint|ellipse)labels)"|"annotations":\s*\[.*"result":',
        "export the project as COCO, with its images",
    ),
    UnreadFormat("COCO's panoptic format", _JSON, r'"segments_info"', "use COCO's instances, or PNG masks"),
    UnreadFormat("Supervisely's format", _JSON, r'"(classTitle|geometryType)"'),
    UnreadFormat(
        "the format of the VGG Image Annotator", (*_JSON, ".csv"), r"shape_attributes|_via_settings"
    ),
    UnreadFormat("Datumaro's format", _JSON, r'"dm_format_version"|"items":\s*\[.*"label_id"'),
    UnreadFormat("Labelbox's format", _JSON, r'"(data_row|Labeled Data)"'),
    UnreadFormat("Scalabel's format", _JSON, r'"(poly2d|box2d)"'),
    UnreadFormat("the polygon format of Cityscapes", _JSON, r'"imgHeight"'),
    UnreadFormat("Create ML's format", _JSON, r'"annotations":\s*\[.*"coordinates"'),
    UnreadFormat("TensorFlow's record format", (".tfrecord", ".record"), r"image/encoded"),
)


def describe_unread(paths: Sequence[Path]) -> str:
    """Return what a message says after the name of such a file, or an empty string for any other files.

    One of the files suffices, because the file of an image without objects may be empty.
    """
    for path in paths:
        if candidates := [known for known in FORMATS if path.suffix.lower() in known.suffixes]:
            head = _read_head(path)
            if file_format := next(
                (known for known in candidates if re.search(known.pattern, head, re.DOTALL)), None
            ):
                return f"has labels in {file_format.name}, which semraft does not read: {file_format.remedy}"
    return ""


def _read_head(path: Path) -> str:
    """Return the ASCII characters at the beginning of a file, which is enough for UTF-8 and for UTF-16."""
    with suppress(OSError), path.open("rb") as file:
        return file.read(HEAD_BYTES).replace(b"\0", b"").decode("ascii", "ignore")
    return ""
