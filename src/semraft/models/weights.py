"""Creation of networks with random weights, or from semraft, RAFT or torchvision checkpoints.

Loading is strict. The public layouts differ from semraft's only in their tensor names, which map one to one.
Heads and class conditioning exist only in semraft's layout and are recognized by their tensors, which must be
complete. A semraft checkpoint is a dict with the keys `semraft` (the format version), `arch` and `model` (the
state dict), and the entries that training adds.
"""

import functools
import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any, Literal, NamedTuple, Required, TypedDict, TypeVar

import msgspec
import torch
from torch import Tensor

from semraft.config import Conditioning, Head, ModelConfig, Precision
from semraft.models.backbone import Backbone, load_backbone
from semraft.models.conditioning import conditioning_of
from semraft.models.custom import CUSTOM_ARCHITECTURES
from semraft.models.custom_weights import build_custom, load_custom, reject_raft_options
from semraft.models.heads import INTEGER_TENSORS, backbone_of, given_by, heads_of
from semraft.models.network import FlowNetwork
from semraft.models.raft import ARCHITECTURES, RAFT
from semraft.models.state_dicts import shorten, unwrap_state_dict
from semraft.models.tensor_files import read_tensors
from semraft.notices import option
from semraft.runs.find import resolve_checkpoint
from semraft.shipped import card, is_shipped, weights_file
from semraft.storage.records import DamagedFile, validate_schema
from semraft.storage.user_code import PluginError, PluginRecord
from semraft.storage.versions import FORMAT_VERSIONS, check_format_version

CHECKPOINT_VERSION = FORMAT_VERSIONS["checkpoint"]
"""The format version of a checkpoint. It is stored under the key `semraft`, which identifies the file."""


class Checkpoint(TypedDict, total=False):
    """The entries of a semraft checkpoint that are needed to build its network."""

    semraft: Required[int]
    arch: Required[str]
    model: Required[dict[str, Tensor]]
    validation_updates: Annotated[int, msgspec.Meta(ge=1)]
    precision: Precision
    start: Literal["zero", "coarse"]
    plugins: list[PluginRecord]
    untrained_heads: list[Head]


C = TypeVar("C")


class Extras(NamedTuple):
    """The optional components that a network adds to RAFT: heads and class conditioning."""

    heads: tuple[Head, ...] = ()
    conditioning: Conditioning = "none"
    backbone: str = ""
    """The description of the decoder's backbone (see `Backbone`)."""


PLAIN = Extras()

Layout = Literal["semraft", "princeton", "torchvision"]

RENAMES = (
    # semraft, princeton, torchvision.
    ("feature_encoder.", "fnet.", "feature_encoder."),
    ("context_encoder.", "cnet.", "context_encoder."),
    ("stem.", "conv1.", "convnormrelu.0."),
    ("stem_norm.", "norm1.", "convnormrelu.1."),
    ("stages.0.", "layer1.", "layer1."),
    ("stages.1.", "layer2.", "layer2."),
    ("stages.2.", "layer3.", "layer3."),
    (".conv1.", ".conv1.", ".convnormrelu1.0."),
    (".conv2.", ".conv2.", ".convnormrelu2.0."),
    (".conv3.", ".conv3.", ".convnormrelu3.0."),
    (".norm1.", ".norm1.", ".convnormrelu1.1."),
    (".norm2.", ".norm2.", ".convnormrelu2.1."),
    ("shortcut.", "downsample.", "downsample."),
    ("project.", "conv2.", "conv."),
    ("motion_encoder.correlation.0.", "encoder.convc1.", "motion_encoder.convcorr1.0."),
    ("motion_encoder.correlation.2.", "encoder.convc2.", "motion_encoder.convcorr2.0."),
    ("motion_encoder.flow.0.", "encoder.convf1.", "motion_encoder.convflow1.0."),
    ("motion_encoder.flow.2.", "encoder.convf2.", "motion_encoder.convflow2.0."),
    ("motion_encoder.merge.", "encoder.conv.", "motion_encoder.conv.0."),
    ("recurrent_units.0.update_gate.", "gru.convz1.", "recurrent_block.convgru1.convz."),
    ("recurrent_units.0.reset_gate.", "gru.convr1.", "recurrent_block.convgru1.convr."),
    ("recurrent_units.0.candidate.", "gru.convq1.", "recurrent_block.convgru1.convq."),
    ("recurrent_units.1.update_gate.", "gru.convz2.", "recurrent_block.convgru2.convz."),
    ("recurrent_units.1.reset_gate.", "gru.convr2.", "recurrent_block.convgru2.convr."),
    ("recurrent_units.1.candidate.", "gru.convq2.", "recurrent_block.convgru2.convq."),
    ("flow_head.0.", "flow_head.conv1.", "flow_head.conv1."),
    ("flow_head.2.", "flow_head.conv2.", "flow_head.conv2."),
    ("mask_head.layers.0.", "update_block.mask.0.", "mask_predictor.convrelu.0."),
    ("mask_head.layers.2.", "update_block.mask.2.", "mask_predictor.conv."),
)
"""Fragments of semraft's tensor names and their equivalents in the public layouts, replaced in this order."""

