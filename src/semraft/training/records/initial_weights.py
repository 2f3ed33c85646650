"""The identity of a run's initial weights, which is their tensors and not the file that holds them."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import torch
from torch import Tensor

from semraft.config import load_config
from semraft.models.custom import ADDED_PREFIXES, CustomNetwork
from semraft.models.heads import is_of_head
from semraft.models.network import FlowNetwork
from semraft.models.state_dicts import MAX_DEPTH
from semraft.models.tensor_files import digest_of, read_tensors
from semraft.models.weights import build_model, load_state
from semraft.runs.directory import CONFIG, ENVIRONMENT
from semraft.runs.schema import Environment
from semraft.storage.hashes import file_sha256
from semraft.storage.records import DamagedFile, read_json


def tensors_digest(file: Path) -> str:
    """Compute a digest of the network in a file of weights, which is the same in every format and layout."""
    content = read_tensors(file)
    if isinstance(content, Mapping) and "semraft" in content:
        content = content.get("model")
    else:
        with suppress(ValueError):  # Only its plugin knows which tensors belong to another network.
            content = load_state(content)[1]
    tensors = dict(_find_tensors(content, "", MAX_DEPTH + 1))
    # Some layouts omit the counters of batch norm, which no built-in network reads.
    names = sorted(name for name in tensors if not name.endswith("num_batches_tracked"))
    return digest_of({name: tensors[name] for name in names})


def _find_tensors(content: object, name: str, depth: int) -> Iterator[tuple[str, Tensor]]:
    if isinstance(content, Tensor):
        yield name, content.float() if content.is_floating_point() else content
    elif isinstance(content, Mapping) and depth:
        for key, value in content.items():
            yield from _find_tensors(value, f"{name}.{key}", depth - 1)


def weights_without_heads(model: FlowNetwork) -> dict[str, Tensor]:
    """Return the weights that all variants of one seed share."""
    weights: dict[str, Tensor] = model.state_dict()
    if isinstance(model, CustomNetwork):
        return {name: value for name, value in weights.items() if not name.startswith(ADDED_PREFIXES)}
    return {name: value for name, value in weights.items() if not is_of_head(name)}


def has_started_from(run: Path, file: Path) -> bool:
    """Return whether a run's record shows that it has started from the tensors in a file."""
    with suppress(DamagedFile, OSError, ValueError):  # The file does not hold the run's network.
        recorded = read_json(run / ENVIRONMENT, Environment)
        if recorded.get("weights_sha256") == file_sha256(file):
            return True
        if "initial_tensors" in recorded:
            return recorded["initial_tensors"] == tensors_digest(file)
        # The run knows only the digest of its network without the heads.
        config = load_config(run / CONFIG)
        with torch.random.fork_rng(devices=[]):
            model = build_model(replace(config.model, weights=str(file.absolute())), config.seed)
        digest = recorded.get("fingerprints", {}).get("initial_weights")
        return set(model.heads) <= set(model.untrained_heads) and digest == digest_of(
            weights_without_heads(model)
        )
    return False
