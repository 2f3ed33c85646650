"""Convert weights to another layout or file format, and verify that the flow does not change."""

import io
import json
import struct
from pathlib import Path

import cv2
import numpy as np
import safetensors.torch
import torch
from jaxtyping import Float32, UInt8
from torch import Tensor

from semraft.config.tensor_names import Layout
from semraft.evaluation.export.private_names import portable_history, portable_plugin, portable_tensors
from semraft.loading import load
from semraft.models.custom import CustomNetwork
from semraft.models.iterative import IterativeNetwork
from semraft.models.layouts import revert
from semraft.models.network import FlowNetwork, copy_network
from semraft.models.running.network import PairInput, run_batch
from semraft.models.trained_code import edits_of_network
from semraft.models.training_history import HISTORY, history_of
from semraft.models.weights import CHECKPOINT_VERSION, inference_settings
from semraft.ops.classes import CLASSES
from semraft.results.diagnosis.upsampling_checks import UNSCALED_MASK
from semraft.runs.schema import Stage
from semraft.storage.atomic import trial_path, write_bytes
from semraft.storage.identity import require_accepted
from semraft.storage.own_code import files_of
from semraft.system.notices import inform, option

ENDINGS = (".pt", ".pth", ".safetensors")
PARITY_PX = 1e-3
"""The largest allowed difference between the flow of a network and the flow of its converted copy."""


def remove_heads(*models: FlowNetwork) -> None:
    """Remove the heads of these networks in place, and report which were removed.

    Raises:
        ValueError: If the flow depends on a head.
    """
    heads = dict.fromkeys(head for model in models for head in model.heads)
    for model in models:
        if isinstance(model, IterativeNetwork | CustomNetwork):
            model.drop_heads()
    inform(f"dropped heads: {', '.join(heads) or 'none, because the weights have no heads'}")


def mix_weights(model: FlowNetwork, other: FlowNetwork, other_frac: float) -> FlowNetwork:
    """Interpolate between the weights of two networks with the same layers (Wortsman et al., CVPR 2022).

    Returns a copy of `model` whose weights are `(1 - other_frac) * model + other_frac * other`.
    """
    if not 0 <= other_frac <= 1:
        raise ValueError(f"{option('mix_frac')} is {other_frac}: expected a fraction from 0 to 1")
    state, others = model.state_dict(), other.state_dict()
    if model.arch != other.arch:
        raise ValueError(
            f"only weights of the same architecture can be mixed, but got "
            f"{model.architecture.title} and {other.architecture.title}"
        )
    if model.conditioning != other.conditioning:
        raise ValueError(
            f"weights with the conditioning {model.conditioning} and {other.conditioning} cannot be mixed"
        )
    if state.keys() != others.keys() or any(state[name].shape != others[name].shape for name in state):
        raise ValueError(
            f"weights with different heads cannot be mixed: pass {option('drop_heads')} to mix only the flow "
            "networks"
        )
    if model.class_names != other.class_names:
        raise ValueError(
            f"decoders can be mixed only if they have the same classes in the same order: pass "
            f"{option('drop_heads')} to mix only the flow networks"
        )
    model = copy_network(model)
    model.has_stale_mixtures = model.has_stale_mixtures or other.has_stale_mixtures
    model.untrained_heads = tuple(dict.fromkeys(model.untrained_heads + other.untrained_heads))
    model.load_state_dict(
        {
            name: torch.lerp(value, others[name], other_frac) if value.is_floating_point() else value
            for name, value in state.items()
        }
    )
    return model


