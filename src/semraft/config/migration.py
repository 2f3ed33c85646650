"""Conversion of the run configurations that earlier versions wrote to the current format.

Retired fields become entries of `RunConfig.altered`. Fields that apply to only some loss terms move into the
term's `options`.
"""

from pathlib import Path
from typing import Any

from semraft.storage.records import DamagedFile, read_json
from semraft.storage.versions import check_json_format

RETIRED = {
    ("data", "draws"): {"fixed": "fixed-draws"},
    ("data", "augment", "invalid_targets"): {"as-zero": "as-zero", "as-65504": "as-65504"},
    ("data", "augment", "labels"): {"grey-blended": "grey-labels"},
    ("loss", "normalize"): {"valid-broadcast": "broadcast-flow-mask"},
}
"""The equivalent alteration for each retired field and value. Any other value was the default."""
OF_V1 = {"mean": {"all": "v1-mean-all"}, "masked_by": {"broadcast": "v1-broadcast-mask"}}
"""The equivalent alteration for each retired option of the term `semantic-v1` and its value."""
OWN_OPTIONS: dict[str, str | int | float] = {
    "order": 2,
    "penalty": "l1",
    "radius_px": 16,
    "gain": 2.0,
    "falloff_px": 8.0,
    "plane_model": "homography",
    "fit_gradient": "through",
    "gradient": "both",
    "prior": 0.05,
}
"""The term-specific options that earlier versions stored as fields of every term, with their defaults."""
ADDED: dict[str, Any] = {"kernels": "auto", "deterministic": False, "compile": "never", "start_step": 0}
"""Fields that earlier versions did not write, with the values that describe their runs."""
ADDED_TO_PARTS: dict[str, dict[str, Any]] = {
    "data": {
        "augment_by_dataset": [],
        "augment": {
            "still_motion_px": 0.0,
            "compression_probability": 0.0,
            "min_compression_crf": 24.0,
            "max_compression_crf": 36.0,
        },
        "classes": "auto",
    },
    "loss": {"flow": "auto"},
    "model": {"freeze": [], "backbone": "", "decoder_layer": ""},
    "optim": {"micro_batch": 0, "head_lr": 0.0, "head_optimizer": "adamw"},
}
"""The same for the fields of the configuration's parts."""


def read_upgraded(path: Path) -> dict[str, Any]:
    """Read a config.json and convert it to the current format, without validating its values.

    Raises:
        DamagedFile: The file is not a run configuration, or the run has a later format version.
    """
    if path.name == "config.json":  # Every reader of a run directory starts with this file.
        check_json_format(path.with_name("environment.json"), "run")
    try:
        config = ADDED | upgrade_config(read_json(path, dict))
        return _with_added(config, ADDED_TO_PARTS)
    except (AttributeError, KeyError, TypeError) as error:
        raise DamagedFile(path, f"is not a run configuration: {error}") from error


def _with_added(part: dict[str, Any], added: dict[str, Any]) -> dict[str, Any]:
    """Add the missing fields to a part of a configuration, and to the nested parts that it has."""
    result = part.copy()
    for name, value in added.items():
        if not isinstance(value, dict):
            result.setdefault(name, value)
        elif name in part:
            result[name] = _with_added(part[name], value)
    return result


def upgrade_config(config: dict[str, Any]) -> dict[str, Any]:
    """Convert the content of a config.json to the current format. `config` may be modified."""
    altered = list(config.get("altered", ()))
    fault = config.pop("fault", None) or {"kind": "none"}
    if fault["kind"] != "none":
        altered.append(f"{fault['kind']}@{fault['step']}")
    for (*path, name), meanings in RETIRED.items():
        part = config
        for key in path:
            part = part.get(key, {})
        if name == "normalize":
            if part.get(name) in meanings:
                altered.append(meanings[part[name]])
                part[name] = "valid"
        elif (meaning := meanings.get(part.pop(name, ""))) is not None:
            altered.append(meaning)
    for term in config.get("loss", {}).get("terms", ()):
        # The earliest format stored term-specific options as fields of every term.
        for options in (term, term.get("options", {})) if term.get("name") == "semantic-v1" else ():
            for name, meanings in OF_V1.items():
                if (meaning := meanings.get(options.pop(name, ""))) is not None:
                    altered.append(meaning)
        term_options = {name: term.pop(name) for name in (*OWN_OPTIONS, *OF_V1) if name in term}
        changed = {
            name: value for name, value in term_options.items() if value != OWN_OPTIONS.get(name, value)
        }
        if changed:
            term["options"] = term.get("options", {}) | changed
    return {**config, "altered": altered} if altered else config