CANDIDATES: tuple[tuple[Layout, str], ...] = (
    *(("semraft", arch) for arch in ARCHITECTURES),
    ("princeton", "large"),
    ("princeton", "small"),
    ("torchvision", "large"),
    ("torchvision", "small"),
)


def settle_batch_norm(config: ModelConfig) -> ModelConfig:
    """Resolve `batch_norm="auto"`: statistics are frozen with given weights or a frozen context."""
    is_frozen = config.weights or config.is_frozen("context")
    resolved: Literal["train", "freeze"] = "freeze" if is_frozen else "train"
    return replace(config, batch_norm=resolved) if config.batch_norm == "auto" else config


def resolve_arch(config: ModelConfig) -> ModelConfig:
    """Replace `arch="auto"` with the architecture of the configuration's weights.

    A run with frozen flow also keeps their head of another kind than it trains.
    """
    if config.arch != "auto":
        return config
    model = load_model(config.weights)
    if config.has_frozen_flow:
        others = [head for head in model.heads if not given_by([head]) & given_by(config.heads)]
        config = replace(config, heads=(*config.heads, *others))
    return replace(config, arch=model.arch)


def build_model(config: ModelConfig, seed: int) -> FlowNetwork:
    """Build the network that a run starts from, with the given weights or random ones determined by `seed`.

    Raises:
        ValueError: The weights have another architecture, do not match it exactly, or have a head or
            conditioning that the configuration does not list.
    """
    if config.weights:
        model = load_model(config.weights, arch=None if config.arch == "auto" else config.arch)
        if config.has_frozen_flow:
            model.initial_settings = inference_settings(model)
        # Every run is validated with RAFT's protocol, regardless of its initial weights.
        model.validation_start, model.validation_finish = "zero", "none"
        if unnamed := [head for head in model.heads if head not in config.heads]:
            raise ValueError(
                f"{config.weights} has the head {' and '.join(unnamed)}, which {option('model.heads')} "
                f"({' '.join(config.heads) or 'empty'}) does not list: add it, or remove it from the weights "
                "with `semraft convert --drop-heads`"
            )
        if model.conditioning not in ("none", config.conditioning):
            raise ValueError(
                f"{config.weights} is conditioned on labels ({model.conditioning}): pass "
                f"{option('model.conditioning', model.conditioning)}, or use other weights"
            )
    else:
        with torch.random.fork_rng(devices=[]):
            torch.manual_seed(seed)
            model = (
                ARCHITECTURES[config.arch]() if config.arch in ARCHITECTURES else build_custom(config.arch)
            )
    if isinstance(model, RAFT):
        # Heads are made last, so that one seed gives networks with and without heads the same other weights.
        model.untrained_heads += tuple(head for head in config.heads if head not in model.heads)
        model.add_heads(config.heads, seed, _new_backbone(model, config)).condition_on(config.conditioning)
        model.correlation, model.recompute = config.correlation, config.recompute
        model.feature_encoder.requires_grad_("features" not in config.freeze)
        model.context_encoder.requires_grad_("context" not in config.freeze)
        if config.has_frozen_flow:
            model.requires_grad_(False).train_heads(given_by(config.heads))
    else:
        reject_raft_options(config)
    return model.freeze_batch_norm() if settle_batch_norm(config).batch_norm == "freeze" else model


