"""Write interface.json into the working directory: what the importable semraft offers to programs.

`freeze.py` runs this script with an earlier commit. The tests import its functions to describe today's code
in the same way.
"""

import ast
import csv
import dataclasses
import dis
import enum
import functools
import inspect
import itertools
import json
import pkgutil
import re
import typing
from importlib import import_module
from pathlib import Path
from types import NoneType, UnionType
from typing import Any, Literal

import torch
import tyro

import semraft

if __package__:
    from tests.releases import documented, write_files
else:
    import documented
    import write_files

Parameter = inspect.Parameter
EXAMPLES = {"data.augment-by-dataset": ["world:brightness=0.2"]}
"""Values for the options whose syntax does not follow from their type."""


def public_names(file: Path) -> tuple[list[str], list[str]]:
    """Return the public names that a module defines, and the names that it explicitly re-exports."""
    defined, exported = [], []
    for node in ast.parse(file.read_text()).body:
        if isinstance(node, ast.FunctionDef | ast.ClassDef):
            defined.append(node.name)
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            names = [n.id for target in targets for n in ast.walk(target) if isinstance(n, ast.Name)]
            defined += names
            if names == ["__all__"]:
                exported += [n.value for n in ast.walk(node.value) if isinstance(n, ast.Constant)]
        elif isinstance(node, ast.ImportFrom):
            exported += [alias.name for alias in node.names if alias.asname == alias.name]
    return tuple([name for name in names if not name.startswith("_")] for names in (defined, exported))


def signature_of(value: Any) -> inspect.Signature | None:
    """Return the signature of a function or class, or None if it has none, as a constant or a TypedDict."""
    value = getattr(value, "fn", value)  # A Triton kernel.
    if not (inspect.isclass(value) or inspect.isroutine(value) or hasattr(value, "__wrapped__")):
        return None
    is_enum = inspect.isclass(value) and issubclass(value, enum.Enum)
    if typing.get_origin(value) or is_enum or isinstance(value, functools.cached_property):
        return None
    try:
        return inspect.signature(value)
    except ValueError:
        return None


def signature_text(value: Any) -> str:
    """Return a signature without annotations and default values, such as `(a, /, b=..., *, c)`."""
    if (signature := signature_of(value)) is None:
        return ""
    parameters = [
        Parameter(p.name, p.kind, default=p.empty if p.default is p.empty else ...)
        for p in signature.parameters.values()
    ]
    return str(inspect.Signature(parameters)).replace("Ellipsis", "...")


def members_of(kind: type) -> set[str]:
    """Return the public methods, properties and fields that semraft's own classes give a class."""
    bases = [base for base in kind.__mro__ if base.__module__.startswith("semraft")]
    names = {name for base in bases for name in (*vars(base), *inspect.get_annotations(base))}
    return {name for name in names if not name.startswith("_")}


def own_members(kind: type) -> set[str]:
    """Return the public names that a class itself defines, or that its methods assign to `self`."""
    names = {*vars(kind), *inspect.get_annotations(kind)}
    for method in filter(inspect.isfunction, vars(kind).values()):
        steps = dis.get_instructions(inspect.unwrap(method))
        for before, step in itertools.pairwise(steps):
            # From Python 3.13 on, one instruction can load two variables.
            loaded = (
                before.argval[-1] if isinstance(before.argval, tuple) and before.argval else before.argval
            )
            if step.opname == "STORE_ATTR" and loaded == "self":
                names.add(step.argval)
    return {name for name in names if not name.startswith("_")}


def members_by_base(kind: type) -> dict[str, set[str]]:
    """Return the `own_members` of a class and of each of its bases in semraft, by the base's name."""
    return {
        base.__name__: own_members(base) for base in kind.__mro__ if base.__module__.startswith("semraft")
    }


def stable_members() -> dict[str, list[str]]:
    """Return each class of the table of stable names -> its public members, including inherited ones."""
    names = documented.stable_table(Path(semraft.__file__).parents[2])
    kinds = {name: documented.value_of(name) for name in names}
    return {
        name: sorted(set().union(*members_by_base(kind).values()))
        for name, kind in kinds.items()
        if inspect.isclass(kind) and kind.__module__.startswith("semraft")
    }


def python_interface() -> dict[str, str]:
    """Return `module:`, `module:name` and `module:Class.member` -> its signature, or "" if it has none."""
    source = Path(semraft.__file__).parent
    found = {f"semraft:{name}": "" for name in dir(semraft) if not name.startswith("_")}
    for file in sorted(source.rglob("*.py")):
        path = ".".join(file.relative_to(source.parent).with_suffix("").parts).removesuffix(".__init__")
        if path == "semraft.system.windows":  # It is internal, and only Windows can import it.
            continue
        module, (defined, exported) = import_module(path), public_names(file)
        found |= {f"{path}:{name}": "" for name in exported or ([] if defined else [""])}
        for name in defined:
            value = getattr(module, name)
            found[f"{path}:{name}"] = signature_text(value)
            if inspect.isclass(value) and value.__module__ == path:
                for member in sorted(members_of(value)):
                    found[f"{path}:{name}.{member}"] = signature_text(getattr(value, member, None))
    return found


