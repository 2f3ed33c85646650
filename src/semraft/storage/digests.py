"""Short hashes of values. Stored jobs are named by them, so their formula must not change."""

import hashlib
import os

import msgspec
import numpy as np


def digest(*values: object) -> str:
    """Return a short hash of plain values, dataclasses, paths and arrays."""
    return hashlib.sha256(msgspec.msgpack.encode(values, enc_hook=from_array)).hexdigest()[:16]


def from_array(value: object) -> object:
    """Convert what MessagePack does not have to what it has."""
    if isinstance(value, np.ndarray):
        return value.dtype.str, value.shape, value.tobytes()
    return value.item() if isinstance(value, np.generic) else os.fsencode(str(value))
