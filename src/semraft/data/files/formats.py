"""Readers and writers for flow files: .flo, .flo5, .pfm, .npz, .npy, and 16-bit PNG in two encodings.

Every reader raises FileNotFoundError for a missing file and DamagedFile for a file with unexpected content.
Invalid arguments raise ValueError.
"""

import io
import math
import re
import struct
from pathlib import Path
from typing import Any, Literal

import numpy as np
from jaxtyping import Float, Float32
from torch import Tensor

from semraft.data.files import png
from semraft.data.files.arrays import read_flow_array, read_mask_file, validity_key
from semraft.data.files.pictures import chosen, encode, stored_pixels
from semraft.ops.color import UNKNOWN_FLOW_PX
from semraft.sample import Choose, DamagedFile, Flow, FramePart, Mask
from semraft.sample import require_size as require_same_size
from semraft.storage.atomic import atomic_write, write_bytes
from semraft.storage.npz import npz_keys, read_npz, require_size
from semraft.storage.paths import user_path
from semraft.storage.records import read_bytes
from semraft.system.extras import how_to_get

Encoding = Literal["kitti", "virtual-kitti"]
"""The encodings of flow in a 16-bit PNG file."""
KUBRIC_FLOW = (
    "holds flow in Kubric's format, which semraft does not read: take min and max of forward_flow from each "
    "scene's data_ranges.json, compute u = min + (max - min) * green / 65535 and v likewise from red, and "
    "save each forward flow as a .npy array (H, W, 2)"
)

_VIPER = {"u": ("float", "H W"), "v": ("float", "H W")}
_PFM_HEADER = re.compile(rb"(PF|Pf)\s+(\d{1,9})\s+(\d{1,9})\s+(-?)[\d.]\S*\s")


def read_flow(
    path: Path | str, encoding: Encoding | None = None, part: FramePart | None = None, use_mask: bool = True
) -> tuple[Flow, Mask]:
    """Read flow and its validity mask from a .flo, .flo5, .pfm, .png, .npz or .npy file.

    The flow is in pixels, with u to the right and v down. Invalid flow is returned as 0, never as NaN. In a
    PNG file, a pixel is invalid if its third channel is 0. In the other formats, it is invalid if a component
    is not finite or exceeds 1e9.

    A NumPy array has the shape `(H, W, 2)` or `(2, H, W)`, optionally with a batch axis of size 1. A .npz
    file holds a single array, an array named `flow`, or the two arrays `u` and `v` as in VIPER.

    Args:
        path: The flow file.
        encoding: Required for PNG files, whose encodings look alike. `kitti` means u = (R - 32768) / 64, and
            `virtual-kitti` means u = (2 R / 65535 - 1) (W - 1). Likewise, v follows from G and H.
        part: The window to read, and the size that the flow must have. Default: the whole file.
        use_mask: Whether an array `valid` or `mask` in a .npz file marks the valid pixels.

    Raises:
        ValueError: If the suffix is unknown, a PNG file has no encoding, or h5py is needed but missing.
        DamagedFile: If the file is truncated, has a wrong header, or does not hold flow.

    Examples:
        >>> _ = semraft.write_flow("flow.png", np.full((4, 6, 2), 1.5, np.float32), encoding="kitti")
        >>> flow, valid = semraft.read_flow("flow.png", "kitti")
        >>> flow[0, 0].tolist(), bool(valid.all())
        ([1.5, 1.5], True)
    """
    path = user_path(path)
    valid: Mask | None = None
    match path.suffix.lower():
        case ".flo":
            flow = _part(path, _read_flo(path), part)
        case ".flo5":
            flow = read_flo5(path, chosen(path, part))
        case ".pfm":
            values = read_pfm(path)
            if values.ndim != 3:
                raise DamagedFile(path, "has one channel (Pf), but flow needs three (PF)")
            flow = _part(path, values[..., :2], part)
        case ".png":
            flow, valid = _read_flow_png(path, encoding, part)
        case ".npz" if _VIPER.keys() & npz_keys(path):
            arrays = read_npz(path, _VIPER)
            u, v = (_part(path, arrays[name], part) for name in _VIPER)
            flow = np.stack([u, v], axis=-1)
            valid = np.isfinite(u) & np.isfinite(v)
        case ".npy" | ".npz":
            flow = _part(path, read_flow_array(path), part)
        case _:
            raise ValueError(
                f"{path}: flow can be read from .flo, .flo5, .pfm, .png, .npz or .npy, not {path.suffix!r}"
            )
    if valid is None:
        valid = _largest_component(flow) <= UNKNOWN_FLOW_PX
    if use_mask and validity_key(path):
        mask = read_mask_file(path, part)
        require_same_size(path, mask.shape, valid.shape, "its flow")
        valid &= mask
    for component in (0, 1):  # Masked indexing of both components at once is ten times slower.
        np.copyto(flow[..., component], 0, where=~valid)
    return flow, valid