def promised_interface() -> dict[str, str]:
    """Return the documented part of `python_interface`, and the signatures that earlier names have gained."""
    names = documented.documented_names(Path(semraft.__file__).parents[2])
    every, definitions = python_interface(), documented.with_their_types(names)
    owners = {f"{value.__module__}:{value.__qualname__}" for value in definitions}
    owners |= {":".join(name.rsplit(".", 1)) for name in names}
    found = {name: "" for name in sorted(owners) if re.fullmatch(r"[\w.]+:(?!_[a-zA-Z])\w+", name)}
    for entry, text in every.items():
        path, _, name = entry.partition(":")
        value = getattr(import_module(path), name.partition(".")[0], None)
        if entry in owners or any(value is definition for definition in definitions):
            found[entry] = text
    for file in sorted(Path(__file__).parents[1].glob("golden/interface_*.json")):
        if semraft.__file__.count(file.stem.removeprefix("interface_")):
            continue
        for entry, text in json.loads(file.read_text()).get("python", {}).items():
            if text and (now := signature_text(pkgutil.resolve_name(entry))) != text:
                found[entry] = now
    return found


def example_values(hint: Any, default: Any) -> list[str]:
    """Return every choice of an option as it is typed, or one valid value if the option has no choices."""
    origin, parts = typing.get_origin(hint), typing.get_args(hint)
    if origin is typing.Annotated:
        return example_values(parts[0], default)
    if origin is Literal:
        return [str(choice) for choice in parts]
    if origin in (typing.Union, UnionType):
        return [text for part in parts if part is not NoneType for text in example_values(part, None)]
    if origin is tuple and parts[1] is ...:
        return example_values(parts[0], default[0] if isinstance(default, tuple) and default else None)
    if origin is tuple:
        values = default if isinstance(default, tuple) else (64, 96, 32, 48)[: len(parts)]
        return [" ".join(map(str, values))]
    if dataclasses.is_dataclass(hint):
        return ["semantic-v1:0.5"]
    return [str(default) if isinstance(default, int | float | str | Path) else "1"]


def flags_of(name: str, hint: Any, default: Any) -> dict[str, list[str]]:
    """Return flag -> example values for one parameter or field. A switch has the single value ""."""
    name = name.replace("_", "-")
    if dataclasses.is_dataclass(default):
        flags = {}
        if any(getattr(extra, "name", None) == "" for extra in getattr(hint, "__metadata__", ())):
            name = ""  # tyro gives the options of this group no prefix.
        for field, field_hint in typing.get_type_hints(type(default)).items():
            flags |= flags_of(f"{name}.{field}".lstrip("."), field_hint, getattr(default, field))
        return flags
    if isinstance(default, bool):
        if tyro.conf.FlagCreatePairsOff in getattr(hint, "__metadata__", ()):
            return {f"--{name}": [""]}
        group, dot, last = name.rpartition(".")
        return {f"--{name}": [""], f"--{group}{dot}no-{last}": [""]}
    return {f"--{name}": EXAMPLES.get(name) or [text or "''" for text in example_values(hint, default)]}


def command_line() -> dict[str, dict[str, list[str]]]:
    """Return command -> flag -> example values. Positional arguments have their position as their flag."""
    from semraft.config import RunConfig

    commands = {}
    for command, function in write_files.command_module().COMMANDS.items():
        if command == "train":
            commands[command] = flags_of("", RunConfig, RunConfig())
            continue
        if command == "study run":
            function = inspect.getmodule(function).RunOptions
        hints, flags = typing.get_type_hints(function, include_extras=True), {}
        for position, p in enumerate(inspect.signature(function).parameters.values()):
            found = flags_of(p.name, hints[p.name], p.default)
            is_positional = p.kind is p.POSITIONAL_ONLY or p.name == "study"
            flags |= {str(position): found.popitem()[1]} if is_positional else found
        commands[command] = flags
    return commands


def term_options() -> dict[str, dict[str, list[str]]]:
    """Return loss term -> option -> example values."""
    from semraft.config import TermConfig
    from semraft.losses.terms import TERMS

    found = {}
    for name, row in json.loads(write_files.run("losses --json")).items():
        hints = typing.get_type_hints(TermConfig)
        if not write_files.IS_FIRST_COMMIT:
            hints = typing.get_type_hints(TERMS[name].values) | hints
        found[name] = {}
        for option in (*row["options"], "schedule", "modulation"):
            field = option.replace("-", "_")
            default = getattr(TermConfig(name=name), field, None)
            found[name][option] = example_values(hints[field], default)
    return found