def convert_weights(
    model: FlowNetwork, out: Path, layout: Layout, was_unscaled: bool = False
) -> tuple[float, str]:
    """Write the weights of a network in a layout, then load the file again and compare the flow.

    The extension of `out` selects the format: .pt or .pth for `torch.save`, or .safetensors.

    Args:
        was_unscaled: Whether the network's weights were enlarged to make up for a missing factor 0.25. The
            file records that, so that a run without the factor does not enlarge them again.

    Returns:
        The largest difference in pixels between the two flows on a synthetic pair, and a message about the
            settings that the file does not store. The message is empty if the file stores them all.

    Raises:
        ValueError: If the extension is unknown, the layout can't represent the network, or the flow is not
            finite. Nothing is written.
        RuntimeError: If the flows differ by more than `PARITY_PX`. Nothing is written.
    """
    if out.suffix not in ENDINGS:
        raise ValueError(f"{out}: the extension selects the format and must be one of {', '.join(ENDINGS)}")
    tensors = {
        name: value.clone(memory_format=torch.contiguous_format)
        for name, value in portable_tensors(in_layout(model, layout)).items()
    }
    if layout != "semraft" and (files := ", ".join(files_of(edits_of_network(model)))):
        require_accepted(f"the {layout} layout stands for the published network, but you have edited {files}")
    updates = model.validation_updates
    original_flow = _predict_made_pair(model, updates)
    if not np.isfinite(original_flow).all():
        raise ValueError(
            "the network's flow is NaN or infinite: the weights have diverged. Use an earlier checkpoint"
        )
    notes: dict[str, object] = {
        "semraft": CHECKPOINT_VERSION,
        "arch": model.arch,
        "edits": json.dumps(edits_of_network(model)),
        **inference_settings(model),
    }
    if model.predicts_mixtures:
        notes["flow_loss"] = model.flow_loss
    if model.plugin:
        plugins = [portable_plugin(model.plugin)]
        notes["plugins"] = json.dumps(plugins) if out.suffix == ".safetensors" else plugins
    if untrained := list(model.untrained_heads):
        notes["untrained_heads"] = json.dumps(untrained) if out.suffix == ".safetensors" else untrained
    stages = [Stage(weights="", altered=[UNSCALED_MASK])] if was_unscaled else []
    if history := portable_history([*stages, *history_of(model.source)]):
        notes[HISTORY] = history
    if out.suffix == ".safetensors":
        metadata = {name: str(note) for name, note in notes.items()} if layout == "semraft" else {}
        content = _with_sorted_header(safetensors.torch.save(tensors, metadata=metadata or None))
    else:
        packed = io.BytesIO()  # torch.save would hide a full disk behind an unrelated error.
        torch.save({**notes, "model": tensors} if layout == "semraft" else tensors, packed)
        content = packed.getvalue()
    with trial_path(out) as trial:
        write_bytes(trial, content)
        reloaded = load(trial)
        reloaded_flow = _predict_made_pair(reloaded, updates)
        difference_px = float(np.abs(original_flow - reloaded_flow).max())
        if not difference_px <= PARITY_PX:
            raise RuntimeError(f"{out} was not written, because its flow differs by {difference_px:.2g} px")
    lost = [option("num_updates", updates)] if reloaded.validation_updates != updates else []
    for name in ("precision", "start", "finish"):
        setting = getattr(model, f"validation_{name}")
        if setting != getattr(reloaded, f"validation_{name}"):
            lost.append(option(name, setting))
    notices = (
        [f"{out} does not store the validation settings of the weights: pass {' '.join(lost)}"]
        if lost
        else []
    )
    if reloaded.has_uncertainty and not model.has_uncertainty:
        notices.append(f"{out} does not record that its uncertainty is untrained: use only its flow")
    return difference_px, "; ".join(notices)


def _with_sorted_header(content: bytes) -> bytes:
    """Make a safetensors file repeatable. The library writes the metadata in a random order."""
    (length,) = struct.unpack_from("<Q", content)
    header = json.dumps(json.loads(content[8 : 8 + length]), sort_keys=True, separators=(",", ":")).encode()
    header += b" " * (-len(header) % 8)  # This keeps the tensors aligned.
    return struct.pack("<Q", len(header)) + header + content[8 + length :]


def _predict_made_pair(model: FlowNetwork, updates: int) -> Float32[np.ndarray, "2 H W"]:
    """Predict the flow of `made_pair`, with arbitrary labels for a network that is conditioned on them."""
    image1, image2 = made_pair()
    labels = image1[..., 0] % len(CLASSES)
    pair = PairInput(image1, image2, labels, labels)
    prediction = run_batch(model, [pair], updates, keep="last", start="zero", outputs=())
    return prediction.flow[0].float().cpu().numpy()


def in_layout(model: FlowNetwork, layout: Layout) -> dict[str, Tensor]:
    """Return the state dict of a network with the names that a layout uses.

    Raises:
        ValueError: If the layout has no names for the network's architecture, heads or conditioning.
    """
    state = model.state_dict()
    if layout == "semraft":
        return state
    parts = [f"the head {head}" for head in model.heads]
    parts += [] if model.conditioning == "none" else [f"label conditioning ({model.conditioning})"]
    if model.plugin or isinstance(model, CustomNetwork):
        parts.append(f"the custom network {model.arch}")
    elif layout not in model.architecture.layouts:
        parts.append(model.architecture.title)
    if parts:
        remedy = option("layout", "semraft")
        if len(parts) == len(model.heads):
            remedy += f" or {option('drop_heads')}"
        raise ValueError(f"the {layout} layout has no names for {' and '.join(parts)}: use {remedy}")
    prefix = model.architecture.layouts[layout].prefix
    return {prefix + name: value for name, value in revert(state, layout, model.arch).items()}


def made_pair(height: int = 128, width: int = 160) -> list[UInt8[np.ndarray, "H W 3"]]:
    """Create two frames of a blurred random texture that moves 3 px to the left and 2 px up."""
    noise = np.random.default_rng(0).integers(0, 256, (height + 8, width + 8, 3), np.uint8)
    texture = cv2.normalize(cv2.GaussianBlur(noise, (0, 0), 2), None, 0, 255, cv2.NORM_MINMAX)
    return [np.ascontiguousarray(texture[y : y + height, x : x + width]) for y, x in ((0, 0), (2, 3))]
