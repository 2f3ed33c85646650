"""Recognize the outputs of the releases up to 0.20.0, which no record lists.

Most have a seal in a comment, such as `semraft report SOURCE checksum=0123456789abcdef`, whose checksum
covers all other bytes. The others have only their form, which cannot show that they are unchanged.
"""

import hashlib
import os
import re
from pathlib import Path
from typing import BinaryIO

from semraft.storage.checksums import content_checksum
from semraft.storage.output_record import WrittenFile

_HEAD_BYTES = 2**25
"""A seal that does not end its file lies within this many bytes. A long MP4 file starts with its index."""
_TAIL_BYTES = 2**14
_SEAL = re.compile(rb"semraft ([a-z]+) ((?:[0-9a-f]+ )*)checksum=([0-9a-f]{16})")
_FORMS = {
    "report": rb"<!DOCTYPE html>.{,40000}?<title>semraft: .*</html>\s*"
    rb"|split,variant,seeds,step,[\w,]*,warnings\n.*",
    "scores": rb'\{\n.*"sources": "(?P<sources>[0-9a-f ]*)"[\s}]*'
    rb"|split,id,scene,epe[\w,]*\r\n[^\n]*[\d,]\r\n.*",
}


def recognize_unrecorded(path: Path, kind: str) -> WrittenFile | None:
    """Return the line that a record would hold for a file with a seal, or with the form of this kind."""
    with path.open("rb") as file:
        for start in (max(file.seek(0, os.SEEK_END) - _TAIL_BYTES, 0), 0):
            file.seek(start)
            content = file.read(_HEAD_BYTES)
            if seal := _SEAL.search(content):
                is_intact = _compute_checksum(file, start + seal.start(3), start + seal.end(3)) == seal[3]
                return _convert_seal(path, seal[1].decode(), seal[2].decode().split(), is_intact)
    if kind in _FORMS and (form := re.fullmatch(_FORMS[kind], content, re.DOTALL)):
        sources = form.groupdict().get("sources") or b""
        return {"file": path.name, "kind": kind, "sources": sources.decode().split()}
    return None


def _convert_seal(path: Path, kind: str, sources: list[str], is_intact: bool) -> WrittenFile:
    line = WrittenFile(file=path.name, kind=kind, checksum=content_checksum(path) if is_intact else "")
    if kind == "overlay" and sources:
        return line | {"revision": int(sources[0]), "frames": sources[2:]}
    if kind == "camera" and sources and is_intact:  # It names only the first frames, which prove no input.
        return {"file": path.name, "kind": kind}
    return line | {"sources": sources}


def _compute_checksum(file: BinaryIO, start: int, end: int) -> bytes:
    """Hash a file without the bytes from `start` to `end`, which hold the checksum itself."""
    file.seek(0)
    total = hashlib.sha256(file.read(start))
    file.seek(end)
    while block := file.read(2**20):
        total.update(block)
    return total.hexdigest()[: end - start].encode()
