"""Describe a value in JSON, so that what one release has pickled can be compared with what another reads."""

from collections.abc import Mapping
from dataclasses import fields, is_dataclass
from pathlib import PurePath
from zlib import crc32

import numpy as np
import torch

DROPPED = {"has_native_strata", "ignores_orientation", "superseded_by"}
"""The fields that only served the rules of earlier releases, and that a pickle may lose."""


def outline(value):
    """Return the content of a value. Records become dicts of their fields, and arrays become checksums."""
    if is_dataclass(value):
        return {field.name: outline(getattr(value, field.name)) for field in fields(value)}
    if hasattr(value, "_asdict"):
        return outline(value._asdict())
    if isinstance(value, Mapping):
        return {str(outline(key)): outline(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [outline(item) for item in value]
    if isinstance(value, set | frozenset):
        return sorted(map(str, value))
    if isinstance(value, torch.Tensor):
        return outline(value.detach().numpy())
    if isinstance(value, np.ndarray):
        return f"{value.dtype} {value.shape} {crc32(value.tobytes())}"
    if isinstance(value, PurePath):
        return value.as_posix()
    if isinstance(value, torch.nn.Module):
        return outline(value.state_dict())
    if callable(value):
        return "a function"
    if hasattr(value, "__next__"):
        return "an iterator"
    return str(value)


def differences(stored, read, place=""):
    """List what `read` has lost or changed of the outline `stored`. It may have further fields."""
    stored = {key: stored[key] for key in stored.keys() - DROPPED} if isinstance(stored, dict) else stored
    if isinstance(stored, list) and isinstance(read, list) and len(stored) == len(read):
        stored, read = dict(enumerate(stored)), dict(enumerate(read))
    if not (isinstance(stored, dict) and isinstance(read, dict)):
        return [] if stored == read else [f"{place}: {stored} became {read}"]
    return [line for key in stored for line in differences(stored[key], read.get(key), f"{place}.{key}")]


def sample_means(sample):
    """Return a weighted mean of each array of a sample. Unlike a checksum, it tolerates another decoder."""
    arrays = {field.name: getattr(sample, field.name) for field in fields(sample)}
    return {
        name: float(np.average(array.ravel(), weights=np.arange(array.size) + 1))
        for name, array in arrays.items()
        if isinstance(array, np.ndarray)
    }


def made_up_images():
    """Return two images of 64 x 72 pixels that are the same with every version of NumPy."""
    return np.random.RandomState(0).randint(0, 256, (2, 64, 72, 3)).astype(np.uint8)


def flow_grid(flow):
    """Return the values of a flow (H, W, 2) at a few pixels."""
    return flow[3::19, 2::21].ravel().tolist()