def write_flow(
    path: Path | str,
    flow: Float[np.ndarray, "H W C"] | Tensor,
    valid: Mask | Tensor | None = None,
    encoding: Encoding | None = None,
) -> int:
    """Write a flow, and return the number of pixels that were written as valid.

    The formats .flo, .flo5, .pfm and .npy store float32 exactly. A KITTI PNG is accurate to 1/128 px. A
    Virtual KITTI PNG is accurate to (W - 1) / 65535 px in u and (H - 1) / 65535 px in v. A VIPER .npz file
    stores float16, which is accurate to 1/8 px below 512 px.

    Flow that the format cannot represent is written as invalid, because clipping would falsify it. The limits
    are -512 to 511.984 px for KITTI, W - 1 and H - 1 for Virtual KITTI, and 65504 px for float16. Invalid
    pixels are marked with 1e10 in .flo, with a third channel of 0 in PNG files, and with NaN in the other
    formats.

    Args:
        path: The file to write, which is replaced if it exists. Its suffix selects the format.
        flow: The flow in pixels, with u to the right and v down, as an array (H, W, 2) or a tensor (2, H, W)
            or (1, 2, H, W).
        valid: The pixels whose flow is known. Default: all pixels with finite flow.
        encoding: `kitti` or `virtual-kitti`. Required for PNG files.

    Raises:
        ValueError: If a shape is wrong, the suffix is unknown, a PNG file has no encoding, h5py is needed
            but missing, or a valid pixel is not finite.

    Examples:
        >>> semraft.write_flow("flow.flo", np.zeros((4, 6, 2), np.float32))
        24
    """
    path = user_path(path)
    flow, valid = _check_flow(flow, valid)
    match suffix := path.suffix.lower():
        case ".flo" | ".flo5" | ".pfm" | ".npy":
            valid &= _largest_component(flow) <= UNKNOWN_FLOW_PX
            flow[~valid] = 1e10 if suffix == ".flo" else np.nan  # The array is a copy.
            if suffix == ".flo":
                size = struct.pack("<ii", *reversed(valid.shape))
                write_bytes(path, b"".join([b"PIEH", size, np.ascontiguousarray(flow, "<f4").data]))
            elif suffix == ".npy":
                with atomic_write(path) as stream:
                    np.save(stream, flow)
            elif suffix == ".pfm":
                values = np.flipud(np.dstack([flow, np.zeros(valid.shape)])).astype("<f4")
                write_bytes(path, b"PF\n%d %d\n-1.0\n" % valid.shape[::-1] + values.tobytes())
            else:
                memory = io.BytesIO()
                with hdf5().File(memory, "w") as file:
                    file.create_dataset("flow", data=flow, compression="gzip")
                write_bytes(path, memory.getvalue())
        case ".png":
            scale, offset = _png_scale(path, encoding, *valid.shape)
            if not scale.all():
                raise ValueError(f"{path}: Virtual KITTI's encoding needs at least 2x2 pixels")
            # NumPy is several times as fast on separate planes as on a last axis of length 2.
            u, v = (np.rint((flow[..., axis].astype(float) - offset[axis]) / scale[axis]) for axis in (0, 1))
            valid &= (u >= 0) & (u <= 65535) & (v >= 0) & (v <= 65535)
            u[~valid] = v[~valid] = 32768  # Real KITTI files hold this at invalid pixels.
            flag = valid * np.uint16(1 if encoding == "kitti" else 65535)
            write_bytes(path, encode(".png", np.dstack([flag, v.astype(np.uint16), u.astype(np.uint16)])))
        case ".npz":
            valid &= _largest_component(flow) <= np.finfo(np.float16).max
            half = np.where(valid[..., None], flow, np.float32(np.nan)).astype(np.float16)
            with atomic_write(path) as file:
                np.savez_compressed(file, u=half[..., 0], v=half[..., 1])
        case _:
            raise ValueError(
                f"{path}: flow can be written as .flo, .flo5, .pfm, .png, .npz or .npy, not {path.suffix!r}"
            )
    return int(valid.sum())