def _new_backbone(model: RAFT, config: ModelConfig) -> Backbone | None:
    """Load the backbone for a new decoder. An existing decoder keeps the inputs that it was trained with."""
    if not config.backbone:
        return None
    if model.decoder is None:
        return load_backbone(config.backbone)
    if model.backbone is None or model.backbone.name != config.backbone:
        raise ValueError(
            f"the decoder of {config.weights} was not built with {option('model.backbone', config.backbone)}"
            ": to train a new decoder, remove it with `semraft convert --drop-heads`"
        )
    return None


def inference_settings(model: FlowNetwork) -> dict[str, Any]:
    """Return the entries of a checkpoint that determine how its network runs by default."""
    settings: dict[str, Any] = {
        "precision": model.validation_precision,
        "start": model.validation_start,
        "finish": model.validation_finish,
    }
    if model.has_validation_updates:
        settings["validation_updates"] = model.validation_updates
    return settings


def load_model(source: Path | str | Mapping[str, Any], arch: str | None = None) -> FlowNetwork:
    """Load a network from weights, in training mode.

    Args:
        source: A name that `semraft weights` lists ("" is the default), a file, the content of a file, or a
            run folder for its last checkpoint.
        arch: If given, the architecture that the weights must have.

    Raises:
        DamagedFile: See `load_state`.
        ValueError: See `load_state`. Also raised if the weights do not match `arch` or are not finite.
        OSError: Public weights cannot be downloaded.
    """
    file = resolve_checkpoint(weights_file(str(source))) if isinstance(source, str | Path) else None
    tensors = source if file is None else read_tensors(file)
    try:
        model = _model_of(tensors, arch)
    except PluginError as error:
        raise PluginError(str(error) if file is None else f"{file}: {error}") from error
    except ValueError as error:
        if file is None:
            raise
        raise DamagedFile(file, str(error)) from error
    if arch not in (None, model.arch):
        whose = "the weights" if file is None else file.name
        raise ValueError(
            f"{whose}: the architecture is {model.arch}, but {arch} was requested; omit the architecture "
            "to read it from the weights"
        )
    model.source = "a state dict" if file is None else str(source or file.stem)
    if file is not None and is_shipped(file):  # The public layout cannot store these.
        validated = card(file.stem)
        model.validation_updates, model.validation_start = validated["refinements"], validated["start"]
        model.validation_finish, model.has_validation_updates = validated["finish"], True
    return model


