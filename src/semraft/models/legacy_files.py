"""Convert torch's file format from before version 1.6, which the RAFT authors' `raft-small.pth` has.

Newer versions of torch read that format only with a loader that can run code. The conversion unpickles
nothing, and torch's safe loader reads its result.
"""

import io
import pickletools
import zipfile
from typing import Any

MAGIC_NUMBER = 0x1950A86A20F9469CFC6C.to_bytes(10, "little")
"""The value of the first pickle in such a file."""
_HEADERS = 3
"""The magic number, the format's version and the system's description are separate pickles."""
_ELEMENT_BYTES = {
    f"torch {name}Storage": size
    for size, names in {
        1: "Bool Byte Char",
        2: "BFloat16 Half Short",
        4: "Float Int",
        8: "ComplexFloat Double Long",
        16: "ComplexDouble",
    }.items()
    for name in names.split()
}


def convert_to_zip(content: bytes) -> io.BytesIO:
    """Return a file of torch's old format in its present one.

    Raises:
        ValueError: The file is corrupt. It may also raise a LookupError or a TypeError.
    """
    file = io.BytesIO(content)
    for _ in range(_HEADERS):
        _read_operations(file)
    pickled, element_bytes = _convert_pickle(file)
    keys = [argument for _, argument, _ in _read_operations(file) if isinstance(argument, str)]
    converted = io.BytesIO()
    with zipfile.ZipFile(converted, "w") as archive:
        archive.writestr("archive/data.pkl", pickled)
        archive.writestr("archive/version", "3\n")
        for key in keys:
            size = element_bytes[key] * int.from_bytes(file.read(8), "little")
            if file.tell() + size > len(content):
                raise ValueError("it is truncated")
            archive.writestr(f"archive/data/{key}", file.read(size))
    converted.seek(0)
    return converted


def _read_operations(file: io.BytesIO) -> list[tuple[str, Any, Any]]:
    """Return the name, the argument and the position of each operation of the next pickle."""
    return [(code.name, argument, position) for code, argument, position in pickletools.genops(file)]


def _convert_pickle(file: io.BytesIO) -> tuple[bytes, dict[str, int]]:
    """Return the next pickle with today's references to storages, and the size of each storage's elements.

    An old reference is the tuple ("storage", type, key, device, length, None). Today's lacks the None.
    """
    start = file.tell()
    operations = _read_operations(file)
    pickled = bytearray(file.getvalue()[start : file.tell()])
    arguments: list[Any] = []
    positions: list[int] = []
    memo = {}
    element_bytes = {}
    removed_positions = []
    for name, argument, position in operations:
        if name.endswith("BINPUT"):
            memo[argument] = arguments[-1]
            continue
        if name == "BINPERSID" and arguments[-7] == "storage":
            storage_type, key = arguments[-6:-4]
            element_bytes[key] = _ELEMENT_BYTES[storage_type]
            removed_positions.append(positions[-2] - start)
        arguments.append(memo[argument] if name.endswith("BINGET") else argument)
        positions.append(position)
    for position in reversed(removed_positions):
        del pickled[position]
    return bytes(pickled), element_bytes
