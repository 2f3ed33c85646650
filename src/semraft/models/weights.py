"""Creation of networks with random weights, or from the checkpoints of semraft and of other projects.

Loading is strict. A semraft checkpoint is a dict with the keys `semraft` (the format version), `arch` and
`model` (the state dict), and the entries that training adds.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any, Literal, Required, TypedDict

import msgspec
import torch
from torch import Tensor

from semraft.config import DECODERS, Head, ModelConfig, Precision
from semraft.config.architectures import ARCHITECTURES, PTLFLOW, FlowLoss
from semraft.config.run import PLUGIN_WEIGHTS
from semraft.models.backbone import Backbone, load_backbone
from semraft.models.custom import CUSTOM_ARCHITECTURES, CustomNetwork
from semraft.models.custom_weights import build_custom, is_custom, load_custom
from semraft.models.freezing import freeze_parts
from semraft.models.heads import given_by
from semraft.models.iterative import IterativeNetwork
from semraft.models.layouts import (
    build_empty_model,
    check,
    convert,
    extras_of,
    require_finite,
    restore_counters,
)
from semraft.models.network import FlowNetwork
from semraft.models.ptlflow_network import PtlflowNetwork
from semraft.models.state_dicts import unwrap_state_dict
from semraft.models.tensor_files import read_tensors
from semraft.models.with_heads import NetworkWithHeads
from semraft.runs.code import recorded_code
from semraft.runs.directory import ENVIRONMENT
from semraft.runs.find import resolve_checkpoint, run_of
from semraft.runs.schema import Environment
from semraft.storage.hashes import digest_name
from semraft.storage.identity import Identity
from semraft.storage.records import DamagedFile, parse_json, read_json, validate_schema
from semraft.storage.shipped import card, is_shipped, weights_file
from semraft.storage.user_code import PluginError, PluginRecord
from semraft.storage.versions import FORMAT_VERSIONS, check_format_version
from semraft.system.notices import option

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
    finish: str
    plugins: list[PluginRecord]
    untrained_heads: list[Head]
    flow_loss: FlowLoss
    edits: str
    """The result of `edits_of_network` as JSON text. The releases up to 0.21.0 did not store it."""


def settle_batch_norm(config: ModelConfig) -> ModelConfig:
    """Replace `batch_norm="auto"` with the value that it stands for."""
    return replace(config, batch_norm=config.automatic_batch_norm) if config.batch_norm == "auto" else config


def resolve_arch(config: ModelConfig) -> ModelConfig:
    """Replace `arch="auto"` with the architecture of the configuration's weights.

    A run with frozen flow also keeps their head of another kind than it trains.
    """
    if config.arch != "auto":
        return config
    if config.has_plugin_weights:
        return replace(config, arch=config.weights.removeprefix(PLUGIN_WEIGHTS))
    model = load_model(config.weights)
    if config.has_frozen_flow:
        others = [head for head in model.heads if not given_by([head]) & given_by(config.heads)]
        config = replace(config, heads=(*config.heads, *others))
    return replace(config, arch=model.arch)


def build_model(config: ModelConfig, seed: int, taught: Collection[str] | None = None) -> FlowNetwork:
    """Build the network that a run starts from, with the given weights or random ones determined by `seed`.

    Args:
        taught: The fields of a prediction whose heads get a gradient from a loss. Default: all.

    Raises:
        ValueError: The weights have another architecture, do not match it exactly, or have a head or
            conditioning that the configuration does not list.
    """
    if config.weights and not config.has_plugin_weights:
        model = load_model(config.weights, arch=None if config.arch == "auto" else config.arch)
        plugin_heads = build_custom(model.arch).heads if model.plugin and model.heads else ()
        if unlisted_heads := [head for head in model.heads if head not in (*config.heads, *plugin_heads)]:
            raise ValueError(
                f"{config.weights} has the head {' and '.join(unlisted_heads)}, which "
                f"{option('model.heads')} ({' '.join(config.heads) or 'empty'}) does not list: add it, or "
                "remove it from the weights with `semraft convert --drop-heads`"
            )
        if model.conditioning not in ("none", config.conditioning):
            raise ValueError(
                f"{config.weights} is conditioned on labels ({model.conditioning}): pass "
                f"{option('model.conditioning', model.conditioning)}, or use other weights"
            )
    else:
        with torch.random.fork_rng(devices=[]):
            torch.manual_seed(seed)
            is_built_in = config.arch in ARCHITECTURES.keys() - CUSTOM_ARCHITECTURES.keys()
            model = build_empty_model(config.arch) if is_built_in else build_custom(config.arch)
    if config.weights and config.has_frozen_flow:
        model.initial_settings = inference_settings(model)
    elif (model.validation_start, model.validation_finish) != ("zero", "none"):
        model.initial_settings = {"start": model.validation_start, "finish": model.validation_finish}
    # Every run is validated with RAFT's protocol, regardless of its initial weights.
    model.validation_start, model.validation_finish = "zero", "none"
    # Heads are made last, so that one seed gives networks with and without heads the same other weights.
    model.untrained_heads += tuple(head for head in config.heads if head not in model.heads)
    layer = "" if set(DECODERS).isdisjoint(config.heads) else config.decoder_layer
    if isinstance(model, IterativeNetwork):
        if layer:
            raise ValueError(
                f"the decoder of network {model.arch!r} reads and trains its matching features: omit "
                f"{option('model.decoder_layer')}"
            )
        model.add_heads(config.heads, seed, _new_backbone(model, config)).condition_on(config.conditioning)
        model.correlation, model.recompute = config.correlation, config.recompute
    elif isinstance(model, CustomNetwork):
        if config.conditioning != "none":
            raise ValueError(
                f"network {model.arch!r} cannot read classes: omit {option('model.conditioning')}"
            )
        if layer:
            model.read_layer(layer)
        model.add_heads(config.heads, seed, _new_backbone(model, config))
        if isinstance(model, PtlflowNetwork):  # A run's checkpoints store no other setting.
            model.apply_settings({"extra_params": model.module.extra_params})
    freeze_parts(model, config, taught)
    return model.freeze_batch_norm() if settle_batch_norm(config).batch_norm == "freeze" else model


def _new_backbone(model: NetworkWithHeads, config: ModelConfig) -> Backbone | None:
    """Load the backbone for a new decoder. An existing decoder keeps the inputs that it was trained with."""
    if not config.backbone:
        return None
    if model.decoder is None:
        return load_backbone(config.backbone)
    if model.backbone is None or digest_name(model.backbone.name) != digest_name(config.backbone):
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
    if allows_short_pass(model):
        settings["short_pass"] = "auto"
    return settings


def allows_short_pass(model: FlowNetwork) -> bool:
    """Return whether a network's settings allow the short pass, which also needs the included flow weights.

    A checkpoint with heads must state this, so that the checkpoints of earlier releases keep their flow.
    """
    return model.validation_finish == "rigid" and (not model.heads or model._heads_allow_short_pass)


def load_model(source: Path | str | Mapping[str, Any], arch: str | None = None) -> FlowNetwork:
    """Load a network from weights, in training mode.

    Args:
        source: A name that `semraft weights` lists ("" is the default), a file, the content of a file, or a
            run folder for its last checkpoint. A folder or name of Hugging Face works too.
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
    model._trained_with = _read_trained_code(model, tensors, file)
    model.source = "a state dict" if file is None else str(source or file.stem)
    if file is not None and is_shipped(file):  # The public layout cannot store these.
        validated = card(file.stem)
        model.validation_updates, model.validation_start = validated["refinements"], validated["start"]
        model.validation_finish, model.has_validation_updates = validated["finish"], True
    return model