def read_pfm(path: Path | str) -> Float32[np.ndarray, "H W ..."]:
    """Read a portable float map of shape `(H, W)` or `(H, W, 3)`, with the top row first.

    Values are returned as stored. Of the scale in the header, only the sign is used: negative means little
    endian. The file stores the bottom row first.
    """
    path = Path(path)
    data = read_bytes(path)
    header = _PFM_HEADER.match(data)
    if header is None:
        raise DamagedFile(path, f"starts with {data[:16]!r}, which is not a .pfm header")
    width, height = int(header[2]), int(header[3])
    shape = (height, width, 3) if header[1] == b"PF" else (height, width)
    _check_size(path, width, height, len(data), header.end() + 4 * math.prod(shape))
    values = np.frombuffer(data, "<f4" if header[4] else ">f4", offset=header.end())
    return np.flipud(values.reshape(shape)).astype(np.float32)


def _read_flo(path: Path) -> Flow:
    data = read_bytes(path)
    if data[:4] != b"PIEH" or len(data) < 12:
        raise DamagedFile(
            path, f"starts with {data[:12]!r}, but a .flo file starts with b'PIEH' and its size"
        )
    width, height = struct.unpack("<ii", data[4:12])
    _check_size(path, width, height, len(data), 12 + 8 * width * height)
    return np.frombuffer(data, "<f4", offset=12).reshape(height, width, 2)


def hdf5() -> Any:
    """Import and return h5py, which reads and writes .flo5 files."""
    try:
        import h5py
    except ImportError as error:
        raise ValueError(f"Spring's .flo5 files need h5py: {how_to_get('h5py', 'spring')}") from error
    return h5py


def read_flo5(path: Path, choose: Choose) -> Float32[np.ndarray, "h w 2"]:
    """Read the window that `choose` selects from the dataset `flow` of an HDF5 file. Unknown flow is NaN.

    Only the blocks that overlap the window are decompressed.
    """
    h5py = hdf5()
    if path.stat().st_size == 0:
        raise DamagedFile(path, "is empty (0 bytes)")
    try:
        with h5py.File(path, "r") as file:
            stored = file.get("flow")
            if not isinstance(stored, h5py.Dataset) or stored.shape[2:] != (2,) or stored.dtype.kind != "f":
                raise DamagedFile(path, "has no float dataset `flow` of shape (H, W, 2)")
            require_size(path, *stored.shape[:2])
            top, left, height, width = choose(stored.shape[:2])
            part = stored[top : top + height, left : left + width]
    except OSError as error:
        if error.errno is not None:  # An OS error, such as a missing file.
            raise
        raise DamagedFile(path, f"cannot be read as HDF5: {error}") from error
    return np.asarray(part, np.float32)


def is_kubric_flow(path: Path, samples: np.ndarray) -> bool:
    """Return whether the samples (H, W, C) of a PNG file are flow that the simulator Kubric has written."""
    if "flow" not in path.name or samples.dtype != np.uint16 or samples.shape[2] != 3:
        return False
    return not samples[..., 2].any() and path.with_name("data_ranges.json").exists()