def _model_of(tensors: Any, arch: str | None) -> FlowNetwork:
    model: FlowNetwork
    is_checkpoint = isinstance(tensors, Mapping) and "semraft" in tensors
    checkpoint = checked_checkpoint("the checkpoint", tensors, Checkpoint) if is_checkpoint else None
    if checkpoint is not None and checkpoint["arch"] not in ARCHITECTURES:
        model = load_custom(checkpoint["arch"], checkpoint["model"], checkpoint.get("plugins", []))
    elif checkpoint is None and arch and arch in CUSTOM_ARCHITECTURES and isinstance(tensors, Mapping):
        model = load_custom(arch, tensors)
    else:
        try:
            found, state = load_state(tensors)
        except ValueError as error:
            if checkpoint is not None or not CUSTOM_ARCHITECTURES:
                raise
            names = " or ".join(CUSTOM_ARCHITECTURES)
            raise ValueError(
                f"{error}; for a plugin's network, also name the architecture ({names})"
            ) from error
        if broken := [name for name, tensor in state.items() if not tensor.isfinite().all()]:
            raise ValueError(f"the weights hold NaN or Inf, in {shorten(broken)}: use an earlier checkpoint")
        model = build_empty_model(found, extras_of(state))
        model.load_state_dict(state)
    if "semraft" in tensors:  # In third-party checkpoints, these keys may mean something else.
        model.validation_updates = tensors.get("validation_updates", model.validation_updates)
        model.has_validation_updates = "validation_updates" in tensors
        model.validation_precision = tensors.get("precision", model.validation_precision)
        model.untrained_heads = tuple(tensors.get("untrained_heads", ()))
        model.validation_start = tensors.get("start", "zero")
        model.validation_finish = tensors["finish"] if tensors.get("finish") in ("fused", "rigid") else "none"
    return model


def build_empty_model(arch: str, extras: Extras) -> RAFT:
    """Build a network with the given optional parts, ready for its weights to be loaded."""
    backbone = Backbone(extras.backbone) if extras.backbone else None
    return ARCHITECTURES[arch]().add_heads(extras.heads, 0, backbone).condition_on(extras.conditioning)


def extras_of(state: Mapping[str, Any]) -> Extras:
    """Determine the optional parts of a network from its state dict in semraft's layout."""
    return Extras(heads_of(state), conditioning_of(state), backbone_of(state))


def load_state(source: Path | str | Mapping[str, Any]) -> tuple[str, dict[str, Tensor]]:
    """Read a file, a checkpoint or a state dict in any layout.

    Returns:
        The architecture, and the state dict in semraft's layout.

    Raises:
        DamagedFile: The file cannot be read, or it holds more than tensors and plain values.
        ValueError: Tensors are missing, unexpected or of the wrong shape. The message lists them.
    """
    if isinstance(source, str | Path):
        source = read_tensors(source)
    if not isinstance(source, Mapping):
        raise ValueError(f"expected a dictionary of tensors, got {type(source).__name__}")
    if "semraft" not in source:
        return convert(unwrap_state_dict(source))
    checkpoint = checked_checkpoint("the checkpoint", source, Checkpoint)
    if checkpoint["arch"] not in ARCHITECTURES:
        raise ValueError(f"the checkpoint has the custom architecture {checkpoint['arch']!r}, not RAFT")
    check(checkpoint["model"], "semraft", checkpoint["arch"])
    return checkpoint["arch"], dict(checkpoint["model"])


def checked_checkpoint(path: Path | str, source: Any, shape: type[C]) -> C:
    """Validate the content of a checkpoint against the schema `shape`, and return it."""
    if not isinstance(source, Mapping) or "semraft" not in source:
        raise DamagedFile(path, "is not a semraft checkpoint")
    check_format_version(path, "checkpoint", source["semraft"])
    return validate_schema(Path(path), source, shape)


def convert(state: Mapping[str, Any]) -> tuple[str, dict[str, Tensor]]:
    """Recognize a state dict by its names and shapes, and convert it as `load_state` describes."""
    if state and not any(isinstance(value, Tensor) for value in state.values()):
        raise ValueError(f"expected a dictionary of tensors, but its keys are {shorten(state)}")
    state = {name: value for name, value in state.items() if isinstance(value, Tensor)}
    found = {(name, value.shape) for name, value in state.items()}
    layout, arch = max(CANDIDATES, key=lambda pair: len(found & expected_shapes(*pair).items()))
    if not found & expected_shapes(layout, arch).items():
        raise ValueError(f"the weights match no known RAFT architecture: the tensors are {shorten(state)}")
    check(state, layout, arch)
    known = names(layout, arch, extras_of(state) if layout == "semraft" else PLAIN)
    return arch, {ours: state[theirs] for ours, theirs in known.items()}