def _read_trained_code(model: FlowNetwork, content: Any, file: Path | None) -> Identity | None:
    """Return the code that weights were trained with, or None for a state dict of the user's own loop."""
    if "semraft" not in content:
        is_own = model.plugin or model.state_dict().keys() <= unwrap_state_dict(content).keys()
        return None if is_own and not (file and is_shipped(file)) else Identity()
    with suppress(DamagedFile, OSError):  # The checkpoint has its own record.
        if file and (run := run_of(file)):
            environment = read_json(run / ENVIRONMENT, Environment)
            # A checkpoint of 0.22.0 lacks the edits of kernels, which its run has recorded.
            is_partial = environment.get("semraft") == "0.22.0" and len(environment.get("edits", [])) == 1
            if "edits" not in content or "accepted_edits" in environment or is_partial:
                return recorded_code(environment)
    name = file or Path("the checkpoint")
    edits = validate_schema(name, parse_json(name, content.get("edits", "{}").encode()), dict[str, str])
    return Identity(edits=edits, plugins=content.get("plugins", []))


def _model_of(tensors: Any, arch: str | None) -> FlowNetwork:
    model: FlowNetwork
    is_checkpoint = isinstance(tensors, Mapping) and "semraft" in tensors
    checkpoint = checked_checkpoint("the checkpoint", tensors, Checkpoint) if is_checkpoint else None
    if checkpoint is not None and _is_of_plugin(checkpoint):
        model = load_custom(checkpoint["arch"], checkpoint["model"], checkpoint.get("plugins", []))
    elif checkpoint is None and arch and is_custom(arch) and isinstance(tensors, Mapping):
        model = load_custom(arch, tensors)
    else:
        try:
            file_arch, state = load_state(tensors)
        except ValueError as error:
            is_of_lightning = isinstance(tensors, Mapping) and "state_dict" in tensors
            names = " or ".join([*CUSTOM_ARCHITECTURES, *[f"{PTLFLOW}NAME"] * is_of_lightning])
            if checkpoint is not None or not names:
                raise
            raise ValueError(f"{error}; for another network, also name the architecture ({names})") from error
        require_finite(state)
        model = build_empty_model(file_arch, extras_of(state)).float()  # The default type may be any other.
        model.load_state_dict(state)
    if "semraft" in tensors:  # In third-party checkpoints, these keys may mean something else.
        model.validation_updates = tensors.get("validation_updates", model.validation_updates)
        model.has_validation_updates = "validation_updates" in tensors
        model.validation_precision = tensors.get("precision", model.validation_precision)
        model.untrained_heads = tuple(tensors.get("untrained_heads", ()))
        if model.predicts_mixtures:
            model.has_stale_mixtures = tensors.get("flow_loss") == "l1"
        model.validation_start = tensors.get("start", "zero")
        model.validation_finish = tensors["finish"] if tensors.get("finish") in ("fused", "rigid") else "none"
        if model.heads and tensors.get("short_pass") == "auto":
            model._heads_allow_short_pass = True
    elif model.has_uncertainty and isinstance(tensors.get("hyper_parameters"), Mapping):
        _apply_ptlflow_settings(model, tensors["hyper_parameters"])
    return model


