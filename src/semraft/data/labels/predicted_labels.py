"""The label images that semraft writes, which state their classes so that they can be read back.

The palette identifies the common classes. Any other list is stored as JSON in the text chunk `classes`.
"""

import json
from contextlib import suppress
from pathlib import Path

from semraft.data.files import png
from semraft.data.files.pictures import write_palette
from semraft.ops.class_lists import COMMON_LIST, has_other_ids, palette_of
from semraft.sample import ClassList, DamagedFile, Labels
from semraft.sample.classes import parse_classes
from semraft.storage.records import read_bytes

_KEYWORD = b"classes\0"
_COMMON_PALETTE = palette_of(COMMON_LIST)[: len(COMMON_LIST)].tobytes()


def write_labels(path: Path, labels: Labels, classes: ClassList) -> None:
    """Write the ids of a list of classes as a palette image."""
    text = _KEYWORD + json.dumps(classes).encode() if has_other_ids(classes) else b""
    write_palette(path, labels, palette_of(classes or COMMON_LIST), text)


def stated_classes(path: Path) -> ClassList:
    """Return the classes of a label image that semraft wrote. The list is empty for any other file."""
    with suppress(DamagedFile, OSError, ValueError):
        chunks = png.split_png(path, read_bytes(path))
        if png.header_of(chunks).color_type != png.PALETTE:
            return ()
        for kind, body in chunks:
            if kind == b"tEXt" and body.startswith(_KEYWORD):
                return parse_classes(body.removeprefix(_KEYWORD))
        if dict(chunks).get(b"PLTE", b"").startswith(_COMMON_PALETTE):
            return COMMON_LIST
    return ()
