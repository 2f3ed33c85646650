"""Flow and masks in NumPy files (`.npy` and `.npz`), in the shapes that deep learning code saves."""

from collections.abc import Sequence
from pathlib import Path

import numpy as np
from jaxtyping import Bool, Float

from semraft.data.files.masks import read_mask
from semraft.sample import DamagedFile, FramePart
from semraft.storage.npz import ANY_SHAPE, npz_keys, read_npy, read_npz

ARRAY_SUFFIXES = (".npy", ".npz")
FLOW_KEYS = ("flow", "optical_flow", "flow_gt", "forward_flow")
"""Names of the flow in a `.npz` file that holds several arrays."""
MASK_KEYS = {
    "valid": ("valid", "valid_mask", "valid_flow_mask", "mask"),
    "invalid": ("invalid", "invalid_mask", "mask"),
    "occlusion": ("occlusion", "occlusions", "occluded", "occ", "occ_mask", "occlusion_mask", "mask"),
}
"""The names of each kind of mask in a `.npz` file that holds several arrays."""


def read_flow_array(path: Path) -> Float[np.ndarray, "H W 2"]:
    """Read flow of shape `(H, W, 2)` or `(2, H, W)`, with or without a batch axis of size 1."""
    stored = _read_array(path, FLOW_KEYS)
    array = stored[0] if stored.ndim == 4 and len(stored) == 1 else stored
    if array.dtype.kind != "f" or array.ndim != 3 or 2 not in (array.shape[0], array.shape[2]):
        raise DamagedFile(
            path, f"holds {stored.dtype}{stored.shape}, expected floats of shape (H, W, 2) or (2, H, W)"
        )
    return array if array.shape[2] == 2 else np.moveaxis(array, 0, 2)


def read_mask_file(path: Path, part: FramePart | None = None, role: str = "valid") -> Bool[np.ndarray, "H W"]:
    """Read a mask from a PNG, `.npy` or `.npz` file. It is True where the stored value is not zero.

    An array may have a batch axis and a channel axis of size 1. `role` selects the array of a `.npz` file.

    Raises:
        DamagedFile: If the file does not hold a mask, for example if it holds probabilities.
    """
    if path.suffix.lower() not in ARRAY_SUFFIXES:
        return read_mask(path, part)
    stored = _read_array(path, MASK_KEYS[role])
    array = stored if stored.ndim == 2 else stored.squeeze()
    if array.ndim != 2 or array.dtype.kind not in "buif":
        raise DamagedFile(path, f"holds {stored.dtype}{stored.shape}, expected a mask of shape (H, W)")
    if array.dtype.kind == "f" and (array != np.round(array)).any():
        raise DamagedFile(path, "holds fractions, but a mask has whole numbers: apply a threshold first")
    mask: Bool[np.ndarray, "H W"] = (array if part is None else part.of(path, array)) != 0
    return mask


def validity_key(path: Path) -> str | None:
    """Return the name of the validity mask that a `.npz` file holds beside its flow, or None."""
    keys = npz_keys(path) if path.suffix.lower() == ".npz" else []
    return _first_key(keys, MASK_KEYS["valid"]) if len(keys) > 1 else None


def _first_key(keys: Sequence[str], names: Sequence[str]) -> str | None:
    return next((key for name in names for key in keys if key.lower() == name), None)


def _read_array(path: Path, names: Sequence[str]) -> np.ndarray:
    """Read the only array of a file, or else the first array that has one of the names."""
    if path.suffix.lower() == ".npy":
        return read_npy(path)
    keys = npz_keys(path)
    key = keys[0] if len(keys) == 1 else _first_key(keys, names)
    if key is None:
        raise DamagedFile(path, f"has the arrays {sorted(keys)}, expected one named {' or '.join(names)}")
    return np.asarray(read_npz(path, {key: ("", ANY_SHAPE)})[key])