def listed_names() -> dict[str, list[str]]:
    """Return the names of the recipes, studies, loss terms, datasets, architectures and metrics."""
    commands = ["recipes", "study list", "losses", "datasets"] + ["architectures"] * write_files.HAS_LABELS
    found = {command: list(json.loads(write_files.run(f"{command} --json"))) for command in commands}
    return found | ({"metrics": list(semraft.metrics.METRICS)} if write_files.HAS_LABELS else {})


def keys_of(value: Any) -> Any:
    """Return the tree of the keys of a JSON value. The items of a list are merged into one."""
    if isinstance(value, dict):
        return {key: keys_of(item) for key, item in value.items()}
    return functools.reduce(_merge, map(keys_of, value), {}) if isinstance(value, list) else {}


def _merge(one: dict[str, Any], other: dict[str, Any]) -> dict[str, Any]:
    return {key: _merge(one.get(key, {}), other.get(key, {})) for key in one | other}


def json_keys() -> dict[str, Any]:
    """Run commands in the working directory, and return command or file -> the tree of its keys."""
    write_files.run(f"train world-semantic-v1 {write_files.WORLD} --output finished")
    write_files.run("train --resume finished --extend 1 --peak 1e-5 --max-minutes 600")
    write_files.write_study(stop_last_run=False)
    write_files.write_data()
    evaluate = "evaluate finished/checkpoints/last.pt --dataset viper --root viper --per-sample scores.csv"
    commands = {
        "evaluate": f"{evaluate} --json -",
        "diagnose": "diagnose study/runs/v1-seed0 --against study/runs/base-seed0 --json",
        "study status": "study status study --json",
        "data check": "data check viper --dataset viper --pairs 1 --json",
        **{name: f"{name} --json" for name in ("study list", "weights", "losses")},
    }
    if write_files.HAS_TABLES:
        commands["evaluate study"] = "evaluate study --dataset viper --root viper --json -"
    found = {name: json.loads(write_files.run(command)) for name, command in commands.items()}
    for pattern in ("finished/*.json", "study/*.json", "pack/*.json"):
        found |= {str(file): json.loads(file.read_text()) for file in sorted(Path().glob(pattern))}
    for file in sorted(Path("finished").glob("*.jsonl")):
        found[str(file)] = [json.loads(line) for line in file.read_text().splitlines()]
    for name in ("scores.csv", "finished/per_sample.csv", "viper/pairs.csv", "viper/classes.csv"):
        found[name] = list(csv.DictReader(Path(name).read_text().splitlines()))
    found["finished/checkpoints/last.pt"] = dict.fromkeys(torch.load("finished/checkpoints/last.pt"))
    return keys_of(found)


def predicted_files() -> dict[str, Any]:
    """Predict flow in the working directory, and return the options -> the names of the files they write."""
    write_files.write_frames()
    every = "flo kitti color sheet backward untrusted moving"
    runs = ["frames", "frames/000000.png frames/000001.png", f"frames --formats {every}"]
    runs += ["frames --formats npy confidence warped objects pairs"] * write_files.HAS_JOBS
    runs += ["frames --formats trajectory depth colmap"] * write_files.HAS_DRIVES
    runs += ["frames --formats report"] * write_files.HAS_CAMERAS
    for number, options in enumerate(runs):
        write_files.run(f"predict {options} --fast --out flow{number}")
    return {
        options: {file.name: {} for file in sorted(Path(f"flow{number}").iterdir())}
        for number, options in enumerate(runs)
    }


def table_columns() -> dict[str, list[str]]:
    """Predict a drive in the working directory, and return the file of each table -> its columns in order."""
    write_files.write_drive()
    write_files.run(f"predict drive --out tables {write_files.JOB}")
    return {file.name: file.read_text().splitlines()[0].split(",") for file in Path("tables").glob("*.csv")}


def profile_keys() -> dict[str, Any]:
    """Return the tree of the keys that `semraft train --profile --json` prints."""
    printed = write_files.run(f"train world-semantic-v1 --profile --json {write_files.WORLD}")
    return {"train --profile": keys_of(json.loads(printed))}


def main() -> None:
    """Write the interface. Of the first commit, only the command line is promised."""
    write_files.use_old_source()
    found = {"commands": command_line(), "term_options": term_options(), "listed": listed_names()}
    if not write_files.IS_FIRST_COMMIT:
        python = promised_interface() if write_files.HAS_LABELS else python_interface()
        found |= {"python": python, "profile_keys": profile_keys(), "json_keys": json_keys()}
    if write_files.HAS_LABELS:
        found["predicted_files"] = predicted_files()
    if write_files.HAS_JOBS:
        found["table_columns"] = table_columns()
    if write_files.HAS_CLASSES:
        found["members"] = stable_members()
    Path("interface.json").write_text(json.dumps(found))


if __name__ == "__main__":
    main()
