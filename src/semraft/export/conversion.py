"""Weights in another layout or file format, read back and compared."""

import copy
import io
import json
from pathlib import Path

import cv2
import numpy as np
import safetensors.torch
import torch
from jaxtyping import UInt8
from torch import Tensor

from semraft.inference.api import load, predict
from semraft.models.custom import CustomNetwork
from semraft.models.network import FlowNetwork
from semraft.models.weights import CHECKPOINT_VERSION, Layout, revert
from semraft.storage.atomic import write_bytes

ENDINGS = (".pt", ".pth", ".safetensors")
PARITY_PX = 1e-3
"""Largest difference of flow, anywhere, between a network and its copy."""


def mix_weights(model: FlowNetwork, other: FlowNetwork, other_frac: float) -> FlowNetwork:
    """A network with the mean of two networks' weights, each with its share (Wortsman et al., CVPR 2022).

    Refuses networks that differ in architecture or heads, and a share that is not within 0 and 1.
    """
    if not 0 <= other_frac <= 1:
        raise ValueError(f"the share of the other weights is {other_frac}: give 0 to 1 (--mix-frac)")
    state, others = model.state_dict(), other.state_dict()
    if model.arch != other.arch or state.keys() != others.keys():
        raise ValueError(
            f"only weights of one architecture can be mixed: these are of RAFT {model.arch} and {other.arch}"
            f"{', with other heads' if model.arch == other.arch else ''}"
        )
    model = copy.deepcopy(model)
    model.load_state_dict(
        {
            name: torch.lerp(value, others[name], other_frac) if value.is_floating_point() else value
            for name, value in state.items()
        }
    )
    return model


def convert_weights(model: FlowNetwork, out: Path, layout: Layout) -> tuple[float, str]:
    """Writes a network in a layout, by the file's ending with torch or as .safetensors, and reads it back.

    Returns:
        The largest difference between the flow of the network and that of the file on a made pair, in pixels;
        and a sentence on properties that the file does not keep, empty if there are none.

    Raises:
        ValueError: Another ending, a network with parts that the layout has no names for, or one whose flow
            is not finite: nothing is written.
        RuntimeError: The flow of the file differs by more than PARITY_PX; the file is removed.
    """
    if out.suffix not in ENDINGS:
        raise ValueError(f"{out}: the ending says what to write, one of {', '.join(ENDINGS)}")
    tensors = {name: value.clone() for name, value in in_layout(model, layout).items()}
    image1, image2 = made_pair()
    updates = model.validation_updates
    own = predict(model, image1, image2, updates, "float32", start="zero", finish="none")
    if not np.isfinite(own).all():
        raise ValueError(
            "the network's flow is NaN or infinite: these weights have diverged, take earlier ones"
        )
    notes: dict[str, object] = {
        "semraft": CHECKPOINT_VERSION,
        "arch": model.arch,
        "validation_updates": model.validation_updates,
        "precision": model.validation_precision,
        "start": model.validation_start,
        "finish": model.validation_finish,
    }
    if isinstance(model, CustomNetwork) and model.plugin:
        notes["plugins"] = json.dumps([model.plugin]) if out.suffix == ".safetensors" else [model.plugin]
    if out.suffix == ".safetensors":
        metadata = {name: str(note) for name, note in notes.items()} if layout == "semraft" else None
        write_bytes(out, safetensors.torch.save(tensors, metadata=metadata))
    else:
        packed = io.BytesIO()  # torch turns the error of a full disk into one that does not name it.
        torch.save({**notes, "model": tensors} if layout == "semraft" else tensors, packed)
        write_bytes(out, packed.getvalue())
    written = load(out)
    found = predict(written, image1, image2, updates, "float32", start="zero", finish="none")
    difference_px = float(np.abs(own - found).max())
    if not difference_px <= PARITY_PX:
        out.unlink()
        raise RuntimeError(f"{out}: its flow differs by {difference_px:.2g} px, so it was removed")
    lost = [f"{updates} refinements: give that number"] if written.validation_updates != updates else []
    for name in ("precision", "start", "finish"):
        setting = getattr(model, f"validation_{name}")
        if setting != getattr(written, f"validation_{name}"):
            lost.append(f"--{name} {setting}")
    told = f"{out} does not keep that the weights were validated with {', and with '.join(lost)}"
    return difference_px, told if lost else ""


def in_layout(model: FlowNetwork, layout: Layout) -> dict[str, Tensor]:
    """The tensors of a network by the names of a layout, as its own code writes them.

    Refuses an architecture, a head or a conditioning that only semraft has.
    """
    state = model.state_dict()
    if layout == "semraft":
        return state
    parts = [f"the head {head}" for head in model.heads]
    parts += [] if model.conditioning == "none" else [f"conditioning on classes of {model.conditioning}"]
    parts += ["RAFT tiny"] if model.arch == "tiny" else []
    parts += [f"the custom network {model.arch}"] if isinstance(model, CustomNetwork) else []
    if parts:
        raise ValueError(f"the {layout} layout has no names for {' and '.join(parts)}: take --layout semraft")
    # RAFT's own files are saved from a data-parallel wrapper, and its code loads no others.
    prefix = "module." if layout == "princeton" else ""
    return {prefix + name: value for name, value in revert(state, layout, model.arch).items()}


def made_pair() -> list[UInt8[np.ndarray, "128 160 3"]]:
    """Two frames of a blurred random texture that moves 3 px to the left and 2 px up."""
    noise = np.random.default_rng(0).integers(0, 256, (136, 168, 3), np.uint8)
    texture = cv2.normalize(cv2.GaussianBlur(noise, (0, 0), 2), None, 0, 255, cv2.NORM_MINMAX)  # type: ignore[call-overload]
    return [np.ascontiguousarray(texture[y : y + 128, x : x + 160]) for y, x in ((0, 0), (2, 3))]


# Names of release 0.1.0.
mixed = mix_weights