def _apply_ptlflow_settings(model: FlowNetwork, settings: Mapping[str, Any]) -> None:
    """Apply what the tensors do not show. SEA-RAFT L differs from M only in its iterations."""
    if isinstance(updates := settings.get("iters"), int) and updates > 0:
        model.validation_updates = updates
        model.has_validation_updates = True
    model.has_stale_mixtures = settings.get("use_var") is False


def _is_of_plugin(checkpoint: Checkpoint) -> bool:
    """Return whether a plugin defined a checkpoint's network, maybe under a name that is now built in."""
    parts = {part for plugin in checkpoint.get("plugins", []) for part in plugin["parts"]}
    return checkpoint["arch"] not in ARCHITECTURES or f"architecture {checkpoint['arch']}" in parts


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
    if _is_of_plugin(checkpoint):
        raise ValueError(
            f"the checkpoint has the custom architecture {checkpoint['arch']!r}, which is not built in"
        )
    state = restore_counters(checkpoint["model"])
    check(state, "semraft", checkpoint["arch"])
    return checkpoint["arch"], state


def checked_checkpoint[C](path: Path | str, source: Any, shape: type[C]) -> C:
    """Validate the content of a checkpoint against the schema `shape`, and return it."""
    if not isinstance(source, Mapping) or "semraft" not in source:
        raise DamagedFile(path, "is not a semraft checkpoint")
    check_format_version(path, "checkpoint", source["semraft"])
    return validate_schema(Path(path), source, shape)