def _read_flow_png(path: Path, encoding: Encoding | None, part: FramePart | None) -> tuple[Flow, Mask]:
    data = read_bytes(path)
    chunks = png.split_png(path, data)
    header = png.header_of(chunks)
    if (header.depth, header.color_type) != (16, png.RGB):
        raise DamagedFile(path, f"expected flow in 16-bit RGB, got {header.kind}")
    scale, offset = _png_scale(path, encoding, *header.size)
    raw = stored_pixels(path, chunks, chosen(path, part))
    if is_kubric_flow(path, raw):
        raise DamagedFile(path, KUBRIC_FLOW)
    if encoding == "kitti" and (largest := int(raw[..., 2].max())) > 1:
        reason = f"its third channel holds {largest}, but KITTI uses 0 (invalid) or 1 (valid)"
        raise DamagedFile(path, f"{reason}: check the encoding and the channel order")
    flow = np.empty((*raw.shape[:2], 2), np.float32)
    for component in range(2):
        flow[..., component] = raw[..., component] * scale[component] + offset[component]
    return flow, raw[..., 2] != 0


def _part(
    path: Path, values: Float[np.ndarray, "H W *channels"], part: FramePart | None
) -> Float32[np.ndarray, "h w *channels"]:
    with np.errstate(over="ignore"):  # Values beyond float32 become infinite, and thus invalid.
        return (values if part is None else part.of(path, values)).astype(np.float32)


def _png_scale(
    path: Path, encoding: Encoding | None, height: int, width: int
) -> tuple[Float[np.ndarray, " 2"], Float[np.ndarray, " 2"]]:
    """Return the scale and the offset of a PNG encoding, such that (u, v) = raw * scale + offset."""
    if encoding == "kitti":
        return np.full(2, 1 / 64), np.full(2, -512.0)
    if encoding != "virtual-kitti":
        raise ValueError(f'{path}: a PNG file needs encoding="kitti" or "virtual-kitti", got {encoding!r}')
    extent_px = np.array([width - 1.0, height - 1.0])
    return 2 * extent_px / 65535, -extent_px


def _largest_component(flow: Float[np.ndarray, "H W 2"]) -> Float[np.ndarray, "H W"]:
    """Return max(|u|, |v|) per pixel. The result is NaN if either component is NaN."""
    largest: Float[np.ndarray, "H W"] = np.maximum(np.abs(flow[..., 0]), np.abs(flow[..., 1]))
    return largest


def _check_flow(flow: np.ndarray | Tensor, valid: np.ndarray | Tensor | None) -> tuple[Flow, Mask]:
    if isinstance(flow, Tensor):
        if flow.shape[:-2] not in ((2,), (1, 2)):
            raise ValueError(f"flow: shape {tuple(flow.shape)}, expected the tensor (2, H, W) of one pair")
        flow = flow.detach().float().cpu().reshape(flow.shape[-3:]).permute(1, 2, 0).numpy()
    if isinstance(valid, Tensor):
        valid = ((valid.squeeze(0) if valid.ndim == 3 else valid).float() >= 0.5).cpu().numpy()
    arrays: dict[str, object] = {"flow": flow} if valid is None else {"flow": flow, "valid": valid}
    for name, array in arrays.items():
        if not isinstance(array, np.ndarray):
            raise ValueError(f"{name}: expected a NumPy array or a tensor, got {type(array).__name__}")
    if flow.ndim != 3 or flow.shape[2] != 2 or flow.size == 0:
        raise ValueError(f"flow: shape {flow.shape}, expected (H, W, 2)")
    finite = np.isfinite(flow[..., 0]) & np.isfinite(flow[..., 1])
    if valid is None:
        return flow.astype(np.float32), finite
    if valid.shape != finite.shape or valid.dtype != np.bool_:
        raise ValueError(f"valid: {valid.dtype}{valid.shape}, expected bool{finite.shape} as flow")
    if (valid & ~finite).any():
        raise ValueError(f"flow: NaN or Inf in {(valid & ~finite).sum()} pixels that are marked as valid")
    return flow.astype(np.float32), valid.copy()


def _check_size(path: Path, width: int, height: int, size: int, expected: int) -> None:
    require_size(path, height, width)
    if size != expected:
        raise DamagedFile(path, f"declares {width}x{height}, which needs {expected} bytes, but has {size}")
