"""The lines of a folder's record, and the search for those of a few files among millions."""

import json
import os
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from itertools import takewhile
from pathlib import Path
from textwrap import wrap
from typing import Any, BinaryIO, Required, TypedDict

import msgspec

from semraft.storage.identity import Identity, Inputs
from semraft.storage.records import DamagedFile, parse_json, validate_schema

BLOCK_BYTES = 2**22


class WrittenFile(TypedDict, total=False):
    """A line of a folder's record. The releases before 0.20.0 wrote no checksum, inputs and revision."""

    file: Required[str]
    kind: str
    """What the file holds. It is missing for the folders of `predict` and `label`."""
    checksum: str
    """The `content_checksum` of the complete file. It is missing while the file is being written."""
    journal: str
    """For a table that grows, the file that holds its `checksum` and `before`."""
    before: str
    """The checksum before the table's latest rows, which it may still have after a kill."""
    identity: dict[str, Any]
    """Its `Identity`, apart from `frames`. A job states it only with its first pair."""
    frames: list[str]
    """The digests of the images or the video that it was made from."""
    place: str
    """The digest of their place."""
    sources: list[str]
    """Up to 0.21.0: for each input, the digest of its place, followed by those of its content."""
    revision: int
    """The revision of the method that has predicted it."""
    job: str
    pair: int
    problem: str
    """Why a video has failed. Such a line stands for no file."""
    labeled: tuple[str, str]
    """The request of `semraft label` that has written it."""


def describe_file(file: str, identity: Identity) -> WrittenFile:
    """Return the line of a result."""
    return {"file": file, "identity": json.loads(json.dumps(msgspec.to_builtins(identity)))}


def describe_frames(file: str, frames: Inputs, used: list[str] | None = None) -> WrittenFile:
    """Return the line of a result of one input's frames, or of those among them that it has `used`."""
    ((place, digests),) = frames.items()
    return {"file": file, "frames": used or digests, "place": place}


def identity_of(line: WrittenFile, of_job: Identity | None = None) -> Identity:
    """Return what has made a file. `of_job` replaces the line's own `identity`."""
    identity = of_job or validate_schema(Path(line["file"]), line.get("identity", {}), Identity)
    data = {source[:16]: wrap(source[16:], 16) for source in line.get("sources", [])}
    if line.get("frames"):  # Up to 0.21.0, only the key of the job had the place.
        data[line.get("place", line.get("job", "").partition("-")[0])] = line["frames"]
    return msgspec.structs.replace(identity, data=identity.data | data)


class LineFilter:
    """Selects the lines of the files whose names begin with one of `starts`, and the lines that hold `text`.

    The other lines are never parsed.
    """

    def __init__(self, starts: Collection[str], text: str = "") -> None:
        self._starts = {json.dumps(start)[1:-1].encode() for start in starts}
        self._lengths = {len(start) for start in self._starts}
        columns = zip(*self._starts, strict=False)
        shared = takewhile(lambda letters: len(set(letters)) == 1, columns)
        common = re.escape(bytes(letters[0] for letters in shared))
        self._names = re.compile(rb'\{"file": "(%s[^\n]*)' % common)
        self._text = re.compile(re.escape(text.encode())) if text else None

    def select(self, block: bytes) -> Iterator[bytes]:
        """Yield the wanted ones among whole lines. Up to 0.21.0, a line could follow a torn one directly."""
        named = self._names.finditer(block) if self._starts else ()
        spans = {hit.span() for hit in named if any(hit[1][:end] in self._starts for end in self._lengths)}
        for hit in self._text.finditer(block) if self._text else ():
            end = block.find(b"\n", hit.end())
            spans.add((block.rfind(b"\n", 0, hit.start()) + 1, end if end >= 0 else len(block)))
        for start, end in sorted(spans):
            yield block[max(block.rfind(b'{"file": "', start, end), start) : end]


def read_record(record: BinaryIO, wanted: LineFilter) -> Iterator[WrittenFile]:
    """Yield the wanted lines from a file's position on, and stop before a line that has no end yet."""
    path = Path(record.name)
    while block := record.read(BLOCK_BYTES) + record.readline():
        for text in wanted.select(block):
            with suppress(DamagedFile):  # The file of a torn line counts as the user's.
                yield validate_schema(path, parse_json(path, text), WrittenFile)
        if not block.endswith(b"\n"):
            record.seek(block.rfind(b"\n") + 1 - len(block), os.SEEK_CUR)
            return