def revert(state: Mapping[str, Tensor], layout: Layout, arch: str) -> dict[str, Tensor]:
    """Convert a state dict from semraft's layout to another one. This is the inverse of `convert`."""
    theirs = {name: state[ours] for ours, name in names(layout, arch).items()}
    return theirs | {alias: theirs[name] for alias, name in aliases(layout, arch).items()}


@functools.cache
def names(layout: Layout, arch: str, extras: Extras = PLAIN) -> dict[str, str]:
    """Map semraft's name of every tensor to its name in `layout`."""
    if layout == "semraft":
        return {name: name for name in our_shapes(arch, extras)}
    renamed = {}
    for ours in our_shapes(arch, extras):
        theirs = ours
        for part, princeton, torchvision in RENAMES:
            theirs = theirs.replace(part, princeton if layout == "princeton" else torchvision)
        if (layout, arch) == ("princeton", "small"):  # Its single GRU is not numbered.
            theirs = re.sub(r"gru\.(conv[zrq])1\.", r"gru.\1.", theirs)
        renamed[ours] = theirs
    return renamed


@functools.cache
def aliases(layout: Layout, arch: str) -> dict[str, str]:
    """Map duplicate names to their tensor. The original RAFT registers each shortcut's batch norm twice."""
    if layout != "princeton":
        return {}
    shortcuts = [name for name in names(layout, arch).values() if "downsample.1." in name]
    return {name.replace("downsample.1.", "norm3."): name for name in shortcuts}


@functools.cache
def our_shapes(arch: str, extras: Extras = PLAIN) -> dict[str, torch.Size]:
    with torch.device("meta"):
        model = build_empty_model(arch, extras)
    return {name: tensor.shape for name, tensor in model.state_dict().items()}


@functools.cache
def expected_shapes(layout: Layout, arch: str, extras: Extras = PLAIN) -> dict[str, torch.Size]:
    shapes = {theirs: our_shapes(arch, extras)[ours] for ours, theirs in names(layout, arch, extras).items()}
    return shapes | {alias: shapes[name] for alias, name in aliases(layout, arch).items()}


def check(state: Mapping[str, Tensor], layout: Layout, arch: str) -> None:
    """Raise a ValueError unless the state dict has exactly the layout's tensors and equal aliases."""
    expected = expected_shapes(layout, arch, extras_of(state) if layout == "semraft" else PLAIN)
    faults = []
    if missing := expected.keys() - state.keys():
        faults.append(f"missing {shorten(missing)}")
    if unexpected := state.keys() - expected.keys():
        faults.append(f"unexpected {shorten(unexpected)}")
    for name in sorted(expected.keys() & state.keys()):
        if state[name].shape != expected[name]:
            faults.append(f"{name} is {tuple(state[name].shape)}, expected {tuple(expected[name])}")
        elif not _is_plain(name, state[name]):
            faults.append(f"{name} is {state[name].dtype}, {state[name].layout}, {state[name].device}")
    for alias, name in aliases(layout, arch).items():
        if not faults and not torch.equal(state[alias], state[name]):
            faults.append(f"{alias} and {name} refer to the same tensor but have different values")
    if faults:
        raise ValueError(f"weights of RAFT {arch} in the {layout} layout: " + "; ".join(faults))


def _is_plain(name: str, tensor: Tensor) -> bool:
    """Check that a tensor holds dense real values: integers for counts and indices, and floats otherwise."""
    is_count = name.endswith(("num_batches_tracked", "position_index", *INTEGER_TENSORS))
    has_values = tensor.layout == torch.strided and tensor.device.type != "meta" and not tensor.is_quantized
    return has_values and not tensor.is_complex() and tensor.is_floating_point() != is_count
