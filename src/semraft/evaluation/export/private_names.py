"""Removal of the names of a user's folders and scenes from weights that may be published."""

import copy
import json
import re
from pathlib import PureWindowsPath
from typing import Any

import torch
from torch import Tensor

from semraft.data.identity import scene_digests
from semraft.runs.schema import Stage, TrainedScenes
from semraft.storage.hashes import digest_name
from semraft.storage.shipped.hugging_face import is_repository
from semraft.storage.shipped.public import identify
from semraft.storage.user_code import PluginRecord

BACKBONE = "backbone.description"
"""The end of the name of the tensor that describes a decoder's backbone."""
FRACTION = re.compile(r"0?[.,]\d+")


def portable_history(history: list[Stage]) -> str:
    """Return the value of HISTORY for a file that may be published."""
    stages = copy.deepcopy(history)
    for number, stage in enumerate(stages):
        name = PureWindowsPath(stage["weights"]).name
        is_public = "trained_on" in stage and identify(name) is not None
        stage["weights"] = "" if not number else name if is_public else "an earlier checkpoint"
        if "data" in stage:
            stage["data"] = _portable_data(stage["data"])
        for record in stage.get("trained_scenes", []):
            digests = sorted(scene_digests(record))
            record.update(TrainedScenes(root="", scenes=[], scene_digests=digests))
    return json.dumps(stages) if stages else ""


def _portable_data(data: dict[str, Any]) -> dict[str, Any]:
    """Clear the paths and names in a `DataConfig`, and number the datasets named like `files-night`."""
    shapes = data.get("shapes", {}) | {"textures": ""}
    split = data.get("split", "") if FRACTION.fullmatch(data.get("split", "")) else ""
    data = data | {"root": "", "split": split, "no_truth_in": [], "shapes": shapes}
    numbers: dict[str, int] = {}

    def number_dataset(name: re.Match[str]) -> str:
        return f"files-{numbers.setdefault(name[0], len(numbers) + 1)}"

    text = re.sub(r'(?<![\w-])files-[^:,="]+', number_dataset, json.dumps(data))
    return dict(json.loads(text))


def portable_plugin(plugin: PluginRecord) -> PluginRecord:
    """Return a plugin's record with the name of its file, and with digests of its neighbors' paths."""
    code = {
        digest_name(file) if "/" in file else file: code_digest
        for file, code_digest in plugin.get("code", {}).items()
    }
    name = PureWindowsPath(plugin["name"]).name
    parts = plugin["parts"]
    part_code = {part: digest for part, digest in plugin.get("part_code", {}).items() if part in parts}
    return PluginRecord(name=name, sha256=plugin["sha256"], parts=parts, code=code, part_code=part_code)


def portable_tensors(tensors: dict[str, Tensor]) -> dict[str, Tensor]:
    """Replace the folder from which a backbone was loaded by the digest of its path."""
    portable = copy.copy(tensors)  # A state dict also has the versions of its modules.
    portable |= {name: _portable_backbone(tensors[name]) for name in tensors if name.endswith(BACKBONE)}
    return portable


def _portable_backbone(description: Tensor) -> Tensor:
    described = json.loads(bytes(description.tolist()), object_hook=_without_source_folder)
    if not is_repository(described["name"]):
        described["name"] = digest_name(described["name"])
    return torch.tensor(list(json.dumps(described).encode()), dtype=torch.uint8)


def _without_source_folder(settings: dict[str, Any]) -> dict[str, Any]:
    """Clear the entry in which `transformers` notes where a configuration was read."""
    return {key: "" if key == "_name_or_path" else value for key, value in settings.items()}
