"""The digests by which an output recognizes its inputs, so that it does not replace the result of others."""

import os
import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from semraft.runs.checkpoints import LAST
from semraft.runs.directory import CONFIG, ENVIRONMENT
from semraft.runs.find import find_compared_runs, is_built_in_name, is_run
from semraft.storage.atomic import is_device
from semraft.storage.hashes import digest_files, digest_name
from semraft.storage.paths import PathName, absolute_path
from semraft.storage.seals import read_seal
from semraft.storage.shipped import hugging_face

SOURCES = "sources"
"""The key under which a JSON file holds what a seal would, as one text."""
_DIGITS = 16


def claim_output(out: Path, inputs: Iterable[PathName]) -> list[str]:
    """Return the sources for the seal of an output that has passed `require_writable`.

    An input is the same if it has the same place, seen from the output, or the same content. It may thus
    change or move. Inputs may also be added or left out, but not exchanged.

    Args:
        out: The output file.
        inputs: Files, runs, folders or plain names.

    Raises:
        ValueError: The file is a result of other inputs.
    """
    if is_device(out):
        return []
    sources = [_identify(os.fspath(name), out) for name in inputs if name]
    earlier = _read_sources(out) if out.is_file() else []
    if not (_are_among(earlier, sources) or _are_among(sources, earlier)):
        raise ValueError(f"{out} is a result of another input: delete it, or choose another output name")
    return sources


def _read_sources(out: Path) -> list[str]:
    if (seal := read_seal(out)) is not None:
        return seal.sources
    entry = re.search(rb'"%s": "([0-9a-f ]*)"' % SOURCES.encode(), out.read_bytes())
    return entry[1].decode().split() if entry else []


def _are_among(sources: Sequence[str], others: Sequence[str]) -> bool:
    places, contents = {other[:_DIGITS] for other in others}, {other[_DIGITS:] for other in others}
    return all(source[:_DIGITS] in places or source[_DIGITS:] in contents for source in sources)


def _identify(name: str, out: Path) -> str:
    """Join the digests of an input's place and of its content."""
    if is_built_in_name(name) or not os.path.exists(name):
        return 2 * digest_name(name)[-_DIGITS:]
    path = absolute_path(Path(name))
    if path == path.parent.parent / LAST and is_run(path.parent.parent):
        path = path.parent.parent
    place = path
    with suppress(ValueError):  # Windows has no relative path to another drive.
        place = Path(os.path.relpath(path, absolute_path(out).parent))
    return digest_name(place.as_posix())[-_DIGITS:] + digest_files(_lasting_files(path))


def _lasting_files(path: Path) -> list[Path]:
    """Return files that tell an input from others, and that stay as they are while it grows."""
    if not path.is_dir():
        return [path]
    if weights := hugging_face.file_in(path):
        return [weights]
    with suppress(ValueError):
        run = find_compared_runs([path])[0]
        return [run / CONFIG, run / ENVIRONMENT]
    return sorted(filter(Path.is_file, path.rglob("[!.]*")))[:1]
